// Streams that fail.

import { createOpenAI } from "@ai-sdk/openai";
import { streamText, ToolLoopAgent } from "ai";
import { durable } from "quorate/ai";
import { describe, expect, test } from "vitest";
import { inRunner, runners, textOf } from "./agents.ts";
import { mock } from "./mock.ts";

for (const [name, run] of runners.filter(([name]) => /stream/.test(name))) describe.concurrent(name, () => {
  for (const cut of ["close", "error"] as const) {
    test.for([[undefined, 4], ["10m", 6]])(`a stream's ${cut} after its text, with outageWait %s, is paid for %i times`, async ([outageWait, paid], c) => {
      const { calls, client } = await mock(c, () => ({ text: "one half", cut }));
      expect([(await inRunner((t) => run(t, client), { outageWait })).state, calls.length]).toEqual(["failed", paid]);
    });
  }
});

const readers = {
  textStream: (settings) => textOf(streamText({ ...settings, prompt: "go" })),
  text: async (settings) => `${await streamText({ ...settings, prompt: "go" }).text}!`,
  "an agent's textStream": async (settings) => textOf(await new ToolLoopAgent(settings).stream({ prompt: "go" })),
  "textStream in t.stream": async (settings, t) => `${await t.stream("answer", () => streamText({ ...settings, prompt: "go" }).textStream)}!`,
  "textStream with an onError that ignores the error": (settings) => textOf(streamText({ ...settings, prompt: "go", onError() {} })),
};

test.concurrent.for(Object.entries(readers))("%s is not empty after an outage", async ([, read], c) => {
  const { client } = await mock(c, [...Array(6).fill({ status: 503 }), { text: "ok" }]);
  const done = await inRunner((t) => read(durable(t, { model: createOpenAI(client)("mock"), maxRetries: 0 }), t));
  expect(done.result()).toMatch(/^ok!?$/);
});
