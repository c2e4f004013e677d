// The worker of ../limits.test.mjs. python/tests/limits_worker.py has the same handlers.

import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import OpenAI from "openai";
import { App } from "quorate";

const app = new App({ outageWait: "10m" });

async function connect(t, credential) {
  const { baseURL, fetch } = t.proxy(credential);
  const client = new Client({ name: "worker", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch }));
  t.defer(() => client.close());
  return client;
}

const refund = async (client, order) => (await client.callTool({ name: "refund", arguments: { task: order } })).content[0].text;

app.task("refund:steps", async (t, orders) => {
  const client = await connect(t, "crm");
  const results = [];
  for (const order of orders) results.push(await t.step(order, () => refund(client, order)));
  return results;
});

app.task("refund:map", async (t, orders) => {
  const client = await connect(t, "crm");
  return t.map("refunds", (order) => refund(client, order), orders);
});

async function refundAll(client, orders) {
  const results = [];
  for (const order of orders) results.push(await refund(client, order));
  return results;
}

app.task("refund:stepless", async (t, orders) => refundAll(await connect(t, "crm"), orders));

app.task("refund:step", async (t, orders) => {
  const client = await connect(t, "crm");
  return t.step("refunds", () => refundAll(client, orders));
});

app.task("refund:concurrent", async (t, orders) => {
  const client = await connect(t, "crm");
  return t.step("refunds", () => Promise.all(orders.map((order) => refund(client, order))));
});

app.task("refund:gateway", async (t) => {
  const client = await connect(t, "gateway");
  return t.step("refund", () => refund(client, t.id));
});

app.task("ask:stream", (t, prompt) => {
  const { baseURL, token, fetch } = t.proxy("openai");
  const model = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: token, fetch, maxRetries: 0 });
  return t.step("ask", async () => {
    let text = "";
    const chunks = await model.chat.completions.create({ model: "mock", messages: [{ role: "user", content: prompt }], stream: true });
    for await (const chunk of chunks) text += chunk.choices[0].delta.content;
    return text;
  });
});

const isRefused = async (client, options) => (await client.callTool({ name: "search", arguments: {} }, undefined, options)).isError;

app.task("refund:timed-step", async (t) => {
  const client = await connect(t, "crm");
  return t.step("both", async () => [await refund(client, t.id), await isRefused(client)], { timeout: "10s" });
});

// Returns once the fetch of the call that has timed out is over.
app.task("refund:timed-call", async (t) => {
  const { baseURL, fetch } = t.proxy("crm");
  const requests = [];
  const noteRequest = (...args) => {
    const response = fetch(...args);
    if (args[1].method === "POST") requests.push(response);
    return response;
  };
  const client = new Client({ name: "worker", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch: noteRequest }));
  t.defer(() => client.close());
  await refund(client, t.id);
  await isRefused(client, { timeout: 1000 }).catch(() => {});
  await Promise.all(requests);
});

app.task("refund:impatient", async (t, caller) => {
  const client = await connect(t, "crm");
  const both = async () => [await refund(client, t.id), await isRefused(client, { timeout: 3000 })];
  return caller === "step" ? t.step("both", both) : both();
});

app.task("refund:then-search", async (t) => {
  const client = await connect(t, "crm");
  return [await refund(client, t.id), await isRefused(client)];
});

app.task("refund:then-flaky", async (t) => {
  const client = await connect(t, "crm");
  let tries = 0;
  return t.step("both", async () => {
    if (++tries > 1) return "retried";
    await refund(client, t.id);
    await isRefused(client, { timeout: 3000 }).catch(() => {});
    throw new Error("the disk is busy");
  });
});

app.task("ask:then-search", async (t) => {
  const client = await connect(t, "crm");
  return t.step("both", async () => {
    const proxy = t.proxy("openai");
    const body = JSON.stringify({ model: "mock", messages: [{ role: "user", content: "plan" }], stream: true });
    await (await proxy.fetch(`${proxy.baseURL}/v1/chat/completions`, { method: "POST", body })).text();
    return isRefused(client, { timeout: 3000 }).catch(() => "gave up");
  });
});

app.task("ask:impatient", async (t) => {
  const client = await connect(t, "crm");
  return t.step("both", async () => {
    const proxy = t.proxy("openai");
    const body = JSON.stringify({ model: "mock", messages: [{ role: "user", content: "plan" }], stream: true });
    await (await proxy.fetch(`${proxy.baseURL}/v1/chat/completions`, { method: "POST", body })).text();
    return isRefused(client, { timeout: 3000 });
  });
});

const triesByTask = new Map();

app.task("ask:optional", (t, store) => t.step("store", async () => {
  const proxy = t.proxy("openai");
  const body = JSON.stringify({ model: "mock", messages: [{ role: "user", content: "cut" }], stream: true });
  await proxy.fetch(`${proxy.baseURL}/v1/chat/completions`, { method: "POST", body }).then((response) => response.text()).catch(() => {});
  triesByTask.set(t.id, (triesByTask.get(t.id) ?? 0) + 1);
  if (triesByTask.get(t.id) <= 3) throw new Error("cannot store", { cause: await fetch(store) });
  return "stored";
}));

await app.run({ slots: 4 });
