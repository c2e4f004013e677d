// Detects data that the handler has loaded again, and that a replay must therefore not overwrite with saved changes.
//
// The origin of a field is its value just before a tool first changes it in an attempt. Later changes, by tools or by the
// handler, do not affect it. A patch has the origin's digest, and a replay compares that with its own origin.

import { fingerprintOf } from "../identity.js";
import { isAtom, kindOf, type Snapshot } from "./snapshot.js";

/** The key under which a list is its own field. */
export const listKey = Symbol("list");
const lengthPrefix = "length:";
const kindPrefix = "kind:";

const digests = new WeakMap<Snapshot, string>();
let clock = 0;

/** Returns a number that is higher than every earlier `now`. */
export function tick(): number {
  return ++clock;
}

export function now(): number {
  return clock;
}

function dataOf({ value, items, fields, stamp }: Snapshot): unknown {
  if (items) return items.map(dataOf);
  if (fields) return new Map([...fields].filter(([, field]) => field.value !== undefined).map(([key, field]) => [isAtom(key) && key, dataOf(field)]));
  return isAtom(value) ? stamp ?? value : null; // a date may have changed since its stamp was taken
}

/** With `byLength`, the digest of a list is its length. Digests are stored in steps, so their format is frozen. */
export function digestOf(node: Snapshot = { value: undefined }, byLength: boolean): string {
  if (node.items && byLength) return lengthPrefix + node.items.length;
  if (!digests.has(node)) digests.set(node, fingerprintOf([dataOf(node)]));
  return digests.get(node) as string;
}

/** For a container that a tool has changed in place. Its own fields have their digests, so it only has to exist. */
export function kindDigestOf(node: Snapshot | undefined): string {
  return kindPrefix + kindOf(node?.value);
}

export function hasDigest(node: Snapshot | undefined, digest: string): boolean {
  if (digest.startsWith(kindPrefix)) return kindDigestOf(node) === digest;
  return digestOf(node, digest.startsWith(lengthPrefix)) === digest;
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

/** The origins of one attempt. */
export class Origins {
  private readonly containers = new WeakMap<object, { editedAt: number; fields: Map<unknown, Snapshot | undefined> }>();
  /** Containers that tools have made. The handler cannot have loaded them, and a restored one may be a copy. */
  private readonly created = new WeakSet<object>();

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

  /** Returns when a tool first changed the container or data within it. */
  editedAt(container: object): number {
    return this.containers.get(container)?.editedAt ?? Infinity;
  }

  /** Notes a field that is about to be restored, and returns whether its origin has the digest `was`.
   * A concurrent branch of the handler may change a field after a tool did, but before that tool ends and a replay restores it.
   * The value that the field had in `atCall` therefore counts too. */
  check(container: object, key: unknown, read: () => Snapshot, was: string | undefined, atCall: Snapshot[]): boolean {
    const origin = this.note(container, key, read);
    if (was === undefined || this.created.has(container) || hasDigest(origin, was)) return true;
    for (const node of containersIn(atCall)) {
      if (node.value !== container) continue;
      const earlier = key === listKey ? node : node.fields?.get(key);
      if (!hasDigest(earlier, was)) return false;
      this.containers.get(container)?.fields.set(key, earlier);
      return true;
    }
    return false;
  }
}
