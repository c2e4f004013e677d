// Package a2a is the face for other agents' platforms: the Agent2Agent protocol 1.0 over
// JSON-RPC.
//
// The cluster looks like one agent. Its skills are what the agents of its fleets can do, and
// a task of the protocol is a task of the cluster: this package keeps nothing, so any node
// answers for what another began. A method is a row with the operations that it uses; a
// caller needs the roles for all of them.
//
// A message names one task by its ID: who sends it again is answered for the same task.
//
// The package is also the client of remote A2A agents. A [Worker] leases tasks on behalf of one
// agent. Every response passes through response.go, and perform.go records each send in the
// task's checkpoint first, so that no node repeats an exactly_once message within an attempt.
package a2a
