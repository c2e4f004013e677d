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
//
// # Design decisions
//
//   - A merge is an at_least_once child, not an exactly_once effect. Compare-and-swap and the commit's trailer
//     already make it safe to repeat. An effect would need a person's approval for every merge.
//   - A task's commits are squashed. Every commit in the target's history has then passed the tests, not only the
//     merge commits.
//   - A task keeps its slot while it is in the merge queue. Its conversation has the paths of that worktree, and a
//     conflict returns to it at once. A task that waits for another change lends its slot out; see order.go.
//   - The runner commits, not the agent. Codex's sandbox cannot write to a worktree's git directory, and a killed
//     agent commits nothing.
//   - A task's phase is in its checkpoint, instead of being replayed from steps. A later run may have other agents,
//     reviewers and budgets.
//
// # Tests that miss the worktree
//
// An editable install, a search path or a linked node_modules can make the tests run the checkout's code. A run
// checks that first. It refuses to start if the tests use the checkout or a separately installed Python copy, and
// warns if they ignore the worktree for another reason. --allow-outside-files turns the refusal into a warning.
//
// # Rare failures
//
// docs/reference/crew-failures.md has the common ones.
//
//   - A conflict in a binary, deleted or renamed file, which the agent neither changes nor confirms; changes inside a
//     submodule, which a crew cannot merge; two reviews without a verdict: The task needs a person.
//   - A limit without a reset time: The agent is paused for 30 seconds, and twice as long each time, up to 30 minutes.
//     In an outage, the pause grows from 5 seconds to 5 minutes; see outage.go.
//   - The remote rejects pushes for a minute, for example to a protected branch: The run stops with the remote's
//     message.
//   - The target is checked out, being rebased or deleted, or signing fails: The run stops with the reason. Start it
//     again after the correction.
//
// # Tests
//
// This package's tests use real git and a scripted driver.
//
//   - Only a tested commit reaches the target, and only a merge completes a task. Run
//     TestFailingTestsFailTheTaskAndKeepItsWork, TestTargetThatMovesDuringTheTestsIsTestedAgain,
//     TestOnlyAMergeCompletesATask.
//   - An agent cannot check out the target, and a move outside the merge queue is reported. Run
//     TestAgentCannotMergeIntoTheTarget, TestReportNamesCommitsThatBypassedTheQueue.
//   - A conflict returns to its conversation, and the user's checkout is unchanged. Run
//     TestConflictReturnsToItsConversation.
//   - Tasks that share a file pay for one conflict each. Run TestSharedFileCostsOneConflictForEachTask.
//   - The tests see the worktree. Run TestRunRefusesTestsOfTheCheckout and
//     "go test ./cmd/quorate/internal/crew/probe".
//   - Cost caps hold, and an unknown cost is not free. Run TestCostCapsStopATurn, TestUnknownCostIsNotFree,
//     TestRestartAfterACrashKeepsTheBudget.
//   - Unmerged work survives a crash and moves between hosts. Run TestWorkSurvivesACrash,
//     TestInterruptedWorkContinuesInAnotherClone.
//   - A crew's child processes end with their turn, and with a killed runner. Run
//     "go test ./cmd/quorate/internal/crew/proc".
//   - A backlog file loses no text, and adding it again adds only new tasks. Run
//     "go test ./cmd/quorate/internal/crew/board".
package crew
