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
// # Steps
//
// [Step], [Stream] and [File] save a function's result. [Call], [Map], [Sleep], [Signal], [Ask] and
// [First] wait. They need only a handler's context, so they also work in any [client.Handler]:
//
//	urls, err := durable.Step(ctx, "plan", plan, topic)
//	notes, err := durable.Map(ctx, "read", read, urls)
//	angle, err := durable.Ask[string](ctx, "angle", "Which angle?")
//
// After a crash, a handoff or a long wait, the handler runs again from the top, and finished steps
// return their saved results. Handle a [*StepError] if you can, and return every other error.
//
//   - A step's result is returned only after a quorum has stored it, and is decoded from the stored JSON.
//   - If a step cannot be saved or the task is suspended, the handler's context ends and it cannot
//     complete the task, so no attempt takes a path that a replay would not take.
//   - Changed code and concurrent operations with one name fail the task, whatever the handler returns.
//   - A replay matches steps by name and input, and returns concurrent outcomes in their saved order.
//
// Package durabletest runs a handler without a cluster.
//
// # Transport
//
// The worker uses only HTTP/1.1 requests, which any reverse proxy passes. [client.Client.Work] uses
// a stream instead, which is faster for many short tasks.
//
// # Goroutines
//
// Run waits for its poller and its session. It also waits for every attempt, except one whose handler
// ignores its context or whose outcome no node has acknowledged ten seconds after a stop. An attempt
// waits for the goroutines that save and follow its steps.
package durable
