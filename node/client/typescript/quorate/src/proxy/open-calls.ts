// The proxied POST requests of an attempt that are under way. An error in another step could abort them, for example if
// its `finally` closes a shared client, and the next attempt would repeat them.

import type { IncomingMessage } from "node:http";
import type { Attempt } from "../tasks/attempt.js";

const callsByAttempt = new WeakMap<Attempt, OpenCalls>();

export function openCallsOf(attempt: Attempt): OpenCalls {
  const calls = callsByAttempt.get(attempt) ?? new OpenCalls();
  callsByAttempt.set(attempt, calls);
  return calls;
}

export class OpenCalls {
  private readonly calls = new Set<object>();
  private readonly waiters: (() => void)[] = [];

  get isEmpty(): boolean {
    return this.calls.size === 0;
  }

  /** Counts a call until it has its response's headers, which includes any wait in place for a limit. */
  track<T>(call: Promise<T>): Promise<T> {
    this.calls.add(call);
    return call.finally(() => this.delete(call));
  }

  /** Counts a body while it arrives. A full buffer does not count, because its reader may be waiting for a lock. */
  trackBody(response: IncomingMessage): void {
    const update = (): void => {
      if (response.destroyed || response.isPaused()) this.delete(response);
      else this.calls.add(response);
    };
    for (const event of ["resume", "pause", "close"]) response.on(event, update);
  }

  async untilEmpty(): Promise<void> {
    if (!this.isEmpty) await new Promise<void>((resolve) => this.waiters.push(resolve));
  }

  private delete(call: object): void {
    this.calls.delete(call);
    if (this.isEmpty) for (const resolve of this.waiters.splice(0)) resolve();
  }
}
