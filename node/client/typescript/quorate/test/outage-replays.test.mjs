// Replayed submissions whose tasks are gone, maps of model calls, and resumed children, in the test runner.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, QuorateError, StepError } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";
import { failing, http } from "./outage-programs.mjs";

const newApp = () => new App({ api: "http://quorate.invalid", logger: { warn() {} } });
const { send } = MemoryCluster.prototype;

const evictions = {
  gone: () => Promise.reject(new QuorateError({ code: "task_not_found", status: 404, retry: "no", detail: "no such task" })),
  "without its result": () => ({ state: "completed", completed_at: "2030-01-01T00:00:00Z", evicted: true }),
};

/** `use` returns a handle and a value. Returns that value after a week, and the number of submissions. */
async function afterAWeek({ mock }, use, eviction) {
  const app = newApp();
  const other = app.task("other:task", (t, input) => (input === "waits" ? t.signal("value") : input));
  let id, evicted;
  let submissions = 0;
  const mocked = mock.method(MemoryCluster.prototype, "send", function (node, method, path, options) {
    if (path === "/v1/tasks") submissions++;
    return eviction && path.split(/[/?]/).includes(evicted) ? Promise.resolve(eviction()) : send.call(this, node, method, path, options);
  });
  const flow = app.task("flow:task", async (t) => {
    const [handle, value] = await use(other);
    id = handle.id;
    await t.sleep("week", "7d");
    return value;
  });
  const run = await runTask(app, flow, undefined, { within: "1d" });
  evicted = id;
  await run.resume();
  mocked.mock.restore();
  return [run.result(), submissions];
}

const withResult = async (handle) => [handle, await handle.result({ timeout: "10s" })];
const readsResult = async (task) => withResult(await task.submit("x"));

async function signalled(task) {
  const handle = await task.submit("waits");
  await handle.signal("value", "x");
  return handle;
}

for (const [name, eviction] of Object.entries(evictions)) {
  test(`a replay submits a task again that is ${name}`, async (t) => {
    assert.deepEqual(await afterAWeek(t, readsResult, eviction), ["x", 2]);
    assert.deepEqual(await afterAWeek(t, async (task) => withResult((await task.submitMany(["x"]))[0]), eviction), ["x", 2]);
    assert.deepEqual(await afterAWeek(t, async (task) => withResult(await signalled(task)), eviction), ["x", 2]);
  });
}

test("other replays submit nothing", async (t) => {
  assert.deepEqual(await afterAWeek(t, readsResult), ["x", 1]);
  assert.deepEqual(await afterAWeek(t, async (task) => [await signalled(task), null], evictions.gone), [null, 1]);
});

async function runMap(caller, taskOptions, mapOptions, failures = 6) {
  const app = newApp();
  const call = failing(failures, http(503));
  return runTask(app, app.task("flow:task", async (t) => {
    const proxyIn = (place) => void (place === caller && t.proxy("model"));
    proxyIn("handler");
    await t.step("plan", () => proxyIn("another step"));
    const [outcome] = await t.map("ask", () => call(proxyIn("item")), ["a"], mapOptions);
    return outcome instanceof StepError ? "failed" : "waited";
  }, taskOptions));
}

test("a map waits 30 minutes, and only for the calls through the proxy", async () => {
  const off = { outageWait: 0 };
  const cases = {
    waited: [["item", {}, {}], ["item", {}, { timeout: "1m" }], ["handler", {}, {}]],
    failed: [["another step", {}, {}], ["item", {}, { retries: 2 }], ["item", {}, off], ["item", off, {}]],
  };
  for (const [want, list] of Object.entries(cases)) {
    for (const each of list) assert.equal((await runMap(...each)).result(), want, JSON.stringify(each));
  }
  assert.equal(Math.floor((await runMap("item", {}, {}, Infinity)).elapsed / 60_000), 30);
});

test("a resumed child goes on numbering its attempts", async () => {
  const app = newApp();
  const call = failing(13);
  const attempts = [];
  const child = app.task("child:task", (t) => t.step("call", () => call(attempts.push(t.attempt))));
  await runTask(app, app.task("flow:task", (t) => t.call("child", child)));
  assert.deepEqual(attempts.slice(-3), [4, 5, 6]);
});

test("a verifier outlasts an outage, as on a cluster", async () => {
  const app = newApp();
  const verify = failing(Infinity);
  const pay = app.effect("pay:order", (order) => failing(1)(order), { verify: (order) => verify(order) });
  await runTask(app, app.task("flow:task", (t) => t.call("pay", pay, 1, { key: "order" })));
  assert.equal(verify.calls, 36);
});
