// Package taskfile stores and serves the files of tasks.
//
// A file is a step. Its content passes through raft in parts, one at a time, and it exists once its last part is
// committed. A transfer holds one part in memory, whatever the size of the file.
package taskfile
