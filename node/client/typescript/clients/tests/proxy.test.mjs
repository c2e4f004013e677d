// The official OpenAI and MCP clients call through the credential proxy of a secure cluster.
// The worker is in TypeScript, or in Python if WORKER_PYTHON names an interpreter that has openai-agents.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { EventEmitter, once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App } from "quorate";
import { eventually, kill, startCluster } from "./proxy/cluster.mjs";
import { startGate, startProvider, startTools } from "./proxy/origins.mjs";

const python = process.env.WORKER_PYTHON;
const slots = 8;
const timeout = 180_000;
const callers = ["handler", "step", "map", "own-client", ...(python ? ["thread", "http", "agent", "agent-with-key"] : [])];
const rule = { id: "refund", trigger: { verbs: ["crm:refund"] }, validations: [{ cel: "false" }], on_violation: "require_approval", message: "a person approves refunds" };

const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const callsOf = (origin, { id }) => origin.calls.filter(({ task }) => task === id);

async function setUp(c) {
  const [{ nodes, admin, dir, login }, provider, tools, gate] = await Promise.all([startCluster(c), startProvider(c), startTools(c), startGate(c)]);
  const put = (...args) => admin(["credential", "put", ...args, "--while", "lease"], "the-secret-of-the-mock");
  await eventually(() => put("openai", "--preset", "openai", "--origin", provider.url, "--price", "mock=1000/1000")); // the format rises after the start
  await put("crm", "--mcp", "--origin", tools.url, "--header", "Authorization: Bearer @-", "--allow", "* /mcp");
  writeFileSync(join(dir, "crm.yaml"), JSON.stringify({ pack: "crm", version: "1.0.0", rules: [rule] }));
  await admin(["compliance", "put", join(dir, "crm.yaml")]);
  await admin(["compliance", "bind", "*", "crm@1.0.0"]);
  const env = { HOME: dir, QUORATE_API: login.api, QUORATE_TOKEN: login.token, QUORATE_TLS_CA: login.ca, GATE_URL: gate.url, PYTHONPATH: pathOf("../../../python") };
  const args = python ? ["-B", pathOf("../../../python/tests/proxy_worker.py")] : [pathOf("proxy/worker.mjs")];
  const worker = spawn(python ?? process.execPath, args, { env, stdio: ["ignore", "ignore", "inherit"] });
  c.after(() => kill(worker));
  const app = new App({ ...login, logger: { warn() {} } });
  const submit = (capability, input, options) => app.remote(capability).submit(input, options);
  return { nodes, admin, provider, tools, gate, app, submit };
}

const resultOf = (handle) => handle.result({ timeout: "100s" });

/** Returns the request for approval that the task waits for without a lease. */
function requestOf(handle) {
  return eventually(async () => {
    const status = await handle.status();
    assert.deepEqual([status.state, status.waits_for?.length], ["submitted", 1], JSON.stringify(status));
    return status.waits_for[0];
  });
}

async function waitsForDecision({ admin, provider, tools, submit }, caller) {
  const approved = await submit(`tool:${caller}`, "refund", { retries: 0 });
  const rejected = await submit(`tool:${caller}`, "refund", { retries: 0 });
  await admin(["task", "approve", await requestOf(approved)]);
  await admin(["task", "reject", await requestOf(rejected), "--reason", "too much"]);
  assert.equal(await resultOf(approved), "refund done");
  assert.match(await resultOf(rejected), /rejected by/);
  assert.deepEqual([callsOf(tools, approved).length, callsOf(tools, rejected).length], [1, 0], "the refunds");
  assert.equal(callsOf(provider, approved).length, caller.startsWith("agent") ? 2 : 0, "the model calls");
}

async function outlastsClientTimeout({ admin, gate, submit }) {
  const events = new EventEmitter();
  const timedOut = once(events, "timeout");
  const places = [];
  gate.pass = (_, place) => {
    places.push(place);
    events.emit(place);
    return timedOut;
  };
  const handle = await submit("tool:sibling", "refund", { retries: 0 });
  await admin(["task", "approve", await requestOf(handle)]);
  assert.equal(await resultOf(handle), "refund done");
  assert.deepEqual(places, ["sibling", "timeout"]);
}

async function waitsForServer({ provider, tools, submit }) {
  tools.stop();
  const handles = await Promise.all(callers.map((caller) => submit(`tool:${caller}`, "search")));
  try {
    for (const handle of handles) {
      await eventually(async () => {
        const status = await handle.status();
        assert.ok(status.epoch >= 3 && status.attempts <= 1 && !status.completed_at, JSON.stringify(status));
      });
    }
  } finally {
    await tools.start();
  }
  for (const [i, handle] of handles.entries()) {
    const outcome = [await resultOf(handle), callsOf(tools, handle).length, callsOf(provider, handle).length];
    assert.deepEqual(outcome, ["search done", 1, callers[i].startsWith("agent") ? 2 : 0], callers[i]);
  }
}

/** Kills the worker's node while every slot is between two calls, because a call that it cuts off has no known usage. */
async function chargesEachTask({ nodes, admin, provider, tools, gate, app, submit }) {
  const events = new EventEmitter();
  const killed = once(events, "killed");
  const ended = new Set();
  let arrivals = 0;
  gate.pass = async (task, place) => {
    if (place === "end") return ended.add(task);
    if (place === "cancel") return app.handle(task).cancel();
    const waiting = ++arrivals - 40;
    if (waiting === slots) events.emit("killed", await kill(nodes[0]));
    return waiting > 0 && killed;
  };
  const isCancelled = (i) => i % 10 === 3;
  const handles = [];
  for (let i = 0; i < 100; i++) handles.push(await submit(isCancelled(i) ? "spend:stubborn" : "spend:steps", i % 4));
  for (const [i, handle] of handles.entries()) {
    if (isCancelled(i)) await eventually(() => assert.ok(ended.has(handle.id), `the handler of task ${i} has not ended`));
    else assert.equal(await resultOf(handle), "search done");
  }
  assert.equal(nodes[0].signalCode, "SIGKILL");
  // The charges of its last calls may be only in its own journal.
  nodes[0] = spawn(nodes[0].spawnfile, nodes[0].spawnargs.slice(1), { env: {}, stdio: ["ignore", "ignore", "inherit"] });
  for (const handle of handles.filter((_, i) => isCancelled(i))) {
    assert.deepEqual([callsOf(provider, handle).length, callsOf(tools, handle).length], [1, 0], `the calls of the cancelled task ${handle.id}`);
  }
  const billed = {};
  for (const { task, tokens } of provider.calls) billed[task] = (billed[task] ?? 0) + tokens;
  await eventually(async () => {
    const { costs } = JSON.parse(await admin(["budget", "costs", "--days", "2", "--by", "task", "--credential", "openai", "--json"]));
    assert.deepEqual(Object.fromEntries(costs.map((row) => [row.task_id, Math.round(row.money * 1000)])), billed);
  });
  const actions = JSON.parse(await admin(["task", "list", "--action", "crm", "--limit", "1000", "--json"])).tasks;
  assert.ok(actions.length >= 90, `${actions.length} tool calls are recorded`);
  for (const { input, provenance } of actions) assert.deepEqual(provenance.ancestors, [input.task], "the creator of a tool call");
  assert.doesNotMatch(JSON.stringify(provider.calls.map(({ headers }) => headers)), /~|x-quorate/);
}

test(`a ${python ? "Python" : "TypeScript"} worker with shared clients`, async (c) => {
  const world = await setUp(c);
  const { provider, tools, submit } = world;
  await c.test("a step that takes the task key runs once", { timeout }, async () => {
    const handle = await submit("key:argument");
    assert.deepEqual([await resultOf(handle), callsOf(provider, handle).length], [true, 1]);
  });
  await c.test("a broken response fails only its own call", { timeout }, async () => {
    const handle = await submit("tool:impatient", "break");
    assert.deepEqual([await resultOf(handle), callsOf(tools, handle).length], ["break done", 2]);
  });
  if (python) { // frameworks/tests/tool-waits.test.ts covers the TypeScript adapters
    await c.test("an agent connects again after the server has lost its session", { timeout }, async () => {
      const handle = await submit("tool:agent-with-own-client", "restart");
      assert.deepEqual([await resultOf(handle), callsOf(tools, handle).length, callsOf(provider, handle).length], ["restart done", 1, 2]);
    });
  }
  for (const caller of callers) await c.test(`${caller}: a task waits for a decision`, { timeout }, () => waitsForDecision(world, caller));
  await c.test("a sibling step finishes, and the client's timeout is not saved", { timeout }, () => outlastsClientTimeout(world));
  await c.test("tasks wait out the MCP server's outage", { timeout }, () => waitsForServer(world));
  await c.test("100 tasks pay for their own calls, despite cancellations and a node's kill", { timeout }, () => chargesEachTask(world));
});

/** The first task creates the client, and its thread calls after the cancellation, while the worker holds another task. */
async function keepsCachedClient({ provider, gate, submit }, name) {
  const arrived = new Set();
  const opened = new EventEmitter();
  gate.pass = (task, place) => {
    arrived.add(`${task} ${place}`);
    return place === "ask" && once(opened, task);
  };
  const reach = ({ id }, place) => eventually(() => assert.ok(arrived.has(`${id} ${place}`), `task ${id} has not reached ${place}`));
  const start = async (capability) => {
    const handle = await submit(capability, name);
    await reach(handle, "ask");
    return handle;
  };
  const countCalls = async (handle) => {
    opened.emit(handle.id);
    await reach(handle, "end");
    return callsOf(provider, handle).length;
  };
  const first = await start("cached:thread");
  await first.cancel();
  await reach(first, "return");
  await resultOf(await submit("key:argument")); // outlasts the grace period of a step's function
  const other = await start("cached:ask");
  assert.equal(await countCalls(first), 0, "the calls of the cancelled task");
  await countCalls(other); // races with the first task's report
  await resultOf(other);
  assert.equal(await countCalls(await start("cached:ask")), 1, "the calls of a later task");
}

if (python) { // the fetch of TypeScript's t.proxy ends with its task
  test("a cached client serves later tasks, but no thread of its cancelled task", async (c) => {
    const world = await setUp(c);
    await world.admin(["credential", "put", "openai", "--keep", "--while", "registered"]);
    for (const name of ["pool", "step"]) await c.test(name, { timeout }, () => keepsCachedClient(world, name));
  });
}
