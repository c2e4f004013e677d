// The frame of the calling code. It is separate from steps/frame.ts, because the folders below steps read it.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Frame } from "../steps/frame.js";
import type { Requests } from "../tasks/requests.js";

export const current = new AsyncLocalStorage<Frame>();

/** Returns the innermost running step of the attempt that the calling code belongs to, or the root.
 * A function that has timed out keeps its frame, which rejects further operations. */
export function frameOf(root: Frame): Frame {
  let frame = current.getStore();
  while (frame?.closed && !frame.expiry?.aborted) frame = frame.parent;
  return frame?.attempt === root.attempt ? frame : root;
}

/** Returns the record for a submission or a signal of the calling code, if that is a handler outside its steps. */
export function callerRequests(): Requests | undefined {
  const caller = current.getStore();
  if (!caller) return undefined;
  const { format6, isEffect, ended } = caller.attempt;
  if (!format6 || isEffect || ended.aborted) return undefined;
  return frameOf(caller).parent ? undefined : caller.journal.recorder();
}
