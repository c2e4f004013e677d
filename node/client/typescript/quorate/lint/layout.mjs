// Applies the rules of folders.mjs and introspection.mjs to a source tree. It has no list of exempt files.

import { readdirSync, readFileSync } from "node:fs";
import { join, sep } from "node:path";
import { createFileSystemWithLib } from "typescript/fs";
import { API, ScriptTarget } from "typescript/sync";
import { importProblem, placementProblem } from "./folders.mjs";
import { IntrospectionRule } from "./introspection.mjs";

const root = "/src/"; // of the files in the compiler's view

/** Returns the text of each file by its path in the directory. */
export function readTree(directory) {
  const paths = readdirSync(directory, { recursive: true }).filter((path) => /\.([cm]?[jt]sx?|md)$/.test(path));
  return new Map(paths.map((path) => [path.replaceAll(sep, "/"), readFileSync(join(directory, path), "utf8")]));
}

/** The program has no other packages, which keeps the check fast and independent of the frameworks. */
function programOf(api, paths, files) {
  const compilerOptions = { strict: true, allowJs: true, target: ScriptTarget.ES2022, lib: ["lib.es2022.d.ts"], types: [] };
  const fileSystem = createFileSystemWithLib(paths.map((path) => [root + path, files.get(path)]));
  const rootFiles = paths.map((path) => root + path);
  return api.createSnapshot({ fileSystem, createPrograms: [{ rootFiles, compilerOptions }] }).operation.createdPrograms[0];
}

/** Returns each problem as "PATH:LINE: TEXT". */
export function layoutProblems(files) {
  const paths = [...files.keys()].filter((path) => !path.endsWith(".md"));
  using api = new API();
  const program = programOf(api, paths, files);
  const introspection = new IntrospectionRule(program.getProject().checker);
  const problems = [];
  for (const path of paths) {
    const source = program.getSourceFile(root + path);
    const report = (position, problem) => {
      if (problem) problems.push(`${path}:${source.getLineAndCharacterOfPosition(position).line + 1}: ${problem}`);
    };
    const visit = (node) => {
      const inspection = path.startsWith("introspection/") ? undefined : introspection.problem(node);
      const problem = importProblem(path, node) ?? (inspection && `${inspection}; use an explicit form, or move the code to introspection`);
      if (problem) report(node.getStart(), problem);
      node.forEachChild(visit);
    };
    report(0, placementProblem(path, files));
    source.forEachChild(visit);
  }
  return problems;
}
