// Command embedded-example embeds a node: one process has the replicated ledger, the scheduler, an agent and a client.
// It runs one task, logs each step and prints the result as JSON. It opens no port, and deletes its data.
//
//	go run ./cmd/embedded-example
//
// docs/operate/tutorial-embedding.md builds a program that keeps its data and serves the API.
package main
