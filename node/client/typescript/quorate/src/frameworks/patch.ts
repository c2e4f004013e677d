// Applies a tool's saved changes in place, so that every reference to the data sees them.
//
// The data usually is as the tool found it. It differs if a parallel tool was interrupted and has yet to repeat its own
// changes. An appended item is then still appended, and a sum still grows by the same amount.

import { type Assignment, type Edit, itemFingerprint, noteWritten, type Patch, wasWritten } from "./diff.js";
import { privateFieldsOf, scopesOf, setPrivateField } from "./reflection.js";
import { hasPrivateFields, isInstance, type Kind, kindOf, snapshotOf } from "./snapshot.js";
import { unpack } from "./values.js";

export interface Surroundings {
  /** Returns whether the container is shared, or has outlived an earlier run and so has the changes already. */
  isRetained(container: object): boolean;
  /** Returns the values among which a class may be found. */
  visible(): unknown[];
  warn(problem: string): void;
  /** Fails the task, and returns the error to throw. */
  fail(problem: string): Error;
}

const fingerprint = (item: unknown): string => itemFingerprint(snapshotOf(item));

function copyOf(kind: Kind, original?: unknown): object {
  const items = (kindOf(original) === kind ? original : []) as [];
  if (kind === "array") return [...items];
  if (kind === "set") return new Set(items);
  return kind === "map" ? new Map(items) : { ...items };
}

/** Applies the patches of one change. */
export class Patcher {
  /** A container with two paths has its edit in both. */
  private readonly edited = new Set<unknown>();

  constructor(private readonly surroundings: Surroundings) {}

  /** Returns the new value. `path` has the enclosing containers. */
  apply(value: unknown, patch: Patch, path: object[] = []): unknown {
    if ("remove" in patch) return undefined;
    if ("set" in patch) return unpack(patch.set);
    if ("up" in patch) return path.at(-patch.up);
    const isNew = patch.base !== undefined || value === undefined || value === null;
    const target = isNew ? copyOf(patch.kind, patch.base === "copy" ? value : undefined) : value as object;
    if (kindOf(target) !== patch.kind) throw this.surroundings.fail(`its changes belong to a value of type ${patch.kind}; give the changed code a new target`);
    if ((this.edited.has(target) && !patch.isPath) || this.surroundings.isRetained(target)) return target;
    if (!patch.isPath) this.edited.add(target);
    if (patch.base === "copy" && wasWritten(value, "length")) noteWritten(target, "length");
    const inner = [...path, target];
    for (const [key, field] of patch.fields ?? []) this.editField(target, unpack(key), field, inner);
    if (patch.items || patch.splice) this.editList(target as unknown[] | Set<unknown>, patch, inner);
    return patch.class ? Object.setPrototypeOf(target, this.prototypeOf(patch.class, [value, ...path])) : target;
  }

  private editField(target: object, key: unknown, patch: Patch, path: object[]): void {
    const name = key as string;
    if ("remove" in patch) return void (target instanceof Map ? target.delete(key) : Reflect.deleteProperty(target, name));
    const isPrivate = !(target instanceof Map) && name.startsWith("#") && hasPrivateFields(target);
    const holder = isPrivate ? privateFieldsOf(target) : target;
    const old: unknown = holder instanceof Map ? holder.get(name) : Object.getOwnPropertyDescriptor(target, name)?.value;
    if (!old && "class" in patch && patch.class && !this.findPrototype(patch.class, path)) { // the code may create it on demand
      return this.surroundings.warn(`has stored an instance of ${patch.class.name}, which a replay cannot create again; if the handler needs it, store plain data instead`);
    }
    const value = "set" in patch ? assign(old, patch, wasWritten(target, key)) : this.apply(old, patch, path);
    if (Object.is(value, old) && old !== undefined) return;
    noteWritten(target, key);
    if (target instanceof Map) return void target.set(key, value);
    const descriptor = Object.hasOwn(target, name) ? { value } : { value, enumerable: true, writable: true, configurable: true };
    const isSet = isPrivate ? setPrivateField(target, name, value) : Reflect.defineProperty(target, name, descriptor);
    if (!isSet) throw this.surroundings.fail(`the field "${name}" cannot be assigned; make it public and writable`);
  }

  private editList(target: unknown[] | Set<unknown>, { items = [], splice }: Edit, path: object[]): void {
    let list = [...target];
    const indexes = items.map(([index, wanted]) => locate(list, index, wanted));
    for (const [i, [index, , patch]] of items.entries()) {
      const at = indexes[i] < 0 ? index : indexes[i];
      if (at >= list.length) throw this.surroundings.fail("it has changed an item that the list no longer has; load the list in a step, and let a tool add items only after its waits");
      list[at] = this.apply(list[at], patch, path);
    }
    if (splice) {
      const added = splice.added.map((patch) => this.apply(undefined, patch, path));
      // The handler may load the list from a store to which the tool has written too.
      const isReloaded = list.length !== splice.length && !wasWritten(target, "length");
      const hasItems = isReloaded && added.length > 0 && added.every((item, i) => fingerprint(item) === fingerprint(list[splice.at + i]));
      if (!hasItems) {
        list = spliced(list, splice, added);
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

  private findPrototype(wanted: NonNullable<Edit["class"]>, neighbours: unknown[]): object | undefined {
    const find = (values: unknown[]): object | undefined => Object(values.find((each) => typeof each === "function" && each.name === wanted.name)).prototype;
    const classes = neighbours.filter((each) => each && isInstance(each)).map((each) => Object(each).constructor);
    const aroundClasses = (): unknown[] => classes.flatMap(scopesOf).flatMap(({ variables }) => [...variables.values()]);
    return wanted.private ? undefined : find([...classes, ...this.surroundings.visible()]) ?? find(aroundClasses());
  }

  /** Without its class, an instance keeps its fields, and the use of a method or a getter fails the task. */
  private prototypeOf(wanted: NonNullable<Edit["class"]>, neighbours: unknown[]): object {
    const get = (): never => {
      throw this.surroundings.fail(`it has stored an instance of ${wanted.name}, which cannot be created again; store plain data instead`);
    };
    return this.findPrototype(wanted, neighbours) ?? Object.create(Object.prototype, Object.fromEntries(wanted.members.map((name) => [name, { get }])));
  }
}

function assign(old: unknown, { set, from, relative }: Assignment, isWritten: boolean): unknown {
  if (from === undefined || old === from || !(relative || isWritten)) return unpack(set);
  if (typeof old === "number" && typeof set === "number") return old + (set - from);
  return typeof old === "string" && typeof set === "string" && from > 0 ? old + set.slice(from) : set;
}

/** Returns the index of the item, which is probably `index`, or -1. */
function locate(list: unknown[], index: number, wanted: string): number {
  return index < list.length && fingerprint(list[index]) === wanted ? index : list.findIndex((item) => fingerprint(item) === wanted);
}

function spliced(list: unknown[], { at, length, removed }: NonNullable<Edit["splice"]>, added: unknown[]): unknown[] {
  if (list.length === length) return [...list.slice(0, at), ...added, ...list.slice(at + removed.length)];
  for (const wanted of removed) {
    const index = locate(list, at, wanted);
    if (index >= 0) list.splice(index, 1);
  }
  const index = at + removed.length === length ? list.length : at;
  return [...list.slice(0, index), ...added, ...list.slice(index)];
}
