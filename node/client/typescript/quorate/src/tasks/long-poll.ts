// Waits for a change in the cluster, through any outage.

import { current } from "../core/current.js";
import type { WaitOptions } from "../core/keyed-types.js";
import { milliseconds, requireKnown } from "../core/options.js";
import { after, Scope } from "../core/timers.js";
import { type Cluster, longPollMs } from "../transport/cluster.js";

const lastReadMs = 1000; // past a wait's timeout, for the last response

/** Polls until `done` or the timeout, and returns the last response. `prefix` returns the route up to its next query parameter.
 * In a handler, it frees the slot, which the awaited task may need. */
export async function longPoll<T>(
  cluster: Cluster, prefix: (last?: T) => string | Promise<string>, done: (response: T) => boolean, options: WaitOptions,
): Promise<T | undefined> {
  requireKnown(options, ["timeout", "signal"]);
  const { timeout, signal } = options;
  const limitMs = timeout === undefined ? Infinity : milliseconds(timeout);
  const until = performance.now() + limitMs;
  const store = current.getStore()?.attempt;
  const attempt = store?.ended.aborted ? undefined : store; // a background job can outlive the handler that started it
  const scope = new Scope(signal, attempt?.stopping);
  const expired = Symbol();
  const cancel = after(limitMs + lastReadMs, () => scope.abort(expired));
  let last: T | undefined;
  if (attempt) attempt.waits++;
  attempt?.slotsChanged();
  try {
    do {
      const waitMs = Math.ceil(Math.min(Math.max(until - performance.now(), 0), longPollMs));
      last = await cluster.call<T>("GET", `${await prefix(last)}wait=${waitMs}ms`, { waitMs, patienceMs: Infinity, signal: scope });
    } while (!done(last) && performance.now() < until);
  } catch (e) {
    if (attempt?.reason()) attempt.watching = true;
    if (e !== expired) throw e;
  } finally {
    if (attempt) attempt.waits--;
    cancel();
    scope.close();
  }
  return last;
}
