// The proxy decides which failed calls a task waits for. The clients are the official ones for OpenAI and MCP.
// The worker is in TypeScript, or in Python if WORKER_PYTHON names an interpreter that has openai-agents.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App } from "quorate";
import { eventually, kill, startCluster } from "./proxy/cluster.mjs";
import { startTools } from "./proxy/origins.mjs";
import { host, refuses, responds, serveHTTP } from "./servers.mjs";

const python = process.env.WORKER_PYTHON;
const timeout = 120_000;
const triesOfAStep = 3;
const slots = 4; // of the worker

const pathOf = (relative) => fileURLToPath(new URL(relative, import.meta.url));
const resultOf = (handle) => handle.result({ timeout: "45s" });

/** Serves an MCP server whose tool calls time out at its gateway, and a model that fails as its prompt says. */
async function startFaults(c) {
  const calls = [];
  const port = await serveHTTP(c, async (request, response) => {
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params, messages } = await json(request);
    const reply = (status, body) => response.writeHead(status, { "content-type": "application/json" }).end(JSON.stringify(body));
    if (method === "initialize") return reply(200, { jsonrpc: "2.0", id, result: { ...params, serverInfo: params.clientInfo } });
    if (method && method !== "tools/call") return response.writeHead(202).end();
    const fault = method ? "gateway" : messages[0].content;
    calls.push(fault);
    if (fault === "gateway") return response.writeHead(504).end();
    if (fault === "cap" && calls.filter((each) => each === fault).length <= triesOfAStep) {
      return reply(402, { type: "error", error: { type: "billing_error", message: "The account cannot pay." } });
    }
    const text = `data: ${JSON.stringify({ model: "mock", choices: [{ index: 0, delta: { content: "Hi" } }] })}\n\n`;
    response.writeHead(200, { "content-type": "text/event-stream" });
    if (fault === "cut") return response.write(text, () => response.destroy());
    response.end(text + (fault === "event" ? 'data: {"error":{"type":"server_error","message":"sorry"}}\n\n' : "data: [DONE]\n\n"));
  });
  return { url: `http://${host}:${port}`, count: (fault) => calls.filter((each) => each === fault).length };
}

async function setUp(c) {
  const [{ admin, dir, login }, tools, faults] = await Promise.all([startCluster(c), startTools(c), startFaults(c)]);
  const put = (...args) => admin(["credential", "put", ...args, "--while", "lease"], "the-secret-of-the-mock");
  await eventually(() => put("openai", "--preset", "openai", "--origin", faults.url, "--price", "mock=1000/1000")); // the format rises after the start
  for (const [name, { url }] of Object.entries({ crm: tools, gateway: faults })) {
    await put(name, "--mcp", "--origin", url, "--header", "Authorization: Bearer @-", "--allow", "* /mcp");
  }
  const env = { HOME: dir, QUORATE_API: login.api, QUORATE_TOKEN: login.token, QUORATE_TLS_CA: login.ca, PYTHONPATH: pathOf("../../../python") };
  const args = python ? ["-B", pathOf("../../../python/tests/limits_worker.py")] : [pathOf("proxy/limits-worker.mjs")];
  const worker = spawn(python ?? process.execPath, args, { env, stdio: ["ignore", "ignore", "inherit"] });
  c.after(() => kill(worker));
  const app = new App({ ...login, logger: { warn() {} } });
  const submit = (capability, input, options = { retries: 0 }) => app.remote(capability).submit(input, options);
  return { admin, tools, faults, submit };
}

/** Runs eight refunds. `whileWaiting` gets a function that resolves once a limit with the given text has deferred the task. */
async function refundsOnce({ tools, submit }, caller, whileWaiting) {
  const orders = Array.from({ length: 8 }, (_, i) => `order${i}`);
  tools.calls.length = 0;
  const handle = await submit(`refund:${caller}`, orders);
  await whileWaiting(async (limit) => {
    const status = await eventually(async () => {
      const now = await handle.status();
      assert.ok(now.completed_at || (now.state === "submitted" && limit.test(now.error)), JSON.stringify(now));
      return now;
    });
    assert.equal(status.state, "submitted", JSON.stringify(status));
  });
  assert.deepEqual(await resultOf(handle), orders.map(() => "refund done"));
  assert.deepEqual(tools.calls.map(({ task }) => task).sort(), orders, "the refunds that the server has made");
}

test(`a ${python ? "Python" : "TypeScript"} worker obeys the proxy`, async (c) => {
  const world = await setUp(c);
  const { admin, faults, submit } = world;
  for (const caller of ["steps", "map"]) {
    await c.test(`${caller}: every refund is made once under a budget that is raised twice`, { timeout }, async () => {
      const allow = (calls) => admin(["budget", "set", caller, "--credential", "crm", "--calls", String(calls)]);
      await allow(2); // the limits leave refunds unmade even if a new minute begins
      await refundsOnce(world, caller, async (deferredBy) => {
        await deferredBy(/the limit is 2 /);
        await allow(4);
        await deferredBy(/the limit is 4 /);
        await allow(1000);
      });
    });
  }
  for (const caller of ["stepless", "step", "concurrent"]) {
    await c.test(`${caller}: a budget repeats no refund that is not saved yet`, { timeout }, async () => {
      const { calls } = world.tools;
      const allow = (limit) => admin(["budget", "set", caller, "--credential", "crm", "--calls", String(limit)]);
      await allow(2);
      await refundsOnce(world, caller, async () => {
        await eventually(() => assert.ok(calls.length >= 1)); // other nodes may hold a share of the budget
        await allow(4);
        await eventually(() => assert.ok(calls.length >= 2));
        await allow(1000);
      });
    });
  }
  await c.test("every refund is made once after a pause", { timeout }, async () => {
    await admin(["pause", "--capability", "crm:refund"]);
    await refundsOnce(world, "steps", async (deferredBy) => {
      await deferredBy(/paused/);
      await admin(["resume", "--capability", "crm:refund"]);
    });
  });
  for (const [fault, capability] of [["gateway", "refund:gateway"], ["event", "ask:stream"], ["cut", "ask:stream"]]) {
    await c.test(`${fault}: a step does not wait after work was done`, { timeout }, async () => {
      const handle = await submit(capability, fault === "gateway" ? undefined : fault);
      await assert.rejects(resultOf(handle));
      assert.deepEqual([(await handle.status()).state, faults.count(fault)], ["failed", triesOfAStep]);
    });
  }
  await c.test("by default, a tool that may have run is called six times", { timeout }, async () => {
    const before = faults.count("gateway");
    await assert.rejects(resultOf(await submit("refund:gateway", undefined, {})));
    assert.equal(faults.count("gateway") - before, 6);
  });
  await c.test("a step waits for the end of a spend cap", { timeout }, async () => {
    assert.equal(await resultOf(await submit("ask:stream", "cap")), "Hi");
  });
  for (const [name, serve] of Object.entries({ "refused connection": refuses, "status 503": responds(503) })) {
    await c.test(`an interrupted call does not hide another service's ${name}`, { timeout }, async () => {
      assert.equal(await resultOf(await submit("ask:optional", `http://${host}:${await serve(c)}`)), "stored");
    });
  }
  await admin(["pause", "--capability", "crm:search"]);
  await c.test("a step with a timeout gets the refusal, and repeats no refund", { timeout }, async () => {
    const handle = await submit("refund:timed-step");
    assert.deepEqual(await resultOf(handle), ["refund done", true]);
    assert.equal(world.tools.calls.filter(({ task }) => task === handle.id).length, 1);
  });
  await c.test(python ? "a wait outlasts the client's timeout" : "a call that has timed out is not sent again", { timeout }, async () => {
    await resultOf(await submit("refund:timed-call"));
  });
});

test("a wait in place repeats no work", { concurrency: true, timeout }, async (c) => {
  const { admin, tools, faults, submit } = await setUp(c);
  await admin(["pause", "--capability", "crm:search"]);
  const abandoned = ["step", "handler"].map((caller) => c.test(`a ${caller} that gives up is not retried`, async () => {
    const handle = await submit("refund:impatient", caller, {});
    const error = await resultOf(handle).catch(String);
    assert.equal(tools.calls.filter(({ task }) => task === handle.id).length, 1, "refunds");
    assert.match(error, /a pause.*its own step/);
  }));
  const unrelated = c.test("another error after a caught timeout is retried", async () => {
    assert.equal(await resultOf(await submit("refund:then-flaky")), "retried");
  });
  await Promise.all([...abandoned, unrelated, c.test("a model is paid once before a paused tool", async () => {
    const outcome = await resultOf(await submit("ask:then-search")).catch(String);
    assert.deepEqual([outcome, faults.count("plan")], ["gave up", 1]);
  })]);
});

test("a step that gives up after only a model call gets the refusal in its next try", { timeout }, async (c) => {
  const { admin, faults, submit } = await setUp(c);
  await admin(["pause", "--capability", "crm:search"]);
  const isRefused = await resultOf(await submit("ask:impatient")).catch(String);
  assert.deepEqual([isRefused, faults.count("plan")], [true, 2]);
});

test("a wait in place needs no slot", { timeout }, async (c) => {
  const { admin, tools, submit } = await setUp(c);
  await admin(["pause", "--capability", "crm:search"]);
  for (let i = 0; i < slots; i++) await submit("refund:then-search");
  await eventually(() => assert.equal(tools.calls.length, slots));
  assert.deepEqual(await resultOf(await submit("refund:steps", ["order"])), ["refund done"]);
});
