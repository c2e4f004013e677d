// With toolState, a cart survives a kill, a deploy of minified code and a wait, under a debugger and under Bun.

import { spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { build } from "esbuild";
import { App } from "quorate";
import { beforeAll, expect, test, type TestContext } from "vitest";
import { eventually, suspendedOn, unique } from "./helpers.ts";

const adapters = ["ai", "openai-agents", "langgraph"];
const hasBun = spawnSync("bun", ["--version"]).status === 0;
const bundleOf = (isDeployed: boolean) => `build/stateful-${isDeployed ? "after" : "before"}.mjs`;

beforeAll(() => Promise.all([false, true].map((isDeployed) => {
  const source = readFileSync("tests/stateful-worker.ts", "utf8");
  const deployed = source.replace("// DEPLOYED DECLARATION", "const started = Date.now();").replace("// DEPLOYED USE", "t.log(`${Date.now() - started} ms`);");
  return build({
    stdin: { contents: isDeployed ? deployed : source, loader: "ts", resolveDir: "tests" },
    define: { IS_DEPLOYED: String(isDeployed) },
    banner: { js: 'import { createRequire as requireFrom } from "node:module"; const require = requireFrom(import.meta.url);' },
    outfile: bundleOf(isDeployed),
    bundle: true,
    minify: true,
    platform: "node",
    format: "esm",
  });
})));

function start(c: TestContext, target: string, command: string, ...args: string[]) {
  const child = spawn(command, args, { env: { ...process.env, TARGET: target }, stdio: ["ignore", "pipe", "pipe"] });
  const exited = once(child, "close");
  const kill = async () => {
    child.kill("SIGKILL");
    await exited;
  };
  const worker = { output: "", kill };
  for (const stream of [child.stdout, child.stderr]) stream.on("data", (data) => (worker.output += data));
  c.onTestFailed(() => console.error(worker.output));
  c.onTestFinished(kill);
  return worker;
}

/** Attaches a debugger without breakpoints. It never resumes, so a pause would stop the worker permanently. */
async function attach(c: TestContext, worker: { output: string }): Promise<void> {
  const address = /ws:\/\/127\.0\.0\.1:\S+(?=\s)/;
  await eventually(() => expect(worker.output).toMatch(address));
  const socket = new WebSocket(address.exec(worker.output)![0]);
  c.onTestFinished(() => socket.close());
  await once(socket, "open");
  socket.send(JSON.stringify({ id: 1, method: "Debugger.enable" }));
  await new Promise<void>((resolve) => socket.addEventListener("message", ({ data }) => JSON.parse(data).id === 1 && resolve()));
}

async function shop(c: TestContext, command: string, hasDebugger: boolean): Promise<void> {
  const target = unique();
  const first = start(c, target, command, bundleOf(false));
  const handles = await Promise.all(adapters.map((name) => new App().remote(`${name}:${target}`).submit(null, { lease: "10s" })));
  await eventually(() => expect(first.output.match(/^interrupted$/gm)?.length).toBeGreaterThanOrEqual(adapters.length));
  await first.kill();

  const second = start(c, target, command, ...hasDebugger ? ["--inspect=127.0.0.1:0"] : [], bundleOf(true));
  if (hasDebugger) await attach(c, second);
  const results = await Promise.all(handles.map(async (handle) => {
    await suspendedOn(handle, "confirm");
    await handle.answer("confirm", "yes");
    return handle.result();
  }));
  const cart = { items: ["tea", "milk"], total: 2, wishes: ["jam"], list: ["bread"] };
  expect(results).toEqual(adapters.map(() => [cart, cart]));
  expect(first.output + second.output).not.toContain('the tool "');
}

test.concurrent("under Node.js with a debugger", (c) => shop(c, process.execPath, true));

test.concurrent.skipIf(!hasBun)("under Bun", (c) => shop(c, "bun", false));
