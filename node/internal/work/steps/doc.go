// Package steps serves a task's durable steps: saved values, child tasks, sleeps, signals and questions, and the
// suspension of a task that waits for them.
//
// The ledger makes every decision that depends on one task's state. This package matches effects across a task tree
// (adopt.go), validates requests, applies policy to children through package tasks, checks who answers a question, and
// lets readers wait for changes.
//
// # Protocol
//
// The task's holder sends up to 256 steps. All are saved, or none, and the request is safe to repeat. A former
// holder gets stale_lease.
//
//	POST /v1/tasks/ID/steps
//	{"agent_id":"a1","epoch":1048577,"steps":[{"name":"plan","value":["x","y"]},{"name":"read","error":"not found"}]}
//
//	{"steps":[{"seq":1,"name":"plan","kind":"value","state":"done","value":["x","y"],…},…]}
//
// A step is open, done or failed. Its error_code is the SDKs' StepError code. Besides value and file, there are
// four kinds:
//
//   - child: {"name":"read/0","task":{"action":"research","target":"read","input":"x"}}
//   - sleep: {"name":"pause","due_in_seconds":3600}; due_at takes a time instead
//   - signal: {"name":"paid#1","signal":true}
//   - question: {"name":"angle","question":{"text":"Which angle?","to":"editor","schema":{"enum":["a","b"]}}}
//
// A due time on a signal or a question is its timeout. A duration ends at its announced time after downtime, and
// survives a correction of the clock. If a child exceeds the fleet's quota, the other steps are saved and the
// task is deferred.
//
//   - A lease over HTTP has the first page of the task's steps in kept_steps. While a page has "more", read GET
//     /v1/tasks/ID/steps?after=NEXT. A lease from the streaming API or MCP has none, so its holder lists them.
//   - Each change gives a step a new seq. With &wait=30s, the request waits for the next change or for the
//     task's end.
//   - POST /v1/steps saves the steps of several tasks, and returns one verdict for each.
//   - POST /v1/tasks/ID/suspend with {"agent_id":…,"epoch":…,"names":["angle"],"need":1} leaves the task
//     submitted and suspended until "need" of the named steps have finished.
//   - If a lease or listing has "step_protocol": 2, a request may name the saved children that the run has not
//     reached (unreached) or has passed since (reached), and the waits that it has given up (withdrawn). Request
//     a child that is listed as unreached again before using it. POST /v1/tasks/ID/continue takes agent_id,
//     epoch and input.
//   - If it has a "ledger_format" of 6 or more, a request may report outages and record the handler's submissions
//     (docs/reference/outages.md). "outage": true in a fail request, or in a step with an error, says that the attempt
//     or the step ended in an outage. outage_wait_seconds in a step with a task retries that child for this long.
//     "requests" beside the steps has up to 1,024 texts of 128 bytes to record, which listings of the steps return.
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
// # Limits
//
//   - One page of steps: it ends after 512 changes, or after the step that reaches 1 MiB.
//
// # Matching questions
//
// A question may vary in the current time, a link's signature and, unless its name repeats, a link's access token.
// A deploy may correct common words' spelling. Otherwise, compute the text in a step, or pass "identity".
//
// # Tests
//
//   - A saved step keeps its value through crashes, leader changes, snapshots and reordered cross-shard messages. Run
//     "go test ./ledger/task ./chaos/sim ./node/internal/work/clustertest" (test files steps*).
//   - Every task ends and no effect repeats, wherever each shard's history is cut. Run
//     "go test ./ledger/task ./node/internal/work/clustertest -run History".
//   - An effect is not repeated by a retry or a restore of its parent. Run
//     "go test ./node/internal/work/clustertest -run Effect".
//   - A signal before its wait is kept, and only the addressee answers a question. Run
//     "go test ./node/internal/work/clustertest -run 'Signals|Questions'".
//   - A Go handler that ignores a suspension or changed code cannot complete its task, and an outage repeats no
//     step's function. Run "go test ./node/client/durable/clustertest -run 'Suspension|FatalErrors|Outage'".
//   - "quorate step" replays output byte for byte after a SIGKILL, and saves no failed command. Run
//     "go test ./cmd/quorate -run 'Cluster/step'".
//   - Backups, erase, retention, the disk budget and quotas cover step values and files. Run
//     "go test ./node/internal/work/clustertest -run StepsAndFiles".
package steps
