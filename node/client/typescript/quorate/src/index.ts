// Submit and perform tasks on a Quorate cluster. `quorate help sdks` is the manual.
//
//   const app = new App({ outageWait: "10m" }); // uses QUORATE_* or the saved login
//   const greet = app.task("greet:person", (t, name: string) => `Hello, ${name}!`);
//
//   await app.run();                             // in a worker
//   await (await greet.submit("Ada")).result();  // in any program
//
// # Install from an archive
//
// Run `npm ci && npm pack` in node/client/typescript/quorate, then `npm install PATH/quorate-*.tgz`.
//
// # Handlers
//
// - Types are checked only at compile time, unless you pass `parse`.
// - When a task is suspended, its handler's promise stays pending, so neither `catch` nor `finally` runs. Close a
//   client with `t.defer(() => client.close())`, which runs at the end of every run.
// - An effect's handler and verifier may take only the input. A single parameter is always the input, and the
//   compiler rejects optional parameters.
//
// # Steps
//
// - `Promise.all` runs steps concurrently. Every run receives outcomes in the order in which they were saved, so
//   branches that use a name one after the other keep their values. Give branches different names if they store
//   files, await anything outside a step, or continue after a `StepError` that `quorate task retry` may delete.
// - Limit a wait with `timeout` or `t.first`. A suspension loses a timer of the process, such as `setTimeout` or
//   `AbortSignal.timeout`. `quorate help introspection` covers a signal in `Promise.race`, which causes a warning.
// - `call`, `sleep`, `signal` and `ask` open their step at once, but the handler waits only when it awaits them.
//   `first` takes them directly, without `then` or `await`.
// - A step's function is a closure, so pass its data as `{ identity }`. In strict mode a repeated name needs
//   one; `null` matches by position.
// - A step's `timeout` abandons its function, whose later operations throw. Read `t.abortSignal` inside the function
//   to stop its work. The time starts again after a suspension.
// - To wrap a `StepError` and still have its step retried, pass it as `cause` or in an `AggregateError`.
// - An outage is recognized in the errors of fetch, node:http, axios, OpenAI, Anthropic, the AI SDK, pg, postgres, mysql2,
//   redis, ioredis, gRPC, the AWS SDK and MCP, and in their causes. The app's `isOutage` classifies other errors.
//   After fetch, throw `new Error("HTTP " + response.status, { cause: response })`, so that Retry-After counts. Without
//   the cause, only a message such as "HTTP 503" or "status 503" does. `AbortSignal.timeout` makes a hanging
//   request an outage; a step's `timeout` and a plain `abort()` do not.
// - A deploy is a change of `version`, a handler's source, the entry script or a file that it imports by a relative
//   path. Set `version` if prompts come from elsewhere.
// - `parse`, a function or a Standard Schema, checks and converts an input or an operation's value. It gets an
//   integer beyond 2^53 as a string; otherwise that logs a warning, or fails in strict mode.
// - `StepError` has the original's `errorName`, `status`, `code`, `cause` and `stack`.
// - A question that loses `first` is withdrawn only in strict mode; awaiting it later then asks it again, as `NAME~2`.
// - `undefined` comes back as `null`, and a `Date` as a string. Strict mode rejects any class instance in a
//   step's value or an input. Otherwise the worker warns once, and reading a getter that JSON has dropped
//   fails the task. Pass a `schema` to have the cluster check an answer.
// - `stream` and `file` take text, bytes, a `Blob`, a `ReadableStream` or an iterable of text or bytes. An
//   iterator's error fails the attempt; pass a function to have it retried. `file` holds the content in memory.
// - After a stop, a function's value is saved unless the handler has read `t.abortSignal`, because the function
//   may then have returned early.
// - A question's stream event has its `name`. `answer` throws `RangeError` if the question has not been asked.
// - `currentContext()` returns the running handler's `t`, for code that cannot be passed it.
//   `app.request(method, path, body)` calls any idempotent route with the app's TLS settings, token and
//   failover.
// - Submissions, steps and completions that start in one turn of the event loop share requests, also across
//   tasks. Raise `slots` for many short tasks. A worker also renews all its leases in one request.
// - `task.submitMany(orders, (order) => ({ key: order.id }))` returns a handle or an `Error` for each input.
//
// # Effects, limits and schedules
//
//   const pay = app.effect("pay:refund", refund, { verify: find, approvers: 1 });   // find returns { happened, result }
//   const one = app.task("export:data", exportData, { limit: { key: "customer", each: 2, rate: "10/m" } });
//   app.task("export:all", night, { cron: "30 2 * * *", zone: "Europe/Berlin" });
//
// # One workflow per key
//
//   const chat = app.task("chat:user", async (t, history: string[] = []) => {
//     const batch = await t.signals<string>("message", { quiet: "2s", max: 10 });
//     await t.publish({ stage: "answering" });
//     return [...history, ...batch, await t.stream("reply", () => write(history, batch))];
//   }, { keyed: true, stateTtl: "30d" });
//
//   await (await chat.send("user-7", "message", text)).result();
//   await chat.handle({ key: "user-7" }).get("stage");
//
// # Single-handler worker
//
// The package `quorate-worker` is kept for existing programs, and its source documents it. Build it in
// node/client/typescript with `npm ci && npm run build`. It reads `QUORATE_TOKEN`. For TLS, save the output of
// `quorate cluster ca` and name that file in `NODE_EXTRA_CA_CERTS`.

export { App, currentContext } from "./app.js";
export * from "./core/errors.js";
export type * from "./core/keyed-types.js";
export type * from "./core/middleware-types.js";
export type * from "./core/query-types.js";
export type * from "./core/step-types.js";
export type * from "./core/types.js";
