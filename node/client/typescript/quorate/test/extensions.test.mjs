// An app's middleware and isOutage, and a handler's t.defer, in the test runner.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { cleanupMs } from "../dist/worker/cleanup.js";
import { App, NotDoneError, PermanentError } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { hookEndMs } from "../dist/steps/middleware.js";
import { runTask } from "../dist/testing.js";
import { failing, http } from "./outage-programs.mjs";

const newApp = (options) => new App({ api: "http://quorate.invalid", outageWait: "10m", ...options });

function run(options, handler) {
  const app = newApp(options);
  return runTask(app, app.task("test:task", handler));
}

function warningsOf(mock) {
  const warnings = [];
  mock.method(MemoryCluster.prototype, "warn", (text) => warnings.push(text));
  return warnings;
}

/** Returns a function that never ends, while `ms` pass. */
function hanging(mock, ms) {
  mock.timers.enable({ apis: ["setTimeout"] });
  return () => new Promise(() => setImmediate(() => mock.timers.tick(ms)));
}

const recorder = (seen) => ({
  attempt: async ({ capability }, next) => seen.push(`${capability} ${Object.values(await next())}`),
  step: async (step, next) => seen.push(`${step.name} ${step.kind} ${step.try}${step.replayed ? " replayed" : ""} ${Object.values(await next())}`),
});

test("middleware sees tries, replays and failures", async () => {
  const seen = [];
  const call = failing(1, () => new RangeError("once"));
  await run({ middleware: [recorder(seen)] }, async (t) => {
    await t.step("a", call);
    await t.file("b", "text");
    throw new PermanentError("no");
  });
  assert.deepEqual(seen, [
    "a value 1 failed,RangeError: once", "a value 2 completed", "test:task suspended",
    "a value 2 replayed completed", "b file 1 completed", "test:task failed,PermanentError: no",
  ]);
});

test("the hooks of waiting steps end at a suspension", async () => {
  const seen = [];
  await run({ middleware: [recorder(seen)] }, (t) => t.step("a", () => t.step("b", () => t.ask("ok", "Continue?"))));
  assert.deepEqual(seen.slice(0, 3), ["a/b value 1 suspended", "a value 1 suspended", "test:task suspended"]);
});

test("the first middleware is outermost", async () => {
  const seen = [];
  const named = (name) => ({ attempt: (_, next) => seen.push(name) && next().then(() => seen.push(name)) });
  await run({ middleware: [named("outer"), named("inner")] }, () => seen.push("handler"));
  assert.deepEqual(seen, ["outer", "inner", "handler", "inner", "outer"]);
});

for (const [name, hook] of Object.entries({
  "skips next": () => "other", "calls next twice": (_, next) => next().then(next), throws: failing(Infinity), "throws afterwards": (_, next) => next().then(failing(1)),
})) {
  test(`a hook that ${name} changes no result`, async ({ mock }) => {
    const warnings = warningsOf(mock);
    const call = failing(0);
    const done = await run({ middleware: [{ attempt: hook, step: hook }] }, (t) => t.step("a", call));
    assert.deepEqual([done.result(), call.calls, warnings.length > 0], ["ok", 1, name.startsWith("throws")]);
  });
}

test("a hook that never ends only delays the outcome", async ({ mock }) => {
  const hang = hanging(mock, hookEndMs);
  assert.equal((await run({ middleware: [{ attempt: (_, next) => next().then(hang) }] }, () => "ok")).result(), "ok");
});

test("invalid options are rejected", () => {
  for (const middleware of [{}, [null], [() => {}], [{ steps() {} }], [{ step: 1 }]]) assert.throws(() => newApp({ middleware }), /middleware must be/);
  assert.throws(() => newApp({ isOutage: true }), /isOutage must be/);
});

class Busy extends Error {}
const busy = () => new Busy();
const isBusy = (error) => error instanceof Busy || undefined;

for (const [name, isOutage, error, want] of [
  ["true waits", isBusy, busy, "ok"],
  ["gets the causes", isBusy, () => new Error("wrapped", { cause: busy() }), "ok"],
  ["undefined uses the built-in rules", isBusy, http(503), "ok"],
  ["false does not wait", () => false, http(503), "caught"],
  ["false does not defer", () => false, http(429, "120"), "caught"],
  ["leaves a PermanentError", () => true, () => new PermanentError("no"), "caught"],
  ["is ignored if it throws", failing(Infinity), http(503), "ok"],
  ["is ignored if it is async", async () => false, busy, "caught"],
]) {
  test(`isOutage: ${name}`, async ({ mock }) => {
    const warnings = warningsOf(mock);
    const call = failing(15, error);
    const done = await run({ isOutage }, (t) => t.step("call", call).catch(() => "caught"));
    assert.deepEqual([done.result(), warnings.length > 0], [want, name.includes("ignored")]);
  });
}

test("isOutage applies to a handler and to an effect's cause", async () => {
  const app = newApp({ isOutage: (error) => error instanceof Busy });
  const [own, bank] = [failing(6, busy), failing(6, () => new NotDoneError("no", { cause: busy() }))];
  const pay = app.effect("pay:bank", () => bank());
  assert.equal((await runTask(app, app.task("test:task", (t) => own() && t.call("pay", pay)))).result(), "ok");
});

for (const [name, end] of Object.entries({ returns() {}, throws: failing(Infinity, busy), "is suspended": (t) => t.signal("never") })) {
  test(`deferred functions run newest first when the handler ${name}`, async () => {
    let seen = "";
    await run({}, (t) => {
      seen += "(";
      t.defer(() => { seen += ")"; });
      t.defer(failing(1));
      t.defer(() => new Promise(setImmediate).then(() => { seen += "x"; }));
      return end(t);
    });
    assert.match(seen, /^(\(x\))+$/);
  });
}

test("a deferred function cannot start a step", async ({ mock }) => {
  const warnings = warningsOf(mock);
  const done = await run({}, (t) => t.defer(() => t.step("late", () => 0)));
  assert.deepEqual([done.state, done.steps], ["completed", []]);
  assert.match(warnings[0], /cannot start a step/);
});

test("a function that is deferred after the run is called at once", async ({ mock }) => {
  let defer;
  await run({}, (t) => { ({ defer } = t); });
  const close = mock.fn();
  defer(close);
  assert.equal(close.mock.callCount(), 1);
});

test("a deferred function that never ends only delays the others", async ({ mock }) => {
  const close = mock.fn();
  const done = await run({}, (t) => [close, hanging(mock, cleanupMs)].forEach(t.defer));
  assert.deepEqual([done.state, close.mock.callCount()], ["completed", 1]);
});

test("a suspension that leaves a process running names t.defer", async (c) => {
  const warnings = warningsOf(c.mock);
  await run({}, (t) => {
    const child = spawn(process.execPath, ["-e", "process.stdin.resume()"]);
    c.after(() => child.kill());
    return t.signal("never");
  });
  assert.match(warnings.join(), /still runs.*t\.defer/);
});

test("a suspension stops a process that has got t.abortSignal, without a warning", async ({ mock }) => {
  const warnings = warningsOf(mock);
  let child;
  await run({}, (t) => {
    child = spawn(process.execPath, ["-e", "process.stdin.resume()"], { signal: t.abortSignal }).on("error", () => {});
    return t.signal("never");
  });
  assert.deepEqual([child.killed, warnings], [true, []]);
});
