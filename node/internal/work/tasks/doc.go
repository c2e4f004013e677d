// Package tasks implements the client operations on tasks.
//
// [Tasks] submits tasks and declares actions. It approves, resolves, retries, rolls back, cancels
// and lists them (query.go), stores their output, and deletes them when their retention expires. Every new task
// passes the same checks (admission.go). The relay (relay.go) delivers cross-shard messages, such as
// those for task dependencies. A bulk operation (bulk.go) changes all tasks that a filter selects.
//
// Package agents assigns tasks to agents.
//
// # Submission
//
// [Tasks.Submit] completes each task with its handler's declaration, validates it (command.go), admits it
// (admission.go), commits it to a shard and answers with a verdict. If the shard is full or has passed the task's key
// on, one loop places the task elsewhere (placement.go).
//
// # States in the ledger
//
// The ledger has no "assigned" state, so its states can differ from those in the API:
//
//   - If the lease was granted through the log, as for exactly_once tasks, the ledger's state is "running".
//   - If the shard's leader granted the lease from memory, the ledger's state stays "ready" until the attempt ends.
//     This holds even after the lease is replicated.
//   - If a task with such a lease is cancelled or reaches its deadline, its audit records show "running", with the
//     lease's agent and epoch.
//
// # Repeated idempotency keys
//
// A request with a known key is compared with the first request.
//
// The comparison ignores the order of JSON object members, and compares delays and deadlines as durations. It also
// ignores a queued task's retries, lease, attempt timeout and priority, and every other handler option if the
// capability has a declaration.
//
// # Tests
//
//   - An exactly_once effect is not repeated. Run "go test ./chaos -run TestEffectsHappenOnce".
//   - Steps are rolled back in reverse dependency order. Run "go test ./node/internal/work/tasks -run UndoOrder".
//   - A session rollback includes running and failed steps. Run
//     "go test ./node/internal/work/clustertest -run 'SessionRollback|StepIsUndone'".
//   - An approval covers one command, and rules are evaluated again on each declaration. Run "go test
//     ./node/internal/work/clustertest ./node/internal/policy/clustertest -run
//     'ApprovalCovers|RulesAreReevaluated|GuaranteeRaised'".
//   - Erased text leaves every file and API, also through kills and snapshots. Records hold no guessable digest of
//     personal data. Run "go test ./node/internal/work/clustertest -run 'Erase|Guessable'".
//   - Event streams, lists and limit order hold across shards and nodes. Six nodes survive the loss of a zone, and
//     work beside a leaderless shard. Run
//     "go test ./ledger/control ./node/internal/work/clustertest -run 'Placement|TestShards'".
package tasks
