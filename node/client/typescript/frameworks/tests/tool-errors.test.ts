// Outages and permanent errors of tools.

import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { createMCPClient } from "@ai-sdk/mcp";
import { createOpenAI } from "@ai-sdk/openai";
import { AIMessage } from "@langchain/core/messages";
import { tool } from "@langchain/core/tools";
import { Command, interrupt, MemorySaver, MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ToolNode } from "@langchain/langgraph/prebuilt";
import { Agent, MCPServerStreamableHttp, tool as agentTool } from "@openai/agents";
import { generateText, stepCountIs } from "ai";
import { PermanentError } from "quorate";
import { durable } from "quorate/ai";
import { durableTools } from "quorate/langgraph";
import { durableAgent, durableRunner } from "quorate/openai-agents";
import { describe, expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { inRunner, providerOf, type Run, runners, script, unavailable, warningApp } from "./agents.ts";
import { perform } from "./helpers.ts";
import { mock } from "./mock.ts";

const waiting = { outageWait: "10m" };
const callOfA = () => ({ messages: [new AIMessage({ content: "", tool_calls: [{ id: "a", name: "a", args: {} }] })] });
const graphOf = (a: unknown) => new StateGraph(MessagesAnnotation)
  .addNode("tools", new ToolNode(durableTools([tool(a, { name: "a", schema: z.object({}) })]))).addEdge(START, "tools");
const toolNode = async (_t: unknown, _client: unknown, { tools }: Run) => (await graphOf(tools.a).compile().invoke(callOfA())).messages[1].text;

function failing(times: number, error: () => unknown = unavailable) {
  const counted = { tries: 0, tools: { a: async () => (++counted.tries > times ? "tea" : Promise.reject(error())) } };
  return counted;
}

for (const [name, run] of [...runners, ["a ToolNode", toolNode] as const]) describe.concurrent(name, () => {
  test("a tool waits out an outage", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const shop = failing(6);
    expect([(await inRunner((t) => run(t, client, shop), waiting)).result(), shop.tries]).toEqual(["tea", 7]);
  });

  test("the app classifies a tool's own error", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const shop = failing(2, () => new RangeError("closed"));
    expect((await inRunner((t) => run(t, client, shop), { ...waiting, isOutage: (e) => e instanceof RangeError })).result()).toBe("tea");
  });

  test.for(["the tool", "its step"])("the model gets the outage of %s after one outageWait", async (where, c) => {
    const { client } = await mock(c, script(["a"]));
    const { a } = failing(Infinity).tools;
    const done = await inRunner((t) => run(t, client, { tools: { a: where === "the tool" ? a : () => t.step("get", a) } }), { outageWait: "20s" });
    expect([done.result(), done.elapsed]).toEqual([expect.stringMatching(/is down|error occurred/), 20_000]);
  });

  test("without outageWait, the worker warns", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const { app, warnings } = warningApp();
    const shop = failing(1);
    await (await perform(c, (t) => run(t, client, shop), {}, app)).result();
    expect([shop.tries, warnings]).toEqual([1, [expect.stringMatching(/tool "a".*set outageWait/)]]);
  });

  test("a PermanentError ends the run, and a manual retry calls the tool again", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const shop = failing(1, () => new PermanentError("the account is closed"));
    const handle = await perform(c, (t) => run(t, client, shop), { retries: 3 });
    await expect(handle.result()).rejects.toThrow("the account is closed");
    expect(shop.tries).toBe(1);
    await handle.retry();
    expect(await handle.result()).toBe("tea");
  });
});

test.concurrent.for(runners)("the handler of %s can catch a tool's PermanentError, also in a replay", async ([, run], c) => {
  const { client, calls } = await mock(c, script(["a"]));
  const shop = failing(1, () => new PermanentError("closed"));
  const done = await inRunner((t) => run(t, client, shop).catch((e) => (e.error ?? e) instanceof PermanentError && t.step("apologize", () => "sorry")));
  expect([done.result(), shop.tries, calls.length]).toEqual(["sorry", 1, 1]);
});

test.concurrent("a LangGraph tool may interrupt its graph", async (c) => {
  const graph = graphOf(() => interrupt("Sure?")).compile({ checkpointer: new MemorySaver() });
  const config = { configurable: { thread_id: "1" } };
  const handle = await perform(c, async () => {
    await graph.invoke(callOfA(), config);
    return (await graph.invoke(new Command({ resume: "yes" }), config)).messages[1].text;
  });
  expect(await handle.result()).toBe("yes");
});

/** Starts an MCP server with the tool `a`. `failures` counts down the 503 responses for each method. */
async function mcpServer(c: TestContext, failures: Record<string, number>): Promise<string> {
  const server = createServer(async (request, response) => {
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params } = await json(request);
    if (failures[method]-- > 0) return response.writeHead(503).end();
    if (id === undefined) return response.writeHead(202).end();
    const result = {
      initialize: { protocolVersion: params?.protocolVersion, capabilities: { tools: {} }, serverInfo: { name: "shop", version: "1" } },
      "tools/list": { tools: [{ name: "a", inputSchema: { type: "object", properties: {} } }] },
      "tools/call": { content: [{ type: "text", text: "tea" }] },
    }[method];
    const error = result ? undefined : { code: -32601, message: "Method not found" };
    response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify({ jsonrpc: "2.0", id, result, error }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  c.onTestFinished(() => void server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}/mcp`;
}

test.concurrent("an MCP tool of the AI SDK waits out an outage", async (c) => {
  const { client, calls } = await mock(c, script(["a"]));
  const url = await mcpServer(c, { "tools/call": 3 });
  const done = await inRunner(async (t) => {
    const mcp = await createMCPClient({ transport: { type: "http", url } });
    t.defer(() => mcp.close());
    await generateText({ ...durable(t, { model: createOpenAI(client)("mock"), tools: await mcp.tools() }), prompt: "go", stopWhen: stepCountIs(2) });
  }, waiting);
  expect([done.error, JSON.stringify(calls[1]?.outputs)]).toEqual(["", expect.stringContaining("tea")]);
  expect(done.steps.find((step) => step.name === "tool/a")?.value).not.toHaveProperty("changes");
});

test.concurrent("an agent waits for an MCP server's list and for its tool", async (c) => {
  const { client, calls } = await mock(c, script(["a"]));
  const url = await mcpServer(c, { "tools/list": 3, "tools/call": 3 });
  const done = await inRunner(async (t) => {
    const mcp = new MCPServerStreamableHttp({ url });
    await mcp.connect();
    t.defer(() => mcp.close());
    return durableRunner(t, { modelProvider: providerOf(client) }).run(new Agent({ name: "A", mcpServers: [mcp] }), "go").then(() => "ok", String);
  }, waiting);
  expect([done.result(), JSON.stringify(calls[1]?.outputs)]).toEqual(["ok", expect.stringContaining("tea")]);
});

describe.concurrent.for([false, true])("an agent that is a tool; durable: %s", (isDurable) => {
  async function nested(c: TestContext, a: (input: object, run: never) => unknown, onAdd = () => {}) {
    const { client } = await mock(c, (call) => {
      if (call.instructions === "inner") return script(["add"], ["a"])(call);
      return call.outputs.n ? { text: call.outputs.n } : { calls: [["n", "inner", { input: "help" }]] };
    });
    const add = (_, { context }) => (onAdd(), context.cart.push("milk"));
    const tools = Object.entries({ add, a }).map(([name, execute]) => agentTool({ name, description: name, parameters: z.object({}), execute }));
    const inner = new Agent({ name: "inner", instructions: "inner", tools });
    return inRunner(async (t) => {
      const context = { cart: [], t };
      const outer = new Agent({ name: "outer", tools: [(isDurable ? durableAgent(t, inner) : inner).asTool({})] });
      return [(await durableRunner(t, { modelProvider: providerOf(client) }).run(outer, "go", { context })).finalOutput, context.cart];
    }, waiting);
  }

  test("its tools wait out an outage, and keep their changes", async (c) => {
    expect((await nested(c, failing(3).tools.a)).result()).toEqual(["1,tea", ["milk"]]);
  });

  test("a wait repeats none of its finished tools", async (c) => {
    let added = 0;
    const run = await nested(c, (_, { context }) => context.t.sleep("wait", "1h").then(() => "tea"), () => void added++);
    expect([run.result(), added]).toEqual([["1,tea", ["milk"]], 1]);
  });

  test("its tool's PermanentError ends the outer run", async (c) => {
    expect((await nested(c, failing(1, () => new PermanentError("closed")).tools.a)).error).toContain("closed");
  });
});
