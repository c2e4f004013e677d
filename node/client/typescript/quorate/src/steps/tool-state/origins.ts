// Detects data that the handler has loaded again, and that a replay must therefore not overwrite with saved changes.
//
// The origin of a field is its value just before a tool first changes it in an attempt. Later changes, by tools or by the
// handler, do not affect it. A patch has the origin's digest, and a replay compares that with its own origin.
//
// A step may set the field between two tools, and a replay skips that step. Without toolState, the patch therefore also has
// the digest of the value that the attempt's first tool saw, and either may match.

import { unpack } from "../../core/framework-values.js";
import { isAtom, kindOf } from "../../core/shapes.js";
import { fingerprintOf } from "../identity.js";
import type { Patch } from "./diff.js";
import { shared, type Snapshot } from "./snapshot.js";

/** The key under which a list is its own field. */
export const listKey = Symbol("list");
const lengthPrefix = "length:";
const kindPrefix = "kind:";
const changedPrefix = "changed:";
const separator = "|"; // between alternative digests

/** The digest that a saved change expects, and for a field, the patch that the digest belongs to. */
export interface Expected {
  was?: string;
  patch?: Patch;
}

const digests = new WeakMap<Snapshot, string>();
let clock = 0;

/** Returns a number that is higher than every earlier `now`. */
export function tick(): number {
  return ++clock;
}

export function now(): number {
  return clock;
}

function dataOf({ value, items, fields, stamp, client }: Snapshot): unknown {
  if (client) return null; // its settings may differ in every process
  if (items) return items.map(dataOf);
  if (fields) return new Map([...fields].filter(([, field]) => field.value !== undefined).map(([key, field]) => [isAtom(key) && key, dataOf(field)]));
  return isAtom(value) ? stamp ?? value : null; // a date may have changed since its stamp was taken
}

/** Returns whether the patch changes the field's value in place. */
export function isInPlace(patch: Patch | undefined): boolean {
  return patch !== undefined && "kind" in patch && !patch.base;
}

/** With `isLenient`, the digest of a list is its length, and that of an object which `patch` copies, as in `{ ...order, status }`,
 * covers only the changed fields. Digests are stored in steps, so their format is frozen. */
export function digestOf(node: Snapshot = { value: undefined }, isLenient: boolean, patch?: Patch): string {
  const { items, fields } = node;
  if (isLenient && items) return lengthPrefix + items.length;
  const edit = isLenient && patch && "kind" in patch ? patch : undefined;
  if (fields && edit && edit.base !== "empty") {
    return changedPrefix + fingerprintOf((edit.fields ?? []).map(([key, inner]) => digestOf(fields.get(unpack(key)), true, inner)));
  }
  if (!digests.has(node)) digests.set(node, fingerprintOf([dataOf(node)]));
  return digests.get(node) as string;
}

/** For a container that a tool has changed in place. Its own fields have their digests, so it only has to exist. */
export function kindDigestOf(node: Snapshot | undefined): string {
  return kindPrefix + kindOf(node?.value);
}

/** Returns a digest that matches the value of each argument. */
export function anyOf(alternatives: string[]): string {
  return [...new Set(alternatives)].join(separator);
}

export function hasDigest(node: Snapshot | undefined, digest: string, patch?: Patch): boolean {
  if (digest.includes(separator)) return digest.split(separator).some((each) => hasDigest(node, each, patch));
  if (digest.startsWith(kindPrefix)) return kindDigestOf(node) === digest;
  return digestOf(node, digest.startsWith(lengthPrefix) || digest.startsWith(changedPrefix), patch) === digest;
}

function membersOf({ items, fields }: Snapshot): Iterable<Snapshot> {
  return items ?? fields?.values() ?? [];
}

/** Yields the snapshots of all containers. */
export function* containersIn(nodes: Iterable<Snapshot>): Generator<Snapshot> {
  for (const node of nodes) {
    if (!node.kind) continue;
    yield node;
    if (!node.flat) yield* containersIn(membersOf(node));
  }
}

/** Returns the list as it was at the length in the digest, if the handler has added to it since `earlier` and passed that length. */
function grownTo(digest: string, earlier: Snapshot | undefined, later: Snapshot | undefined): Snapshot | undefined {
  if (!digest.startsWith(lengthPrefix) || !earlier?.items || !later?.items) return undefined;
  const length = Number.parseInt(digest.slice(lengthPrefix.length));
  return earlier.items.length < length && length < later.items.length ? { ...later, items: later.items.slice(0, length) } : undefined;
}

/** The origins of one attempt. */
export class Origins {
  private readonly containers = new WeakMap<object, { editedAt: number; fields: Map<unknown, Snapshot | undefined> }>();
  /** Containers that tools have made. The handler cannot have loaded them, and a restored one may be a copy. */
  private readonly created = new WeakSet<object>();
  /** Copies that tools have assigned to a variable, and in whose place a replay changes the original. They have no origins of their own. */
  private readonly replacements = new WeakSet<object>();
  /** For each container, the keys that have begun with another value than in the first run. */
  private readonly reloaded = new WeakMap<object, Set<unknown>>();
  private readonly seen = new WeakMap<object, Snapshot>();

  /** Notes the containers that no tool has reached before. */
  noteSeen(nodes: Iterable<Snapshot>): void {
    for (const node of nodes) {
      if (!node.kind || node.stamp === shared || this.seen.has(Object(node.value))) continue;
      this.seen.set(Object(node.value), node);
      this.noteSeen(membersOf(node));
    }
  }

  /** Returns the container as the first tool that reached it saw it. */
  firstSeen(container: unknown): Snapshot | undefined {
    return this.seen.get(Object(container));
  }

  /** Returns the field's origin. That is the result of `read` if no tool has changed the field before. */
  note(container: unknown, key: unknown, read: () => Snapshot | undefined): Snapshot | undefined {
    const entry = this.containers.get(Object(container)) ?? { editedAt: now(), fields: new Map() };
    this.containers.set(Object(container), entry);
    if (!entry.fields.has(key)) entry.fields.set(key, read());
    return entry.fields.get(key);
  }

  noteCreated(container: unknown): void {
    if (!this.containers.has(Object(container))) this.created.add(Object(container));
  }

  noteAllCreated(node: Snapshot): void {
    for (const { value } of containersIn([node])) this.noteCreated(value);
  }

  noteReplacement(container: unknown): void {
    this.replacements.add(Object(container));
  }

  isReplacement(container: unknown): boolean {
    return this.replacements.has(Object(container));
  }

  /** Returns when a tool first changed the container or data within it. */
  editedAt(container: object): number {
    return this.containers.get(container)?.editedAt ?? Infinity;
  }

  /** Notes a field that is about to be restored, and returns whether its origin has the digest `was`. Without one, an earlier mismatch stands.
   * A concurrent branch of the handler may change a field after a tool did, but before that tool ends and a replay restores it.
   * The value that the field had in `atCall` therefore counts too. */
  check(container: object, key: unknown, read: () => Snapshot, { was, patch }: Expected, atCall: Snapshot[]): boolean {
    const origin = this.note(container, key, read);
    if (was === undefined) return isInPlace(patch) || !this.reloaded.get(container)?.has(key);
    if (this.created.has(container) || hasDigest(origin, was, patch)) return true;
    for (const node of containersIn(atCall)) {
      if (node.value !== container) continue;
      const earlier = key === listKey ? node : node.fields?.get(key);
      const isEarlier = hasDigest(earlier, was, patch);
      const found = isEarlier ? earlier : grownTo(was, earlier, origin);
      if (!isEarlier && !found) break;
      this.containers.get(container)?.fields.set(key, found);
      return true;
    }
    this.reloaded.set(container, (this.reloaded.get(container) ?? new Set()).add(key));
    return false;
  }
}
