// Describes a change of a toolState that shares or moves an object, edits a shared one, or reorders keys.
//
// A patch is a tree, so it saves such an object as a copy. The change therefore also has a graph, which numbers the objects
// and edits each of them once. A replay prefers the graph (relink.ts), and an older SDK knows only the patch.
// A change that its patch describes exactly has no graph, and neither has one that stores a function or changes a client.

import { pack } from "../../core/framework-values.js";
import { isAtom, isInstance, type Kind } from "../../core/shapes.js";
import { changedRange, classOf, type Edit, isPlain, itemFingerprint, mayBeCopy, type Patch, wasWritten, withOrigin, writtenKeys } from "./diff.js";
import { movedKeys, type Snapshot } from "./snapshot.js";

/** Graphs are stored in steps, so their format is frozen. An object's number is its index, and it refers only to earlier ones. */
export interface Graph {
  objects: (State | Member | Created)[];
  /** Each is the edit of one container's own members, among which `{ ref }` is an object. */
  edits: [object: number, edit: Edit][];
}

interface State {
  state: string;
}

/** An object that existed before the change. */
export interface Member {
  in: number;
  key: unknown;
  /** Finds an item whose index a parallel tool has changed. */
  fingerprint?: string;
  /** The same without the keys that tools have written, because an interrupted tool has yet to write them again. */
  unwritten?: { except: unknown[]; fingerprint: string };
  /** The change stores the object, so one of the fingerprints must match. */
  exact?: true;
}

type Created = { kind: Kind; copies?: number } | { set: unknown };

/** A container before and after the change, and the keys that lead to it from a state. */
export interface Root {
  state: string;
  keys: unknown[];
  before: Snapshot;
  after: Snapshot;
}

interface Occurrence {
  node: Snapshot;
  /** The first place of the object, unless it is a root. */
  parent?: Occurrence;
  key?: unknown;
  count: number;
}

class UndescribedError extends Error {}

const isObject = (value: unknown): boolean => Object(value) === value;
const isSame = (a: Snapshot | undefined, b: Snapshot): boolean =>
  a !== undefined && Object.is(a.value, b.value) && (!isAtom(b.value) || Object.is(a.stamp, b.stamp));

/** Returns the objects by identity. The search is breadth-first, so it reaches none through a cycle. */
function occurrencesIn(roots: Snapshot[]): Map<unknown, Occurrence> {
  const found = new Map<unknown, Occurrence>(roots.map((node) => [node.value, { node, count: 1 }]));
  for (const parent of found.values()) {
    const { flat, items, fields } = parent.node;
    for (const [key, node] of flat ? [] : items?.entries() ?? fields ?? []) {
      if (!isObject(node.value) || isObject(key)) continue;
      const known = found.get(node.value);
      if (known) known.count++;
      else found.set(node.value, { node, parent, key, count: 1 });
    }
  }
  return found;
}

/** For a list, no item counts. */
export function fingerprintWithout({ value, items, fields }: Snapshot, keys: Set<unknown>): string {
  return itemFingerprint({ value, items: items && [], fields: fields && new Map([...fields].filter(([key]) => !keys.has(key))) });
}

/** It must be called before the patch is made, which notes the change's writes. */
export function graphOf(roots: Root[]): Graph | undefined {
  try {
    return new GraphWriter(roots).write();
  } catch (e) {
    if (e instanceof UndescribedError) return undefined;
    throw e;
  }
}

class GraphWriter {
  private readonly graph: Graph = { objects: [], edits: [] };
  private readonly before: Map<unknown, Occurrence>;
  private readonly after: Map<unknown, Occurrence>;
  private readonly numbers = new Map<unknown, number>();
  /** The old objects that the change has put somewhere. */
  private readonly stored = new Set<Occurrence>();
  private isNeeded = false;

  constructor(private readonly roots: Root[]) {
    this.before = occurrencesIn(roots.map(({ before }) => before));
    this.after = occurrencesIn(roots.map(({ after }) => after));
  }

  write(): Graph | undefined {
    for (const [value, old] of this.before) {
      const now = this.after.get(value)?.node;
      const edit = now?.kind && old.node.kind && now !== old.node ? this.edit(old.node, now) : undefined;
      if (edit && now?.client) throw new UndescribedError();
      if (edit) this.graph.edits.push([this.numberOfOld(old), edit]);
    }
    if (!this.isNeeded) return undefined;
    for (const [value, number] of this.numbers) this.identify(this.before.get(value), this.graph.objects[number]);
    return this.graph;
  }

  private identify(old: Occurrence | undefined, object: Graph["objects"][number]): void {
    if (!old?.parent || !("in" in object)) return;
    if (this.stored.has(old)) object.exact = true;
    if (!object.exact && !old.parent.node.items) return;
    object.fingerprint = itemFingerprint(old.node);
    const except = writtenKeys(old.node.value).filter((key) => !isObject(key));
    if (except.length > 0) object.unwritten = { except: except.map((key) => pack(key)), fingerprint: fingerprintWithout(old.node, new Set(except)) };
  }

  private add(object: Graph["objects"][number]): number {
    return this.graph.objects.push(object) - 1;
  }

  private numberOfOld({ node: { value }, parent, key, count }: Occurrence): number {
    this.isNeeded ||= count > 1; // a patch looks for a list's item by its content, which may have changed on another path
    const number = this.numbers.get(value) ?? (parent ? this.add({ in: this.numberOfOld(parent), key: pack(key) }) : this.addRoot(value));
    this.numbers.set(value, number);
    return number;
  }

  private addRoot(value: unknown): number {
    const { state, keys } = this.roots.find(({ before }) => before.value === value) as Root;
    return keys.reduce((outer: number, key) => this.add({ in: outer, key: pack(key) }), this.add({ state }));
  }

  /** Returns the occurrence of an object that the change has not created. A changed date counts as a new one. */
  private oldOf(node: Snapshot): Occurrence | undefined {
    const old = this.before.get(node.value);
    return isSame(old?.node, node) ? old : undefined;
  }

  private isUnshared(node: Snapshot): boolean {
    if (!isObject(node.value)) return true;
    if (this.oldOf(node) || (this.after.get(node.value)?.count ?? 1) > 1) return false;
    return (node.items ?? [...node.fields?.values() ?? []]).every((member) => this.isUnshared(member));
  }

  /** `replaced` is the value that was in its place. */
  private patchOf(member: Snapshot, replaced?: Snapshot): Patch {
    const old = this.oldOf(member);
    if (old) {
      this.isNeeded = true;
      this.stored.add(old);
      return { ref: this.numberOfOld(old) };
    }
    const { node = member, count = 1 } = this.after.get(member.value) ?? {};
    this.isNeeded ||= count > 1;
    const original = this.before.get(replaced?.value);
    const isCopy = original !== undefined && mayBeCopy(original.node, node);
    if (!isCopy && this.isUnshared(node) && isPlain(node)) return { set: pack(node.value) };
    return { ref: this.numbers.get(node) ?? this.create(node, isCopy ? original : undefined) };
  }

  private create(node: Snapshot, original?: Occurrence): number {
    const { value, kind, client } = node;
    if (client || !(kind || isAtom(value))) throw new UndescribedError();
    const number = this.add(kind ? { kind, copies: original && this.numberOfOld(original) } : { set: pack(value) });
    this.numbers.set(node, number);
    if (!kind) return number;
    this.isNeeded ||= this.after.has(original?.node.value); // a patch might copy the original after its own edit
    const edit = this.edit(original?.node ?? { value: undefined }, node);
    if (edit || isInstance(value)) this.graph.edits.push([number, { ...edit, kind, class: isInstance(value) ? classOf(Object(value)) : undefined }]);
    return number;
  }

  private edit(before: Snapshot, after: Snapshot): Edit | undefined {
    const kind = after.kind as Kind;
    if (after.items) {
      const old = before.items ?? [];
      const { head, tail } = changedRange(old, after.items, isSame);
      const removed = old.slice(head, old.length - tail).map(itemFingerprint);
      const added = after.items.slice(head, after.items.length - tail).map((item) => this.patchOf(item));
      return removed.length + added.length > 0 ? { kind, was: "", splice: { at: head, length: old.length, removed, added } } : undefined;
    }
    const fields: NonNullable<Edit["fields"]> = [];
    const add = (key: unknown, patch: Patch): void => {
      if (isObject(key)) throw new UndescribedError();
      fields.push([pack(key), patch]);
    };
    const moved = movedKeys(before, after);
    this.isNeeded ||= moved.size > 0;
    for (const key of before.fields?.keys() ?? []) if (!after.fields?.has(key) || moved.has(key)) add(key, { remove: true });
    for (const [key, field] of after.fields ?? []) {
      const previous = moved.has(key) ? undefined : before.fields?.get(key);
      if (isSame(previous, field)) continue;
      const patch = this.patchOf(field, previous);
      add(key, "set" in patch ? withOrigin(patch, previous?.value, wasWritten(before.value, key)) : patch);
    }
    return fields.length > 0 ? { kind, fields } : undefined;
  }
}
