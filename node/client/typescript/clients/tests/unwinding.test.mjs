// The error that releases a waiting step's locks repeats no other work, and does not end the worker.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { json, text as readText } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { App } from "quorate";
import { current } from "../../quorate/dist/core/current.js";
import { eventually, startCluster } from "./proxy/cluster.mjs";
import { host, serveHTTP } from "./servers.mjs";

const resultOf = (handle) => handle.result({ timeout: "100s" });

/** Serves tools that return their name. "export" and "stream" end with `finish`; "stream" sends its headers first. */
async function startShop(c) {
  const calls = [];
  const started = Promise.withResolvers();
  const finished = Promise.withResolvers();
  const port = await serveHTTP(c, async (request, response) => {
    response.setHeader("connection", "close");
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params } = await json(request);
    const message = (result) => JSON.stringify({ jsonrpc: "2.0", id, result });
    const reply = (result) => response.writeHead(200, { "content-type": "application/json" }).end(message(result));
    if (method === "initialize") return reply({ ...params, serverInfo: params.clientInfo });
    if (method === "subscriptions/listen") return response.writeHead(200, { "content-type": "text/event-stream" }).write(": started\n\n");
    if (method === "tools/list") return reply({ tools: [] });
    if (method !== "tools/call") return response.writeHead(202).end();
    const { name } = params;
    const result = { content: [{ type: "text", text: name }] };
    calls.push(name);
    if (name !== "export" && name !== "stream") return reply(result);
    if (name === "stream") response.writeHead(200, { "content-type": "text/event-stream" }).write(": started\n\n");
    started.resolve();
    await finished.promise;
    return name === "stream" ? response.end(`data: ${message(result)}\n\n`) : reply(result);
  });
  return { url: `http://${host}:${port}`, calls, started: started.promise, finish: finished.resolve };
}

/** Gives one case its own fleet, shop and credential, and pauses the tool "refund". */
async function setUp(c, { admin, dir, login }, name) {
  const shop = await startShop(c);
  const settings = ["--mcp", "--origin", shop.url, "--header", "Authorization: Bearer @-", "--allow", "* /mcp", "--while", "lease"];
  await eventually(() => admin(["credential", "put", name, ...settings], "the-secret-of-the-mock"));
  await admin(["pause", "--capability", `${name}:refund`]);
  const newApp = (options) => new App({ ...login, fleet: name, logger: { warn() {} }, ...options });
  const world = { shop, app: newApp(), name, dir, login, resume: () => admin(["resume", "--capability", `${name}:refund`]) };
  world.start = (handler, options) => {
    const app = newApp(options);
    const task = app.task(`refund:${name}`, async (t) => {
      const { baseURL, fetch } = t.proxy(name);
      const client = new Client({ name: "worker", version: "1" });
      await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch }));
      t.defer(() => client.close());
      world.journal = current.getStore().journal;
      const call = async (tool, input = {}) => (await client.callTool({ name: tool, arguments: input })).content[0].text;
      return handler(t, call, client);
    }, { retries: 0 });
    const stopping = new AbortController();
    const running = app.run({ signal: stopping.signal, drain: "1s" });
    c.after(() => {
      stopping.abort();
      return running;
    });
    return task.submit();
  };
  world.refused = () => eventually(() => assert.equal(world.journal.waits.ending.verdict, "release"));
  return world;
}

/** Takes many turns of the event loop, in which an error that is due would be thrown. */
async function roundTrip(t) {
  await t.step("trip", () => null);
}

const cases = {};

cases["an inner step without retries does not run again in place"] = async (world, c) => {
  const slow = Promise.withResolvers();
  c.after(() => slow.resolve());
  const handle = await world.start((t, call) => {
    const orders = ["A", "B"];
    const takeOrder = async () => [orders.shift(), await call("refund")];
    const repeated = () => t.step("inner", () => call("refund"));
    return Promise.all([
      t.step("single", () => t.step("inner", takeOrder, { retries: 0 })),
      t.step("repeated", repeated).then(slow.resolve),
      t.step("slow", () => slow.promise.then(() => roundTrip(t))),
    ]);
  });
  await eventually(() => assert.equal(world.journal.waits.endings.size, 2));
  await world.resume();
  assert.deepEqual((await resultOf(handle))[0], ["A", "refund"]);
};

/** Each is the handler's own code, and runs once a step has been refused, unless it makes the refused call itself. */
const branches = {
  "lists the tools": (t, call, client, refused) => [t.step("refund", () => call("refund")), refused.then(() => client.listTools())],
  "calls a tool": (t, call) => [call("refund")],
};

for (const [does, branchesOf] of Object.entries(branches)) {
  cases[`a handler that ${does} gets no error while a step needs its client`] = async (world) => {
    let runs = 0;
    let searches = 0;
    const handle = await world.start(async (t, call, client) => {
      const refused = ++runs === 1 ? world.refused() : Promise.resolve();
      const search = t.step("search", async () => {
        searches++;
        await refused;
        await roundTrip(t);
        return call("search");
      });
      return Promise.all([search, ...branchesOf(t, call, client, refused)]).finally(() => client.close());
    });
    await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
    await world.resume();
    assert.equal((await resultOf(handle))[0], "search");
    assert.deepEqual([searches, world.shop.calls], [1, ["search", "refund"]]);
  };
}

for (const tool of ["export", "stream"]) {
  cases[`a refused step's finally does not abort the call of "${tool}"`] = async (world) => {
    const handle = await world.start((t, call, client) => Promise.all([
      t.step("sibling", () => call(tool), { retries: 0 }),
      t.step("refund", () => world.shop.started.then(() => roundTrip(t)).then(() => call("refund")).finally(() => client.close())),
    ]));
    await world.refused();
    await world.resume();
    world.shop.finish();
    assert.deepEqual([await resultOf(handle), world.shop.calls], [[tool, "refund"], [tool, "refund"]]);
  };
}

cases["a refusal does not reach the client's onerror"] = async (world) => {
  const errors = [];
  const unwound = Promise.withResolvers();
  const handle = await world.start((t, call, client) => {
    client.onerror = (error) => errors.push(error.message);
    return Promise.all([t.step("refund", () => call("refund").finally(unwound.resolve)), t.step("sibling", () => unwound.promise)]);
  });
  await unwound.promise;
  assert.deepEqual(errors, []);
  await world.resume();
  assert.equal((await resultOf(handle))[0], "refund");
};

/** Runs each job in the async context of the one before it, as p-queue 8 does. */
function unboundQueue() {
  const jobs = [];
  const work = async () => {
    for (; jobs.length > 0; jobs.shift()) await jobs[0]();
  };
  return (job) => new Promise((resolve, reject) => {
    if (jobs.push(() => job().then(resolve, reject)) === 1) void work();
  });
}

const catches = {
  "returns a value": () => "lost",
  "replaces the error": () => Promise.reject(new Error("lost")),
  "saves a checkpoint": (t) => t.saveStepCheckpoint("lost"),
  "starts a step": (t) => t.step("fallback", () => "lost"),
  "calls a tool": (t, call) => call("notify"),
  "begins with t.check": (t, call, effects) => effects.push(t.check()),
};

for (const [does, onError] of Object.entries(catches)) {
  for (const tools of [["search", "refund", "ship"], ["refund", "search", "ship"]]) {
    if (does === "calls a tool" && tools[0] === "refund") continue; // that call stays pending, and so do the jobs in its context
    cases[`no job of ${tools} is lost on an unbound queue whose catch ${does}`] = async (world) => {
      const effects = [];
      const handle = await world.start((t, call) => {
        const add = unboundQueue();
        const run = (tool) => t.stepCheckpoint ?? add(() => call(tool)).catch(() => onError(t, call, effects));
        return Promise.all(tools.map((tool) => t.step(tool, () => run(tool), { retries: 0 })));
      });
      await eventually(async () => assert.match((await handle.status()).error, /limit|paused|lost/));
      await world.resume();
      assert.deepEqual([await resultOf(handle), world.shop.calls, effects], [tools, tools, []]);
      assert.deepEqual((await handle.steps()).map(({ name }) => name).sort(), tools.toSorted());
    };
  }
}

cases["a step beside an unbound queue is saved if the queue's steps throw the error"] = async (world) => {
  let reports = 0;
  const handle = await world.start((t, call) => {
    const add = unboundQueue();
    const unwound = Promise.withResolvers();
    return Promise.all([
      t.step("search", () => add(() => call("search"))),
      t.step("refund", () => add(() => call("refund")).finally(unwound.resolve)),
      t.step("report", () => unwound.promise.then(() => new Promise(setImmediate)).then(() => ++reports)),
    ]);
  });
  await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
  await world.resume();
  assert.deepEqual(await resultOf(handle), ["search", "refund", 1]);
};

cases["an error that a cache has kept from an earlier attempt fails the step"] = async (world) => {
  let cached;
  const handle = await world.start((t, call) => t.step("refund", () => (cached ??= call("refund")), { retries: 0 }));
  await world.refused();
  await world.resume();
  await assert.rejects(resultOf(handle), /the task is suspended/);
};

cases["an open subscription does not delay the error"] = async (world) => {
  const unwound = Promise.withResolvers();
  const handle = await world.start(async (t, call) => {
    const { baseURL, fetch } = t.proxy(world.name);
    const headers = { "content-type": "application/json", accept: "application/json, text/event-stream", "mcp-protocol-version": "2025-11-25" };
    const body = JSON.stringify({ jsonrpc: "2.0", id: "listen", method: "subscriptions/listen", params: {} });
    const response = await fetch(`${baseURL}/mcp`, { method: "POST", headers, body });
    response.text().catch(() => {});
    return Promise.all([t.step("refund", () => call("refund").finally(unwound.resolve)), t.step("sibling", () => unwound.promise)]);
  });
  await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
  await world.resume();
  assert.equal((await resultOf(handle))[0], "refund");
};

cases["with unwindWaits off, a refused call stays pending until the other steps have finished"] = async (world) => {
  let runs = 0;
  let cleanups = 0;
  const handle = await world.start((t, call) => {
    const refused = ++runs === 1 ? world.refused() : Promise.resolve();
    return Promise.all([
      t.step("refund", () => call("refund").finally(() => cleanups++)),
      t.step("sibling", () => refused.then(() => roundTrip(t)).then(() => cleanups)),
    ]);
  }, { unwindWaits: false });
  await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
  await world.resume();
  assert.deepEqual(await resultOf(handle), ["refund", 0]);
};

cases["with unwindWaits off, the other branch of a refused step can start a step"] = async (world) => {
  let runs = 0;
  const handle = await world.start((t, call) => {
    const refused = ++runs === 1 ? world.refused() : Promise.resolve();
    const drafted = Promise.withResolvers();
    const draft = () => refused.then(() => t.step("draft", () => runs)).then(drafted.resolve, () => drafted.resolve("refused"));
    return Promise.all([t.step("refund", () => Promise.all([call("refund"), draft()])), t.step("sibling", () => drafted.promise)]);
  }, { unwindWaits: false });
  await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
  await world.resume();
  assert.equal((await resultOf(handle))[1], 1);
};

async function startFloating({ app, name, dir, login }, c, input) {
  const env = { HOME: dir, QUORATE_API: login.api, QUORATE_TOKEN: login.token, QUORATE_TLS_CA: login.ca };
  const script = fileURLToPath(new URL("proxy/floating-worker.mjs", import.meta.url));
  const worker = spawn(process.execPath, [script, name], { env, stdio: ["ignore", "ignore", "pipe"] });
  c.after(() => worker.kill("SIGKILL"));
  const ended = Promise.all([once(worker, "exit"), readText(worker.stderr)]).then(([[code], output]) => ({ code, output }));
  return { worker, ended, handle: await app.remote(`refund:${name}`).submit(input, { retries: 0 }) };
}

async function outlivesFloatingCall(world, c, input) {
  const { worker, ended, handle } = await startFloating(world, c, input);
  const finish = async () => {
    await eventually(async () => assert.match((await handle.status()).error, /limit|paused/));
    await world.resume();
    return resultOf(handle);
  };
  assert.deepEqual(await Promise.race([ended, finish()]), ["refund", 0]);
  worker.kill("SIGKILL");
  assert.doesNotMatch((await ended).output, /Rejection/);
}

for (const helper of ["direct", "logging", "wrapping"]) {
  cases[`a ${helper} call that its step awaits later does not end the worker`] = (world, c) => outlivesFloatingCall(world, c, { helper });
}

for (const helper of ["direct", "logging"]) {
  cases[`an unhandled rejection outside the step ends the worker during a ${helper} call`] = async (world, c) => {
    const { code, output } = await (await startFloating(world, c, { helper, hasBug: true })).ended;
    assert.equal(code, 1);
    assert.match(output, /a bug of the program/);
  };
}

test("a step that waits harms no other work", { concurrency: true, timeout: 240_000 }, async (c) => {
  const cluster = await startCluster(c);
  await Promise.all(Object.entries(cases).map(([name, run], i) => c.test(name, async (each) => run(await setUp(each, cluster, `case${i}`), each))));
});
