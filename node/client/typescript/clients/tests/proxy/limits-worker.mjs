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

await app.run({ slots: 4 });
