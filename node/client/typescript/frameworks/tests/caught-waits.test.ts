// A refused tool call throws, so that its locks are released. Whatever catches that error makes no paid call and no effect.

import { createOpenAI } from "@ai-sdk/openai";
import { tool as defineGraphTool } from "@langchain/core/tools";
import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ToolNode, toolsCondition } from "@langchain/langgraph/prebuilt";
import { ChatOpenAI } from "@langchain/openai";
import { Agent, MCPServerStreamableHttp, tool as defineAgentTool } from "@openai/agents";
import { generateText } from "ai";
import { App, type Context } from "quorate";
import { durable } from "quorate/ai";
import { durable as durableGraph, durableTools, QuorateSaver } from "quorate/langgraph";
import { durableRunner } from "quorate/openai-agents";
import { describe, expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { providerOf, runners } from "./agents.ts";
import { admin, eventually, perform, quiet, unique } from "./helpers.ts";
import { startServer } from "./mcp-server.ts";
import { mock, type ModelCall, type Reply } from "./mock.ts";

interface World {
  app: App;
  client: { baseURL: string; apiKey: string };
  refund(): Promise<string>;
  /** An effect, as a child task. */
  notify(text: string): Promise<unknown>;
}

type Loop = (t: Context, world: World) => Promise<unknown>;

function model({ instructions, outputs }: ModelCall): Reply {
  const tool = instructions === "delegate" ? "clerk" : "refund";
  return outputs[tool] ? { text: JSON.stringify(outputs[tool]) } : { calls: [[tool, tool, tool === "clerk" ? { input: "go" } : {}]] };
}

async function runGraph(t: Context, { app, client, refund }: World, wrap: typeof durableTools): Promise<unknown> {
  const tools = [defineGraphTool(refund, { name: "refund", schema: z.object({}) })];
  const chat = new ChatOpenAI({ model: "mock", useResponsesApi: true, apiKey: client.apiKey, configuration: { baseURL: client.baseURL } }).bindTools(tools);
  const graph = new StateGraph(MessagesAnnotation)
    .addNode("model", async ({ messages }) => ({ messages: [await chat.invoke(messages)] }))
    .addNode("tools", new ToolNode(wrap(tools)))
    .addEdge(START, "model").addConditionalEdges("model", toolsCondition).addEdge("tools", "model")
    .compile({ checkpointer: new QuorateSaver(app) });
  return (await durableGraph(graph).invoke({ messages: ["go"] }, { configurable: { thread_id: t.key } })).messages.at(-1)?.text;
}

const ask = async ({ client }: World, prompt: string): Promise<string> => (await generateText({ model: createOpenAI(client)("mock"), prompt })).finishReason;

const adapters = runners.map(([name, run]): [string, Loop] => [name, (t, { client, refund }) => run(t, client, { tools: { refund } })]);

/** Each has the number of its model calls before the refund, and makes as many after it. */
const loops: [name: string, loop: Loop, before?: number][] = [
  ...adapters,
  ["LangGraph", (t, world) => runGraph(t, world, durableTools)],
  ["LangGraph without durableTools", (t, world) => runGraph(t, world, (tools) => [...tools])],
  ["an agent as a tool", async (t, { client, refund }) => {
    const clerk = new Agent({ name: "clerk", tools: [defineAgentTool({ name: "refund", description: "", parameters: z.object({}), execute: refund })] });
    const boss = new Agent({ name: "boss", instructions: "delegate", tools: [clerk.asTool({ toolName: "clerk", toolDescription: "" })] });
    return (await durableRunner(t, { modelProvider: providerOf(client) }).run(boss, "go")).finalOutput;
  }, 2],
  ["a loop with steps", (t, world) => t.step("agent", async () => {
    await t.step("plan", () => ask(world, "plan"));
    const result = await world.refund().catch(String);
    await Promise.allSettled([world.notify(result), t.step("answer", () => ask(world, result))]);
    return result;
  })],
  ["a loop with the adapter's model", (t, world) => t.step("agent", async () => {
    const generate = (prompt: string) => generateText({ ...durable(t, { model: createOpenAI(world.client)("mock") }), prompt });
    await generate("plan");
    const result = await world.refund().catch(String);
    await generate(result).catch(() => generate("apologize"));
    return result;
  })],
];

async function setUp(c: TestContext) {
  const [{ client, calls }, server] = await Promise.all([mock(c, model), startServer(c, 0)]);
  const app = new App({ logger: quiet, strict: true });
  const notices: string[] = [];
  const notify = app.task(`notify:${unique()}`, (_, text: string) => notices.push(text));
  const refusal = Promise.withResolvers<void>();
  const pause = (verb: string) => admin(verb, "--capability", `${server.name}:refund`);
  await pause("pause");
  async function connect(t: Context, swallows: boolean): Promise<World> {
    const { baseURL, fetch } = t.proxy(server.name);
    const mcp = new MCPServerStreamableHttp({ url: `${baseURL}/mcp`, fetch, clientSessionTimeoutSeconds: 3600, timeout: 3_600_000 });
    await mcp.connect();
    t.defer(() => mcp.close());
    const refund = () => mcp.callTool("refund", {}).then(JSON.stringify, (error: unknown) => {
      refusal.resolve();
      if (swallows) return "the refund has failed";
      throw error;
    });
    return { app, client, refund, notify: (text) => t.call("notify", notify, text) };
  }
  return { app, calls, server, notices, connect, refused: refusal.promise, resume: () => pause("resume") };
}

describe.concurrent.for(loops)("%s", ([, loop, before = 1]) => {
  test.concurrent.for([false, true])("pays nothing for a wait; its tool swallows the error: %s", async (swallows, c) => {
    const { app, calls, server, notices, connect, refused, resume } = await setUp(c);
    const handle = await perform(c, async (t) => {
      const world = await connect(t, swallows);
      const sibling = t.step("sibling", async () => { // it keeps the attempt open while the loop has the error
        await refused;
        for (let i = 0; i < 20; i++) await t.step(`work${i}`, () => i);
      });
      return (await Promise.all([loop(t, world), sibling]))[0];
    }, {}, app);
    await eventually(async () => expect((await handle.status()).error).toContain("paused"));
    expect([calls.length, notices]).toEqual([before, []]);
    await resume();
    expect([await handle.result(), server.refunds, calls.length]).toEqual([expect.stringContaining("refunded"), 1, 2 * before]);
    expect(notices.filter((text) => !text.includes("refunded"))).toEqual([]);
  });
});

test.concurrent.for(loops.slice(0, adapters.length + 1))("%s outlasts a pause while an enclosing step holds a lock", async ([, loop], c) => {
  const { app, calls, server, connect, refused, resume } = await setUp(c);
  const handle = await perform(c, async (t) => {
    const world = await connect(t, false);
    const lock = Promise.withResolvers<void>();
    return (await Promise.all([t.step("holder", () => loop(t, world).finally(lock.resolve)), t.step("next", () => lock.promise)]))[0];
  }, {}, app);
  await refused;
  await resume();
  expect([await handle.result(), server.refunds, calls.length]).toEqual([expect.stringContaining("refunded"), 1, 2]);
});
