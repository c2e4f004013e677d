// Waits that end early and leave no timer or listener behind.

import { setMaxListeners } from "node:events";

const maxTimerMs = 2 ** 31 - 1;

/** Resolves after `ms`, or as soon as the signal aborts. */
export function pause(ms: number, signal?: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal?.aborted) return resolve();
    const end = (): void => {
      cancel();
      signal?.removeEventListener("abort", end);
      resolve();
    };
    const cancel = after(ms, end);
    signal?.addEventListener("abort", end);
  });
}

/** Like setTimeout, but for any delay. Returns a function that cancels the call. */
export function after(ms: number, call: () => void): () => void {
  let timer: NodeJS.Timeout;
  const arm = (left: number): void => {
    timer = left > maxTimerMs ? setTimeout(arm, maxTimerMs, left - maxTimerMs) : setTimeout(call, left);
  };
  arm(ms);
  return () => clearTimeout(timer);
}

/** Returns whether the promise settled within `ms` and before the signal aborted. */
export async function settles(promise: Promise<unknown>, ms: number, signal?: AbortSignal): Promise<boolean> {
  const scope = new Scope(signal);
  try {
    return await Promise.race([promise.then(() => true, () => true), pause(ms, scope.signal).then(() => false)]);
  } finally {
    scope.close();
  }
}

/** An AbortController that also aborts with its parents. Unlike AbortSignal.any, it leaks nothing on a long-lived parent. */
export class Scope extends AbortController {
  constructor(...parents: (AbortSignal | undefined)[]) {
    super();
    setMaxListeners(0, this.signal);
    for (const parent of parents) {
      if (parent?.aborted) this.abort(parent.reason);
      if (!parent || this.signal.aborted) continue;
      const follow = (): void => this.abort(parent.reason);
      parent.addEventListener("abort", follow);
      this.signal.addEventListener("abort", () => parent.removeEventListener("abort", follow));
    }
  }

  get aborted(): boolean {
    return this.signal.aborted;
  }

  close(): void {
    this.abort("closed");
  }
}
