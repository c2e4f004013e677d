// Waits that end early and leave no timer or listener behind.

import { setMaxListeners } from "node:events";

const maxTimerMs = 2 ** 31 - 1;

/** The part of AbortSignal that the package uses. */
export interface Signal {
  readonly aborted: boolean;
  readonly reason: unknown;
  throwIfAborted(): void;
  addEventListener(type: "abort", listener: () => void): void;
  removeEventListener(type: "abort", listener: () => void): void;
}

/** Resolves after `ms`, or as soon as the signal aborts. */
export function pause(ms: number, signal?: Signal): Promise<void> {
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
  if (ms < Infinity) arm(ms);
  return () => clearTimeout(timer);
}

/** Returns whether the promise settled within `ms` and before the signal aborted. */
export function settles(promise: Promise<unknown>, ms: number, signal?: Signal): Promise<boolean> {
  return new Promise((resolve) => {
    const end = (settled: boolean): void => {
      cancel();
      signal?.removeEventListener("abort", giveUp);
      resolve(settled);
    };
    const giveUp = (): void => void Promise.resolve(false).then(end); // a promise that has already settled wins
    const done = (): void => end(true);
    const cancel = after(ms, giveUp);
    promise.then(done, done);
    if (signal?.aborted) giveUp();
    else signal?.addEventListener("abort", giveUp);
  });
}

/** A signal that also aborts with its parents. Unlike AbortSignal.any, it leaks nothing on a long-lived parent.
 * It is no AbortController, because each task needs several, and those cost more than its requests. */
export class Scope implements Signal {
  aborted = false;
  reason: unknown;
  private controller?: AbortController;
  private listeners?: Set<() => void>;

  constructor(...parents: (Signal | undefined)[]) {
    for (const parent of parents) {
      if (parent?.aborted) this.abort(parent.reason);
      if (!parent || this.aborted) continue;
      const follow = (): void => this.abort(parent.reason);
      parent.addEventListener("abort", follow);
      this.addEventListener("abort", () => parent.removeEventListener("abort", follow));
    }
  }

  /** An AbortSignal for code outside the package. */
  get signal(): AbortSignal {
    if (this.controller) return this.controller.signal;
    const controller = (this.controller = new AbortController());
    setMaxListeners(0, controller.signal);
    if (this.aborted) controller.abort(this.reason);
    this.addEventListener("abort", () => controller.abort(this.reason));
    return controller.signal;
  }

  /** The first reason counts. */
  abort(reason: unknown): void {
    if (this.aborted) return;
    this.aborted = true;
    this.reason = reason;
    for (const listener of this.listeners ?? []) listener();
    this.listeners = undefined;
  }

  close(): void {
    this.abort("closed");
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason;
  }

  addEventListener(_: "abort", listener: () => void): void {
    if (!this.aborted) (this.listeners ??= new Set()).add(listener);
  }

  removeEventListener(_: "abort", listener: () => void): void {
    this.listeners?.delete(listener);
  }
}
