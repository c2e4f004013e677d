// Package tasks implements the client operations on tasks.
//
// [Tasks] submits tasks and declares actions. It approves, resolves, retries, rolls back, cancels
// and lists them, stores their output, and deletes them when their retention expires. Every new task
// passes the same checks (admission.go). The relay (relay.go) delivers cross-shard messages, such as
// those for task dependencies.
//
// Package agents assigns tasks to agents.
package tasks
