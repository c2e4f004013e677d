// Calls the mock providers through Quorate with the official SDKs, and prints the providers' bills.
// The credentials NAME get only calls whose usage is reported, and NAME-unreported only the others.
import assert from "node:assert/strict";
import { once } from "node:events";

import Anthropic from "@anthropic-ai/sdk";
import { BedrockRuntime } from "@aws-sdk/client-bedrock-runtime";
import { GoogleGenAI } from "@google/genai";
import { Ollama } from "ollama";
import OpenAI from "openai";

import { bedrockModel, bills, providers } from "./providers.mjs";

const { MOCK_PORT, NODE_URLS, TOKEN: apiKey } = process.env;
const nodes = NODE_URLS.split(",");
const openai = (name) => new OpenAI({ apiKey, baseURL: `${nodes[0]}/v1/proxy/${name}/v1`, maxRetries: 0 });
const anthropic = (name) => new Anthropic({ apiKey, baseURL: `${nodes[1]}/v1/proxy/${name}`, maxRetries: 0 });
const google = (name) => new GoogleGenAI({ apiKey, httpOptions: { baseUrl: `${nodes[2]}/v1/proxy/${name}` } });
const bedrock = (name) => new BedrockRuntime({ region: "us-east-1", endpoint: `${nodes[0]}/v1/proxy/${name}`, maxAttempts: 1 });
const ollama = (name) => new Ollama({ host: `${nodes[1]}/v1/proxy/${name}`, headers: { Authorization: `Bearer ${apiKey}` } });

const ask = (mode, more) => ({ model: "gpt-5", messages: [{ role: "user", content: `mode:${mode}` }], ...more });
const claude = (mode, more) => ask(mode, { model: "claude-sonnet-4-5", max_tokens: 1000, ...more });
const gemini = (mode) => ({ model: "gemini-2.5-pro", contents: `mode:${mode}` });
const converse = (mode, modelId = bedrockModel) => ({ modelId, messages: [{ role: "user", content: [{ text: `mode:${mode}` }] }] });
const all = async (stream) => Array.fromAsync(await stream);

async function leaveEarly(stream) {
  for await (const event of await stream) if (event) break;
}

async function reportedOpenAI(client) {
  const chat = client.chat.completions;
  for (const model of ["gpt-5", "gpt-5-mini", "house-model"]) await chat.create(ask("plain", { model }));
  assert.match((await chat.create(ask("brotli"))).choices[0].message.content, /^key \*+$/);

  const direct = new OpenAI({ apiKey: "direct", baseURL: `http://127.0.0.1:${MOCK_PORT}/v1` }).chat.completions;
  assert.deepEqual(await all(chat.create(ask("plain", { stream: true }))), await all(direct.create(ask("plain", { stream: true }))));
  assert.equal(await chat.stream(ask("plain")).finalContent(), "Hello there");
  assert.ok((await all(chat.create(ask("plain", { stream: true, stream_options: { include_usage: true } })))).at(-1).usage.total_tokens);

  for (const background of [false, true]) {
    const { id } = await client.responses.create({ model: "gpt-5", input: "hi", background });
    for (let i = 0; i < 5; i++) assert.ok((await client.responses.retrieve(id)).usage);
  }
  await client.responses.create({ model: "gpt-5", input: "never retrieved", background: true });
  await all(client.responses.create({ model: "gpt-5-mini", input: "hi", stream: true }));
  await client.embeddings.create({ model: "text-embedding-3-small", input: "hi" });
  await client.models.list();
  await assert.rejects(chat.create(ask("reject")), { status: 400 });
}

async function reportedAnthropic(client) {
  for (const mode of ["plain", "long", "compact"]) {
    await client.beta.messages.create(claude(mode));
    assert.equal(await client.messages.stream(claude(mode)).finalText(), "Hello");
  }
  await client.messages.countTokens(claude("plain"));
  await assert.rejects(client.messages.create(claude("reject")), { status: 400 });
}

async function reportedGoogle(client) {
  await client.models.generateContent(gemini("plain"));
  assert.equal((await all(client.models.generateContentStream(gemini("plain")))).length, 3);
  await client.models.countTokens(gemini("plain"));
  const { id } = await client.interactions.create({ model: "gemini-2.5-pro", input: "hi" });
  await client.interactions.get(id);
  await all(client.interactions.create({ model: "gemini-2.5-pro", input: "hi", stream: true }));
  const url = `${nodes[2]}/v1/proxy/google/v1beta/models/gemini-2.5-pro:streamGenerateContent`; // an array, which the SDK never asks for
  assert.equal((await (await fetch(url, { method: "POST", headers: { "x-goog-api-key": apiKey }, body: "{}" })).json()).length, 2);
}

async function reportedBedrock(client) {
  for (const modelId of [bedrockModel, `arn:aws:bedrock:us-east-1:123456789012:inference-profile/${bedrockModel}`]) {
    assert.ok((await client.converse(converse("plain", modelId))).usage.inputTokens);
    assert.ok((await all((await client.converseStream(converse("plain", modelId))).stream)).at(-1).metadata.usage);
    const invocation = { modelId, contentType: "application/json", body: JSON.stringify(claude("plain", { model: undefined })) };
    await client.invokeModel(invocation);
    assert.equal((await all((await client.invokeModelWithResponseStream(invocation)).body)).length, 3);
  }
  await assert.rejects(client.converseStream(converse("throttle")), { name: "ThrottlingException" });
}

async function reportedOllama(client) {
  const model = "house-model";
  assert.ok((await client.chat(ask("plain", { model }))).eval_count);
  assert.equal((await all(client.chat(ask("plain", { model, stream: true })))).length, 2);
  await all(client.generate({ model, prompt: "hi", stream: true }));
  await client.embed({ model, input: "hi" });
  await client.show({ model });
  await client.list();
}

// The gateway serves a model that has no price in the cluster.
async function reportedGateway({ chat }) {
  await chat.completions.create(ask("gateway", { model: "gateway-model" }));
  await all(chat.completions.create(ask("gateway", { model: "gateway-model", stream: true })));
}

async function unreported() {
  await all((await bedrock("bedrock-unreported").converseStream(converse("silent"))).stream);
  await assert.rejects(all(ollama("ollama-unreported").chat(ask("silent", { model: "house-model", stream: true }))));

  const chat = openai("openai-unreported").chat.completions;
  await all(chat.create(ask("silent", { stream: true })));
  await leaveEarly(chat.create(ask("hang", { stream: true })));
  await assert.rejects(all(chat.create(ask("cut", { stream: true }))));
  await assert.rejects(chat.create(ask("garbage")));
  const timeout = new AbortController();
  providers.once("hang", () => timeout.abort());
  await assert.rejects(chat.create(ask("hang"), { signal: timeout.signal }));

  const { messages } = anthropic("anthropic-unreported");
  await leaveEarly(messages.create(claude("hang", { stream: true })));
  const batch = await messages.batches.create({ requests: [{ custom_id: "a", params: claude("plain") }] });
  assert.match((await all(messages.batches.results(batch.id)))[0].custom_id, /^\*+$/); // redacted, so it came through the proxy

  await assert.rejects(all(google("google-unreported").models.generateContentStream(gemini("cut"))));
}

// The credentials NAME-model and NAME-class refuse these calls, so the providers must not even see a connection.
async function refused() {
  let connections = 0;
  providers.on("connection", () => connections++);
  const forbidden = (error) => (error.status ?? error.status_code ?? error.$metadata.httpStatusCode) === 403;
  for (const by of ["model", "class"]) {
    await assert.rejects(openai(`openai-${by}`).chat.completions.create(ask("plain")), /allows only the/);
    await assert.rejects(anthropic(`anthropic-${by}`).messages.create(claude("plain")), /allows only the/);
    await assert.rejects(google(`google-${by}`).models.generateContent(gemini("plain")), /allows only the/);
    await assert.rejects(bedrock(`bedrock-${by}`).converse(converse("plain")), forbidden);
    await assert.rejects(ollama(`ollama-${by}`).chat(ask("plain")), forbidden);
  }
  assert.equal(connections, 0);
}

await once(providers.listen(Number(MOCK_PORT), "127.0.0.1"), "listening");
console.log = console.error; // Ollama's SDK logs when it reads an error
await refused();
await reportedOpenAI(openai("openai"));
await reportedAnthropic(anthropic("anthropic"));
await reportedGoogle(google("google"));
await reportedBedrock(bedrock("bedrock"));
await reportedOllama(ollama("ollama"));
await reportedGateway(openai("openai"));
await unreported();
delete bills.direct;
process.stdout.write(`${JSON.stringify(bills)}\n`);
// The nodes still retrieve the background responses, so the providers run until the test closes standard input.
await once(process.stdin.resume(), "end");
process.exit();
