// Package a2a implements the Agent2Agent (A2A) protocol 1.0 over JSON-RPC, as a server and as a
// client.
//
// The server presents the cluster as a single agent whose skills are the capabilities of its
// fleets. An A2A task is a cluster task. The server is stateless, so any node can serve requests
// for any task. Each method declares the operations that it uses, and the caller must be authorized
// for all of them. Messages are deduplicated by ID: a resent message returns the same task.
//
// On the client side, a [Worker] leases tasks on behalf of one remote agent. response.go validates
// every response. perform.go records each send in the task's checkpoint first, so that no node
// repeats an exactly_once message within an attempt.
package a2a
