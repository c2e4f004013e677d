// Prints the worker's warnings, and then how often a replay has restored a context, a captured list and a variable.

import { randomUUID } from "node:crypto";
import { openai } from "@ai-sdk/openai";
import { generateText, jsonSchema } from "ai";
import { App } from "quorate";
import { durable } from "quorate/ai";

const app = new App({ logger: { warn: console.log } });
const task = app.task(`test:${randomUUID()}`, async (t) => {
  const toolsContext = { add: { count: 0 } };
  const cart = [];
  let total = 0;
  const add = { inputSchema: jsonSchema({ type: "object" }), execute: (_, { context }) => [++context.count, cart.push("tea"), ++total] };
  await generateText({ ...durable(t, { model: openai("mock"), tools: { add } }), toolsContext, prompt: "go" });
  if (t.attempt === 1) throw new Error("replay");
  return [toolsContext.add.count, cart.length, total];
}, { retryDelay: 1 });

const stopping = new AbortController();
const running = app.run({ signal: stopping.signal });
const result = await (await task.submit()).result();
stopping.abort();
await running;
console.log(JSON.stringify(result));
