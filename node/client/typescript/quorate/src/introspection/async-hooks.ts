// Reports each time that control passes to another promise's continuation or to a callback, anywhere in the process.

import { type AsyncHook, createHook, executionAsyncResource } from "node:async_hooks";
import { types } from "node:util";

/** Bun and Deno accept async hooks and promise hooks, but do not call them. */
export const hasHooks = !("bun" in process.versions || "deno" in process.versions);

/** Returns a disabled hook. */
export function createSwitchHook(onSwitch: (isCallback: boolean) => void): AsyncHook {
  return createHook({ before: () => onSwitch(!types.isPromise(executionAsyncResource())) });
}
