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
// # Queries
//
// Lists and counts (query.go) search an index in memory (query_index.go). If the index outgrows an eighth of its
// shard's share of the memory budget, searches by name scan the oldest tasks.
//
// # Tests
//
//   - An exactly_once effect is not repeated. Run "go test -tags e2e ./chaos -run TestEffectsHappenOnce".
//   - Steps are rolled back in reverse dependency order. Run "go test ./node/internal/work/tasks -run UndoOrder".
//   - A session rollback includes running and failed steps. Run
//     "go test -tags integration ./node/internal/work/clustertest ./node/internal/nodetest/guarantees -run
//     'SessionRollback|StepIsUndone'".
//   - An approval covers one command, and rules are evaluated again on each declaration. Run "go test -tags integration
//     ./node/internal/work/clustertest ./node/internal/policy/clustertest -run
//     'ApprovalCovers|RulesAreReevaluated|GuaranteeRaised'".
//   - Erased text leaves every file and API, also through kills and snapshots. Records hold no guessable digest of
//     personal data. Run "go test -tags integration ./node/internal/work/clustertest -run 'Erase|Guessable'".
//   - Event streams, lists and limit order hold across shards and nodes. Six nodes survive the loss of a zone, and
//     work beside a leaderless shard. Run
//     "go test -tags integration ./ledger/control ./node/internal/work/clustertest -run 'Placement|TestShards'".
package tasks
