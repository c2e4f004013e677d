// Timeouts in plain steps. They have a file of their own, so that only a handler's run can start watching requests.

import { createOpenAI } from "@ai-sdk/openai";
import { generateText } from "ai";
import { afterAll, expect, test } from "vitest";
import { serveTable, table } from "../../quorate/test/outage-table.mjs";
import { inRunner } from "./agents.ts";

const server = await serveTable();
afterAll(() => server.close());

const baseURL = server.urlOf(table.find((row: { name: string }) => row.name === "response_timeout"));
const timeout = 200;

test("a timeout of the AI SDK is no outage, because each call may be charged", async () => {
  const model = createOpenAI({ baseURL, apiKey: "test" })("mock");
  const run = await inRunner((t) => t.step("ask", () => generateText({ model, prompt: "go", timeout })), { outageWait: "1m" });
  expect([run.state, run.elapsed]).toEqual(["failed", 7000]);
});

test("a timeout of another request is an outage", async () => {
  const get = () => fetch(baseURL, { signal: AbortSignal.timeout(timeout) });
  const run = await inRunner((t) => t.step("get", get).catch(() => "gave up"), { outageWait: "1m" });
  expect([run.result(), run.elapsed]).toEqual(["gave up", 60_000]);
});
