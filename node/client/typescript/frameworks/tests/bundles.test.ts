// The search for captured variables also works if a bundler has rewritten the SDK.

import { execFile } from "node:child_process";
import { resolve } from "node:path";
import { promisify } from "node:util";
import { build } from "esbuild";
import { expect, test } from "vitest";
import webpack from "webpack";

test("a captured cart survives a wait in a bundle of webpack", async () => {
  const entry = resolve("build/bundled-task.mjs");
  await build({ entryPoints: ["tests/bundled-task.ts"], outfile: entry, bundle: true, packages: "external", format: "esm" });
  const stats = await promisify(webpack)({
    entry,
    mode: "none",
    target: "node26",
    externals: [/^(ai|zod|@openai|@langchain)\b/], // only to save time
    externalsType: "import",
    output: { path: resolve("build"), filename: "webpack.cjs" },
  });
  const { stdout } = await promisify(execFile)(process.execPath, ["build/webpack.cjs"]);
  expect(stdout).toBe("ai: tea\nopenai-agents: tea\n");
  expect(stats.toString("errors-warnings")).not.toContain("introspection");
});
