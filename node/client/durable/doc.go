// Package durable declares typed tasks and effects, submits them and runs their handlers. It has the
// same features as the Python and TypeScript packages named quorate.
//
//	app, err := durable.New(durable.Config{}) // uses QUORATE_* or the saved login
//	greet := durable.Task(app, "greet:person", func(ctx context.Context, name string) (string, error) {
//		return "Hello, " + name + "!", nil
//	})
//
//	err = app.Run(ctx, durable.RunConfig{}) // in a worker
//
//	h, err := greet.Submit(ctx, "Ada") // in any program
//	greeting, err := h.Result(ctx)
//
// A handler's context ends when it must stop, and [Current] returns its attempt. It reports outcomes
// with [client.Permanent], [client.NotDone] and [client.Release]. For an [Effect], every error
// without client.NotDone means that the effect may have happened.
//
// The worker uses only HTTP/1.1 requests, which any reverse proxy passes. [client.Client.Work] uses
// a stream instead, which is faster for many short tasks.
//
// # Goroutines
//
// Run waits for its poller and its session. It also waits for every attempt, except one whose handler
// ignores its context or whose outcome no node has acknowledged ten seconds after a stop.
package durable
