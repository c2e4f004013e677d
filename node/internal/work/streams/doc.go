// Package streams carries the text of running steps, such as a model's tokens, from a task's holder to its readers.
//
// Text does not pass through raft. The shard's leader checks the lease, keeps the text in memory and copies it to
// the shard's other replicas. A node may lose or evict it at any time: the holder then sends it again, and the whole
// text finally becomes the step's value. The leader responds to a write once another connected replica has a copy.
// Only the saved value is durable, and erasing a task deletes its text on every node.
//
// A node keeps no state for a reader. Each event carries a [cursor] that describes all that the reader has
// received, and the next events are a function of that cursor, the task's steps and the buffered text. Any replica
// can therefore continue a stream, and a slow reader only reads larger pieces less often.
//
// A ticket's bearer does not get the state that a framework adapter saves with a tool; see [Event.ForTicket]. The
// bearer of a progress ticket gets only the events that [onlyProgress] lists.
//
// docs/reference/step-api.md has the HTTP protocol for writers and readers.
//
// # Tests
//
//   - A token stream loses and repeats nothing through node kills, and resets a step that runs again. Run
//     "go test -tags integration ./node/internal/work/clustertest ./node/internal/nodetest/guarantees -run
//     'Survives|Reset'".
//   - A ticket reads one task, from one origin, until it expires or its token is revoked. Run
//     "go test -tags integration ./node/internal/work/clustertest -run 'Ticket|AccessEnds'".
package streams
