// Package steps serves a task's durable steps: saved values, child tasks, sleeps, signals and questions, and the
// suspension of a task that waits for them.
//
// The ledger makes every decision that depends on one task's state. This package matches effects across a task tree
// (adopt.go), validates requests, applies policy to children through package tasks, checks who answers a question, and
// lets readers wait for changes.
package steps
