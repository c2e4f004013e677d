// Tells a wait when it takes part in Promise.race or Promise.any.
//
// JavaScript does not tell a promise that it has lost a race, and a loser looks exactly like a member of Promise.all.
// Both functions are therefore wrapped once a handler is declared. Only an entrant is treated differently.

import { current } from "./current.js";

export const enterRace = Symbol("enterRace");

export interface Entrant {
  /** Returns the promise that takes its place in the race, and a function to call when the race is decided. */
  [enterRace](): [promise: PromiseLike<unknown>, leave: () => void];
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
    const [promise, leave] = enterRace in Object(value) ? (value as Entrant)[enterRace]() : [value];
    if (leave) leaves.push(leave);
    yield promise;
  }
}
