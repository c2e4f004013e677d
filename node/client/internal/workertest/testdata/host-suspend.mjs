// The TypeScript worker's lease after the host was suspended or its system clock was set. The argument is the compiled worker's directory.

import assert from "node:assert/strict";
import os from "node:os";
import { test } from "node:test";

const leaseMs = 3600_000;
const longMs = 2 * leaseMs;

// The clocks stay shifted from test to test, as those of a host do.
const shift = { steppedMs: 0, suspendedMs: 0 };
const real = { now: Date.now, uptime: os.uptime };
Date.now = () => real.now() + shift.steppedMs + shift.suspendedMs;
os.uptime = () => real.uptime() + shift.suspendedMs / 1000;

const { Lease } = await import(`${process.argv[2]}/lease.js`);

function fixture(t, attemptTimeoutSeconds = 0) {
  t.mock.timers.enable({ apis: ["setTimeout"] });
  const renew = t.mock.fn(async () => performance.now());
  const task = { taskId: "t", epoch: 1n, leaseSeconds: leaseMs / 1000, attemptTimeoutSeconds };
  const lease = new Lease(task, performance.now(), { renew }, assert.fail);
  t.after(() => lease.close());
  return { lease, renew };
}

for (const [name, { steppedMs = 0, suspendedMs = 0, limitMs = 0, aborts }] of Object.entries({
  "a suspend that outlasted the lease": { suspendedMs: longMs, aborts: true },
  "a suspend past the time limit": { suspendedMs: leaseMs / 2, limitMs: leaseMs / 4, aborts: true },
  "a suspend and a step back": { suspendedMs: longMs, steppedMs: -2 * longMs, aborts: true },
  "a suspend within the lease": { suspendedMs: leaseMs / 2, aborts: false },
  "a step forward": { steppedMs: longMs, aborts: false },
  "a step back": { steppedMs: -longMs, aborts: false },
})) {
  test(`the signal is ${aborts ? "aborted" : "not aborted"} after ${name}`, (t) => {
    const { lease } = fixture(t, limitMs / 1000);
    lease.begin(assert.fail);
    const { signal } = lease;
    shift.steppedMs += steppedMs;
    shift.suspendedMs += suspendedMs;
    assert.deepEqual([signal.aborted, lease.interruption], [aborts, aborts ? "stopped" : undefined]);
  });
}

test("a lease is renewed within a second after a suspend, and the handler then continues", async (t) => {
  const { lease, renew } = fixture(t);
  lease.begin(assert.fail);
  t.mock.timers.tick(1000);
  assert.equal(renew.mock.callCount(), 0);
  shift.suspendedMs += longMs;
  t.mock.timers.tick(1000);
  await new Promise(setImmediate);
  assert.deepEqual([renew.mock.callCount(), lease.signal.aborted], [1, false]);
});

test("a task that was queued during a suspend needs a confirmation", (t) => {
  const { lease } = fixture(t);
  assert.equal(lease.needsConfirmation(false), false);
  shift.suspendedMs += longMs;
  assert.equal(lease.needsConfirmation(false), true);
});

test("a response from before a suspend confirms nothing", async (t) => {
  const { lease, renew } = fixture(t);
  renew.mock.mockImplementationOnce(async () => {
    shift.suspendedMs += longMs;
    return performance.now();
  });
  assert.deepEqual([await lease.confirm(), renew.mock.callCount()], [true, 2]);
});
