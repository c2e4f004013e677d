// Package crew runs coding agents on a backlog, and merges their work. It uses only the public client.
//
// Each backlog item is a task whose checkpoint (backlog.State) names its phase:
//
//	work ──► review ──► merge ──► completed
//	 ▲ │        │         │
//	 │ └► ask   │         │
//	 └─────┴────┴─────────┘  an answer, a finding, a conflict or a failed test
//
// A question and a merge are durable steps. A merge is a child task that first looks for its commit in
// the target's history, so it is safe to repeat after a crash. The task's gate checks that history once more, so no other client can
// complete the task without a merge.
//
//   - A checkpoint is saved before each turn and after each phase. Any runner can continue from it.
//   - A conversation stays in one slot, because its history has that worktree's paths.
//   - Only a turn or a review calls a model, and each must be admitted by the budget.
//
// Run owns all goroutines: a worker for the slots, a worker for the merge queue, and their handlers.
package crew
