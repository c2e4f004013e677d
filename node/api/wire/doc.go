// Package wire encodes and decodes the messages of quorate.v1.Work. It produces standard
// protobuf, but avoids reflection and per-field allocations.
//
// [Proto] is the Connect codec for clients and nodes. It has hand-written code for the
// fields that make up nearly all traffic on a busy stream:
//
//	SubmitRequest    tasks
//	SubmitResponse   verdicts
//	SessionRequest   settlements
//	SessionResponse  tasks
//
// These fields map directly to the types of package api, bypassing the generated types.
// The protobuf library handles everything else, including tasks with a nested message
// such as a deadline, retry policy or checkpoint. [JSON] is the codec for JSON clients.
//
// # Memory
//
// Connect reuses its buffers, so each message is copied once, and decoded strings and byte
// slices point into the copy. On a node they are needed only until the response is sent.
// A client may retain tasks for a long time, so it copies a few tasks per allocation, and
// a retained task pins little extra memory.
package wire
