// Common ways to use the OpenAI Agents SDK, and to start a worker.

import { execFile } from "node:child_process";
import { PassThrough } from "node:stream";
import { promisify } from "node:util";
import { Agent, RunState, tool } from "@openai/agents";
import { run } from "quorate/openai-agents";
import { expect, test } from "vitest";
import { z } from "zod";
import { providerOf, script } from "./agents.ts";
import { perform, replayed } from "./helpers.ts";
import { mock } from "./mock.ts";

test.concurrent.for(["state", "result"])("run continues a state that was read with the original agent, and approved with an item of the %s", async (source, c) => {
  const { client, calls } = await mock(c, script(["pay"]));
  let payments = 0;
  const pay = tool({ name: "pay", description: "", parameters: z.object({}), needsApproval: true, execute: () => ++payments });
  const agent = new Agent({ name: "A", model: await providerOf(client).getModel("mock"), tools: [pay] });
  const { replay } = await replayed(c, async () => {
    const result = await run(agent, "go");
    const state = await RunState.fromString(agent, result.state.toString());
    state.approve((source === "state" ? state.getInterruptions() : result.interruptions)[0]);
    return (await run(agent, state)).finalOutput;
  });
  expect([replay, payments, calls.length]).toEqual(["1", 1, 2]);
});

test.concurrent("the error of a piped stream fails only its task", async (c) => {
  const { client } = await mock(c, [{ status: 400 }]);
  const agent = new Agent({ name: "A", model: await providerOf(client).getModel("mock") });
  const handle = await perform(c, async () => {
    const result = await run(agent, "go", { stream: true });
    result.toTextStream({ compatibleWithNodeStreams: true }).pipe(new PassThrough());
    await result.completed;
  });
  await expect(handle.result()).rejects.toThrow("400");
});

test.concurrent.for([
  ["in a worker thread", ["-e", 'new worker_threads.Worker("./tests/restored.mjs")'], /\[1,1,1\]$/],
  ["without an inspector", ["--permission", "--allow-fs-read=*", "--allow-net", "tests/restored.mjs"], /no node:inspector.*\[1,0,0\]$/s],
] as const)("a replay restores the state that it can reach %s", async ([, args, expected], c) => {
  const { env } = await mock(c, script(["add"]));
  const { stdout } = await promisify(execFile)(process.execPath, args, { env: { ...process.env, ...env } });
  expect(stdout.trim()).toMatch(expected);
});
