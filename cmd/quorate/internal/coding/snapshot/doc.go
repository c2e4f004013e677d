// Package snapshot saves the uncommitted files of a git working tree, and restores them.
//
// A snapshot is a commit without parents whose tree holds only the files that differ from HEAD, byte for byte, and
// a manifest. Each has a numbered ref in a separate repository, the store, so that no push can include it.
// Saving changes only the store, and takes no lock but that of the new ref: of two concurrent
// saves, one creates the next number and the other starts again.
//
// A file is lost if a snapshot has it, and at the next save it is clean, empty or gone although it was not
// committed. Every snapshot carries the lost files forward until they are back, so pruning cannot displace them.
//
// # Timing and content
//
// The hook takes a snapshot after an edit, before and after a command that may change files, at the end of
// a reply or session, at a usage limit, and before it frees a dead agent's files. It does so without a
// node too, and for a single agent.
//
// A snapshot has the modified, staged, deleted and untracked files of a working tree and its submodules,
// byte for byte. It also covers reserved ignored files, and nested repositories in which an agent has
// written a file. Reserved directories and patterns add at most 256 ignored files of up to 64 KiB each. It
// omits files over a limit, which --list counts.
//
//   - Each is a commit in a separate repository that only you can read. "git
//     --git-dir=.git/quorate-snapshots show refs/quorate/snapshots/main/12:src/cart.js" prints a file.
//   - Saving leaves the index, HEAD and the stash alone. If nothing changed, it writes nothing.
//   - After "git submodule deinit", initialize the submodule again before you restore its files.
//   - The snapshots of a removed worktree return if you add a worktree with the same directory name.
package snapshot
