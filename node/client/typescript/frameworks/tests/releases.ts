// Loads released SDKs from the repository's history.

import { execFileSync } from "node:child_process";
import { globSync, mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { resolve } from "node:path";
import { API, ModuleKind, ScriptTarget } from "typescript/sync";

/** Returns the directory of the release's compiled SDK. */
export function compile(commit: string): string {
  const dir = resolve(`build/node_modules/quorate-${commit}-${process.pid}`); // test files run in parallel
  mkdirSync(dir, { recursive: true });
  const input = execFileSync("git", ["archive", `${commit}:node/client/typescript/quorate`, "src", "package.json"], { cwd: "../../../..", maxBuffer: Infinity });
  execFileSync("tar", ["-x", "-C", dir], { input });
  using compiler = new API();
  const compilerOptions = { target: ScriptTarget.ES2022, module: ModuleKind.ES2022 };
  for (const file of globSync(`${dir}/src/**/*.ts`)) {
    writeFileSync(file.replace(/ts$/, "js"), compiler.transpileModule(readFileSync(file, "utf8"), { compilerOptions }).outputText);
  }
  return `${dir}/src`;
}

export async function load(dir: string, adapters = "frameworks/") {
  return Object.assign({}, ...await Promise.all(["index", `${adapters}ai`, `${adapters}openai-agents`].map((name) => import(`${dir}/${name}.js`))));
}
