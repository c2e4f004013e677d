// Package remote runs tasks on remote agents, as a client of the Agent2Agent (A2A) protocol 1.0.
//
// A remote agent leases tasks like any other agent. The control shard leader runs a [Worker] on its
// behalf, and the next leader takes over on failover. Package webhook stores the agent's settings
// and token as a destination, and applies the host allowlist.
//
// response.go validates every response. perform.go records each send in the task's checkpoint
// first, so that no node repeats an exactly_once message within an attempt.
//
// "quorate agent add --help" specifies progress, results and each kind of failure.
//
// # Messages
//
//   - The message has the task's description and input as parts, and the metadata skill, target, idempotency_key
//     and, if present, context and handoff. Every request carries the task's traceparent and tracestate.
//   - The message has a new contextId, by which ListTasks finds the remote task after a lost response. If the
//     agent rejects the request with an error about its context, the message is sent again without one.
//   - A reply stays in the task's checkpoint until the agent accepts it, and the progress shows REPLY_PENDING
//     after an error. After a lost response, it is resent with the same ID while the agent still asks the same
//     question. If the agent rejects it, the question shows the error, and a newer reply replaces it.
package remote
