// A copy of the data that a tool can change. Taking it calls no getter.

import { types } from "node:util";
import { privateFieldsOf } from "./reflection.js";

/** In one variable, or in one member of a context. */
export const maxValues = 100_000;
/** Once a tool call has compared this many values, it watches only small variables. */
const maxCompared = 5_000_000;
const maxSmallValues = 2_000;
const bytesPerValue = 256; // of a buffer
const maxDepth = 200;
const clientMethods = ["emit", "dispatchEvent", "connect", "disconnect", "destroy", "fetch", "request", "query"];

export type Kind = "array" | "set" | "map" | "object";

export interface Snapshot {
  value: unknown;
  /** It is absent for a value that is not entered. */
  kind?: Kind;
  items?: Snapshot[];
  fields?: Map<unknown, Snapshot>;
  /** Differs after a change within a value that is not entered. */
  stamp?: unknown;
  /** The value is the container that many levels above, in a cycle. */
  up?: number;
}

class TooLargeError extends Error {}

export function isInstance(value: unknown): boolean {
  const prototype = Object.getPrototypeOf(value);
  return kindOf(value) === "object" && prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

export function kindOf(value: unknown): Kind | undefined {
  if (typeof value !== "object" || value === null || isAtom(value)) return undefined;
  if (Array.isArray(value)) return "array";
  if (types.isSet(value)) return "set";
  if (types.isMap(value)) return "map";
  return Object.prototype.toString.call(value) === "[object Object]" ? "object" : undefined;
}

/** Returns whether the value is saved as a whole. */
export function isAtom(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function" && typeof value !== "symbol";
  return value instanceof Date || value instanceof URL || value instanceof Uint8Array || value instanceof Error;
}

/** A client's fields describe connections of this process, so restoring them would break it. The same holds for a schema's caches. */
function isClient(value: object): boolean {
  if ("continueWith" in value || "~standard" in value) return true;
  return isInstance(value) && clientMethods.some((name) => typeof descriptorOf(value, name)?.value === "function");
}

function descriptorOf(value: object | null, name: string): PropertyDescriptor | undefined {
  return value ? Object.getOwnPropertyDescriptor(value, name) ?? descriptorOf(Object.getPrototypeOf(value), name) : undefined;
}

const declaresPrivate = new WeakMap<object, boolean>();

export function hasPrivateFields(value: object): boolean {
  const prototype = Object.getPrototypeOf(value);
  if (!prototype) return false;
  if (!declaresPrivate.has(prototype)) declaresPrivate.set(prototype, /\.#[\w$]/.test(String(prototype.constructor)) || hasPrivateFields(prototype));
  return declaresPrivate.get(prototype) === true;
}

export function publicFieldsOf(value: object): [string, unknown][] {
  return Object.keys(value).map((key) => [key, Object.getOwnPropertyDescriptor(value, key)?.value]);
}

export function fieldsOf(value: object): Iterable<[unknown, unknown]> {
  if (types.isMap(value)) return value;
  return hasPrivateFields(value) ? [...publicFieldsOf(value), ...privateFieldsOf(value)] : publicFieldsOf(value);
}

function stampOf(value: object): unknown {
  if (value instanceof Date) return value.getTime();
  if (value instanceof URL || value instanceof URLSearchParams) return String(value);
  if (ArrayBuffer.isView(value)) return Buffer.from(value.buffer, value.byteOffset, value.byteLength).toString("latin1");
  const lists = publicFieldsOf(value).filter(([key, field]) => !key.startsWith("_") && Array.isArray(field)); // data that an application keeps in an emitter
  return lists.map(([, list]) => (list as unknown[]).length).join();
}

export interface Rules {
  /** Returns whether the container belongs to other tasks too. */
  isShared(container: object): boolean;
  onTooLarge(name: string, limit: number): void;
}

export class Snapshots {
  private readonly tooLarge = new WeakSet<object>();
  private readonly latest = new Map<string, Snapshot>();
  private left = 0;
  private compared = 0;

  constructor(private readonly rules: Rules) {}

  /** A context is entered even if it has a client's methods, and each of its members has its own limit. */
  ofContext(context: unknown): Snapshot {
    if (kindOf(context) !== "object" || this.rules.isShared(Object(context))) return this.of("context", context);
    const fields = [...fieldsOf(Object(context))].map(([key, field]) => [key, this.of(`context.${key}`, field, [context])] as const);
    return { value: context, kind: "object", fields: new Map(fields) };
  }

  of(name: string, value: unknown, path: unknown[] = []): Snapshot {
    if (this.tooLarge.has(Object(value))) return { value };
    const limit = this.compared < maxCompared ? maxValues : maxSmallValues;
    this.left = limit;
    try {
      const snapshot = this.copy(value, [...path], this.latest.get(name));
      this.latest.set(name, snapshot);
      this.compared += limit - this.left;
      return snapshot;
    } catch (e) {
      if (!(e instanceof TooLargeError)) return { value }; // a proxy has thrown
      this.tooLarge.add(Object(value));
      this.rules.onTooLarge(name, limit);
      return { value };
    }
  }

  /** Returns the parts of `old` that are unchanged, so that a comparison skips them. */
  private copy(value: unknown, path: unknown[], old?: Snapshot): Snapshot {
    this.left -= ArrayBuffer.isView(value) ? 1 + value.byteLength / bytesPerValue : 1;
    if (this.left < 0 || path.length > maxDepth) throw new TooLargeError();
    if (!Object.is(old?.value, value)) old = undefined;
    if (typeof value !== "object" || value === null) return old ?? { value };
    if (path.includes(value)) return { value, up: path.length - path.indexOf(value) };
    const kind = old?.kind ?? kindOf(value);
    if (!kind || (!old?.kind && isClient(value))) return { value, stamp: stampOf(value) };
    if (this.rules.isShared(value)) return old?.stamp === shared ? old : sharedSnapshot(value, kind);
    path.push(value);
    let isSame = true;
    const copyMember = (member: unknown, previous?: Snapshot): Snapshot => {
      const snapshot = this.copy(member, path, previous);
      isSame &&= snapshot === previous;
      return snapshot;
    };
    const node: Snapshot = { value, kind };
    if (kind === "array" || kind === "set") {
      node.items = Array.from(value as unknown[], (item, i) => copyMember(item, old?.items?.[i]));
    } else {
      node.fields = new Map();
      for (const [key, field] of fieldsOf(value)) node.fields.set(key, copyMember(field, old?.fields?.get(key)));
    }
    path.pop();
    return old && isSame && sizeOf(old) === sizeOf(node) ? old : node;
  }
}

export function sizeOf({ items, fields }: Snapshot): number | undefined {
  return items?.length ?? fields?.size;
}

/** Returns a snapshot that also enters shared containers. */
export function snapshotOf(value: unknown): Snapshot {
  return new Snapshots({ isShared: () => false, onTooLarge() {} }).of("", value);
}

/** Its members are copied only if a tool stores the container. */
function sharedSnapshot(value: object, kind: Kind): Snapshot {
  let copy: Snapshot | undefined;
  const copied = (): Snapshot => (copy ??= snapshotOf(value));
  return { value, kind, stamp: shared, get items() { return copied().items; }, get fields() { return copied().fields; } };
}

/** The stamp of a shared container. Its changes are not the task's, but a tool may add it to the task's data. */
export const shared = Symbol("shared");
