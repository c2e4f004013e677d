// The examples of docs/develop/frameworks.md and docs/develop/langgraph.md, with the real providers, through SIGKILL.

import { readdirSync, readFileSync } from "node:fs";
import { App } from "quorate";
import { expect, test } from "vitest";
import { eventually, example, follow, stepNames, suspendedOn, unique } from "./helpers.ts";
import { mock } from "./mock.ts";

test("the manual shows exactly the examples", () => {
  const page = ["frameworks", "langgraph"].map((name) => readFileSync(`../../../../docs/develop/${name}.md`, "utf8")).join("");
  const shown = [...page.matchAll(/^```ts\n(.*?)^```/gms)].map((match) => match[1]);
  expect(shown.sort()).toEqual(readdirSync("examples").map((name) => readFileSync(`examples/${name}`, "utf8")).sort());
});

test.concurrent("AI SDK", async (c) => {
  const { calls, requests, env } = await mock(c, [
    { text: "Let me look.", calls: [["a", "findOrder", { id: "1" }], ["b", "findOrder", { id: "2" }], ["c", "askManager", { question: "Refund?" }]] },
    { text: "This text is lost", cut: "hang" },
    { text: "Both are refunded." },
  ], (path) => ({ path }));
  let worker = example(c, "ai", env);
  const handle = await new App().remote("support:ticket").submit("My orders are late.");
  const reader = follow(handle);
  await suspendedOn(handle, "tool/c/manager");
  await worker.kill();

  worker = example(c, "ai", env);
  await handle.answer("tool/c/manager", "yes");
  await eventually(() => expect(reader.texts["model~2/text"]).toBe("This text is lost"));
  await worker.kill();

  example(c, "ai", env);
  expect(await handle.result()).toBe("Both are refunded.");
  expect(calls).toHaveLength(3);
  expect(calls[1].outputs).toEqual({ a: '{"path":"/orders/1"}', b: '{"path":"/orders/2"}', c: "yes" });
  expect(calls[2].body).toBe(calls[1].body);
  expect(requests.sort()).toEqual(["GET /orders/1", "GET /orders/2"]);
  expect(await stepNames(handle)).toEqual(["model", "model/text", "model~2", "model~2/text", "tool/a", "tool/b", "tool/c", "tool/c/manager"]);
  const texts = { "model/text": "Let me look.", "model~2/text": "Both are refunded." };
  expect(await reader.ended).toEqual(texts);
  expect(await follow(handle).ended).toEqual(texts);
});

test.concurrent("OpenAI Agents SDK", async (c) => {
  const { calls, requests, env } = await mock(c, [
    { calls: [["h", "transfer_to_Billing", {}]] },
    { calls: [["a", "refund", { id: "1" }], ["b", "refund", { id: "2" }]] },
    { text: "This text is lost", cut: "hang" },
    { text: "One is refunded." },
  ], () => ({ receipt: "r1" }));
  let worker = example(c, "openai-agents", env);
  const handle = await new App().remote("support:triage").submit("Refund my orders.");
  const reader = follow(handle);
  await suspendedOn(handle, "tool/b/manager");
  await worker.kill();

  worker = example(c, "openai-agents", env);
  await handle.answer("tool/b/manager", "no");
  await handle.answer("tool/a/manager", "yes");
  await eventually(() => expect(reader.texts["model~3/text"]).toBe("This text is lost"));
  await worker.kill();

  example(c, "openai-agents", env);
  expect(await handle.result()).toBe("One is refunded.");
  expect(calls.map((call) => call.instructions)).toEqual(["Route the ticket.", "Handle refunds.", "Handle refunds.", "Handle refunds."]);
  expect(calls[2].outputs).toMatchObject({ a: '{"receipt":"r1"}', b: "The manager declined." });
  expect(calls[3].body).toBe(calls[2].body);
  expect(requests).toEqual(["POST /refunds/1"]);
  expect(Object.values(await reader.ended).join("")).toBe("One is refunded.");
});

test.concurrent("LangGraph", async (c) => {
  const id = unique();
  let hang = true;
  const { requests, env } = await mock(c, [], (path) => (path.startsWith("/parcels") && hang ? new Promise(() => {}) : { path }));
  const run = async (...args: string[]) => JSON.parse(await example(c, "langgraph", env, id, ...args).exited);
  const order = { path: `/orders/${id}` };
  expect(await run()).toMatchObject({ __interrupt__: [{ value: { question: "Ship it?", order } }] });

  const answering = example(c, "langgraph", env, id, "yes");
  await eventually(() => expect(requests).toHaveLength(2));
  await answering.kill();

  hang = false;
  expect(await run()).toEqual({ id, order, answer: "yes", parcel: { path: `/parcels/${id}` } });
  expect(requests).toEqual([`GET /orders/${id}`, `PUT /parcels/${id}`, `PUT /parcels/${id}`]);
});
