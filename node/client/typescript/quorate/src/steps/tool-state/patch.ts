// Applies a tool's saved changes in place, so that every reference to the data sees them.
//
// The data usually is as the tool found it. It differs if a parallel tool was interrupted and has yet to repeat its own
// changes. An appended item is then still appended, and a sum still grows by the same amount.

import { unpack } from "../../core/framework-values.js";
import { type Kind, kindOf } from "../../core/shapes.js";
import { type Assignment, type Edit, itemFingerprint, noteWritten, type Patch, wasWritten } from "./diff.js";
import { type Expected, listKey, type Origins } from "./origins.js";
import { type PrivateFields, type Snapshot, snapshotOf } from "./snapshot.js";

type Fingerprint = (item: unknown) => string;
export type WantedClass = NonNullable<Edit["class"]>;

/** The patchers of one change share this. */
export interface Restoration {
  origins: Origins;
  /** The data as the replay found it when it reached the tool. */
  atCall: Snapshot[];
  /** The containers that the change has edited. One with two paths has its edit in both. */
  edited: Set<unknown>;
}

export interface Surroundings extends Restoration {
  privateFields?: PrivateFields;
  isNamed?: boolean;
  /** Those of the graph whose edits are applied. Their origins are already checked. */
  objects?: unknown[];
  /** Returns whether the container is shared, or has outlived an earlier run and so has the changes already. */
  isRetained(container: object): boolean;
  /** Returns the prototype of the class. `neighbours` are the objects around the instance. */
  findPrototype(wanted: WantedClass, neighbours: unknown[]): object | undefined;
  /** Reports a field that differs from the first run. If it returns, the field keeps its value. */
  onReloaded(field: string): void;
  warn(problem: string): void;
  /** Fails the task, and returns the error to throw. */
  fail(problem: string): Error;
}

export function copyOf(kind: Kind, original?: unknown): object {
  const items = (kindOf(original) === kind ? original : []) as [];
  if (kind === "array") return [...items];
  if (kind === "set") return new Set(items);
  return kind === "map" ? new Map(items) : { ...items };
}

/** Applies the patches of one change. */
export class Patcher {
  constructor(private readonly surroundings: Surroundings) {}

  /** Returns the new value. `label` names it in messages, and `path` has the enclosing containers. */
  apply(value: unknown, patch: Patch, label: string, path: object[] = []): unknown {
    const { edited, origins } = this.surroundings;
    if ("remove" in patch) return undefined;
    if ("set" in patch) return this.created(unpack(patch.set));
    if ("up" in patch) return path.at(-patch.up);
    if ("ref" in patch) return this.surroundings.objects?.[patch.ref];
    const isNew = patch.base !== undefined || value === undefined || value === null;
    const target = isNew ? copyOf(patch.kind, patch.base === "copy" ? value : undefined) : value as object;
    if (isNew) origins.noteCreated(target);
    if (kindOf(target) !== patch.kind) throw this.surroundings.fail(`its changes belong to a value of type ${patch.kind}; give the changed code a new target`);
    if ((edited.has(target) && !patch.isPath) || this.surroundings.isRetained(target)) return target;
    if (!patch.isPath) edited.add(target);
    if (patch.base === "copy" && wasWritten(value, "length")) noteWritten(target, "length");
    const inner = [...path, target];
    for (const field of patch.fields ?? []) this.editField(target, field, label, inner);
    if (patch.items || patch.splice) this.editList(target as unknown[] | Set<unknown>, patch, label, inner);
    return patch.class ? Object.setPrototypeOf(target, this.prototypeOf(patch.class, [value, ...path])) : target;
  }

  private snapshotOf(value: unknown): Snapshot {
    const { privateFields, isNamed } = this.surroundings;
    return snapshotOf(value, { privateFields, isNamed });
  }

  private readonly fingerprint = (item: unknown): string => itemFingerprint(this.snapshotOf(item));

  private created(value: unknown): unknown {
    if (kindOf(value)) this.surroundings.origins.noteAllCreated(this.snapshotOf(value));
    return value;
  }

  /** Returns whether the field began as it did in the first run. */
  private isOriginal(container: object, key: unknown, value: unknown, expected: Expected, label: string): boolean {
    const { origins, atCall, onReloaded, objects } = this.surroundings;
    if (objects) return true;
    const isOriginal = origins.check(container, key, () => this.snapshotOf(value), expected, atCall);
    if (!isOriginal) onReloaded(label);
    return isOriginal;
  }

  private editField(target: object, [packed, patch, was]: NonNullable<Edit["fields"]>[number], outer: string, path: object[]): void {
    const { privateFields, isNamed } = this.surroundings;
    const key = unpack(packed);
    const name = key as string;
    const label = `${outer}.${name}`;
    const isPrivate = !(target instanceof Map) && name.startsWith("#") && privateFields?.has(target);
    const holder = isPrivate ? privateFields?.read(target) : target;
    const old: unknown = holder instanceof Map ? holder.get(name) : Object.getOwnPropertyDescriptor(target, name)?.value;
    if (!this.isOriginal(target, key, old, { was, patch }, label)) return;
    if ("remove" in patch) return void (target instanceof Map ? target.delete(key) : Reflect.deleteProperty(target, name));
    if (!isNamed && !old && "class" in patch && patch.class && !this.surroundings.findPrototype(patch.class, path)) { // the code may create it on demand
      return this.surroundings.warn(`has stored an instance of ${patch.class.name}, which a replay cannot create again; if the handler needs it, store plain data instead`);
    }
    const value = "set" in patch ? this.created(assign(old, patch, wasWritten(target, key))) : this.apply(old, patch, label, path);
    if (Object.is(value, old) && old !== undefined) return;
    noteWritten(target, key);
    if (target instanceof Map) return void target.set(key, value);
    const descriptor = Object.hasOwn(target, name) ? { value } : { value, enumerable: true, writable: true, configurable: true };
    const isSet = isPrivate ? privateFields?.write(target, name, value) : Reflect.defineProperty(target, name, descriptor);
    if (!isSet) throw this.surroundings.fail(`the field "${name}" cannot be assigned; make it public and writable`);
  }

  private editList(target: unknown[] | Set<unknown>, { items = [], splice, was }: Edit, label: string, path: object[]): void {
    if (!this.isOriginal(target, listKey, target, { was }, label)) return;
    const { fingerprint } = this;
    let list = [...target];
    const indexes = items.map(([index, wanted]) => locate(list, index, wanted, fingerprint));
    for (const [i, [index, , patch]] of items.entries()) {
      const at = indexes[i] < 0 ? index : indexes[i];
      if (at >= list.length) throw this.surroundings.fail("it has changed an item that the list no longer has; load the list in a step, and let a tool add items only after its waits");
      list[at] = this.apply(list[at], patch, `${label}[${at}]`, path);
    }
    if (splice) {
      const added = splice.added.map((patch) => this.apply(undefined, patch, `${label}[]`, path));
      // Steps of older SDKs have no digest, so only its items show that the handler has loaded the list again.
      const isReloaded = was === undefined && list.length !== splice.length && !wasWritten(target, "length");
      const hasItems = isReloaded && added.length > 0 && added.every((item, i) => fingerprint(item) === fingerprint(list[splice.at + i]));
      if (!hasItems) {
        list = spliced(list, splice, added, fingerprint);
        noteWritten(target, "length");
      }
    }
    if (Array.isArray(target)) {
      for (const [i, item] of list.entries()) if (target[i] !== item) target[i] = item;
      if (target.length !== list.length) target.length = list.length;
    } else {
      target.clear();
      for (const item of list) target.add(item);
    }
  }

  /** Without its class, an instance keeps its fields, and the use of a method or a getter fails the task. */
  private prototypeOf(wanted: WantedClass, neighbours: unknown[]): object {
    const get = (): never => {
      const remedy = this.surroundings.isNamed ? `add the class to the state, as in toolState: { cart, ${wanted.name} }, or store plain data` : "store plain data instead";
      throw this.surroundings.fail(`it has stored an instance of ${wanted.name}, which cannot be created again; ${remedy}`);
    };
    return this.surroundings.findPrototype(wanted, neighbours) ?? Object.create(Object.prototype, Object.fromEntries(wanted.members.map((name) => [name, { get }])));
  }
}

function assign(old: unknown, { set, from, relative }: Assignment, isWritten: boolean): unknown {
  if (from === undefined || old === from || !(relative || isWritten)) return unpack(set);
  if (typeof old === "number" && typeof set === "number") return old + (set - from);
  return typeof old === "string" && typeof set === "string" && from > 0 ? old + set.slice(from) : set;
}

/** Returns the index of the item, which is probably `index`, or -1. */
export function locate<T>(list: T[], index: number, wanted: string, fingerprint: (item: T) => string): number {
  return index < list.length && fingerprint(list[index]) === wanted ? index : list.findIndex((item) => fingerprint(item) === wanted);
}

function spliced(list: unknown[], { at, length, removed }: NonNullable<Edit["splice"]>, added: unknown[], fingerprint: Fingerprint): unknown[] {
  if (list.length === length) return [...list.slice(0, at), ...added, ...list.slice(at + removed.length)];
  for (const wanted of removed) {
    const index = locate(list, at, wanted, fingerprint);
    if (index >= 0) list.splice(index, 1);
  }
  const index = at + removed.length === length ? list.length : at;
  return [...list.slice(0, index), ...added, ...list.slice(index)];
}
