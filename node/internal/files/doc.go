// Package files accesses a node's auxiliary files: its identity, its lock, and the audit hashes and
// index. They are on the OS file system or on one supplied by the embedding program ([FS]). Package
// raftstore manages replica data.
//
// On the OS file system, files are created with mode 0600; a supplied file system sets its own
// permissions. Replacing a file is atomic and durable. The package starts no goroutines.
package files
