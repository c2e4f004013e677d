// Package taskfile stores and serves the files of tasks.
//
// A file is a step. Its content passes through raft in parts, one at a time, and it exists once its last part is
// committed. A transfer holds one part in memory, whatever the size of the file.
//
// A part has 256 KiB. Each transfer counts as a long request, and as 512 KiB of the node's in-flight bytes. Like
// other payloads, committed parts stay in the replicas' memory until the next state checkpoint.
//
// docs/reference/step-api.md#files has the HTTP protocol.
//
// # Tests
//
//   - An interrupted upload leaves no file, and a download resumes at another node. Run
//     "go test -tags integration ./node/internal/work/clustertest -run Interrupted".
package taskfile
