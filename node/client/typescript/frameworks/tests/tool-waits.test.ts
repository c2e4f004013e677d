// An agent's task waits for an MCP tool behind the proxy, and its model learns nothing of the wait.

import { AsyncResource } from "node:async_hooks";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createMCPClient } from "@ai-sdk/mcp";
import { createOpenAI } from "@ai-sdk/openai";
import { AIMessage } from "@langchain/core/messages";
import { tool } from "@langchain/core/tools";
import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ToolNode } from "@langchain/langgraph/prebuilt";
import { Agent, MCPServerStreamableHttp } from "@openai/agents";
import { generateText, stepCountIs } from "ai";
import { App, type Context } from "quorate";
import { durable } from "quorate/ai";
import { durableTools } from "quorate/langgraph";
import { durableRunner } from "quorate/openai-agents";
import { describe, expect, test } from "vitest";
import { z } from "zod";
import { providerOf } from "./agents.ts";
import { admin, eventually, perform, quiet } from "./helpers.ts";
import { startServer } from "./mcp-server.ts";
import { mock, type ModelCall, type Reply } from "./mock.ts";

type Run = (t: Context, client: { baseURL: string; apiKey: string }, server: { url: string; fetch: typeof fetch }) => Promise<unknown>;

const clientSessionTimeoutSeconds = 300; // on a busy machine, a handshake exceeds the default of 5

const model = ({ outputs }: ModelCall): Reply => (outputs.a ? { text: JSON.stringify(outputs.a) } : { calls: [["a", "refund", {}]] });

const frameworks = Object.entries<Run>({
  async "the AI SDK"(t, client, server) {
    const mcp = await createMCPClient({ transport: { type: "http", ...server } });
    t.defer(() => mcp.close());
    return (await generateText({ ...durable(t, { model: createOpenAI(client)("mock"), tools: await mcp.tools() }), prompt: "go", stopWhen: stepCountIs(2) })).text;
  },
  async "the Agents SDK"(t, client, server) {
    const mcp = new MCPServerStreamableHttp({ ...server, clientSessionTimeoutSeconds });
    await mcp.connect();
    t.defer(() => mcp.close());
    return (await durableRunner(t, { modelProvider: providerOf(client) }).run(new Agent({ name: "A", mcpServers: [mcp] }), "go")).finalOutput;
  },
  async LangGraph(t, _, server) {
    const mcp = new MCPServerStreamableHttp({ ...server, clientSessionTimeoutSeconds });
    await mcp.connect();
    t.defer(() => mcp.close());
    const refund = tool(async () => JSON.stringify(await mcp.callTool("refund", {})), { name: "refund", schema: z.object({}) });
    const graph = new StateGraph(MessagesAnnotation).addNode("tools", new ToolNode(durableTools([refund]))).addEdge(START, "tools").compile();
    return (await graph.invoke({ messages: [new AIMessage({ content: "", tool_calls: [{ id: "a", name: "refund", args: {} }] })] })).messages[1].text;
  },
});

/** Returns the app of a new fleet, in which the credential's refunds need approval. */
async function appWithApprovals(name: string): Promise<App> {
  const dir = mkdtempSync(join(tmpdir(), "pack-"));
  const rule = { id: "refund", trigger: { verbs: [`${name}:refund`] }, validations: [{ cel: "false" }], on_violation: "require_approval", message: "ask" };
  writeFileSync(join(dir, "pack.yaml"), JSON.stringify({ pack: name, version: "1.0.0", rules: [rule] }));
  await admin("compliance", "put", join(dir, "pack.yaml"));
  rmSync(dir, { recursive: true });
  await admin("compliance", "bind", name, `${name}@1.0.0`);
  return new App({ logger: quiet, strict: true, fleet: name });
}

describe.concurrent.for(frameworks)("%s", ([framework, run]) => {
  const modelCalls = framework === "LangGraph" ? 0 : 2;

  test.concurrent.for(modelCalls ? ["the SDK's fetch", "another fetch"] : ["the SDK's fetch"])("waits for an approval with %s", async (kind, c) => {
    const { client, calls } = await mock(c, model);
    const server = await startServer(c, 0);
    const app = await appWithApprovals(server.name);
    const { baseURL, fetch } = app.proxy(server.name);
    const unaware = AsyncResource.bind(fetch); // it trusts the cluster's CA, but sees no handler
    const handle = await perform(c, (t) => {
      const another: typeof fetch = (url, init) => unaware(url, { ...init, headers: [...new Headers(init?.headers), ["X-Quorate-Task", t.id]] });
      return run(t, client, { url: `${baseURL}/mcp`, fetch: kind === "another fetch" ? another : fetch });
    }, {}, app);
    await eventually(async () => expect(["submitted", "completed", "failed"]).toContain((await handle.status()).state));
    const status = await handle.status();
    expect(status).toMatchObject({ state: "submitted", waits_for: [expect.any(String)] });
    await admin("task", "approve", status.waits_for[0]);
    expect([await handle.result(), server.refunds, calls.length]).toEqual([expect.stringContaining("refunded"), 1, modelCalls]);
  });

  const outages = [429, 404].flatMap((status) => [undefined, "1m"].map((outageWait) => ({ status, outageWait })));
  test.concurrent.for(outages)("outlasts status $status with outageWait $outageWait", async ({ status, outageWait }, c) => {
    const { client, calls } = await mock(c, model);
    const server = await startServer(c, 2, status);
    const app = new App({ logger: quiet, strict: true, outageWait });
    const handle = await perform(c, (t) => {
      const { baseURL, fetch } = t.proxy(server.name);
      return run(t, client, { url: `${baseURL}/mcp`, fetch });
    }, { retries: undefined }, app);
    expect([await handle.result(), server.refunds, calls.length]).toEqual([expect.stringContaining("refunded"), 1, modelCalls]);
  });
});

describe.concurrent.for(frameworks)("%s under a pause", ([framework, run]) => {
  const modelCalls = framework === "LangGraph" ? 0 : 2;

  test.concurrent.for(modelCalls ? ["the SDK's fetch", "another fetch"] : ["the SDK's fetch"])("waits with %s", async (kind, c) => {
    const { client, calls } = await mock(c, model);
    const server = await startServer(c, 0);
    const app = new App({ logger: quiet, strict: true });
    const { baseURL, fetch } = app.proxy(server.name);
    const unaware = AsyncResource.bind(fetch);
    await admin("pause", "--capability", `${server.name}:refund`);
    const handle = await perform(c, (t) => {
      const another: typeof fetch = (url, init) => unaware(url, { ...init, headers: [...new Headers(init?.headers), ["X-Quorate-Task", t.id]] });
      return run(t, client, { url: `${baseURL}/mcp`, fetch: kind === "another fetch" ? another : fetch });
    }, {}, app);
    await eventually(async () => expect((await handle.status()).error).toContain("paused"));
    await admin("resume", "--capability", `${server.name}:refund`);
    expect([await handle.result(), server.refunds, calls.length]).toEqual([expect.stringContaining("refunded"), 1, modelCalls]);
  });
});
