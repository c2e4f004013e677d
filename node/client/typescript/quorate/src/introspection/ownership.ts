// Tells the objects of a task from those that the tasks of a process share, such as a cache or a pool.
//
// An object is shared if it existed before its handler first ran, or if the tools of two tasks have reached it.
// Its age must be read before that run: afterwards, `registry.cart = cart` and `cart = registry.cart` leave the same data.

import { entriesOf, maxValues } from "../core/shapes.js";
import type { Attempt } from "../tasks/attempt.js";
import { namesIn, type Scope, scopesOf, sourceOf } from "./reflection.js";

const maxFunctions = 32; // that are followed from one handler

const shared = new WeakSet<object>();
/** For each handler, the functions whose variables must be read again, each with those that it may initialize later. */
const factories = new WeakMap<object, Map<object, string[]>>();
const origins = new WeakMap<object, { task: string; seenAt: number }>();

/** Returns when a tool of the task first reached the object, or -1 if it is shared. */
export function seenAt({ lease }: Attempt, object: object, now: number): number {
  const origin = origins.get(object) ?? { task: lease.task_id, seenAt: now };
  origins.set(object, origin);
  if (origin.task !== lease.task_id) shared.add(object);
  return shared.has(object) ? -1 : origin.seenAt;
}

export function isShared(value: unknown): boolean {
  return shared.has(Object(value));
}

/** It enters a container once, so an object that a running task has since put there remains that task's. */
function share(values: unknown[]): void {
  for (const value of values) {
    if (Object(value) !== value || isShared(value)) continue;
    shared.add(Object(value));
    for (const [, member] of values.length < maxValues ? entriesOf(value) : []) if (values.push(member) >= maxValues) break;
  }
}

export function noteProcessState(handler: object): void {
  if (factories.has(handler)) return;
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
      if (scope && isGetter && !value) lazy.push(name);
      values.push(value);
      const methods = source.split(`${name}.`).slice(1).map((rest) => Object.getOwnPropertyDescriptor(Object(value), rest.split(/[^\w$]/, 1)[0])?.value);
      for (const each of [value, ...methods]) if (typeof each === "function" && functions.size < maxFunctions) functions.add(each);
    }
    if (closure !== handler && (lazy.length > 0 || scopes.some(({ topLevel }) => !topLevel))) found.set(closure, lazy);
  }
  share(values);
}

/** Returns the scopes of the functions that the handler calls, and shares the singletons that they have created. */
export function factoryScopes(handler: object): Scope[] {
  return [...factories.get(handler) ?? []].flatMap(([closure, lazy]) => {
    const scopes = scopesOf(closure);
    share(lazy.map((name) => scopes.find(({ variables }) => variables.has(name))?.variables.get(name)));
    return scopes.filter(({ topLevel }) => !topLevel);
  });
}
