// A copy of the data that a tool can change. Taking it calls no getter.

import { types } from "node:util";
import { isClient, isNeverEntered, type Kind, kindOf, maxValues, publicFieldsOf } from "../../core/shapes.js";
import { type ClientNote, savedPartOf, stampOfRest } from "./clients.js";

/** Once a tool call has compared this many values, it watches only small variables. */
const maxCompared = 5_000_000;
const maxSmallValues = 2_000;
/** In one field of a toolState. It bounds the walk of objects that refer to each other by many paths. */
const maxNamedValues = 5_000_000;
const bytesPerValue = 256; // of a buffer
const maxDepth = 200;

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
  /** The items of an array without objects, for a fast comparison. */
  flat?: unknown[];
  /** The value is a client in a toolState, and `fields` has only its saved part. */
  client?: ClientNote;
}

/** Reaches an instance's fields with names such as "#items". Only the search for captured variables can. */
export interface PrivateFields {
  has(instance: object): boolean;
  read(instance: object): Map<string, unknown>;
  /** Returns whether the field has the value now. */
  write(instance: object, name: string, value: unknown): boolean;
}

class TooLargeError extends Error {}

function fieldsOf(value: object, privateFields?: PrivateFields): Iterable<[unknown, unknown]> {
  if (types.isMap(value)) return value;
  return privateFields?.has(value) ? [...publicFieldsOf(value), ...privateFields.read(value)] : publicFieldsOf(value);
}

/** Returns whether the snapshot's public data is unchanged. It copies nothing, because most data is only read. */
function isCurrent({ value, kind, items, fields, stamp, flat, client }: Snapshot): boolean {
  if (!kind) return stamp === undefined || Object.is(stamp, stampOf(value as object));
  if (flat) return hasItems(value as unknown[], flat);
  const isSame = (member: unknown, node?: Snapshot): boolean => node !== undefined && Object.is(member, node.value) && isCurrent(node);
  if (client && fields) {
    const now = new Map<unknown, unknown>(publicFieldsOf(value as object));
    return [...fields].every(([key, node]) => isSame(now.get(key), node)) && client.stamp === stampOfRest(value as object, fields);
  }
  let count = 0;
  if (items) {
    for (const item of value as Iterable<unknown>) if (!isSame(item, items[count++])) return false;
    return count === items.length;
  }
  const keys = fields?.keys();
  for (const [key, field] of fieldsOf(value as object)) {
    if (!Object.is(key, keys?.next().value) || !isSame(field, fields?.get(key))) return false;
    count++;
  }
  return count === fields?.size;
}

function hasItems(list: unknown[], items: unknown[]): boolean {
  if (list.length !== items.length) return false;
  for (let i = 0; i < items.length; i++) if (list[i] !== items[i] && !Object.is(list[i], items[i])) return false;
  return true;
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
  privateFields?: PrivateFields;
  /** The program has named the data, so all of it is watched for as long as the tool runs. */
  isNamed?: boolean;
}

export class Snapshots {
  private readonly tooLarge = new WeakSet<object>();
  private readonly latest = new Map<string, Snapshot>();
  private left = 0;
  private compared = 0;

  constructor(private readonly rules: Rules) {}

  /** A context is entered even if it has a client's methods, and each of its members has its own limit. */
  ofContext(context: unknown, name = "context"): Snapshot {
    if (kindOf(context) !== "object" || this.rules.isShared(Object(context))) return this.of(name, context);
    const fields = [...fieldsOf(Object(context), this.rules.privateFields)].map(([key, field]) => [key, this.of(`${name}.${key}`, field, [context])] as const);
    return { value: context, kind: "object", fields: new Map(fields) };
  }

  of(name: string, value: unknown, path: unknown[] = []): Snapshot {
    if (this.tooLarge.has(Object(value))) return { value };
    const searchLimit = this.compared < maxCompared ? maxValues : maxSmallValues;
    const limit = this.rules.isNamed ? maxNamedValues : searchLimit;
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
    if (this.rules.isNamed && old && !old.up && isCurrent(old)) return old;
    const kind = old?.kind ?? kindOf(value);
    if (!kind) return { value, stamp: stampOf(value) };
    if (old?.client || (!old?.kind && isClient(value))) return this.copyClient(value, path, old);
    if (this.rules.isShared(value)) return old?.stamp === shared ? old : sharedSnapshot(value, kind, this.rules.privateFields);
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
      if (this.rules.isNamed && Array.isArray(value) && value.every((item) => typeof item !== "object")) node.flat = value.slice();
    } else {
      node.fields = new Map();
      for (const [key, field] of fieldsOf(value, this.rules.privateFields)) node.fields.set(key, copyMember(field, old?.fields?.get(key)));
    }
    path.pop();
    const isReordered = this.rules.isNamed && movedKeys(old, node).size > 0;
    return old && isSame && !isReordered && sizeOf(old) === sizeOf(node) ? old : node;
  }

  private copyClient(value: object, path: unknown[], old?: Snapshot): Snapshot {
    if (!this.rules.isNamed || types.isProxy(value) || isNeverEntered(value)) return { value, stamp: stampOf(value) };
    const { isConnected, fields: saved } = savedPartOf(value);
    const fields = new Map<unknown, Snapshot>(saved.map(([key, field]) => [key, this.copy(field, [...path, value], old?.fields?.get(key))]));
    return { value, kind: "object", fields, client: { isConnected, stamp: stampOfRest(value, fields) } };
  }
}

/** Returns the keys that were deleted and set again, which has moved them to the end. */
export function movedKeys(before: Snapshot | undefined, after: Snapshot): Set<unknown> {
  const moved = new Set<unknown>();
  if (!before?.fields) return moved;
  const earlier = [...before.fields.keys()];
  let next = 0;
  for (const key of after.fields?.keys() ?? []) {
    if (after.kind === "object" && isIndex(key)) continue; // an object lists these first
    while (next < earlier.length && !Object.is(earlier[next], key)) next++;
    if (next++ >= earlier.length && before.fields.has(key)) moved.add(key);
  }
  return moved;
}

const isIndex = (key: unknown): boolean => key === String(Number(key) >>> 0);

export function sizeOf({ items, fields }: Snapshot): number | undefined {
  return items?.length ?? fields?.size;
}

/** Returns a snapshot that also enters shared containers. */
export function snapshotOf(value: unknown, rules: Pick<Rules, "privateFields" | "isNamed"> = {}): Snapshot {
  return new Snapshots({ ...rules, isShared: () => false, onTooLarge() {} }).of("", value);
}

/** Its members are copied only if a tool stores the container. */
function sharedSnapshot(value: object, kind: Kind, privateFields?: PrivateFields): Snapshot {
  let copy: Snapshot | undefined;
  const copied = (): Snapshot => (copy ??= snapshotOf(value, { privateFields }));
  return { value, kind, stamp: shared, get items() { return copied().items; }, get fields() { return copied().fields; } };
}

/** The stamp of a shared container. Its changes are not the task's, but a tool may add it to the task's data. */
export const shared = Symbol("shared");
