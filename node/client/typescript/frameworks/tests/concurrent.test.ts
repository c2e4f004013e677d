// Concurrent runs, guardrails and sessions.

import { setImmediate as tick } from "node:timers/promises";
import { createOpenAI } from "@ai-sdk/openai";
import { Agent, MemorySession } from "@openai/agents";
import { generateText } from "ai";
import { App } from "quorate";
import { durable } from "quorate/ai";
import { run as runAgent } from "quorate/openai-agents";
import { runTask } from "quorate/testing";
import { describe, expect, test } from "vitest";
import { inRunner, providerOf, runners, script } from "./agents.ts";
import { replayed } from "./helpers.ts";
import { mock, type ModelCall } from "./mock.ts";

const sideOf = ({ body }: ModelCall) => (body.includes("left") ? "L" : "R");

for (const [name, run] of runners) describe.concurrent(name, () => {
  test.for(["prompt", "instructions"])("runs that differ in their %s may start in another order in a replay", async (field, c) => {
    const { calls, client } = await mock(c, (call) => ({ text: sideOf(call) }));
    const { first, replay } = await replayed(c, (t) => Promise.all(["left", "right"].map(async (side, i) => {
      if (i + 1 === t.attempt) await tick().then(tick).then(tick);
      return run(t, client, { [field]: side });
    })));
    expect([first, replay, calls.length]).toEqual([["L", "R"], ["L", "R"], 2]);
  });

  test("identical runs keep their own answers, also with equal call IDs", async (c) => {
    const { calls, client } = await mock(c, script(["a"]));
    const done = await inRunner((t) => Promise.all([1, 2, 3].map((n) => run(t, client, { tools: { a: () => `run ${n}` } }))));
    expect([done.result(), calls.length]).toEqual([["run 1", "run 2", "run 3"], 6]);
  });

  test.for([undefined, "10m"])("a run's outage gives it no other run's answer, with outageWait %s", async (outageWait, c) => {
    let failures = 3;
    const { client } = await mock(c, (call) => (sideOf(call) === "L" && failures-- > 0 ? { status: 503 } : { text: sideOf(call) }));
    const done = await inRunner((t) => Promise.all(["left", "right"].map((instructions) => run(t, client, { instructions }))), { outageWait });
    expect(done.result()).toEqual(["L", "R"]);
  });

  test("a run's caught failure happens again in a replay", async (c) => {
    const { calls, client } = await mock(c, (call) => (sideOf(call) === "L" ? { status: 400 } : { text: `${calls.length}` }));
    const { first, replay } = await replayed(c, (t) => Promise.all([run(t, client, { prompt: "left" }).catch(() => run(t, client, { prompt: "sorry" })), run(t, client)]));
    expect([replay, calls.length]).toEqual([first, 3]);
  });

  test.for(["prompt", "instructions"])("a deploy may edit the %s of concurrent runs", async (field, c) => {
    const { calls, client } = await mock(c, (call) => ({ text: sideOf(call) }));
    const apps = [new App(), new App()];
    const [task] = apps.map((app, version) => app.task("test:sides", async (t) => {
      const answers = await Promise.all(["left", "right"].map((side) => run(t, client, { [field]: side + version })));
      await t.ask("q", "Send?");
      return answers;
    }));
    const done = await (await runTask(apps[0], task, undefined)).resume({ app: apps[1], answers: { q: "yes" } });
    expect([done.result(), calls.length]).toEqual([["L", "R"], 2]);
  });
});

test.concurrent("the framework retries some of many concurrent calls", async (c) => {
  const { calls, client } = await mock(c, ({ body }) => (calls.length <= 5 ? { status: 500 } : { text: /item \d+/.exec(body)![0] }));
  const prompts = Array.from({ length: 70 }, (_, i) => `item ${i}`);
  const model = createOpenAI(client)("mock");
  const { replay, handle } = await replayed(c, (t) => Promise.all(prompts.map(async (prompt) => (await generateText({ ...durable(t, { model }), prompt })).text)));
  expect([replay, calls.length]).toEqual([prompts, 75]);
  expect(Math.max(...(await handle.steps()).map(({ value }) => value.call.peers.length))).toBe(64);
});

test.concurrent.for([false, true])("a guardrail's agent runs once, when its tripwire is %s", async (trips, c) => {
  const { calls, client } = await mock(c, ({ instructions }) => ({ text: instructions === "check" ? String(trips) : "answer" }));
  const model = await providerOf(client).getModel("mock");
  const checker = new Agent({ name: "Checker", instructions: "check", model });
  const execute = async ({ input, context }) => ({ outputInfo: null, tripwireTriggered: (await runAgent(checker, input, { context })).finalOutput === "true" });
  const agent = new Agent({ name: "A", model, inputGuardrails: [{ name: "check", execute }] });
  const done = await inRunner(async (t) => {
    const answer = await runAgent(agent, "go").then(({ finalOutput }) => finalOutput, (e) => e.constructor.name);
    await t.sleep("night", "8h");
    return answer;
  });
  expect([done.result(), calls.filter(({ instructions }) => instructions === "check").length]).toEqual([trips ? "InputGuardrailTripwireTriggered" : "answer", 1]);
  await expect(runAgent(agent, "go")).rejects.toThrow("inside a handler");
});

for (const stream of [false, true]) test.concurrent.for([false, true])(`a session has each item once; stream: ${stream}, persistent: %s`, async (persistent, c) => {
  const { calls, client } = await mock(c, () => ({ text: "ok" }));
  const agent = new Agent({ name: "A", model: await providerOf(client).getModel("mock") });
  const stored = new MemorySession();
  const done = await inRunner(async () => {
    const session = persistent ? stored : new MemorySession();
    for (const text of ["one", "two"]) await (await runAgent(agent, text, { session, stream })).completed;
    return (await session.getItems()).length;
  });
  expect([done.result(), calls.map(({ body }) => JSON.parse(body).input.length)]).toEqual([4, [1, 3]]);
});
