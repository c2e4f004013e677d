// Package snapshot saves the uncommitted files of a git working tree, and restores them.
//
// A snapshot is a commit without parents whose tree holds only the files that differ from HEAD, byte for byte, and
// a manifest. Each has a numbered ref in a separate repository, the store, so that no push can include it.
// Saving changes only the store, and takes no lock but that of the new ref: of two concurrent
// saves, one creates the next number and the other starts again.
//
// A file is lost if a snapshot has it, and at the next save it is clean, empty or gone although it was not
// committed. Every snapshot carries the lost files forward until they are back, so pruning cannot displace them.
package snapshot
