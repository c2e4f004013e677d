// Fingerprints, by which a replay recognizes a call.

import { createHash } from "node:crypto";

export const tag = "ts:";
const taskKeySuffix = /~(t[0-9a-v]{26}|task-\d+)~\d+~r/g; // of t.proxy's token, which differs in each run
const cycle = new Error("the value contains a cycle");

/** Returns a digest that is the same in every process, or "" for null, undefined and a value with a cycle. */
export function fingerprintOf(identity: unknown): string {
  if (identity === undefined || identity === null) return "";
  try {
    return tag + createHash("sha256").update(canonical(identity, new Set())).digest("hex").slice(0, 16);
  } catch {
    return "";
  }
}

/** The order of keys and of a set's members does not count. Functions are constants. */
function canonical(value: unknown, path: Set<unknown>): string {
  if (typeof value === "string") return JSON.stringify(value.replace(taskKeySuffix, ""));
  if (typeof value === "function") return "?";
  if (path.has(value)) throw cycle; // walking every path of linked objects takes exponential time
  if (typeof value !== "object" || value === null) return String(value);
  path.add(value);
  try {
    return canonicalObject(value, (inner) => canonical(inner, path));
  } catch (e) {
    if (e === cycle) throw e;
    return "?"; // a getter or toJSON has failed
  } finally {
    path.delete(value);
  }
}

function canonicalObject(value: object, inner: (value: unknown) => string): string {
  if (Array.isArray(value)) return `[${value.map(inner)}]`;
  if (value instanceof Map || value instanceof Set) return `<${[...value].map(inner).sort()}>`;
  if (value instanceof RegExp) return String(value);
  if (value instanceof ArrayBuffer) return inner(new Uint8Array(value));
  if (ArrayBuffer.isView(value)) return `b${Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("base64")}`;
  if ("toJSON" in value && typeof value.toJSON === "function") return inner(value.toJSON());
  if ("agentId" in value && "continueWith" in value) return "?"; // a handler's context
  const fields = Object.entries(value).filter(([, field]) => field !== undefined);
  // An instance that holds functions, or emits events, is a client whose state varies. Others are records.
  const instance = Object.getPrototypeOf(value) !== Object.prototype;
  if (instance && ("emit" in value || fields.some(([, field]) => typeof field === "function"))) return "?";
  return `{${fields.map(([key, field]) => `${inner(key)}:${inner(field)}`).sort()}}`;
}

export function questionIdentity(question: { text: string; to?: string }): string {
  return Buffer.from(`${question.to ?? ""}\n${question.text}`).toString(); // well-formed, as the cluster stores it
}

export function mapIdentity(fingerprints: Iterable<string>): string {
  return `map ${[...fingerprints].sort()}`;
}
