// Package streams carries the text of running steps, such as a model's tokens, from a task's holder to its readers.
//
// Text does not pass through raft. The shard's leader checks the lease, keeps the text in memory and copies it to
// the shard's other replicas. A node may lose or evict it at any time: the holder then sends it again, and the whole
// text finally becomes the step's value.
//
// A node keeps no state for a reader. Each event carries a [cursor] that describes all that the reader has
// received, and the next events are a function of that cursor, the task's steps and the buffered text. Any replica
// can therefore continue a stream, and a slow reader only reads larger pieces less often.
//
// # Writing a stream
//
// The task's holder posts each piece to POST /v1/tasks/ID/logs:
//
//		{"agent_id": "writer", "epoch": 7, "step": "draft", "offset": 0, "text": "Hello"}
//
//	 1. offset counts the UTF-8 bytes that this run of the step has sent, and makes the request safe to repeat.
//	    Without it, the text is appended. An overlap that differs from the stored text is rejected.
//	 2. The response is {"next": 5}. If "next" is below what you have sent, the cluster has lost text: send it
//	    again from "next".
//	 3. To run the step again in the same attempt, add 1 to "run", which starts at 0, and start at offset 0. A new
//	    attempt starts again without that.
//	 4. Save the whole text as the step's value, a JSON string, with "streamed": true in POST /v1/tasks/ID/steps.
//
// Text for a finished step is ignored. A step's text is separate from the task's log.
//
// # Storage and limits
//
// The leader responds to a write once another connected replica has a copy. Only the saved value is durable.
// Erasing a task deletes its text on every node.
//
// A node keeps 64 MiB of text, or 1/16 of its memory budget but at least 2 MiB, for an hour after the last
// piece. Beyond that, it drops the least recently written text, and asks the writer for it again.
//
// # Reading a stream
//
// A reader that starts late gets each step once, in its present state, with the whole text of the streamed ones. An
// idle stream gets a comment line every 10 seconds; the CLI and the SDKs move to another node after at most 45
// seconds of silence.
//
//   - A reader that has missed a "reset" gets it when it resumes.
//   - After "end", the response is 204, which stops an EventSource. If the task was retried since, the stream
//     continues.
//   - A node closes its streams when it shuts down, and within 20 seconds of losing its quorum. A revoked token
//     closes them at once. The last line is then a comment with the error code, such as ": closed: token_refused".
//   - An EventSource gives up on any error status. For a temporary error it therefore gets an empty stream, and
//     tries again after 2 seconds.
//
// # Tests
//
//   - A token stream loses and repeats nothing through node kills, and resets a step that runs again. Run
//     "go test ./node/internal/work/clustertest -run 'Survives|Reset'".
//   - A ticket reads one task, from one origin, until it expires or its token is revoked. Run
//     "go test ./node/internal/work/clustertest -run 'Ticket|AccessEnds'".
package streams
