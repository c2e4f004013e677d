// Checks that each file is in a known folder, is listed in that folder's header, and imports only downwards.
//
// Static imports, re-exports and dynamic imports count. `import type` and `export type` do not, because they load no code.

import { posix } from "node:path";
import * as ts from "typescript/ast";

const layers = ["core", "introspection", "transport", "tasks", "proxy", "steps", "steps/tool-state", "worker"];
const entryPoints = ["index.ts", "app.ts", "testing.ts", "ai.ts", "langgraph.ts", "openai-agents.ts"];

/** For each folder of src, the other folders that it may import. */
const importable = new Map([
  ...layers.map((folder, i) => [folder, layers.slice(0, i)]),
  ["memory", layers],
  ["adapters/common", layers],
  ...["ai", "langgraph", "openai-agents"].map((framework) => [`adapters/${framework}`, [...layers, "adapters/common"]]),
]);

/** Returns the expression that names the module which the node loads at run time, if it loads one. */
export function loadedModule(node) {
  if (ts.isImportDeclaration(node)) return node.importClause?.phaseModifier === ts.SyntaxKind.TypeKeyword ? undefined : node.moduleSpecifier;
  if (ts.isExportDeclaration(node)) return node.isTypeOnly ? undefined : node.moduleSpecifier;
  if (ts.isImportEqualsDeclaration(node)) return node.isTypeOnly ? undefined : node.moduleReference.expression;
  if (!ts.isCallExpression(node)) return undefined;
  const isImport = node.expression.kind === ts.SyntaxKind.ImportKeyword || node.expression.getText() === "require";
  return isImport ? node.arguments[0] : undefined;
}

/** `files` has the text of every file in src by its path. */
export function placementProblem(path, files) {
  const { dir, base } = posix.parse(path);
  if (dir === "") return entryPoints.includes(base) ? undefined : "only the public API is on top; move the file into a folder";
  if (!importable.has(dir)) return `the folder ${dir} is unknown; add it to lint/folders.mjs and to src/README.md`;
  return files.get(`${dir}/README.md`)?.includes(`\`${base}\``) ? undefined : `${dir}/README.md does not list the file; say there what it holds`;
}

export function importProblem(path, node) {
  const name = loadedModule(node);
  if (!name) return undefined;
  if (!ts.isStringLiteralLikeNode(name)) return "the name of an imported module is computed; write it as a literal";
  if (/^quorate(\/|$)/.test(name.text)) return "the package imports itself; use a relative path";
  if (!name.text.startsWith(".")) return undefined;
  const from = posix.dirname(path);
  const to = posix.dirname(posix.join(from, name.text));
  const allowed = importable.get(from);
  if (!allowed || to === from || allowed.includes(to)) return undefined;
  return `${from} may not import ${to === "." ? "the public API" : to}; move the definition down, or pass it as an argument`;
}
