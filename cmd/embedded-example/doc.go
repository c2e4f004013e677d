// Command embedded-example embeds a node: one process has the replicated ledger, the scheduler, an agent and a client.
// It runs one task, prints the result as JSON and exits. It opens no port, and deletes its data.
//
//	go run ./cmd/embedded-example
//
// docs/tutorial-embedding.md builds a program that keeps its data and serves the API.
package main
