// Tells a wait when it takes part in Promise.race or Promise.any.
//
// JavaScript does not tell a promise that it has lost a race, and a loser looks exactly like a member of Promise.all.
// Both functions are therefore wrapped once a handler is declared. Only an entrant is treated differently.
// They cannot be wrapped later: `Promise.race([t.signal("go")])` reads the function before the wait exists, and a module
// may keep a reference to it before any handler runs.

import { current } from "../core/current.js";

export const enterRace = Symbol("enterRace");

export interface Entrant {
  /** Returns the promise that takes its place in the race, and a function to call when the race is decided. */
  [enterRace](): [promise: PromiseLike<unknown>, leave: () => void];
}

/** The native promises that follow from a signal's wait, each with a function to call if it takes part in a race. */
export const raceObservers = new WeakMap<object, () => void>();

const arrowHead = /^(?:async\s*)?(?:[\w$]+|\([^()=]*\))\s*=>[\s(]*/;
const comparison = /[=!]==?/g;
const untaggedTemplate = /(?<=^|[:,[?]\s*)`([^`]*)`/g;
const mayAct = /[(=`]|\+\+|--|\b(?:await|delete|new|throw)\b/;

/** Returns whether a callback only prepares a value for its race, as `(reply) => ({ reply })` does: it is an arrow
 * function that calls and assigns nothing. Its result cannot show that, and after its call it is too late. */
export function isLabel(callback: object): boolean {
  const source = Function.prototype.toString.call(callback);
  return arrowHead.test(source) && !mayAct.test(source.replace(arrowHead, "").replace(comparison, " ").replace(untaggedTemplate, " $1 "));
}

let isObserving = false;

export function observeRaces(): void {
  if (isObserving) return;
  isObserving = true;
  for (const name of ["race", "any"] as const) Reflect.set(Promise, name, new Proxy(Promise[name], { apply: race })); // no effect with frozen intrinsics
}

function race(original: (values: Iterable<unknown>) => Promise<unknown>, self: unknown, [values]: [Iterable<unknown>]): Promise<unknown> {
  if (!current.getStore()?.attempt.journal?.signalQueues) return original.call(self, values);
  const leaves: (() => void)[] = [];
  const result = original.call(self, replaceEntrants(values, leaves));
  const decided = (): void => leaves.forEach((leave) => leave());
  if (leaves.length > 0) result.then(decided, decided);
  return result;
}

function* replaceEntrants(values: Iterable<unknown>, leaves: (() => void)[]): Generator<unknown> {
  for (const value of values) {
    raceObservers.get(value as object)?.();
    const [promise, leave] = enterRace in Object(value) ? (value as Entrant)[enterRace]() : [value];
    if (leave) leaves.push(leave);
    yield promise;
  }
}
