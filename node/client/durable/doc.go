// Package durable declares typed tasks and effects, submits them and runs their handlers. It has the
// same features as the Python and TypeScript packages named quorate.
//
//	app, err := durable.New(durable.Config{OutageWait: 10 * time.Minute}) // uses QUORATE_* or the saved login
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
// with [client.Permanent], [client.Outage], [client.NotDone] and [client.Release]. For an [Effect], every
// error without client.NotDone means that the effect may have happened.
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
// return their saved results. Handle a [*StepError] if you can, and return every other error. Wrap it
// with %w, so that the next attempt runs its step again. [Undo] says which task undoes a step.
//
//   - A step's result is returned only after a quorum has stored it, and is decoded from the stored JSON.
//   - If a step cannot be saved or the task is suspended, the handler's context ends and it cannot
//     complete the task, so no attempt takes a path that a replay would not take.
//   - Concurrent operations with one name fail the task, whatever the handler returns.
//   - If a replay does not match its steps, the task goes to the other workers, and then waits for one that fits.
//   - A replay matches steps by name and input, and returns concurrent outcomes in their saved order.
//
// Package durabletest runs a handler without a cluster. [Middleware] surrounds attempts and steps.
//
// # Outages
//
// With [Config.OutageWait], a step waits out an outage before it returns an error. For an immediate fallback, give the
// step Retries(0).
//
// An outage is a failed or timed-out connection, or the HTTP status 408, 424, 429 or 5xx except 501. Package net/http
// returns no error for a status, so call [client.CheckResponse]. The codes of PostgreSQL, MySQL, Redis, gRPC, AWS and MCP
// clients count too. [client.Outage] marks any other error, and [Config.IsOutage] classifies them for a whole app.
//
// If the handler returns such an error, its task is retried for 30 minutes, unless it has [Retries] or a [RetryDelay]. If
// the handler goes on or starts another step, even a deferred one, the failure is final.
//
//   - A step waits out a Retry-After of up to a minute. While no step succeeds, it waits for at most a minute, and at most
//     once for each of its retries. The items of a map have only the first limit.
//   - In strict mode or after [Proxy], a 429 with a Retry-After releases the task instead.
//   - A timeout of a model call is no outage, because it may be charged. After the first attempt, its step is tried once.
//     Such a call has the path of a model API, or follows [Proxy].
//   - The option [Timeout] is no outage either, and neither is a context's deadline that ends no request or dial.
//
// # Rules for steps
//
//   - Values pass through encoding/json. An input of the wrong type fails its task once the other workers have
//     tried.
//   - A suspension cancels the context, and the wait returns an error that wraps [client.ErrSuspended] and
//     [context.Canceled].
//   - A call's identity is its input, which no other goroutine may modify meanwhile. [Do] has none, and outside
//     strict mode neither has an input with a map, so pass Identity(key) if such a call repeats a name. Strict
//     mode requires that; Identity(nil) matches by position. An interrupted range over a map can stop with
//     step_differs; sort the keys or use Map.
//   - A step that other code has saved may have another input, but in strict mode not another Identity or map
//     item. The executable and RunConfig.Version identify the code.
//   - Concurrent goroutines must use different step names. Their saved order relies on a head start of at most
//     20 ms; First is exact.
//   - In strict mode, a value that loses data in JSON, such as unexported fields, fails the task before it is
//     saved.
//   - StartChild is Start, and returns the child's ID.
//   - A wait whose context has a deadline keeps the lease, because a suspension would lose the deadline. For a
//     long wait, use Timeout or First.
//   - Pass on the context that a step's function gets, because inner steps take their names from it. If the
//     function has used that context and it was cancelled, the result is not saved. An error after a deadline
//     that you set is saved.
//   - Map returns a Result with Value and Err for each item. KeyBy(f) gives each child a key.
//   - The functions of Stream and File write to an io.Writer. A file is held in memory until it is stored.
//   - Steps also work in a client.Handler, under Client.Work or an embedded node. There, the first step of an
//     attempt costs one extra request, and a waiting handler keeps its slot until it is suspended. An
//     exactly_once handler therefore needs a free slot for its children.
//
// # Outside strict mode
//
//   - A call with another input gets the value at its position, with a warning. If a later call has the saved
//     input, that is step_differs, unless the two differ only in a field named APIKey or in a long text that
//     starts with "sk-" or "Bearer ".
//   - Give a call with a rotating argument an identity: a replay that passes the saved arguments in another
//     order counts as reordered.
//   - A child's result that does not fit is a StepError with the code invalid_value, except an effect's. If it
//     is uncaught, other workers get the task.
//
// # Effects, limits and schedules
//
// An effect takes its verifier as an argument. Limits and schedules are options:
//
//	pay := durable.Effect(app, "pay:refund", refund, find, durable.Approvers(1)) // find returns (result, happened, err)
//	one := durable.Task(app, "export:data", export, durable.Limit{Key: "customer", Each: 2, Rate: "10/m"})
//	durable.Task(app, "export:all", night, durable.Cron("30 2 * * *", "Europe/Berlin"))
//
// # Install from Git
//
// Point the module path at a clone:
//
//	git config --global url.file://$HOME/quorate.insteadOf https://github.com/quorate/quorate
//	GOPRIVATE=github.com/quorate go get github.com/quorate/quorate/node/client/durable@main
//
// # Connections
//
// These rules also hold in Python and TypeScript.
//
//   - Pinning. No request, and so no token, is sent before the server's chain is verified against the
//     fingerprint. A CA with an http:// address is an error.
//   - Key rotation. The pin moves to a new CA that the pinned one has signed, and the saved login is updated.
//   - Failover. One address is enough, because nodes list their peers; discover=False (Go: OnlyURLs) turns that
//     off. Every request carries a key or an epoch, so a retry has no second effect. A lease whose response was
//     lost is returned without using an attempt, except for an effect on a worker with a fixed agent_id.
//   - Diagnostics. Each connection failure is logged with its cause, at most every 30 s per node: to the logger
//     quorate, to console.warn or to slog. A wrong CA or token raises an error at once.
//   - Reverse proxies. The SDKs use only HTTP/1.1, and work behind nginx with its default settings, whose
//     request limit is 1 MB. They do not bypass a proxy that sets a Server or Via header.
//   - Renewals use HTTP/1.1, also beside a stream, so a reverse proxy must pass both. One that gets no response
//     is also sent to the next node within a second.
//   - An exactly_once handler starts only after a node has confirmed its lease.
//
// # Handlers of the underlying client
//
// [client.Client.Work] gets tasks over a single stream (quorate.v1.Work, using Connect or gRPC), and batches
// renewals and completions.
//
//   - To hand off, call HandOver; to receive, set the manifest's Handoffs and read task.Handoff.
//   - A timeout, a cancellation, EOF, a broken connection or a panic is an unknown outcome. Wrap errors with
//     %w, because a timeout formatted with %v looks like an ordinary failure.
//   - context.Cause returns the reason for a stop, and a Batch handler checks Task.Revoked. The results of
//     Perform, Batch and Action functions are reported unchanged even after a stop.
//   - A handler that still runs a second after its context has ended, plus WorkConfig.Grace, loses its slot. Its
//     outcome is reported when it returns. A Batch's context ends when all its tasks are revoked.
//   - With a WorkConfig.Store, a worker keeps its outcomes through an outage or a reboot, as "quorate agent run"
//     does.
//
// client.Config{Lines: true}, which the CLI uses, sends the same messages over a framed protocol that needs less
// CPU time than HTTP/2. The client falls back to HTTP/2 if a node or proxy does not support it, and to long
// polls behind a reverse proxy that passes neither.
//
// To shut Client.Work down, cancel its context. Drain defaults to one minute, or to 5 s in the node's
// process. Work then waits another ten seconds for a handler that ignores the stop signal, and reports nothing for
// it, which uses an attempt. In the node's process, it follows the rule of the SDKs instead.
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
// waits for the goroutines that save and follow its steps, but not for a function that has outlasted its Timeout.
//
// # Values and errors in all SDKs
//
// A value passes through JSON the first time too, so every run sees the same value.
// docs/reference/step-rules.md#values-and-errors says which errors are saved, and what happens to a value that does
// not fit its type.
//
// # Generators in Python and TypeScript
//
// A generator function is rejected as a handler, because calling it runs nothing. A result that contains a generator,
// or a coroutine or promise that was not awaited, is a permanent failure; an exactly_once task becomes unknown first.
//
// # Model calls through the proxy
//
// Through the proxy, a rate limit without a reset defers the task without using an attempt, for 5 to 30 s.
//
// # Retries in an outage
//
// Each backoff is up to 25 % longer at random, so that tasks do not return to a service together.
//
// While a task is retried for an outage, each attempt tries the failed step only once, and queues behind the tasks
// that were ready earlier.
//
// # Task logs in all SDKs
//
// A replay does not repeat the log lines before its saved steps. The last lines are dropped if no node takes them
// within 8 s after the handler returns.
package durable
