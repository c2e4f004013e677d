// Package client is the Go client for Quorate. It uses HTTP/JSON for single
// operations, and streams (quorate.v1.Work) for agents and bulk submission. Behind a
// reverse proxy that does not pass streams, both fall back to HTTP requests and long polls.
//
// # Examples
//
// Submit a task and wait for it to finish:
//
//	c, err := client.New(client.Config{URLs: []string{"http://127.0.0.1:7700"}})
//	v, err := c.Submit(ctx, api.TaskSpec{Action: "vet", Target: "go", Input: json.RawMessage(`{"path":"./x"}`)})
//	task, err := c.Wait(ctx, v.TaskID)
//
// Submit many tasks. [Client.Submitter] batches concurrent calls:
//
//	s := c.Submitter()
//	defer s.Close()
//	verdicts, err := s.Submit(ctx, specs)
//
// Run an agent. Work receives tasks, renews leases and batches completions. If the
// node fails, it reconnects to another and keeps its leases:
//
//	err := c.Work(ctx, manifest, func(ctx context.Context, t *client.Task) (any, error) {
//		return vet(ctx, t.Input)
//	})
//
// Perform an effect that must not be repeated blindly:
//
//	result, err := c.Action(ctx, intent, func(ctx context.Context, v api.ActionVerdict) (any, error) {
//		return pay(ctx, v.IdempotencyKey, v.Epoch)
//	})
//
// Stream audit events with c.Events(ctx, "start", func(ev api.Event) error { … }).
//
// A program that embeds a node needs no client. It calls the node's methods, including
// an in-process Work:
//
//	n, err := node.Open(cfg)
//	err = n.Work(ctx, manifest, handler)
//
// [Connection] builds a Config from QUORATE_* and the saved login. Package durable adds typed
// tasks and effects; python/ and typescript/quorate have its counterparts.
//
// Any executable can be an agent: quorate agent run --id sh-1 --can double:number -- ./double
//
// # Outcomes
//
// A request succeeds, is rejected, or has an unknown outcome because the connection
// broke. Every operation is safe to retry after an unknown outcome: writes carry a key
// or an epoch, and a submission without an idempotency key gets a generated one. The
// client retries on the next known node until it gets a response, [Config.Patience]
// runs out or the context is done. Items of a batch are retried individually. An error
// returned by a node is an *api.Error.
//
// [Client.Retry], [Client.RetryFrom] and [Client.ForceRetry] generate a key for each call.
// A cluster ignores that key until it has ledger format 8, and may retry the task twice.
//
// If a node recalls a task, the agent returns it unless its handler has started. An
// agent ID has only one session. A new session ends the older one with session_fenced
// and cancels its handlers.
//
// # Goroutines
//
//	run, writer, reader  Submitter  Close
//	writer, calls        Work       Work returns
//	renewers             Work       Work returns
//	polls                a session  the session ends
//	renewing             Action     Action returns
//	routes               a dial     one route is open, or all have failed
//
// Work does not wait for a handler that has lost its slot; see [ErrHungHandlers].
// All other goroutines belong to net/http, and exit with their connections or on Close.
//
// # Lease renewals
//
// One worker renews at most 256 leases at a time.
package client
