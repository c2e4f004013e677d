// Package repo does a crew's git work: it keeps worktrees, saves each task's work on a branch, and
// moves the target branch.
//
//   - The user's checkout is only read, and hooks run only in worktrees.
//   - No branch is moved or deleted while it is checked out.
//   - A worktree is reset only after its changes are on a branch. A branch is deleted only after
//     its work was merged.
//   - The target moves only by compare-and-swap, to a commit that has passed the tests.
//   - While an agent runs, git refuses to check out a local target; see target_lock.go.
//   - A worktree is an ordinary one, except that an agent has its own stash; see stash.go.
//
// # The target
//
// "--into BRANCH" chooses the target, and creates it from HEAD if necessary. Without it, a run that
// continues unfinished tasks keeps the earlier crew/DATE, unless you have merged or deleted that branch.
//
// If you have merged the target, the next run advances it to HEAD, provided that it is named crew/* or is
// an unpushed branch that a crew created. Otherwise the run prints how far behind it is. An active run
// does the same before each new task, while the branch on which it started is checked out.
//
// # The repository's rules
//
//   - Directory: Agents, setup and tests start in the worktree's copy of your current directory.
//     Simultaneous runs must agree on it. Continuing a task elsewhere requires --dir.
//   - Hooks: Your checkout's hooks run in a worktree, after --setup, for each commit that goes to the
//     target or the remote. Rejected work stays in the clone. A formatter's changes are tested and merged.
//     --no-commit-hooks leaves only pre-push.
//   - Message: The task's title, the agent's summary and the diffstat. The agent can supply lines
//     "Commit-Subject: TEXT" and "Commit-Trailer: NAME: VALUE".
//   - Signing: With commit.gpgSign, those commits are signed. The key must work without a prompt.
package repo
