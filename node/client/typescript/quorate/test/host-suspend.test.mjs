// Checks of the stop signal after the host was suspended or its system clock was set, with a mock node.

import assert from "node:assert/strict";
import os from "node:os";
import { test } from "node:test";
import { Attempt } from "../dist/tasks/attempt.js";
import { Cluster } from "../dist/transport/cluster.js";
import { contextOf } from "../dist/worker/context.js";
import { CancelledError, QuorateError } from "../dist/core/errors.js";
import { Frame } from "../dist/steps/frame.js";
import { taskPerformer } from "../dist/worker/handlers.js";
import { failure } from "../dist/tasks/outcome.js";
import { Renewer } from "../dist/worker/renewer.js";
import { Scope } from "../dist/core/timers.js";

const leaseMs = 3600_000;
const longMs = 2 * leaseMs;
const stale = { code: "stale_lease", status: 409, retry: "no" };

// The clocks stay shifted from test to test, as those of a host do.
const shift = { steppedMs: 0, suspendedMs: 0 };
const real = { now: Date.now, uptime: os.uptime };
Date.now = () => real.now() + shift.steppedMs + shift.suspendedMs;
os.uptime = () => real.uptime() + shift.suspendedMs / 1000;

function fixture(t, fields = {}) {
  const node = { requests: 0, isLost: false, onRequest() {} };
  const cluster = new Cluster({ urls: ["http://a.invalid"], ca: "" }, 0, false, { warn() {} });
  cluster.send = async () => {
    node.requests++;
    if (node.isLost) throw new QuorateError(stale);
    node.onRequest();
    return {};
  };
  const ended = new Scope();
  t.after(() => ended.close());
  const renewer = new Renewer(cluster, ended);
  const lease = { task_id: "t", epoch: 1, attempt: 1, action: "pay", target: "bank", lease_seconds: leaseMs / 1000, step_protocol: 3, ...fields };
  const attempt = new Attempt(cluster, "agent", lease, performance.now(), () => {}, ended);
  return { node, renewer, attempt, context: contextOf(new Frame(attempt)) };
}

const checks = {
  "t.check": (context) => () => context.check(),
  "t.abortSignal": (context) => () => context.abortSignal.throwIfAborted(),
  "a signal that was read earlier": ({ abortSignal }) => () => abortSignal.throwIfAborted(),
};

for (const [name, checkOf] of Object.entries(checks)) {
  test(`${name} fails after a suspend that outlasted the lease, and the task is released`, (t) => {
    const { attempt, context } = fixture(t);
    const check = checkOf(context);
    shift.suspendedMs += longMs;
    assert.throws(check, CancelledError);
    const { verdict, not_done: notDone } = failure(attempt, attempt.stopping.reason);
    assert.deepEqual([verdict, notDone], ["release", false]);
  });
}

for (const [name, { steppedMs = 0, suspendedMs = 0, limitMs = Infinity, passes }] of Object.entries({
  "a step forward": { steppedMs: longMs, passes: true },
  "a step back": { steppedMs: -longMs, passes: true },
  "a suspend within the lease": { suspendedMs: leaseMs / 2, passes: true },
  "a suspend past the time limit": { suspendedMs: leaseMs / 2, limitMs: leaseMs / 4, passes: false },
  "a suspend and a step back": { suspendedMs: longMs, steppedMs: -2 * longMs, passes: false },
})) {
  test(`a check ${passes ? "passes" : "fails"} after ${name}`, (t) => {
    const { attempt, context } = fixture(t);
    attempt.timeLimit = performance.now() + limitMs;
    shift.steppedMs += steppedMs;
    shift.suspendedMs += suspendedMs;
    if (passes) assert.doesNotThrow(() => context.check());
    else assert.throws(() => context.check(), CancelledError);
  });
}

test("a check reads no uptime unless the clocks have jumped", (t) => {
  const { context } = fixture(t);
  const now = { system: Date.now(), monotonic: performance.now() };
  t.mock.method(Date, "now", () => now.system);
  t.mock.method(performance, "now", () => now.monotonic);
  context.check();
  const uptime = t.mock.method(os, "uptime");
  context.check();
  assert.equal(uptime.mock.callCount(), 0);
});

for (const jump of ["suspendedMs", "steppedMs"]) {
  test(`a step waits for a renewal, after which a check passes (${jump})`, async (t) => {
    const { node, renewer, attempt, context } = fixture(t);
    renewer.keep(attempt);
    shift[jump] += longMs;
    await new Frame(attempt).journal.ready();
    assert.equal(node.requests, 1);
    assert.doesNotThrow(() => context.check());
  });

  test(`a step's function does not run on a lease that has ended (${jump})`, async (t) => {
    const { node, renewer, attempt, context } = fixture(t);
    renewer.keep(attempt);
    shift[jump] += longMs;
    node.isLost = true;
    const pay = t.mock.fn();
    await assert.rejects(context.step("pay", pay), CancelledError);
    assert.equal(pay.mock.callCount(), 0);
  });
}

test("an effect does not start on a response from before a suspend", async (t) => {
  const { node, renewer, attempt } = fixture(t, { guarantee: "exactly_once" });
  node.onRequest = () => {
    shift.suspendedMs += longMs;
    node.isLost = true;
  };
  assert.equal(await renewer.confirm(attempt), true);
  const pay = t.mock.fn();
  const { verdict, not_done: notDone } = await taskPerformer(pay)(attempt);
  assert.deepEqual([verdict, notDone, pay.mock.callCount()], ["release", true, 0]);
});
