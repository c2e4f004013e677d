// The worker of ../proxy.test.mjs. python/tests/proxy_worker.py has the same handlers.

import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import OpenAI from "openai";
import { App } from "quorate";

const app = new App({ strict: true });
const openai = app.proxy("openai");
const model = new OpenAI({ baseURL: `${openai.baseURL}/v1`, apiKey: openai.token, fetch: openai.fetch, maxRetries: 0 });
const shared = await connect(app.proxy("crm"));

async function connect({ baseURL, fetch }) {
  const client = new Client({ name: "worker", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch }));
  return client;
}

const gate = async (t, place) => (await fetch(`${process.env.GATE_URL}/${t.id}/${place}`)).text();
const use = async (t, name, client = shared, options) => (await client.callTool({ name, arguments: { task: t.id } }, undefined, options)).content[0].text;

async function ask(t, stream = false) {
  const response = await model.chat.completions.create({ model: "mock", messages: [{ role: "user", content: t.id }], stream });
  if (!stream) return response.choices[0].message.content;
  let text = "";
  for await (const chunk of response) text += chunk.choices[0].delta.content;
  return text;
}

app.task("spend:steps", async (t, calls) => {
  await t.step("first", () => ask(t));
  await gate(t, "middle");
  await t.map("more", (i) => ask(t, i % 2 === 0), Array(calls).keys());
  return t.step("tool", () => use(t, "search"));
});

app.task("spend:stubborn", async (t) => {
  await ask(t);
  await gate(t, "cancel");
  await Promise.allSettled([ask(t), use(t, "search")]);
  await gate(t, "end");
});

app.task("tool:handler", (t, name) => use(t, name));
app.task("tool:step", (t, name) => t.step("tool", () => use(t, name)));
app.task("tool:map", async (t, name) => (await t.map("tools", (each) => use(t, each), [name]))[0]);
app.task("tool:impatient", (t, name) => t.step("tool", () => use(t, name, shared, { timeout: 3000 })));

app.task("tool:own-client", async (t, name) => {
  const client = await connect(t.proxy("crm"));
  t.defer(() => client.close());
  return t.step("tool", () => use(t, name, client));
});

app.task("tool:sibling", async (t, name) => {
  const call = () => use(t, name, shared, { timeout: 3000 }).catch(() => gate(t, "timeout"));
  return (await Promise.all([t.step("tool", call), t.step("sibling", () => gate(t, "sibling"))]))[0];
});

app.task("key:argument", async (t) => {
  const { token } = t.proxy("openai");
  await t.step("ask", () => ask(t), { identity: token });
  await t.sleep("replay", "2s");
  return token.endsWith(`~${t.id}~${t.epoch}~r`);
});

await app.run({ slots: 8 });
