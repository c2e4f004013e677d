// Lease renewal, with mock nodes and on a virtual clock.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Attempt, reasons } from "../dist/tasks/attempt.js";
import { Cluster } from "../dist/transport/cluster.js";
import { QuorateError } from "../dist/core/errors.js";
import { Renewer } from "../dist/worker/renewer.js";
import { pause, Scope } from "../dist/core/timers.js";

const batchPath = "/v1/leases/renew";
const never = new Promise(() => {});
const cancelled = { code: "stale_lease", status: 409, retry: "no", state: "cancelled" };
const noLeader = { code: "no_leader", status: 503, retry: "later" };

/** Responds as a node does, with the given errors by task ID. */
function verdicts({ path, ids }, errors = {}) {
  if (path === batchPath) return { leases: ids.map((id) => ({ error: errors[id] })) };
  if (errors[ids[0]]) throw new QuorateError(errors[ids[0]]);
  return {};
}

const releasedNode = ({ path }) => (path === batchPath ? Promise.reject(new QuorateError({ code: "no_route", status: 404 })) : {});

function fixture({ mock }, respond = verdicts) {
  let now = 0;
  let leased = 0;
  const timers = new Set();
  mock.method(performance, "now", () => now);
  mock.method(globalThis, "clearTimeout", (timer) => timers.delete(timer));
  mock.method(globalThis, "setTimeout", (call, ms) => {
    const timer = { call, due: now + ms };
    timers.add(timer);
    return timer;
  });
  const requests = [];
  const cluster = new Cluster({ urls: ["a", "b", "c"].map((name) => `http://${name}.invalid`), ca: "" }, 0, false, { warn() {} });
  cluster.send = async (node, _, path, { body, signal }) => {
    const request = { node: node.address.host[0], path, body, signal, at: now, ids: body.leases?.map((lease) => lease.task_id) ?? [path.split("/")[3]] };
    requests.push(request);
    return respond(request);
  };
  const ended = new Scope();
  const renewer = new Renewer(cluster, ended);
  const lease = (seconds = 30) => new Attempt(cluster, "agent", { task_id: `t${leased++}`, epoch: 1, lease_seconds: seconds }, now, () => {}, ended);
  return {
    requests, renewer, lease, ended, timers,
    keep(count, seconds) {
      const attempts = Array.from({ length: count }, () => lease(seconds));
      for (const attempt of attempts) renewer.keep(attempt);
      return attempts;
    },
    /** Each turn of the event loop takes turnMs. */
    async advance(ms, turnMs = 10) {
      for (const until = now + ms; now < until; await new Promise(setImmediate)) {
        now += turnMs;
        for (const timer of [...timers]) if (timer.due <= now && timers.delete(timer)) timer.call();
      }
    },
  };
}

const stops = (attempts) => attempts.map((attempt) => attempt.stopping.reason?.message);

test("a full worker reports its starts in one request, and then sends one a second", async (t) => {
  const { keep, advance, requests } = fixture(t);
  keep(1024);
  await advance(2500);
  assert.deepEqual(requests.map(({ at, ids, body }) => [at, ids.length, body.leases[0].start]), [[100, 1024, true], [1100, 1024, undefined], [2100, 1024, undefined]]);
});

test("leases that arrive one by one come to share a request", async (t) => {
  const { keep, advance, requests } = fixture(t);
  for (let i = 0; i < 20; i++) {
    keep(1);
    await advance(70);
  }
  await advance(3000);
  requests.length = 0;
  await advance(2000);
  assert.deepEqual(requests.map(({ ids }) => ids.length), [20, 20]);
});

test("a short task needs no request", async (t) => {
  const { keep, advance, requests, renewer } = fixture(t);
  const [attempt] = keep(1);
  await advance(90);
  renewer.forget(attempt);
  await advance(2000);
  assert.deepEqual(requests, []);
});

test("confirmations share a request without a delay, and a rejection affects only its lease", async (t) => {
  const { lease, renewer, requests } = fixture(t, (request) => verdicts(request, { t1: cancelled }));
  const attempts = [lease(), lease()];
  assert.deepEqual(await Promise.all(attempts.map((attempt) => renewer.confirm(attempt))), [true, false]);
  assert.deepEqual(stops(attempts), [undefined, "the task is cancelled"]);
  assert.equal(requests.length, 1);
});

test("a rejection during a handoff stops the handler only afterwards", async (t) => {
  const { keep, advance } = fixture(t, (request) => verdicts(request, { t0: cancelled }));
  const [attempt] = keep(2);
  attempt.offering = true;
  await advance(2000);
  assert.equal(attempt.stopping.aborted, false);
  attempt.offering = false;
  await advance(500);
  assert.equal(attempt.stopping.aborted, true);
});

test("a node without the route gets single requests, and a batch again after a minute", async (t) => {
  const { keep, advance, requests } = fixture(t, releasedNode);
  const attempts = keep(2);
  await advance(62_000, 100);
  assert.deepEqual(requests.slice(1, 4).map(({ path }) => path), ["/v1/tasks/t0/start", "/v1/tasks/t1/start", "/v1/tasks/t0/renew"]);
  assert.deepEqual(requests.filter(({ path }) => path === batchPath).map(({ at }) => at), [100, 60_600]);
  assert.deepEqual(stops(attempts), [undefined, undefined]);
});

test("single requests are sent four a turn, unless that endangers a lease", async (t) => {
  const { keep, advance, requests } = fixture(t, releasedNode);
  const attempts = keep(100, 10);
  await advance(1000, 500);
  assert.equal(requests.length, 1 + 4);
  await advance(20_000, 500);
  assert.deepEqual(new Set(stops(attempts)), new Set([undefined]));
});

test("a slow node is left after half a second, and keeps its connection", async (t) => {
  const { keep, advance, requests } = fixture(t, (request) => (request.node === "a" ? pause(1000).then(() => verdicts(request)) : verdicts(request)));
  keep(100);
  await advance(2000);
  assert.deepEqual(requests.map(({ node, at }) => `${node} ${at}`), ["a 100", "b 600", "b 1600"]);
  assert.equal(requests[0].signal.aborted, false);
});

test("a starved process does not blame the node", async (t) => {
  const { keep, advance, requests } = fixture(t, (request) => pause(2000).then(() => verdicts(request)));
  keep(100);
  await advance(20_000, 700);
  assert.deepEqual(new Set(requests.map(({ node }) => node)), new Set(["a"]));
});

test("a starved process leaves two hung nodes in time", async (t) => {
  const { keep, advance } = fixture(t, (request) => (request.node === "c" ? verdicts(request) : never));
  const attempts = keep(2, 10);
  await advance(20_000, 700);
  assert.deepEqual(stops(attempts), [undefined, undefined]);
});

test("without a response, each handler stops before its lease ends", async (t) => {
  const { keep, advance, requests } = fixture(t, () => never);
  const attempts = [...keep(1, 10), ...keep(1, 20)];
  await advance(8990);
  assert.deepEqual(stops(attempts), [undefined, undefined]);
  await advance(10);
  assert.deepEqual(stops(attempts), [reasons.leaseLost, undefined]);
  assert.equal(requests.length, 3);
});

test("the lease clock starts when the request is sent", async (t) => {
  const { keep, advance } = fixture(t, (request) => pause(400).then(() => verdicts(request)));
  const [attempt] = keep(2, 10);
  await advance(500);
  assert.equal(attempt.leftMs(), 8600);
});

for (const seconds of [1, 3, 10]) {
  test(`a shard that is down ends only its own lease of ${seconds} s`, async (t) => {
    const { keep, advance } = fixture(t, async (request) => {
      if (request.at < 1000 || !request.ids.includes("t0")) return verdicts(request);
      await pause(1000);
      return verdicts(request, { t0: noLeader });
    });
    const attempts = keep(3, seconds);
    await advance(12_000);
    assert.deepEqual(stops(attempts), [reasons.leaseLost, undefined, undefined]);
  });
}

test("the worker's end fails a confirmation and leaves no timer", async (t) => {
  const { keep, lease, renewer, advance, ended, timers } = fixture(t, () => never);
  keep(1);
  const confirmed = renewer.confirm(lease());
  await advance(10);
  ended.close();
  assert.equal(await confirmed, false);
  assert.equal(timers.size, 0);
});
