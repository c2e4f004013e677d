// Without toolState, a handler's first run saves the changes to its own objects, and none to those of the process.

import { spawn } from "node:child_process";
import { once } from "node:events";
import { App, type Handle } from "quorate";
import { expect, test, type TestContext } from "vitest";
import { suspendedOn, unique } from "./helpers.ts";

const adapters = ["ai", "openai-agents"];
const ofTask = ["registered", "helper", "assigned"];
const ofProcess = ["aliased", "method"];
const filled = ["tea", "milk"];

/** Returns the function that kills the worker. */
function start(c: TestContext, target: string): () => Promise<void> {
  const args = ["tests/ownership-worker.ts"];
  const child = spawn(process.execPath, args, { env: { ...process.env, TARGET: target }, stdio: ["ignore", "ignore", "pipe"] });
  const exited = once(child, "close");
  let output = "";
  child.stderr.on("data", (data) => (output += data));
  const kill = async (): Promise<void> => {
    child.kill("SIGKILL");
    await exited;
  };
  c.onTestFailed(() => console.error(output));
  c.onTestFinished(kill);
  return kill;
}

async function suspended(name: string): Promise<Handle<unknown>> {
  const handle = await new App().remote(name).submit(null);
  await suspendedOn(handle, "confirm");
  return handle;
}

async function finish(handle: Handle<unknown>): Promise<{ list: unknown; isSaved: boolean }> {
  await handle.answer("confirm", "yes");
  const list = await handle.result();
  return { list, isSaved: /"tea"|"milk"/.test(JSON.stringify(await handle.steps())) };
}

test("a replay in the same or in another process restores only the task's objects", async (c) => {
  const target = unique();
  const cases = adapters.flatMap((adapter) => [...ofTask, ...ofProcess].map((pattern) => ({ name: `${adapter}-${pattern}`, isOwn: ofTask.includes(pattern) })));
  const submit = (place: string): Promise<Handle<unknown>[]> => Promise.all(cases.map(({ name }) => suspended(`${name}-${place}:${target}`)));
  const check = async (place: string, handles: Handle<unknown>[], sharedList: string[]): Promise<void> => {
    const outcomes = await Promise.all(handles.map(finish));
    for (const [i, { name, isOwn }] of cases.entries()) {
      expect.soft(outcomes[i], `${name} in ${place} process`).toEqual({ list: isOwn ? filled : sharedList, isSaved: isOwn });
    }
  };

  const kill = start(c, target);
  const [same, another] = await Promise.all([submit("same"), submit("another")]);
  await check("the same", same, filled);
  await kill();
  start(c, target);
  await check("another", another, []);
});
