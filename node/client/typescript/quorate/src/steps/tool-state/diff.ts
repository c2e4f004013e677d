// Describes the difference between two snapshots as a patch, which patch.ts applies in a replay.

import { pack } from "../../core/framework-values.js";
import { isAtom, isInstance, type Kind } from "../../core/shapes.js";
import { fingerprintOf } from "../identity.js";
import { anyOf, containersIn, digestOf, isInPlace, kindDigestOf, listKey, type Origins } from "./origins.js";
import { type PrivateFields, shared, sizeOf, type Snapshot } from "./snapshot.js";

/** Patches are stored in steps, so their format is frozen. Only a graph has `ref`; see references.ts. */
export type Patch = Assignment | { remove: true } | { up: number } | { ref: number } | Edit;

export interface Assignment {
  set: unknown;
  /** The previous number, or the length of the string that was extended. */
  from?: number;
  /** A tool had written the previous value. */
  relative?: true;
}

export interface Edit {
  kind: Kind;
  /** The edit applies to an empty container or to a shallow copy, which replaces the previous value. */
  base?: "empty" | "copy";
  class?: { name: string; members: string[]; private?: true };
  /** The edit applies to the holder of a variable that the tool has assigned. */
  assigns?: true;
  /** The edit only leads to another one. */
  isPath?: true;
  /** The digest of a list, or of an assigned variable, before the first change by a tool. Each field has its own. See origins.ts. */
  was?: string;
  fields?: [key: unknown, patch: Patch, was?: string][];
  items?: [index: number, fingerprint: string, patch: Patch][];
  splice?: { at: number; length: number; removed: string[]; added: Patch[] };
}

/** For each container, the keys that tools have written. A list has the key "length". */
const written = new WeakMap<object, Set<unknown>>();

export function wasWritten(container: unknown, key: unknown): boolean {
  return written.get(Object(container))?.has(key) === true;
}

export function writtenKeys(container: unknown): unknown[] {
  return [...written.get(Object(container)) ?? []];
}

export function noteWritten(container: unknown, key: unknown): void {
  written.set(Object(container), (written.get(Object(container)) ?? new Set()).add(key));
}

/** Identifies an item of a list, whose index a parallel tool may have changed. */
export function itemFingerprint(item: Snapshot): string {
  const data = ({ value, items, fields, client }: Snapshot): unknown =>
    items?.map(data) ?? (fields && !client ? [...fields].map(([key, field]) => [key, data(field)]) : isAtom(value) && value);
  return fingerprintOf([data(item)]);
}

export function membersOf(prototype: object): string[] {
  const parent = Object.getPrototypeOf(prototype);
  return parent ? [...Object.getOwnPropertyNames(prototype).filter((name) => name !== "constructor"), ...membersOf(parent)] : [];
}

export function classOf(instance: object): NonNullable<Edit["class"]> {
  const prototype = Object.getPrototypeOf(instance);
  return { name: String(prototype.constructor?.name), members: membersOf(prototype) };
}

/** Returns how many items at the start and at the end of a list are unchanged. */
export function changedRange(old: Snapshot[], now: Snapshot[], isSame: (a: Snapshot, b: Snapshot) => boolean): { head: number; tail: number } {
  const common = Math.min(old.length, now.length);
  let head = 0;
  let tail = 0;
  while (head < common && isSame(old[head], now[head])) head++;
  while (head + tail < common && isSame(old[old.length - 1 - tail], now[now.length - 1 - tail])) tail++;
  return { head, tail };
}

export function isPlain(node: Snapshot): boolean {
  if (sizeOf(node) === undefined) return isAtom(node.value);
  return !isInstance(node.value) && (node.items ?? [...node.fields?.values() ?? []]).every(isPlain);
}

function isComplete(node: Snapshot): boolean {
  if (node.client) return false;
  if (sizeOf(node) === undefined) return isAtom(node.value) || node.up !== undefined;
  return (node.items ?? [...node.fields?.values() ?? []]).every(isComplete);
}

/** Returns an object that stands for a variable, so that an assignment is the edit of a field. */
export function holderOf(value: unknown, isWritten: boolean): { value: unknown } {
  const holder = { value };
  if (isWritten) noteWritten(holder, "value");
  return holder;
}

/** Returns whether the new container may be a changed copy, as in `[...items, item]`. */
export function mayBeCopy(before: Snapshot, after: Snapshot): boolean {
  if (!after.kind || before.kind !== after.kind || isInstance(before.value) || isInstance(after.value)) return false;
  const keys = [...after.fields?.keys() ?? []];
  return [...before.fields?.keys() ?? []].every((key, i) => key === keys[i]);
}

/** In each attempt, the clients that tools have stored, with the paths at which a replay lacks them. */
const storedClients = new WeakMap<Origins, WeakMap<object, string[]>>();

export class Differ {
  /** The paths of the changes that no patch can describe. */
  readonly unsaved = new Set<string>();
  /** Instances that have acquired a connection or a function, and are therefore clients. */
  private readonly clients = new WeakSet<object>();

  /** With `isNamed`, the digest of a list covers its items. Otherwise it covers only the length. */
  constructor(private readonly origins: Origins, private readonly rules: { privateFields?: PrivateFields; isNamed?: boolean }) {}

  /** Assigning a variable in a replay is slow, so it fills a container that started empty, and so has no other use. */
  ofVariable(before: Snapshot, after: Snapshot, name: string, isWritten: boolean): Edit | undefined {
    if (Object.is(before.value, after.value)) {
      if (after.kind) return before.kind && this.between(before, after, name) as Edit | undefined;
      return before.kind || Object.is(before.stamp, after.stamp) ? undefined : this.omit(name);
    }
    const isOwn = before.stamp !== shared && (sizeOf(before) === 0 || wasWritten(before.value, "length"));
    if (isOwn && mayBeCopy(before, after)) {
      noteWritten(after.value, "length");
      this.origins.noteReplacement(after.value);
      return this.edit(before, after, name);
    }
    const patch = this.between(before, after, name);
    return patch && { kind: "object", assigns: true, fields: [["value", "set" in patch ? withOrigin(patch, before.value, isWritten) : patch]] };
  }

  private omit(path: string): undefined {
    this.unsaved.add(path);
    return undefined;
  }

  private omitStored(node: Snapshot, path: string): undefined {
    const stored = storedClients.get(this.origins) ?? new WeakMap<object, string[]>();
    storedClients.set(this.origins, stored);
    for (const { value, client } of this.rules.isNamed ? containersIn([node]) : []) {
      if (client) stored.set(Object(value), [...stored.get(Object(value)) ?? [], path]);
    }
    return this.omit(path);
  }

  /** Compares the saved parts of a client; see clients.ts. */
  private editClient(before: Snapshot, after: Snapshot, path: string): Edit | undefined {
    const absentAt = storedClients.get(this.origins)?.get(Object(after.value)) ?? [];
    if (absentAt.some((outer) => path === outer || path.startsWith(`${outer}.`) || path.startsWith(`${outer}[`))) return undefined;
    const isConnected = before.client?.isConnected || after.client?.isConnected;
    const isSaved = (key: unknown): boolean => {
      const [old, now] = [before.fields?.get(key), after.fields?.get(key)];
      return !isConnected || (old?.kind !== undefined && old.kind === now?.kind && (old.value === now.value || old.items !== undefined));
    };
    const [old, now] = [before, after].map((node) => ({ ...node, fields: new Map([...node.fields ?? []].filter(([key]) => isSaved(key))) }));
    const hasSkipped = sizeOf(old) !== sizeOf(before) || sizeOf(now) !== sizeOf(after);
    if (hasSkipped || before.client?.stamp !== after.client?.stamp) this.omit(path);
    return this.edit(old, now, path);
  }

  private between(before: Snapshot | undefined, after: Snapshot, path: string): Patch | undefined {
    if (before && Object.is(before.value, after.value)) {
      if (before === after || after.stamp === shared) return undefined;
      if (before.client && after.client) return this.editClient(before, after, path);
      if (before.kind && after.kind) return this.edit(before, after, path);
      if (Object.is(before.stamp, after.stamp)) return undefined;
    }
    if (!before?.value && !isComplete(after)) return this.omitStored(after, path); // code that finds the place empty may fill it again
    const base = before?.value === undefined ? { value: [], kind: after.kind } : before;
    if (!after.kind || !mayBeCopy(base, after)) return this.create(after, path);
    this.origins.noteCreated(after.value);
    return { ...this.edit(base, after, path), kind: after.kind, base: "copy" };
  }

  private create(node: Snapshot, path: string): Patch | undefined {
    const { value, kind, up } = node;
    if (up) return { up };
    if (node.client) return this.omitStored(node, path);
    this.origins.noteAllCreated(node);
    if (isPlain(node)) return { set: pack(value) };
    if (!kind || sizeOf(node) === undefined) return this.omit(path);
    const edit: Edit = { ...this.edit({ value: [] }, node, path), kind, base: "empty" };
    if (!isInstance(value)) return edit;
    if (this.clients.has(Object(value))) return undefined;
    return { ...edit, class: { ...classOf(Object(value)), private: this.rules.privateFields?.has(Object(value)) || undefined } };
  }

  private edit(before: Snapshot, after: Snapshot, path: string): Edit | undefined {
    if (after.items) return this.withListOrigin(before, this.editList(before.items ?? [], after, path));
    const fields: NonNullable<Edit["fields"]> = [];
    const first = this.rules.isNamed ? undefined : this.origins.firstSeen(before.value);
    const add = (key: unknown, patch: Patch): void => {
      const origin = this.origins.note(before.value, key, () => before.fields?.get(key));
      const starts = first ? [origin, first.fields?.get(key)] : [origin];
      if (!this.hasOrigins(before)) fields.push([pack(key), patch]);
      else if (before.fields && !isInPlace(patch)) fields.push([pack(key), patch, anyOf(starts.map((start) => digestOf(start, !this.rules.isNamed, patch)))]);
      else if (origin && origin.value === after.fields?.get(key)?.value) fields.push([pack(key), patch, anyOf(starts.map(kindDigestOf))]);
      else fields.push([pack(key), patch]);
    };
    for (const key of before.fields?.keys() ?? []) if (!after.fields?.has(key) && isAtom(key)) add(key, { remove: true });
    for (const [key, field] of after.fields ?? []) {
      const previous = before.fields?.get(key);
      const inner = `${path}.${isAtom(key) ? key : "?"}`;
      const patch = this.between(previous, field, inner);
      const isAcquired = !patch && !Object.is(previous?.value, field.value);
      if (isAcquired && path !== "context" && path !== "toolState" && isInstance(after.value)) this.clients.add(Object(after.value));
      if (!patch) continue;
      if (Object(key) === key) this.omit(inner);
      else add(key, "set" in patch ? withOrigin(patch, previous?.value, wasWritten(before.value, key)) : patch);
      noteWritten(after.value, key);
    }
    if (fields.length === 0) return undefined;
    return this.clients.has(Object(after.value)) ? this.omit(path) : { kind: after.kind as Kind, fields };
  }

  private hasOrigins({ value }: Snapshot): boolean {
    return this.rules.isNamed === true || !this.origins.isReplacement(value);
  }

  private withListOrigin(before: Snapshot, edit: Edit | undefined): Edit | undefined {
    if (!edit || !before.items) return edit;
    const origin = this.origins.note(before.value, listKey, () => before);
    return this.hasOrigins(before) ? { ...edit, was: digestOf(origin, !this.rules.isNamed || !edit.splice) } : edit;
  }

  private editList(old: Snapshot[], { value, kind, items: now = [] }: Snapshot, path: string): Edit | undefined {
    const { head, tail } = changedRange(old, now, (a, b) => Object.is(a.value, b.value));
    const edit: Edit = { kind: kind as Kind };
    for (const [i, item] of old.entries()) {
      if (i >= head && i < old.length - tail) continue;
      const patch = this.between(item, now[i < head ? i : i + now.length - old.length], `${path}[]`);
      if (patch) (edit.items ??= []).push([i, itemFingerprint(item), patch]);
    }
    const removed = old.slice(head, old.length - tail).map(itemFingerprint);
    const added = now.slice(head, now.length - tail).flatMap((item) => this.create(item, `${path}[]`) ?? []);
    if (removed.length + added.length === 0) return edit.items && edit;
    noteWritten(value, "length");
    return { ...edit, splice: { at: head, length: old.length, removed, added } };
  }
}

export function withOrigin(patch: Assignment, previous: unknown, relative: boolean): Assignment {
  const { set } = patch;
  const isSum = typeof set === "number" && Number.isFinite(previous);
  const isExtension = typeof set === "string" && typeof previous === "string" && set.startsWith(previous);
  if (!isSum && !isExtension) return patch;
  return { set, from: isExtension ? previous.length : previous as number, relative: relative || undefined };
}
