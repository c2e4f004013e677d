// Steps that share a lock wait for a budget, a pause or an approval, and make each call once.

import assert from "node:assert/strict";
import { AsyncResource } from "node:async_hooks";
import { readFileSync, writeFileSync } from "node:fs";
import { stripTypeScriptTypes } from "node:module";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import OpenAI from "openai";
import pLimit from "p-limit";
import PQueue from "p-queue";
import { App, UnavailableError } from "quorate";
import { current } from "../../quorate/dist/core/current.js";
import { maxCaughtRejections, maxRejections } from "../../quorate/dist/steps/parked.js";
import { eventually, startCluster } from "./proxy/cluster.mjs";
import { startProvider } from "./proxy/origins.mjs";
import { host, serveHTTP } from "./servers.mjs";

const amounts = [1, 2, 3, 4, 5, 6, 7, 8];
const clientTimeoutMs = 3_600_000; // so that no timeout releases a lock
const openClients = [];

/** Serves the tool "refund", which fails for a negative amount. */
async function startShop(c) {
  const refunds = [];
  const port = await serveHTTP(c, async (request, response) => {
    response.setHeader("connection", "close"); // an idle connection would time out just as a paused task tries again
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params } = await json(request);
    const reply = (result) => response.writeHead(200, { "content-type": "application/json" }).end(JSON.stringify({ jsonrpc: "2.0", id, result }));
    if (method === "initialize") return reply({ ...params, serverInfo: params.clientInfo });
    if (method !== "tools/call") return response.writeHead(202).end();
    const { amount } = params.arguments;
    if (amount < 0) return reply({ content: [{ type: "text", text: "the amount is negative" }], isError: true });
    refunds.push(amount);
    reply({ content: [{ type: "text", text: "refunded" }] });
  });
  return { url: `http://${host}:${port}`, refunds };
}

/** Gives one case its own fleet, shop and credential, which all have this name. */
async function setUp(c, { admin, dir, login }, name) {
  const shop = await startShop(c);
  const put = (...args) => eventually(() => admin(["credential", "put", ...args, "--while", "lease"], "the-secret-of-the-mock"));
  await put(name, "--mcp", "--origin", shop.url, "--header", "Authorization: Bearer @-", "--allow", "* /mcp");
  const warnings = [];
  const app = new App({ ...login, fleet: name, logger: { warn: (text) => warnings.push(text) } });
  const work = () => {
    const stopping = new AbortController();
    const running = app.run({ signal: stopping.signal, drain: "1s" });
    c.after(() => {
      stopping.abort();
      return running;
    });
  };
  const start = async (handler, tasks = 1) => {
    const task = app.task(`refund:${name}`, handler, { retries: 0 });
    work();
    return Promise.all(Array.from({ length: tasks }, () => task.submit()));
  };
  const pause = (verb = "pause") => admin([verb, "--capability", `${name}:refund`]);
  return { admin, dir, name, put, app, work, start, pause, warnings, refunds: shop.refunds };
}

async function connect({ baseURL, fetch }) {
  const client = new Client({ name: "worker", version: "1" });
  openClients.push(client);
  await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch }));
  return client;
}

/** Returns a function that makes one refund. The client stays open, so only the SDK can release a lock. */
async function refunderOf(t, name) {
  const client = await connect(t.proxy(name));
  return async (amount) => (await client.callTool({ name: "refund", arguments: { amount } }, undefined, { timeout: clientTimeoutMs })).content[0].text;
}

const resultOf = (handle) => handle.result({ timeout: "100s" });
const sorted = (numbers) => numbers.toSorted((a, b) => a - b);

/** Resolves once a limit with the given text has taken the task from its worker. */
function deferredBy(handle, limit) {
  return eventually(async () => {
    const status = await handle.status();
    assert.ok(status.state === "submitted" && limit.test(status.error), JSON.stringify(status));
  });
}

function mutex() {
  let last = Promise.resolve();
  return async (job) => {
    const previous = last;
    const { promise, resolve } = Promise.withResolvers();
    last = promise;
    await previous;
    return job().finally(resolve);
  };
}

const locks = {
  "p-limit": () => pLimit(2),
  "p-queue"() {
    const queue = new PQueue({ concurrency: 2 });
    return (job) => queue.add(AsyncResource.bind(job));
  },
  mutex,
};

/** Each acts on tasks that have yet to start, and returns the function that lets them finish. */
const obstacles = {
  async budget({ admin, name }) {
    const allow = (calls) => admin(["budget", "set", name, "--credential", name, "--calls", String(calls)]);
    await allow(2); // the limits leave refunds unmade even if a new minute begins
    return async (handles) => {
      await Promise.all(handles.map((handle) => deferredBy(handle, /the limit is 2 /)));
      await allow(4);
      await Promise.all(handles.map((handle) => deferredBy(handle, /the limit is 4 /)));
      await allow(1000);
    };
  },
  async pause({ pause }) {
    await pause();
    return async (handles) => {
      await Promise.all(handles.map((handle) => deferredBy(handle, /paused/)));
      await pause("resume");
    };
  },
  async approval({ admin, dir, name }) {
    const rule = { id: "refund", trigger: { verbs: [`${name}:refund`] }, validations: [{ cel: "false" }], on_violation: "require_approval", message: "ask" };
    writeFileSync(join(dir, `${name}.yaml`), JSON.stringify({ pack: name, version: "1.0.0", rules: [rule] }));
    await admin(["compliance", "put", join(dir, `${name}.yaml`)]);
    await admin(["compliance", "bind", name, `${name}@1.0.0`]);
    const approved = new Set();
    return (handles) => Promise.all(handles.map((handle) => eventually(async () => {
      const status = await handle.status();
      for (const request of (status.tool_requests ?? status.waits_for ?? []).filter((each) => !approved.has(each))) {
        await admin(["task", "approve", request]);
        approved.add(request);
      }
      assert.ok(status.completed_at, JSON.stringify(status));
    })));
  },
};

async function refundsOnce(world, obstacle, handler, { tasks = 1, list = amounts } = {}) {
  const overcome = await obstacles[obstacle](world);
  const handles = await world.start(async (t) => {
    const refund = await refunderOf(t, world.name);
    return Promise.all(list.map((amount) => handler(t, `refund${amount}`, () => refund(amount))));
  }, tasks);
  await overcome(handles);
  for (const handle of handles) assert.deepEqual(await resultOf(handle), list.map(() => "refunded"));
  assert.deepEqual(sorted(world.refunds), sorted(handles.flatMap(() => list)));
}

/** Returns a function that gives each run of a handler its own semaphore. */
function ownLimits(size) {
  const limits = new WeakMap();
  return (t) => limits.get(t) ?? limits.set(t, pLimit(size)).get(t);
}

const cases = {};

for (const [kind, create] of Object.entries(locks)) {
  for (const obstacle of Object.keys(obstacles)) {
    cases[`a ${kind} that two tasks share outlasts the ${obstacle}`] = (world) => {
      const lock = create();
      return refundsOnce(world, obstacle, (t, name, refund) => t.step(name, () => lock(refund)), { tasks: 2, list: obstacle === "budget" ? amounts : [1, 2, 3] });
    };
  }
}

cases["eight steps behind a semaphore of two outlast a budget that is raised twice"] = (world) => {
  const limitOf = ownLimits(2);
  return refundsOnce(world, "budget", (t, name, refund) => t.step(name, () => limitOf(t)(refund)));
};

cases["a queue whose jobs are not bound fails no step"] = (world) => {
  const queue = new PQueue({ concurrency: 2 });
  return refundsOnce(world, "pause", (t, name, refund) => t.step(name, () => queue.add(refund), { retries: 0 }), { tasks: 2 });
};

cases["a catch inside the lock saves no outcome and no checkpoint"] = (world) => {
  const limitOf = ownLimits(1);
  return refundsOnce(world, "pause", (t, name, refund) => t.step(name, () => limitOf(t)(async () => {
    if (t.stepCheckpoint) return "skipped";
    return refund().catch(() => t.saveStepCheckpoint("failed")).catch(() => "failed");
  })));
};

cases["an enclosing step's lock outlasts an approval, and its catch does not run"] = async (world) => {
  const limitOf = ownLimits(1);
  const caught = [];
  const handler = (t, name, refund) => t.step(name, () => limitOf(t)(() => t.step("call", refund).catch((error) => caught.push(error))));
  await refundsOnce(world, "approval", handler, { list: [1, 2] }).finally(() => assert.deepEqual(caught, []));
};

for (const obstacle of ["budget", "pause"]) {
  cases[`an enclosing step's lock outlasts the ${obstacle}`] = async (world) => {
    const limitOf = ownLimits(1);
    const allow = (calls) => world.admin(["budget", "set", world.name, "--credential", world.name, "--calls", String(calls)]);
    await (obstacle === "budget" ? allow(1) : world.pause());
    const refusal = Promise.withResolvers();
    const [handle] = await world.start(async (t) => {
      const refund = await refunderOf(t, world.name);
      const inner = (amount) => refund(amount).catch((error) => {
        refusal.resolve();
        throw error;
      });
      return Promise.all([1, 2, 3, 4].map((amount) => t.step(`refund${amount}`, () => limitOf(t)(() => t.step("call", () => inner(amount))))));
    });
    await refusal.promise;
    await (obstacle === "budget" ? allow(1000) : world.pause("resume"));
    await resultOf(handle);
    assert.deepEqual(sorted(world.refunds), [1, 2, 3, 4]);
  };
}

for (const obstacle of ["approval", "pause"]) {
  cases[`an inner step is not tried again before the ${obstacle} is over`] = async (world, c) => {
    const overcome = await obstacles[obstacle](world);
    const checks = [];
    const node = world.app.cluster.current;
    const request = node.request.bind(node);
    c.mock.method(node, "request", async (method, path, ...rest) => {
      const response = await request(method, path, ...rest);
      if (path.includes("/~check/")) checks.push(response.headers["quorate-wait-check"]);
      return response;
    });
    const slow = Promise.withResolvers();
    c.after(() => slow.resolve());
    let tries = 0;
    const handles = await world.start(async (t) => {
      const refund = await refunderOf(t, world.name);
      const inner = () => {
        tries++;
        return refund(1);
      };
      return Promise.all([t.step("outer", () => t.step("inner", inner)), t.step("slow", () => slow.promise)]);
    });
    await eventually(() => assert.deepEqual(checks.slice(0, 2), ["waiting", "waiting"]));
    assert.equal(tries, 1);
    slow.resolve("report");
    await overcome(handles);
    assert.deepEqual([await resultOf(handles[0]), world.refunds], [["refunded", "report"], [1]]);
  };
}

cases["an inner step with an unsaved model call outlasts an approval behind an enclosing step's lock"] = async (world, c) => {
  const provider = await startProvider(c);
  const credential = `${world.name}-model`;
  await world.put(credential, "--preset", "openai", "--origin", provider.url, "--price", "mock=1000/1000");
  const limitOf = ownLimits(1);
  await refundsOnce(world, "approval", (t, name, refund) => t.step(name, () => limitOf(t)(() => t.step("call", async () => {
    const { baseURL, token, fetch } = t.proxy(credential);
    const model = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: token, fetch, maxRetries: 0 });
    await model.chat.completions.create({ model: "mock", messages: [{ role: "user", content: name }] });
    return refund();
  }))), { list: [1, 2] });
  assert.deepEqual(provider.calls.map(({ task }) => task), ["refund1", "refund1", "refund2", "refund2"]);
};

async function asksOnce(world, c, behindLock) {
  const provider = await startProvider(c);
  const credential = `${world.name}-model`;
  await world.put(credential, "--preset", "openai", "--origin", provider.url, "--price", "mock=1000/1000");
  const allow = (calls) => world.admin(["budget", "set", credential, "--credential", credential, "--calls", String(calls)]);
  await allow(1);
  const refusal = Promise.withResolvers();
  const [handle] = await world.start((t) => {
    const { baseURL, token, fetch } = t.proxy(credential);
    const model = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: token, fetch, maxRetries: 0 });
    const ask = (content) => model.chat.completions.create({ model: "mock", messages: [{ role: "user", content }] }).then(() => content, (error) => {
      refusal.resolve();
      throw error;
    });
    const limit = pLimit(1);
    return Promise.all(["a", "b", "c", "d"].map((name) => t.step(name, () => limit(() => behindLock(t, () => ask(name))))));
  });
  await refusal.promise;
  await allow(1000);
  assert.deepEqual(await resultOf(handle), ["a", "b", "c", "d"]);
  assert.deepEqual(provider.calls.map(({ task }) => task).sort(), ["a", "b", "c", "d"]);
}

cases["a model's budget blocks no lock"] = (world, c) => asksOnce(world, c, (_, ask) => ask());
cases["a model's budget blocks no lock of an enclosing step"] = (world, c) => asksOnce(world, c, (t, ask) => t.step("ask", ask));

cases["an agent's loop behind a lock does not hand the wait to its model"] = async (world, c) => {
  const provider = await startProvider(c);
  const credential = `${world.name}-model`;
  await world.put(credential, "--preset", "openai", "--origin", provider.url, "--price", "mock=1000/1000");
  const limitOf = ownLimits(1);
  const end = Promise.withResolvers();
  c.after(() => end.resolve(new Response(null, { status: 400 })));
  await refundsOnce(world, "pause", (t, name, refund) => t.step(name, () => limitOf(t)(async () => {
    const { baseURL, token, fetch } = t.proxy(credential);
    const untilEnd = (...args) => Promise.race([fetch(...args), end.promise]); // a pending call keeps the client's timer
    const model = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: token, fetch: untilEnd, maxRetries: 0 });
    const content = await refund().catch(() => "failed");
    return (await model.chat.completions.create({ model: "mock", messages: [{ role: "user", content }] })).choices[0].message.content;
  })));
  assert.deepEqual(provider.calls.map(({ task }) => task), amounts.map(() => "refunded"));
};

/** Each has an operation, and the method of the SDK's connection that gets its request. */
const operations = {
  child: [(t, app) => t.start("child", app.remote("ship:order")), (cluster) => [cluster.steps, "add", ({ json }) => json.includes('"action":"ship"')]],
  message: [(_, app) => app.remote("ship:order").send("key", "order"), (cluster) => [cluster, "call", (_, path) => path === "/v1/keyed/send"]],
};

for (const [kind, [operate, requestOf]] of Object.entries(operations)) {
  cases[`a ${kind} that the cluster does not admit yet blocks no lock`] = async ({ app, start }, c) => {
    const [owner, method, isOperation] = requestOf(app.cluster);
    const original = owner[method].bind(owner);
    let waits;
    let isAdmitted = false;
    c.mock.method(owner, method, (...args) => {
      const isRefused = !isAdmitted && isOperation(...args);
      return isRefused ? Promise.reject(new UnavailableError({ code: "overloaded", retry: "later", status: 429 })) : original(...args);
    });
    const limitOf = ownLimits(1);
    const [handle] = await start((t) => {
      waits = current.getStore().journal.waits;
      return Promise.all(["a", "b"].map((name) => t.step(name, () => limitOf(t)(() => operate(t, app).then(() => name)))));
    });
    await eventually(() => assert.equal(waits.ending.verdict, "release"));
    isAdmitted = true;
    await eventually(async () => assert.equal((await handle.steps()).filter(({ name }) => name.length === 1).length, 2));
  };
}

cases["a loop that catches every error stops at its next tool call"] = async (world) => {
  const overcome = await obstacles.approval(world);
  let caught = 0;
  const handles = await world.start(async (t) => {
    const refund = await refunderOf(t, world.name);
    return t.step("refund", async () => {
      for (; ; caught++) {
        const text = await refund(1).catch((error) => !error.message.includes("the task is suspended") && "closed");
        if (text) return text;
      }
    });
  });
  await overcome(handles);
  assert.deepEqual([await resultOf(handles[0]), caught, world.refunds], ["refunded", 1, [1]]);
};

for (const [when, limit] of [["runs", maxCaughtRejections], ["has ended", maxRejections]]) {
  cases[`a loop of operations comes to rest in a function that ${when}`] = async (world, c) => {
    const overcome = await obstacles.approval(world);
    const sibling = Promise.withResolvers();
    c.after(() => sibling.resolve());
    let caught = 0;
    const handles = await world.start(async (t) => {
      const refund = await refunderOf(t, world.name);
      const loop = async () => {
        for (; ; caught++) await t.saveStepCheckpoint(caught).catch(() => {});
      };
      const step = () => refund(1).catch(() => Promise.race([loop(), ...(when === "runs" ? [] : ["left"])]));
      return Promise.all([t.step("refund", step), t.step("sibling", () => sibling.promise)]);
    });
    await eventually(() => assert.equal(caught, limit));
    sibling.resolve();
    await overcome(handles);
    assert.deepEqual([caught, world.refunds], [limit, [1]]);
  };
}

cases["the jobs that a step has left in a queue release it"] = async (world) => {
  const limit = pLimit(1);
  const overcome = await obstacles.pause(world);
  const handles = await world.start(async (t) => {
    const refund = await refunderOf(t, world.name);
    return t.step("refunds", () => Promise.all([1, 2, 3].map((amount) => limit(() => refund(amount)))));
  });
  await overcome(handles);
  await resultOf(handles[0]);
  assert.deepEqual(world.refunds, [1, 2, 3]);
};

cases["a refusal that becomes a tool's result is reported once"] = async (world) => {
  await world.admin(["pause", "--capability", `${world.name}:search`]);
  const handles = await world.start(async (t) => {
    const client = await connect(t.proxy(world.name));
    return t.step("both", async () => {
      await client.callTool({ name: "refund", arguments: { amount: 1 } });
      return (await client.callTool({ name: "search", arguments: {} })).isError;
    }, { timeout: "1m" });
  }, 2);
  assert.deepEqual(await Promise.all(handles.map(resultOf)), [true, true]);
  assert.equal(world.warnings.filter((text) => /isError.*AsyncResource\.bind/.test(text)).length, 1, world.warnings.join("\n"));
};

/** Declares the guide's TypeScript programs on the app. Only their imports are rewritten, into the URLs of the packages. */
async function declareGuide(app) {
  const page = readFileSync(new URL("../../../../../docs/govern/mcp-clients.md", import.meta.url), "utf8");
  const source = [...page.matchAll(/^```ts\n(.*?)^```$/gms)].map(([, block]) => block).join("\n");
  const resolved = stripTypeScriptTypes(source).replace(/ from "(.*)";/g, (_, name) => ` from "${import.meta.resolve(name)}";`);
  globalThis.app = app;
  await import(`data:text/javascript,${encodeURIComponent(resolved)}`);
}

async function runsGuide(world) {
  await declareGuide(world.app);
  world.work();
  const submit = (capability, input) => world.app.remote(capability).submit(input, { retries: 0 });
  await assert.rejects(resultOf(await submit("refund:order", -1)), /the amount is negative/);
  await assert.rejects(resultOf(await submit("refund:orders", [-1])), /the amount is negative/);
  const refunded = [{ type: "text", text: "refunded" }];
  assert.deepEqual(await resultOf(await submit("refund:order", 9)), refunded);
  const overcome = await obstacles.budget(world);
  const handle = await submit("refund:orders", amounts);
  await overcome([handle]);
  assert.deepEqual(await resultOf(handle), amounts.map(() => refunded));
  assert.deepEqual(sorted(world.refunds), [...amounts, 9]);
}

test("steps that wait release their locks", { concurrency: true, timeout: 240_000 }, async (c) => {
  const cluster = await startCluster(c);
  c.after(() => Promise.all(openClients.map((client) => client.close())));
  await Promise.all([
    ...Object.entries(cases).map(([name, run], i) => c.test(name, async (each) => run(await setUp(each, cluster, `case${i}`), each))),
    c.test("the guide's programs throw a tool's error, and wait behind their queue", async (each) => runsGuide(await setUp(each, cluster, "crm"))),
  ]);
});
