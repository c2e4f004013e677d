import { once } from "node:events";
import { Agent, handoff, OpenAIProvider, retryPolicies, RunState, setTracingDisabled, shellTool, tool } from "@openai/agents";
import OpenAI from "openai";
import { App, type Context } from "quorate";
import { durableAgent, durableRunner } from "quorate/openai-agents";
import { describe, expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { eventually, hotel, perform, quiet, replayed, stepNames, suspendedOn, unique, work } from "./helpers.ts";
import { mock, type Reply } from "./mock.ts";

setTracingDisabled(true);

const toolOf = (name: string, execute: () => unknown, more: object = {}) => tool({ name, description: name, parameters: z.object({}), execute, ...more });
const calling = (...names: string[]): Reply => ({ calls: names.map((name) => [name, name, {}]) });

for (const stream of [false, true]) describe.concurrent(`stream: ${stream}`, () => {
  async function openai(c: TestContext, replies: Parameters<typeof mock>[1]) {
    const { calls, client } = await mock(c, replies);
    const modelProvider = new OpenAIProvider({ openAIClient: new OpenAI({ ...client, maxRetries: 0 }) });
    async function run(t: Context, agent: Agent, input: string | RunState<unknown, Agent> = "go") {
      const result = await durableRunner(t, { modelProvider }).run(agent, input, { stream });
      let text = "";
      if (stream) for await (const event of result) text += event.data?.type === "output_text_delta" ? event.data.delta : "";
      return Object.assign(result, { text });
    }
    return { calls, run, model: await modelProvider.getModel("mock") };
  }

  test("a replay of handoffs in a cycle and of parallel tools repeats nothing", async (c) => {
    const { calls, run, model } = await openai(c, [calling("transfer_to_B"), calling("date", "error", "slow", "remote"), calling("transfer_to_A"), { text: "All done" }]);
    let [runs, started] = [0, 0];
    const remote = { name: "mcp", cacheToolsList: false, listTools: async () => [{ name: "remote", inputSchema: { type: "object", properties: {} } }], callTool: async () => (runs++, [{ type: "text", text: "mcp" }]) };
    const a = new Agent({ name: "A" });
    const b = new Agent({
      name: "B", model, mcpServers: [remote], handoffs: [handoff(a)],
      tools: [
        toolOf("date", () => (runs++, { at: new Date(5) })),
        toolOf("error", () => { runs++; throw new Error("no stock"); }),
        toolOf("slow", () => (runs++, new Promise(() => {})), { timeoutMs: 10 }),
      ],
    });
    a.handoffs.push(b);
    b.on("agent_start", () => started++);
    const { first, replay, names } = await replayed(c, async (t) => {
      const { finalOutput, history, lastAgent, newItems, rawResponses, state, text } = await run(t, a);
      return { finalOutput, history, agent: lastAgent.name, outputs: newItems.map((item) => item.output), rawResponses, usage: state.usage, text };
    });
    expect(replay).toEqual(first);
    expect(replay).toMatchObject({ finalOutput: "All done", agent: "A", usage: { requests: 4, totalTokens: 60 }, text: stream ? "All done" : "" });
    expect(replay.outputs).toContainEqual({ at: new Date(5) });
    expect(calls[2].outputs).toMatchObject({ error: expect.stringContaining("An error occurred"), slow: expect.stringContaining("timed out") });
    expect([calls.length, runs, started]).toEqual([4, 4, 2]);
    expect(names.filter((name) => !name.endsWith("/text"))).toEqual(["model", "model~2", "model~3", "model~4", "tool/date", "tool/error", "tool/remote", "tool/slow"]);
  });

  test("retries of the SDK and of the task leave one step for a call", async (c) => {
    const { calls, run } = await openai(c, [{ status: 500 }, calling("a"), { status: 500 }, { status: 500 }, { text: "ok" }]);
    let runs = 0;
    const a = toolOf("a", () => { if (++runs === 1) throw new Error("once"); }, { errorFunction: null });
    const retry = { maxRetries: 1, backoff: { initialDelayMs: 1 }, policy: retryPolicies.httpStatus([500]) };
    const handle = await perform(c, async (t) => (await run(t, new Agent({ name: "A", tools: [a], modelSettings: { retry } }))).finalOutput, { retries: 2 });
    expect(await handle.result()).toBe("ok");
    expect([calls.length, runs]).toEqual([5, 2]);
    expect((await stepNames(handle)).filter((name) => !name.endsWith("/text"))).toEqual(["model", "model~2", "tool/a"]);
  });

  test("a tool's failure that the handler has caught happens again in a replay", async (c) => {
    const { calls, run } = await openai(c, [calling("a"), { text: "an apology" }]);
    let runs = 0;
    const agent = new Agent({ name: "A", tools: [toolOf("a", () => { if (++runs === 1) throw new Error("once"); }, { errorFunction: null })] });
    const { first, replay } = await replayed(c, async (t) => [await run(t, agent).catch((e) => e.message), (await run(t, agent, "apologize")).finalOutput]);
    expect(first).toEqual([expect.stringContaining("once"), "an apology"]);
    expect([replay, calls.length, runs]).toEqual([first, 2, 1]);
  });

  test("a tool's undo task survives a replay, and a retry runs the tool again", async (c) => {
    const { run } = await openai(c, [calling("book"), { status: 500 }, { status: 500 }, { text: "ok" }]);
    const { app, book, books } = hotel();
    const handle = await perform(c, async (t) => (await run(t, new Agent({ name: "A", tools: [toolOf("book", () => book(t))] }))).finalOutput, { retries: 1 }, app);
    await expect(handle.result()).rejects.toThrow("rolled_back");
    await handle.retry();
    expect([await handle.result(), books]).toEqual(["ok", ["booked", "cancelled", "booked"]]);
  });

  test("a tool's step that times out runs again in the next attempt", async (c) => {
    const { run } = await openai(c, [calling("a"), { text: "ok" }]);
    const handle = await perform(c, async (t) => {
      const a = toolOf("a", () => t.step("s", () => t.attempt > 1 || new Promise(() => {}), { timeout: 10, retryDelay: 1 }), { errorFunction: null });
      return (await run(t, new Agent({ name: "A", tools: [a] }))).finalOutput;
    }, { retries: 1 });
    expect(await handle.result()).toBe("ok");
  });

  test("an agent that is a tool asks", async (c) => {
    const { calls, run, model } = await openai(c, ({ instructions, outputs }) => {
      if (Object.keys(outputs).length > 0) return { text: Object.values(outputs).join() };
      return instructions === "inner" ? calling("count", "ask") : { calls: [["n", "inner", { input: "help" }]] };
    });
    let runs = 0;
    const handle = await perform(c, async (t) => {
      const inner = new Agent({ name: "inner", instructions: "inner", model, tools: [toolOf("count", () => `run ${++runs}`), toolOf("ask", () => t.ask("q", "Why?"))] });
      return (await run(t, new Agent({ name: "outer", tools: [durableAgent(t, inner).asTool({})] }))).finalOutput;
    });
    await suspendedOn(handle, "tool/n/tool/ask/q");
    await handle.answer("tool/n/tool/ask/q", "because");
    expect(await handle.result()).toBe("run 1,because");
    expect(calls).toHaveLength(4);
  });

  test("an approval policy gets parsed arguments, and its interruption can wait for a person", async (c) => {
    const { calls, run } = await openai(c, [{ calls: [["a", "drop", { table: " Users " }]] }, { text: "ok" }]);
    let runs = 0;
    const parameters = z.object({ table: z.string().trim().toLowerCase() });
    const agent = new Agent({ name: "A", tools: [toolOf("drop", () => ++runs, { parameters, needsApproval: async (_, { table }) => table === "users" })] });
    const handle = await perform(c, async (t) => {
      const text = (await run(t, agent)).state.toString();
      await expect(run(t, agent, await RunState.fromString(agent, text))).rejects.toThrow("not durable");
      const state = await RunState.fromString(durableAgent(t, agent), text);
      if (await t.ask("approve", "Drop it?") === "yes") state.approve(state.getInterruptions()[0]);
      return (await run(t, agent, state)).finalOutput;
    });
    await suspendedOn(handle, "approve");
    expect(runs).toBe(0);
    await handle.answer("approve", "yes");
    expect(await handle.result()).toBe("ok");
    expect([calls.length, runs]).toEqual([2, 1]);
  });

  test.for(["signal", "wait"])("a stop that reaches a tool through a %s is not a tool result", async (how, c) => {
    const { calls, run } = await openai(c, [calling("slow"), { text: "ok" }]);
    let runs = 0;
    const capability = `test:${unique()}`;
    const handler = async (t: Context) => (await run(t, new Agent({ name: "A", tools: [toolOf("slow", async () => {
      if (++runs > 1) return "finished";
      if (how === "wait") return Promise.race([t.ask("q", "Why?"), t.step("prevents a suspension", () => new Promise(() => {}))]);
      await once(t.abortSignal, "abort");
      throw new Error("interrupted");
    })] }))).finalOutput;
    const [first, second] = [new App({ logger: quiet }), new App({ logger: quiet })];
    const handle = await first.task(capability, handler, { retries: 0 }).submit();
    second.task(capability, handler);
    const stop = work(c, first, "0s");
    await eventually(() => expect(runs).toBe(1));
    await stop();
    work(c, second);
    expect(await handle.result()).toBe("ok");
    expect(calls.map((call) => call.outputs)).toEqual([{}, { slow: "finished" }]);
  });
});

test("a tool that a replay would repeat is rejected", async (c) => {
  const agent = new Agent({ name: "A", tools: [shellTool({ shell: { run: async () => ({ output: [] }) } })] });
  await expect((await perform(c, (t) => durableRunner(t).run(agent, "go"))).result()).rejects.toThrow("a replay would repeat the actions of the shell tool");
});
