// Checks the private parts of a framework at their first use, so that an update which removes one fails clearly.

import { readFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { current } from "../core/current.js";
import { PermanentError } from "../core/errors.js";
import type { Frame } from "../steps/frame.js";
import { requireFrom } from "./require.js";

export interface Framework {
  name: string;
  /** The major and minor version. */
  tested: string;
}

export const agentsPackage: Framework = { name: "@openai/agents", tested: "0.20" };
export const graphPackage: Framework = { name: "@langchain/langgraph", tested: "1.8" };

const versions = new Map<Framework, string | undefined>();

function versionIn(directory: string, name: string): string | undefined {
  try {
    const manifest = JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
    if (manifest.name === name) return manifest.version;
  } catch {
    // the manifest is in a parent directory
  }
  return dirname(directory) === directory ? undefined : versionIn(dirname(directory), name);
}

/** Returns undefined in a bundle. A package need not export its manifest, so this starts from its entry point. */
function installedVersion(framework: Framework): string | undefined {
  if (versions.has(framework)) return versions.get(framework);
  try {
    versions.set(framework, versionIn(dirname(requireFrom(import.meta.url).resolve(framework.name)), framework.name));
  } catch {
    versions.set(framework, undefined);
  }
  return versions.get(framework);
}

/** Returns the error to throw. It fails the calling task, because a framework would hand a tool's error to the model. */
export function missingMember(framework: Framework, member: string): Error {
  const { name, tested } = framework;
  const message = `${name} ${installedVersion(framework) ?? "(unknown version)"} lacks ${member}, which Quorate's adapter needs; install the tested version, ${name}@${tested}, or update quorate`;
  return current.getStore()?.journal.fail(message) ?? new PermanentError(message);
}

export function privateMember<Owner extends object, Key extends keyof Owner & string>(framework: Framework, owner: Owner, key: Key): NonNullable<Owner[Key]> {
  const member = key in owner ? owner[key] : undefined;
  if (member === undefined || member === null) throw missingMember(framework, key);
  return member;
}

export function warnIfUntested({ attempt }: Frame, framework: Framework): void {
  const { name, tested } = framework;
  const version = installedVersion(framework);
  if (version === undefined || version.startsWith(`${tested}.`)) return;
  attempt.cluster.warnOnce(`version ${name}`, `${name} ${version} is installed, but Quorate's adapter uses its private members and is tested with ${tested}; test your agents, or install ${name}@${tested}`);
}
