// Reads the source text of handlers and of the program's files. By its digest, a replay knows whether other code has saved a step.

import { createHash } from "node:crypto";
import { readFileSync, realpathSync, statSync } from "node:fs";
import { dirname, resolve } from "node:path";

const maxFiles = 2000;
const relativeImport = /\b(?:from|import|require)[\s(]*["'](\.\.?\/[^"'\n]*)["']/g;

/** Covers the given texts, the entry script, and the files that it imports by relative paths, directly or not. */
export function codeDigest(texts: readonly string[], entry: string | undefined): string {
  const hash = createHash("sha256").update(JSON.stringify(texts));
  const paths = new Set(entry ? [entry] : []);
  for (const path of paths) {
    const module = readModule(path);
    if (!module) continue;
    hash.update(module.source);
    for (const [, specifier] of module.source.matchAll(relativeImport)) {
      if (paths.size < maxFiles) paths.add(resolve(module.directory, specifier));
    }
  }
  return hash.digest("hex").slice(0, 12);
}

function readModule(path: string): { source: string; directory: string } | undefined {
  for (const file of [path, path.replace(/js$/, "ts"), ...[".js", ".ts", "/index.js", "/index.ts"].map((suffix) => path + suffix)]) {
    try {
      if (statSync(file).isFile()) return { source: readFileSync(file, "utf8"), directory: dirname(realpathSync(file)) };
    } catch {
      // the module may have the next name
    }
  }
  return undefined;
}

export function handlerSource(handler: unknown): string {
  return String(handler);
}

/** Returns whether the function has a rest parameter, or uses `arguments`. Its length counts neither. */
export function readsArguments(handler: object): boolean {
  return /^[^(]*\(\s*\.\.\.|^(?![^{]*=>)[^]*\barguments\b/.test(String(handler));
}
