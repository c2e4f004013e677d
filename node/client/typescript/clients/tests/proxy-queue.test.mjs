// Tasks of two data classes share one OpenAI client, and name themselves with t.proxy.
// The worker is in TypeScript, or in Python if WORKER_PYTHON names an interpreter that has openai.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App } from "quorate";
import { eventually, kill, startCluster } from "./proxy/cluster.mjs";
import { startGate, startProvider } from "./proxy/origins.mjs";

const python = process.env.WORKER_PYTHON;
const timeout = 180_000;

const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const resultOf = (handle) => handle.result({ timeout: "100s" });

async function setUp(c) {
  const [{ admin, dir, login }, provider, gate] = await Promise.all([startCluster(c), startProvider(c), startGate(c)]);
  const settings = ["--preset", "openai", "--origin", provider.url, "--price", "mock=1000/1000", "--while", "lease", "--data-class", "public,internal"];
  await eventually(() => admin(["credential", "put", "openai", ...settings], "the-secret-of-the-mock")); // the format rises after the start
  const env = { HOME: dir, QUORATE_API: login.api, QUORATE_TOKEN: login.token, QUORATE_TLS_CA: login.ca, GATE_URL: gate.url, PYTHONPATH: pathOf("../../../python") };
  const args = python ? ["-B", pathOf("../../../python/tests/queue_worker.py")] : [pathOf("proxy/queue-worker.mjs")];
  const worker = spawn(python ?? process.execPath, args, { env, stdio: ["ignore", "ignore", "inherit"] });
  c.after(() => kill(worker));
  const app = new App({ ...login, logger: { warn() {} } });
  const submit = (capability, input, dataClass) => app.remote(capability).submit(input, { dataClass, retries: 0 });

  const arrived = new Set();
  const released = new EventEmitter();
  gate.pass = (task, place) => {
    arrived.add(`${task} ${place}`);
    return place === "hold" && once(released, task);
  };
  const reach = ({ id }, place) => eventually(() => assert.ok(arrived.has(`${id} ${place}`), `task ${id} has not reached ${place}`));
  /** Starts a task whose handler runs until `release`. */
  const hold = async (capability, input, dataClass) => {
    const handle = await submit(capability, input, dataClass);
    await reach(handle, "hold");
    return { handle, release: () => released.emit(handle.id) };
  };
  return { admin, provider, submit, hold, reach };
}

/** Runs tasks of alternating classes. Each internal task must pay for its one call, and no personal prompt may pass. */
async function expectOwnCalls({ admin, provider, submit }, capability, input, count = 2) {
  const isPersonal = (i) => i % 2 === 1;
  const handles = [];
  for (let i = 0; i < count; i++) handles.push(submit(capability, input, isPersonal(i) ? "personal" : "internal"));
  const billed = {};
  for (const [i, handle] of (await Promise.all(handles)).entries()) {
    const result = await resultOf(handle);
    const calls = provider.calls.filter(({ task }) => task === handle.id);
    assert.deepEqual([result, calls.length], isPersonal(i) ? ["refused", 0] : ["answered", 1], `task ${i} of ${capability} ${input}`);
    billed[handle.id] = calls[0]?.tokens;
  }
  let charged;
  await eventually(async () => {
    const { costs } = JSON.parse(await admin(["budget", "costs", "--days", "2", "--by", "task", "--credential", "openai", "--json"]));
    assert.equal(costs.reduce((sum, row) => sum + row.calls, 0), provider.calls.length, "the reported calls");
    charged = new Map(costs.map((row) => [row.task_id, Math.round(row.money * 1000)]));
  });
  for (const [id, tokens] of Object.entries(billed)) assert.equal(charged.get(id), tokens, `the cost of task ${id} of ${capability} ${input}`);
}

async function outlastsItsStarter(world, start, ask) {
  const starter = await world.hold(...start, "internal");
  try {
    await expectOwnCalls(world, ...ask);
  } finally {
    starter.release();
  }
  await resultOf(starter.handle);
  await expectOwnCalls(world, ...ask);
}

async function dropsJobOfCancelledTask(world) {
  const late = await world.hold("ask:late", "context", "internal");
  await late.handle.cancel();
  late.release();
  await world.reach(late.handle, "end");
  assert.deepEqual(world.provider.calls.filter(({ task }) => task === late.handle.id), []);
  await expectOwnCalls(world, "ask:consumer", "context");
}

async function servesOtherTasks(world) {
  const ways = [
    ...["handler", "step", "race", "pool"].map((way) => ["ask:cache", way]),
    ...["race", "gather", "to_thread"].map((way) => ["ask:async-cache", way]),
  ];
  const first = await world.hold("start:cache", undefined, "internal");
  try {
    for (const way of ways) await expectOwnCalls(world, ...way);
  } finally {
    first.release();
  }
  await resultOf(first.handle);
  for (const way of [...ways, ["ask:cache", "thread"]]) await expectOwnCalls(world, ...way);
}

async function servesConcurrentTasks({ hold, submit }) {
  const first = await hold("start:cache", undefined, "internal");
  const personal = await hold("ask:raced-cache", undefined, "personal");
  const internal = await hold("ask:raced-cache", undefined, "internal");
  const finish = ({ handle, release }) => {
    release();
    return resultOf(handle).catch(String);
  };
  const whileItRuns = await finish(personal);
  await finish(first);
  await resultOf(await submit("await:cache-owner"));
  assert.deepEqual([whileItRuns, await finish(internal)], ["refused", "answered"]);
}

test(`a ${python ? "Python" : "TypeScript"} worker with one client behind a queue`, async (c) => {
  const world = await setUp(c);
  await c.test("100 tasks pay for their own calls, and no personal prompt passes", { timeout }, () => expectOwnCalls(world, "ask:queue", undefined, 100));
  if (!python) return; // the fetch of TypeScript's t.proxy always names its own task
  for (const name of ["idle-starter", "context"]) {
    await c.test(`${name}: a consumer thread serves other tasks`, { timeout }, () => outlastsItsStarter(world, ["start:consumer", name], ["ask:consumer", name]));
  }
  await c.test("an asyncio consumer serves other tasks", { timeout }, () => outlastsItsStarter(world, ["ask:asyncio", true], ["ask:asyncio", false]));
  await c.test("a cancelled task's job makes no call, and the consumer continues", { timeout }, () => dropsJobOfCancelledTask(world));
  await c.test("a cached client charges the task that calls it", { timeout }, () => servesOtherTasks(world));
  await c.test("a cached client serves the tasks that have raced to create it", { timeout }, () => servesConcurrentTasks(world));
  await c.test("outside any task, the client of a stopped task raises Cancelled", { timeout }, async () => {
    assert.equal(await resultOf(await world.submit("ask:outside")), "cancelled");
  });
});
