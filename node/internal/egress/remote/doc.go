// Package remote runs tasks on remote agents, as a client of the Agent2Agent (A2A) protocol 1.0.
//
// A remote agent leases tasks like any other agent. The control shard leader runs a [Worker] on its
// behalf, and the next leader takes over on failover. Package webhook stores the agent's settings
// and token as a destination, and applies the host allowlist.
//
// response.go validates every response. perform.go records each send in the task's checkpoint
// first, so that no node repeats an exactly_once message within an attempt.
package remote
