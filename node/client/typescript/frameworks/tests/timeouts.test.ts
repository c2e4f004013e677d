// Timeouts in plain steps. They have a file of their own, so that only a handler's run can subscribe to the AI SDK's errors.

import { createOpenAI } from "@ai-sdk/openai";
import { embed, generateText, streamText } from "ai";
import { afterAll, expect, test } from "vitest";
import { serveTable, table } from "../../quorate/test/outage-table.mjs";
import { inRunner } from "./agents.ts";

const server = await serveTable();
afterAll(() => server.close());

const baseURL = server.urlOf(table.find((row: { name: string }) => row.name === "response_timeout"));
const timeout = 200;
const provider = createOpenAI({ baseURL, apiKey: "test" });

test("a timeout of the AI SDK is no outage, because each call may be charged", async () => {
  const model = provider("mock");
  const run = await inRunner((t) => t.step("ask", () => generateText({ model, prompt: "go", timeout })), { outageWait: "1m" });
  expect([run.state, run.elapsed]).toEqual(["failed", 7000]);
});

const signalled: Record<string, (abortSignal: AbortSignal) => PromiseLike<unknown>> = {
  generateText: (abortSignal) => generateText({ model: provider("mock"), prompt: "go", abortSignal }),
  streamText: (abortSignal) => streamText({ model: provider("mock"), prompt: "go", abortSignal }).text,
  embed: (abortSignal) => embed({ model: provider.embedding("mock"), value: "go", abortSignal }),
};

test.for(Object.keys(signalled))("the timeout of a signal is no outage in %s", async (name) => {
  const run = await inRunner((t) => t.step("ask", async () => signalled[name]!(AbortSignal.timeout(timeout))), { outageWait: "1m" });
  expect([run.state, run.elapsed]).toEqual(["failed", 7000]);
});

test("a timeout of another request is an outage", async () => {
  const get = () => fetch(baseURL, { signal: AbortSignal.timeout(timeout) });
  const run = await inRunner((t) => t.step("get", get).catch(() => "gave up"), { outageWait: "1m" });
  expect([run.result(), run.elapsed]).toEqual(["gave up", 60_000]);
});
