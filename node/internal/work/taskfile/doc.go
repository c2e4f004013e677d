// Package taskfile stores and serves the files of tasks.
//
// A file is a step. Its content passes through raft in parts, one at a time, and it exists once its last part is
// committed. A transfer holds one part in memory, whatever the size of the file.
//
// A part has 256 KiB. Each transfer counts as a long request, and as 512 KiB of the node's in-flight bytes. Like
// other payloads, committed parts stay in the replicas' memory until the next state checkpoint.
//
// # Uploads
//
// Send the content as the body, with or without Content-Length, and escape the name as one path segment. The Go
// client has PutFile and OpenFile.
//
//	curl -T all.csv -H 'Content-Type: text/csv' \
//	  "http://127.0.0.1:7700/v1/tasks/$TASK/files/all.csv?agent_id=exporter&epoch=$EPOCH"
//
// The response has task_id, name, size, sha256 and content_type. It is sent once a quorum has the whole file on
// disk, and is also the value of the step.
//
//   - The first complete file stays, and the response describes it. Compare sha256 to tell.
//   - If an upload breaks off or is rejected, its parts are deleted; start again. If the node or the lease was
//     lost, the step stays open and keeps its parts until the next upload or the task's deletion.
//   - Of two overlapping uploads, the later wins. The earlier gets upload_replaced, or the finished file.
//   - An upload through another node continues when the shard's leader changes. It does not renew the lease.
//   - A name may have 256 bytes (invalid_step), and a Content-Type 128 bytes (bad_parameter).
//   - An upload may pause for 60 s (body_timeout).
//
// # Downloads
//
// The response has the uploaded Content-Type. Because an agent chose it, a browser must not run the file as a
// page with the console's origin. Every download therefore has "Content-Disposition: attachment",
// "X-Content-Type-Options: nosniff" and a sandboxing Content-Security-Policy. A page can still show an image
// with <img> and a ticket.
//
// # Tests
//
//   - An interrupted upload leaves no file, and a download resumes at another node. Run
//     "go test ./node/internal/work/clustertest -run Interrupted".
package taskfile
