// Package streams carries the text of running steps, such as a model's tokens, from a task's holder to its readers.
//
// Text does not pass through raft. The shard's leader checks the lease, keeps the text in memory and copies it to
// the shard's other replicas. A node may lose or evict it at any time: the holder then sends it again, and the whole
// text finally becomes the step's value.
//
// A node keeps no state for a reader. Each event carries a [cursor] that describes all that the reader has
// received, and the next events are a function of that cursor, the task's steps and the buffered text. Any replica
// can therefore continue a stream, and a slow reader only reads larger pieces less often.
package streams
