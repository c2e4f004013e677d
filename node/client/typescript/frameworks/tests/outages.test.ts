// Outages and values with the real clients and frameworks.

import Anthropic from "@anthropic-ai/sdk";
import { createOpenAI } from "@ai-sdk/openai";
import { Agent, OpenAIProvider } from "@openai/agents";
import { generateText, RetryError, streamText } from "ai";
import axios from "axios";
import OpenAI from "openai";
import { App, type Context, type DeclareOptions } from "quorate";
import { durable } from "quorate/ai";
import { QuorateSaver } from "quorate/langgraph";
import { durableRunner } from "quorate/openai-agents";
import { runTask } from "quorate/testing";
import { afterAll, describe, expect, test } from "vitest";
import { serveTable, table } from "../../quorate/test/outage-table.mjs";
import { watchAiErrors } from "../node_modules/quorate/dist/introspection/ai-telemetry.js";
import { faultOf } from "../node_modules/quorate/dist/transport/outage.js";
import { eventually, example, perform, quiet, unique } from "./helpers.ts";
import { mock, type Reply } from "./mock.ts";

const server = await serveTable();
afterAll(() => server.close());

const rowOf = (name: string) => table.find((row: { name: string }) => row.name === name);
const aiModel = (baseURL: string) => createOpenAI({ baseURL, apiKey: "test" })("mock");

const clients: Record<string, (url: string, timeout: number) => Promise<unknown>> = {
  axios: (url, timeout) => axios.get(url, { timeout, proxy: false }),
  "axios with a signal": (url, timeout) => axios.get(url, { signal: AbortSignal.timeout(timeout), proxy: false }),
  OpenAI: (baseURL, timeout) => new OpenAI({ baseURL, apiKey: "test", maxRetries: 0, timeout }).responses.create({ model: "mock" }),
  "OpenAI with a signal": (baseURL, timeout) => new OpenAI({ baseURL, apiKey: "test", maxRetries: 0 }).responses.create({ model: "mock" }, { signal: AbortSignal.timeout(timeout) }),
  Anthropic: (baseURL, timeout) => new Anthropic({ baseURL, apiKey: "test", maxRetries: 0, timeout }).messages.create({ model: "mock", max_tokens: 1, messages: [] }),
  "AI SDK": (url, timeout) => generateText({ model: aiModel(url), prompt: "go", maxRetries: 0, timeout }),
};

for (const [name, call] of Object.entries(clients)) {
  test(`the errors of ${name} follow the shared table`, async () => {
    watchAiErrors(); // as before a handler's run
    for (const row of table) {
      const fault = await call(server.urlOf(row), server.timeoutOf(row)).then(() => expect.unreachable(), (e) => faultOf(e));
      const isPaid = row.fault === "response_timeout" && !name.startsWith("axios");
      const kind = isPaid ? "paidTimeout" : row.outage ? "outage" : undefined;
      expect([row.name, fault?.kind, (fault?.resetMs ?? 0) / 1000]).toEqual([row.name, kind, row.reset_seconds]);
    }
  });
}

test.concurrent("the AI SDK's RetryError stands for its last error", async () => {
  const error = await generateText({ model: aiModel(server.urlOf(rowOf("retry_after_ms_wins"))), prompt: "go", maxRetries: 1 }).catch((e) => e);
  expect([RetryError.isInstance(error), faultOf(error)]).toMatchObject([true, { kind: "outage", resetMs: 2500 }]);
});

type Client = { baseURL: string; apiKey: string };

const agent = new Agent({ name: "Mock", model: "mock" });
const runnerOf = (t: Context, client: Client) => durableRunner(t, { modelProvider: new OpenAIProvider({ openAIClient: new OpenAI({ ...client, maxRetries: 0 }) }) });

const adapters: Record<string, (t: Context, client: Client) => Promise<unknown>> = {
  generateText: async (t, client) => (await generateText({ ...durable(t, { model: aiModel(client.baseURL) }), prompt: "go", maxRetries: 0 })).text,
  async streamText(t, client) {
    const result = streamText({ ...durable(t, { model: aiModel(client.baseURL) }), prompt: "go", maxRetries: 0, onError() {} });
    for await (const part of result.fullStream) if (part.type === "error") throw part.error;
    return result.text;
  },
  "an agent": async (t, client) => (await runnerOf(t, client).run(agent, "go")).finalOutput,
  async "a streamed agent"(t, client) {
    const result = await runnerOf(t, client).run(agent, "go", { stream: true });
    await result.completed;
    return result.finalOutput;
  },
};

function inRunner(handler: (t: Context) => Promise<unknown>, options?: DeclareOptions<void>) {
  const app = new App({ logger: quiet });
  return runTask(app, app.task("test:outage", handler, options), undefined);
}

const failures = (count: number, reply: Reply = { status: 503 }): Reply[] => [...Array(count).fill(reply), { text: "ok" }];

for (const [name, ask] of Object.entries(adapters)) describe.concurrent(name, () => {
  test("outlasts an outage of its model, also with publish in finally", async (c) => {
    const { calls, client } = await mock(c, failures(8));
    const run = await inRunner((t) => ask(t, client).finally(() => t.publish({ stage: "idle" })));
    expect([run.result(), calls.length]).toEqual(["ok", 9]);
  });

  test("does not wait for a bad request", async (c) => {
    const { calls, client } = await mock(c, failures(8, { status: 400 }));
    expect([(await inRunner((t) => ask(t, client), { outageWait: "10m" })).state, calls.length]).toEqual(["failed", 4]);
  });

  test("falls back after outageWait", async (c) => {
    const { client } = await mock(c, () => ({ status: 503 }));
    const run = await inRunner((t) => ask(t, client).catch(() => t.step("small", () => "small")), { outageWait: "1m" });
    expect([run.result(), run.elapsed]).toEqual(["small", 60_000]);
  });

  test("keeps an outage from finally with outageWait, on a cluster", async (c) => {
    const broken: Reply = /stream/.test(name) ? { text: "This text is lost", cut: "close" } : { status: 503 };
    const { calls, client } = await mock(c, [{ status: 503 }, broken, { text: "ok" }]);
    const app = new App({ logger: quiet, strict: true, outageWait: "10m" });
    let cleanups = 0;
    const handle = await perform(c, (t) => ask(t, client).finally(() => t.step("cleanup", () => ++cleanups)), {}, app);
    expect([await handle.result(), calls.length, cleanups]).toEqual(["ok", 3, 1]);
  });
});

test.concurrent("a model call that times out in an adapter is not repeated for 30 minutes", async () => {
  const model = aiModel(server.urlOf(rowOf("response_timeout")));
  const run = await inRunner((t) => generateText({ ...durable(t, { model }), prompt: "go", abortSignal: AbortSignal.timeout(50) }), { outageWait: "10m" });
  expect([run.state, run.elapsed]).toEqual(["failed", 7000]);
});

test.concurrent("reading the text of a step's generateText result fails the task, also in a replay", async (c) => {
  const { calls, client } = await mock(c, [{ text: "ok" }]);
  const handle = await perform(c, async (t) => {
    const result = await t.step("answer", () => generateText({ model: aiModel(client.baseURL), prompt: "go" }));
    if (t.attempt === 1) throw new Error("replay");
    return `Reply: ${result.text}`;
  }, { retries: 1 }, new App({ logger: quiet, strict: false }));
  await expect(handle.result()).rejects.toThrow(/reads "text" of the value of step "answer"/);
  expect(calls).toHaveLength(1);
});

test.concurrent("a kill does not double a message of the LangGraph chat", async (c) => {
  const key = unique();
  let worker: ReturnType<typeof example> | undefined = undefined;
  const { calls, env } = await mock(c, () => {
    if (calls.length === 1) void worker?.kill(); // while the node waits for this response
    return { text: `Reply ${calls.length}` };
  });
  worker = example(c, "langgraph-chat", env);
  const chat = new App().remote<unknown, string>("chat:user");
  const first = await chat.send(key, "message", "Hello");
  await eventually(() => expect(calls).toHaveLength(1));
  await worker.exited;

  example(c, "langgraph-chat", env);
  expect(await first.result()).toBe("Reply 2");
  expect(await (await chat.send(key, "message", "Bye")).result()).toBe("Reply 3");
  const saved = await new QuorateSaver().getTuple({ configurable: { thread_id: key } });
  expect((saved?.checkpoint.channel_values.messages as { text: string }[]).map(({ text }) => text)).toEqual(["Hello", "Reply 2", "Bye", "Reply 3"]);
});
