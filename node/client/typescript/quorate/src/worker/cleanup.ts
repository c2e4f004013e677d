// Releases the resources of a handler's run.
//
// JavaScript cannot run a pending function's `finally` without also running its `catch`, which would take a wait for a
// failure. A suspension therefore runs neither, and a handler registers its cleanup with t.defer.

import { current } from "../core/current.js";
import { describe } from "../core/error-text.js";
import { PermanentError } from "../core/errors.js";
import { typeName } from "../core/options.js";
import { Scope, settles } from "../core/timers.js";
import { Frame } from "../steps/frame.js";
import type { Attempt } from "../tasks/attempt.js";

export const cleanupMs = 10_000; // the longest that one function delays the others and the attempt's outcome

export function defer(attempt: Attempt, cleanup: () => unknown): void {
  if (typeof cleanup !== "function") throw new PermanentError(`t.defer: pass a function, such as () => client.close(), not a value of type ${typeName(cleanup)}`);
  (attempt.cleanups ??= []).push(cleanup);
  if (attempt.isCleanedUp) void cleanUp(attempt); // a concurrent branch has opened the resource after the suspension
}

/** Runs the deferred functions, newest first. It never throws. */
export async function cleanUp(attempt: Attempt): Promise<void> {
  const warn = (problem: string): void => attempt.cluster.warn(`a function that task ${attempt.lease.task_id} has passed to t.defer ${problem}`);
  const frame = new Frame(attempt, new Frame(attempt), "!defer/");
  frame.expiry = new Scope();
  frame.expiry.abort(new PermanentError("the run has ended, so it cannot start a step; put the step in a finally block"));
  for (const cleanup of attempt.cleanups?.splice(0).reverse() ?? []) {
    const done = current.run(frame, async () => cleanup()).catch((e: unknown) => warn(`has failed: ${describe(e)}`));
    if (!await settles(done, cleanupMs)) warn(`has not returned within ${cleanupMs} ms`);
  }
}
