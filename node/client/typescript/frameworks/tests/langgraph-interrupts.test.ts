// The worker warns once about a step that runs again because it precedes an interrupt.

import { AIMessage } from "@langchain/core/messages";
import { tool } from "@langchain/core/tools";
import { Command, END, interrupt, MessagesAnnotation, START, StateGraph, task } from "@langchain/langgraph";
import { ToolNode } from "@langchain/langgraph/prebuilt";
import { App, type Context, type Task } from "quorate";
import { durable, durableTools, QuorateSaver } from "quorate/langgraph";
import { expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { unique, work } from "./helpers.ts";

interface Program {
  t: Context;
  write: () => string;
  pay: Task<void, string>;
}

const builderOf = (node: (state: typeof MessagesAnnotation.State) => unknown) =>
  new StateGraph(MessagesAnnotation).addNode("node", async (state) => (await node(state), {})).addEdge(START, "node");

const asking = (before: () => unknown) => builderOf(async () => (await before(), interrupt("sure?")));

/** Runs two tasks of one handler, which answers every interrupt. */
async function approve(c: TestContext, build: (program: Program) => Pick<ReturnType<typeof builderOf>, "compile">, durability: "sync" | "exit" = "sync") {
  const warnings: string[] = [];
  let calls = 0;
  const write = () => `draft ${++calls}`;
  const app = new App({ strict: true, logger: { warn: (text) => text.includes("runs again") && warnings.push(text) } });
  const pay = app.effect(`pay:${unique()}`, write);
  const flow = app.task(`test:${unique()}`, async (t) => {
    const graph = durable(build({ t, write, pay }).compile({ checkpointer: new QuorateSaver(app) }));
    const config = { configurable: { thread_id: t.key }, durability };
    let state = await graph.invoke({ messages: ["go"] }, config);
    while ("__interrupt__" in state) state = await graph.invoke(new Command({ resume: "yes" }), config);
  }, { retries: 0 });
  work(c, app);
  await (await flow.submit()).result();
  await (await flow.submit()).result();
  return { warnings, calls };
}

const repeated = (step: string) =>
  ({ calls: 4, warnings: [expect.stringMatching(new RegExp(`graph.invoke:\\w+/.*${step}".*interrupt\\(\\).*earlier node.*t\\.ask`))] });

test.concurrent.for(["sync", "exit"] as const)("a step before an interrupt, with the durability %s", async (durability, c) => {
  expect(await approve(c, ({ t, write }) => asking(() => t.step("draft", write)), durability)).toEqual(repeated("draft"));
});

test.concurrent("a node of a subgraph", async (c) => {
  const build = ({ t, write }: Program) =>
    new StateGraph(MessagesAnnotation).addNode("node", asking(() => t.map("draft", write, [1])).compile()).addEdge(START, "node");
  expect(await approve(c, build)).toEqual(repeated("draft/0"));
});

test.concurrent("an effect needs a key", async (c) => {
  expect(await approve(c, ({ t, pay }) => asking(() => t.call("pay", pay, undefined, { key: `pay-${t.key}` })))).toEqual({ calls: 2, warnings: [] });
  expect(await approve(c, ({ t, pay }) => asking(() => t.call("pay", pay, undefined)))).toEqual(repeated("pay"));
});

function calling(...tools: (() => unknown)[]) {
  const named = tools.map((run, i) => tool(async () => String(await run()), { name: `tool${i}`, schema: z.object({}) }));
  const calls = named.map(({ name }) => ({ name, id: name, args: {} }));
  return new StateGraph(MessagesAnnotation)
    .addNode("model", () => ({ messages: [new AIMessage({ content: "", tool_calls: calls })] }))
    .addNode("tools", new ToolNode(durableTools(named, { toolState: {} })))
    .addEdge(START, "model").addEdge("model", "tools") as never;
}

test.concurrent("a step in an interrupted tool", async (c) => {
  expect(await approve(c, ({ t, write }) => calling(async () => [await t.step("draft", write), interrupt("sure?")]))).toEqual(repeated("draft"));
});

test.concurrent("a tool that only asks", async (c) => {
  expect(await approve(c, ({ t, write }) => calling(() => interrupt("sure?") && t.step("draft", write)))).toEqual({ calls: 2, warnings: [] });
});

test.concurrent("a finished tool beside an interrupted one", async (c) => {
  const build = ({ t, write }: Program) => calling(write, async () => {
    await t.publish({ stage: "review" });
    return interrupt("sure?");
  });
  expect(await approve(c, build)).toEqual(repeated("tool0@2"));
});

test.concurrent("a loop that repeats nothing", async (c) => {
  const build = ({ t, write }: Program) => new StateGraph(MessagesAnnotation)
    .addNode("write", async ({ messages }) => ({ messages: [await t.step("draft", write, { identity: messages.length })] }))
    .addNode("review", async ({ messages }) => {
      await t.publish({ stage: "review" });
      interrupt("sure?");
      await t.step("send", write, { identity: messages.length });
      return {};
    })
    .addEdge(START, "write").addEdge("write", "review")
    .addConditionalEdges("review", ({ messages }) => (messages.length === 4 ? END : "write")) as never;
  expect(await approve(c, build)).toEqual({ calls: 12, warnings: [] });
});

test.concurrent("a step in a task of LangGraph runs once", async (c) => {
  expect(await approve(c, ({ t, write }) => asking(task("draft", () => t.step("draft", write))))).toEqual({ calls: 2, warnings: [] });
});

test.concurrent("a tool's step in a task of LangGraph runs once", async (c) => {
  const build = ({ t, write }: Program) => calling(async () => interrupt(await task("draft", () => t.step("draft", write))()));
  expect(await approve(c, build)).toEqual({ calls: 2, warnings: [] });
});
