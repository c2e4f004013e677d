// Tells the objects of a task from those that the tasks of a process share, such as a cache or a pool.
//
// An object is shared if it existed before its handler first ran, or if the tools of two tasks have reached it.
//
// The inspector must not open for a handler that passes toolState, so a handler's first task is usually running when its
// surroundings are read. The places to which its code may have written then say nothing about an object's age.

import type { Attempt } from "../attempt.js";
import { now } from "./origins.js";
import { namesIn, type Scope, scopesOf, sourceOf } from "./reflection.js";
import { entriesOf, maxValues } from "./snapshot.js";

const maxFunctions = 32; // that are followed from one handler
/** Follows a variable and its members: an optional index, and then a call or an assignment. */
const writeSuffix = String.raw`(\[.*?\])?\s*(?:(\()|[?|&]{0,2}=(?![=>]))`;
const readingMethods = ["get", "has", "at", "find", "filter", "map", "includes", "slice", "keys", "values", "entries"];

const shared = new WeakSet<object>();
/** For each handler, the functions whose variables must be read again, each with those that it may initialize later. */
const factories = new WeakMap<object, Map<object, string[]>>();
const origins = new WeakMap<object, { task: string; seenAt: number }>();

/** Returns when a tool of the task first reached the object, or -1 if it is shared. */
export function seenAt({ lease }: Attempt, object: object): number {
  const origin = origins.get(object) ?? { task: lease.task_id, seenAt: now() };
  origins.set(object, origin);
  if (origin.task !== lease.task_id) shared.add(object);
  return shared.has(object) ? -1 : origin.seenAt;
}

export function isShared(value: unknown): boolean {
  return shared.has(Object(value));
}

/** It enters a container once, so an object that a running task has since put there remains that task's. */
function share(values: unknown[], writes = new Writes()): void {
  for (const value of values) {
    if (Object(value) !== value || isShared(value)) continue;
    shared.add(Object(value));
    for (const [key, member] of values.length < maxValues ? entriesOf(value) : []) {
      if (!writes.mayReach(value, key) && values.push(member) >= maxValues) break;
    }
  }
}

/** The places outside a running handler in which it may have stored its own objects. */
class Writes {
  /** For each container, the assigned keys. The key `undefined` stands for all. */
  private readonly keys = new Map<unknown, Set<unknown>>();

  mayReach(container: unknown, key: unknown): boolean {
    const keys = this.keys.get(container);
    return keys !== undefined && (keys.has(undefined) || keys.has(key));
  }

  /** Notes the writes through a variable. Returns whether the source assigns the variable itself. */
  scan(source: string, name: string, value: unknown): boolean {
    let isAssigned = false;
    const uses = new RegExp(`(?<![\\w$.])${name.replaceAll("$", "\\$")}((?:\\??\\.[\\w$]+)*)${writeSuffix}`, "g");
    for (const [, members, index, call] of source.matchAll(uses)) {
      const path = members.split(/\??\./).slice(1);
      const key = index ? undefined : path.pop();
      const container = path.reduce((outer, member) => Object.getOwnPropertyDescriptor(Object(outer), member)?.value, value);
      if (!members && !index) isAssigned ||= !call;
      else if (!call) this.add(container, key);
      else if (!readingMethods.includes(key ?? "")) this.add(container, undefined);
    }
    return isAssigned;
  }

  private add(container: unknown, key: unknown): void {
    this.keys.set(container, (this.keys.get(container) ?? new Set()).add(key));
  }
}

export function isNoted(handler: object): boolean {
  return factories.has(handler);
}

export function noteProcessState(handler: object, isRunning: boolean): void {
  if (factories.has(handler)) return;
  const writes = new Writes();
  const assigned = new Set<unknown>();
  const found = new Map<object, string[]>();
  const functions = new Set([handler]);
  const values: unknown[] = [];
  factories.set(handler, found);
  for (const closure of functions) {
    const scopes = scopesOf(closure);
    const source = sourceOf(closure);
    const isGetter = closure !== handler && Object(closure).length === 0; // it cannot be given a task's object
    const lazy: string[] = [];
    for (const name of namesIn(closure)) {
      const scope = scopes.find(({ variables }) => variables.has(name));
      const value = scope?.variables.get(name);
      const isAssigned = isRunning && scope !== undefined && writes.scan(source, name, value);
      if (scope && isGetter && (!value || isAssigned)) lazy.push(name);
      if (isAssigned) assigned.add(value);
      values.push(value);
      const methods = source.split(`${name}.`).slice(1).map((rest) => Object.getOwnPropertyDescriptor(Object(value), rest.split(/[^\w$]/, 1)[0])?.value);
      for (const each of [value, ...methods]) if (typeof each === "function" && functions.size < maxFunctions) functions.add(each);
    }
    if (closure !== handler && (lazy.length > 0 || scopes.some(({ topLevel }) => !topLevel))) found.set(closure, lazy);
  }
  share(values.filter((value) => !assigned.has(value)), writes);
}

/** Returns the scopes of the functions that the handler calls, and shares the singletons that they have created. */
export function factoryScopes(handler: object): Scope[] {
  return [...factories.get(handler) ?? []].flatMap(([closure, lazy]) => {
    const scopes = scopesOf(closure);
    share(lazy.map((name) => scopes.find(({ variables }) => variables.has(name))?.variables.get(name)));
    return scopes.filter(({ topLevel }) => !topLevel);
  });
}
