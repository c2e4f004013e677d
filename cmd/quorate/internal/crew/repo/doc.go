// Package repo does a crew's git work: it keeps worktrees, saves each task's work on a branch, and
// moves the target branch.
//
//   - The user's checkout is only read, and hooks run only in worktrees.
//   - No branch is moved or deleted while it is checked out.
//   - A worktree is reset only after its changes are on a branch. A branch is deleted only after
//     its work was merged.
//   - The target moves only by compare-and-swap, to a commit that has passed the tests.
package repo
