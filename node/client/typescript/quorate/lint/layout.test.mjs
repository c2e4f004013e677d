// Checks the layout of src, and that the check finds each kind of violation. ../../lint.sh runs it.

import assert from "node:assert/strict";
import { posix } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { layoutProblems, readTree } from "./layout.mjs";

const patch = "assigns to a global";
const hook = "loads the inspector";
const source = "reads or evaluates source text";

/** Each row has a folder, a file's text, and the start of its problem. A row without a problem is allowed. */
const examples = [
  ["core", 'import { Cluster } from "../transport/cluster.js";', "core may not import transport"],
  ["tasks", 'import "../steps/steps.js";', "tasks may not import steps"],
  ["introspection", 'export { step } from "../steps/steps.js";', "introspection may not import steps"],
  ["steps", 'await import("../worker/worker.js");', "steps may not import worker"],
  ["steps", 'import "./tool-state/diff.js";', "steps may not import steps/tool-state"],
  ["worker", 'import { App } from "../app.js";', "worker may not import the public API"],
  ["worker", 'import { App } from "quorate";', "the package imports itself"],
  ["worker", "await import(process.argv[2]);", "the name of an imported module is computed"],
  ["memory", 'import "../adapters/common/calls.js";', "memory may not import adapters/common"],
  ["adapters/ai", 'import "../langgraph/thread.js";', "adapters/ai may not import adapters/langgraph"],
  ["adapters/ai", 'import "../common/calls.js"; import "../../core/errors.js";'],
  ["core", 'import type { Frame } from "../steps/frame.js";'],
  [".", "", "only the public API is on top"],
  ["helpers", "", "the folder helpers is unknown"],

  ["steps", "new Error().stack;", "reads stack frames"],
  ["steps", "const { stack: frames } = new Error();", "reads stack frames"],
  ["steps", 'Reflect.get(new Error(), "stack");', "reads stack frames"],
  ["steps", 'import { getCallSites } from "node:util";', "reads stack frames"],
  ["steps", "(run: () => void) => String(run);", source],
  ["steps", "(run?: () => void) => run?.toString();", source],
  ["steps", '(run: unknown) => typeof run === "function" && `${run}`;', source],
  ["steps", '(run: () => void) => "" + run;', source],
  ["steps", "(run: unknown) => Function.prototype.toString.call(run);", source],
  ["steps", 'eval("cart");', source],
  ["steps", 'import { Session } from "node:inspector/promises";', hook],
  ["steps", 'await import("inspector");', hook],
  ["steps", 'process.getBuiltinModule("node:inspector");', hook],
  ["steps", 'import v8 from "node:v8";', hook],
  ["steps", 'import { createHook } from "node:async_hooks";', hook],
  ["steps", 'import * as hooks from "node:async_hooks";', hook],
  ["steps", 'import * as internals from "@openai/agents-core/utils/internal";', hook],
  ["steps", "(state: { _context: object }) => state._context;", "reads a private member"],
  ["steps", "globalThis.fetch = () => null;", patch],
  ["steps", "setTimeout = () => null;", patch],
  ["steps", "(Promise as any).race ??= null;", patch],
  ["steps", 'Reflect.set(Promise, "race", null);', patch],
  ["steps", "delete globalThis.fetch;", patch],
  ["steps", 'import http from "node:http"; http.request = null;', patch],
  ["steps", 'import { Agent } from "@openai/agents"; const { prototype } = Agent; prototype.run = null;', patch],
  ["steps", 'import { Agent } from "@openai/agents"; Object.defineProperty(Agent.prototype, "run", {});', patch],
  ["steps", 'const { Command } = await import("@langchain/langgraph"); Object.assign(Command, {});', patch],
  ["steps", "(graph: object) => { Object.getPrototypeOf(graph).invoke = null; };", patch],
  ["steps", "(graph: object) => Object.setPrototypeOf(graph, null);", patch],
  ["steps", 'import type { Runner } from "@openai/agents"; (runner: Runner) => { runner.run = () => null; };', patch],
  ["steps", '(server: object) => Object.defineProperty(server, "callTool", { value() {} });', patch],
  ["steps", 'import { AsyncLocalStorage, type AsyncHook } from "node:async_hooks";'],
  ["steps", "class Own { run?: () => void } Object.setPrototypeOf(Own.prototype, Promise.prototype); (own: Own) => { own.run = () => {}; };"],
  ["steps", '(bytes: Uint8Array, error: Error) => { error.stack = bytes.toString() + String(error); };'],
  ["introspection", 'import "node:inspector"; Promise.race = new Error().stack;'],
];

test("src follows the rules", () => {
  const files = readTree(fileURLToPath(new URL("../src", import.meta.url)));
  assert.ok(files.has("index.ts"), "src was not read");
  assert.deepEqual(layoutProblems(files), []);
});

test("each violation is found, and nothing else", () => {
  const pathOf = (i) => posix.join(examples[i][0], `example${i}.ts`);
  const header = examples.map((_, i) => `\`example${i}.ts\``).join();
  const files = examples.flatMap(([folder, text], i) => [[pathOf(i), `${text}\nexport {};`], [`${folder}/README.md`, header]]);
  const problems = layoutProblems(new Map(files));
  for (const [i, [folder, text, expected]] of examples.entries()) {
    const found = problems.find((problem) => problem.startsWith(`${pathOf(i)}:`));
    const isRight = expected ? found?.startsWith(`${pathOf(i)}:1: ${expected}`) : !found;
    assert.ok(isRight, `${text} in ${folder}: got ${found ?? "no problem"}, want ${expected ?? "none"}`);
  }
});

test("a file that its folder's header omits is found", () => {
  const problems = layoutProblems(new Map([["core/README.md", "`listed.ts`"], ["core/listed.ts", ""], ["core/new.ts", ""]]));
  assert.deepEqual(problems, ["core/new.ts:1: core/README.md does not list the file; say there what it holds"]);
});
