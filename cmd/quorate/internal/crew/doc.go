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
//
// # Named gates
//
// Named gates that match crew:BACKLOG run before the merge, on a child task crew-gate. Its result has
// into, cost, summary, change and the unmerged commit. A refusal goes back to the agent three times, and
// then to you, as does an hour without a verdict. The gates also judge the final result; a refusal then
// needs you, and names the merged commit. run rejects a gate that matches only crew-merge.
//
// # Budget
//
// --budget counts the backlog's costs on every host since the run began. A host that joins a running crew
// counts from that crew's start. A run that is restarted within 24 hours after a crash or an error
// continues the same count.
//
// # Several hosts
//
//   - Any host can continue a task, in a new conversation. If a host dies, the changes of its last turn
//     stay on its disk. Its next run saves them on a branch, crew-task/TASK-COMMIT if the task has moved
//     on.
//   - While the remote is unreachable, tasks wait and use no attempt.
//   - Clones that name the remote differently, such as through a mirror, need the same "--backlog NAME".
//
// # Merged work
//
// Each clone that runs a crew also keeps the merged commits under refs/quorate-crew/merged/. Git is
// checked before each turn, by history, trailers and content:
//
//   - You squash, rebase or reword the target, and delete it: add still recognizes its tasks.
//   - A restored backup has a merged task as unfinished: It completes without a turn.
//   - No branch has a merged change: The terminal reports it as dropped. Only --again repeats it.
//   - The target lacks a dependency: The task needs you, and resumes once the target has it.
//   - A failed dependency is retried or closed: The run retries its dependants.
//
// A reworded squash can go unrecognized if you edited the same lines, or with git before 2.38. "quorate
// task signal TASK proceed anyway" overrides the check.
package crew
