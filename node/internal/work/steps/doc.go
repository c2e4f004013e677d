// Package steps serves a task's durable steps: saved values, child tasks, sleeps, signals and questions, and the
// suspension of a task that waits for them.
//
// The ledger makes every decision that depends on one task's state. This package matches effects across a task tree
// (adopt.go), validates requests, applies policy to children through package tasks, checks who answers a question, and
// lets readers wait for changes.
//
// docs/reference/step-api.md has the HTTP protocol, and docs/reference/step-rules.md the rules of a replay.
//
// callback.go has the invariants of callback URLs, and ledger/task/step_callback.go those of their retries.
//
// # Matching effects
//
// A call takes over an identical effect that the run has not reached.
//
//   - The search covers the unreached children of the task and of its 31 nearest ancestors, at any depth. An
//     unreached child that is still running creates no effect until its parent reaches it, unless it is
//     detached.
//   - An approval request lists earlier effects with the same capability, from the 128 nearest tasks of the
//     tree.
//
// Digests, renamed effects, continuing and forks need ledger format 4.
//
// # Design decisions
//
//   - A step is a row of its task, found by name. A task per step would be evicted under its parent, and a task
//     checkpoint is rewritten whole. Names let new code add and reorder steps.
//   - Only a task's open steps stay in memory, and a suspended task has no slot in the lease table. A waiting task
//     costs the same with 10,000 saved steps as with one.
//   - A task with steps keeps its lease in the leader's memory, and each step names the epoch. A lease in the log
//     would add a commit to every resumption.
//   - Its next lease is read from the leader. A lagging replica would omit a saved step, which would then run again.
//   - The parent's shard creates a child, by a cross-shard message if necessary. Creation is then fenced by the
//     parent's epoch, and no child is orphaned by a crash.
//   - No timer watches the steps of a running task. Its holder's long poll, and any command on the task, finish the
//     steps that are due.
//
// # Effects after a retry or a change of code
//
//   - After a retry, another input under the same name is a new effect if the earlier one did not happen, which also
//     frees its key. In a map, it also is if the earlier item is still in the list, or if the items have keys.
//   - An effect without a key is step_differs if you move it out of a finished step or child, wrap it so that its
//     input changes, rename it after a fork has called it or, in strict mode, after a checkpoint.
//   - If an effect did not happen, its next attempt repeats its own failed steps.
//   - After a restore, the items of a map of tasks are recognized by their inputs, and other calls by their names.
//
// # Tests
//
//   - A saved step keeps its value through crashes, leader changes, snapshots and reordered cross-shard messages. Run
//     "go test -tags integration ./ledger/task ./chaos/sim ./node/internal/work/clustertest" (test files steps*).
//   - Every task ends and no effect repeats, wherever each shard's history is cut. Run
//     "go test -tags integration ./ledger/task ./node/internal/work/clustertest -run History".
//   - An effect is not repeated by a retry or a restore of its parent. Run
//     "go test -tags integration ./node/internal/work/clustertest -run Effect".
//   - A signal before its wait is kept, and only the addressee answers a question. Run
//     "go test -tags integration ./node/internal/work/clustertest -run 'Signals|Questions'".
//   - A Go handler that ignores a suspension or changed code cannot complete its task, and an outage repeats no
//     step's function. Run "go test -tags integration ./node/client/durable/clustertest -run
//     'Suspension|FatalErrors|Outage'".
//   - "quorate step" replays output byte for byte after a SIGKILL, and saves no failed command. Run
//     "go test -tags e2e ./cmd/quorate -run 'Cluster/step'".
//   - Backups, erase, retention, the disk budget and quotas cover step values and files. Run
//     "go test -tags integration ./node/internal/work/clustertest -run StepsAndFiles".
package steps
