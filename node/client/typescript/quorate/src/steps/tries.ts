// The tries of a step's function: their time limit, and the backoff between them.

import { current } from "../core/current.js";
import { timedOutMark } from "../core/error-text.js";
import type { StepInfo } from "../core/middleware-types.js";
import { after, pause, Scope } from "../core/timers.js";
import { type Fault, minResetMs } from "../transport/outage.js";
import { Frame, maxNameBytes } from "./frame.js";
import { isBackoff } from "./history.js";
import { isOutageWait, maxBackoffMs, type OutageWait } from "./outage-waits.js";
import { holdMs } from "./waits.js";

export const defaultRetries = 2;
export const defaultRetryDelayMs = 200;
const providerWaitMs = 30 * 60_000; // the default outageWait of a map item that calls a model through the proxy

export interface Tries {
  retries: number;
  /** The step has its own retries, which replace those of the task. */
  explicit: boolean;
  delayMs: number;
  timeoutMs?: number;
  /** The step's own outageWait. */
  outageWaitMs?: number;
  /** The map whose item the step is. */
  map?: string;
  /** Only a new attempt can start the work again, so a transient error fails this attempt and is not saved. */
  once?: boolean;
}

class TimeoutError extends Error {
  override name = "TimeoutError";

  override toString(): string {
    return timedOutMark + this.message;
  }
}

/** Runs one try in its frame, inside the app's middleware. */
export function runTry<T>(inner: Frame, run: (inner: Frame) => T | PromiseLike<T>, timeoutMs?: number, kind: StepInfo["kind"] = "value"): T | PromiseLike<T> {
  const { hooks } = inner.attempt;
  inner.journal.parked.beginTry(inner);
  if (!hooks) return runWithin(inner, run, timeoutMs);
  return hooks.aroundTry({ name: inner.prefix.slice(0, -1), kind, try: inner.tryNumber }, async () => {
    await inner.journal.ready(); // the lease may have ended while a hook waited
    return runWithin(inner, run, timeoutMs);
  });
}

/** The function is abandoned when its own time limit or that of an enclosing step has passed. */
function runWithin<T>(inner: Frame, run: (inner: Frame) => T | PromiseLike<T>, timeoutMs?: number): T | PromiseLike<T> {
  if (timeoutMs === undefined && !inner.expiry) return current.run(inner, run, inner);
  const { attempt, journal: { waits } } = inner;
  const expiry = new Scope(inner.expiry);
  inner.expiry = expiry;
  return new Promise<T>((resolve, reject) => {
    expiry.throwIfAborted();
    const cancel = after(timeoutMs ?? Infinity, () => expiry.abort(new TimeoutError(`the function has not returned within ${timeoutMs} ms`)));
    const running = current.run(inner, async () => run(inner));
    attempt.ended.addEventListener("abort", cancel);
    expiry.addEventListener("abort", () => {
      reject(expiry.reason);
      waits.abandon(running);
    });
    void running.then(resolve, reject).then(() => {
      cancel();
      attempt.ended.removeEventListener("abort", cancel);
    });
  });
}

const backoffName = (step: string, tried: number | ""): string => `${step}/!try${tried}`;

/** Counts the failed tries of one step, and waits between them. */
export class Backoff {
  /** The failed tries, without those that have waited for another step's backoff. */
  tried = 0;
  /** Those that count towards the step's retries. */
  private counted = 0;

  constructor(private readonly frame: Frame, private readonly step: string, private readonly tries: Tries) {}

  /** Returns the frame of the next try. */
  nextFrame(): Frame {
    const inner = new Frame(this.frame.attempt, this.frame, `${this.step}/`);
    inner.outageWaitMs = this.tries.outageWaitMs ?? inner.outageWaitMs;
    inner.map ??= this.tries.map;
    inner.tryNumber = this.tried + 1;
    return inner;
  }

  /** Waits for the last backoff that an earlier run has saved. */
  async resume(): Promise<void> {
    const { frame, step } = this;
    const { history, waits } = frame.journal;
    const prefix = backoffName(step, "");
    this.tried = history.highest(step, prefix);
    this.counted = this.tried - history.inside(step).filter((each) => each.name.startsWith(prefix) && isBackoff(each) && isOutageWait(each)).length;
    if (this.tried > 0) await waits.until(this.nextFrame(), [frame.names.take(backoffName(step, this.tried))], "one");
  }

  /** Returns whether the try that has just failed was the step's last ordinary one. */
  isLast(fault: Fault | undefined): boolean {
    const { format6, lease } = this.frame.attempt;
    if (this.counted >= this.tries.retries) return true;
    if (!fault || this.tries.explicit) return false;
    return fault.kind === "outage" ? this.frame.journal.inOutage : format6 && lease.attempt > 1;
  }

  /** Waits for an outage's Retry-After or for outageWait, which uses none of the retries. Returns false if the step does not wait. */
  async waitOut(fault: Fault | undefined, error: string): Promise<boolean> {
    const { journal } = this.frame;
    const name = backoffName(this.step, this.tried + 1);
    const wait = fault?.kind === "outage" && this.canSuspend(name) && this.outageWait(fault);
    if (!wait) return false;
    const inner = this.nextFrame();
    const open = await journal.outageWaits.open(wait, name, () => this.save(inner, name, wait.mark + error, wait.ms));
    if (open === name) this.tried++;
    await journal.waits.until(inner, [open], "one");
    await journal.ready();
    return true;
  }

  /** Waits before the next ordinary try. A long wait is a sleep inside the step, so that the task is suspended. */
  async wait(error: string): Promise<void> {
    const { attempt, journal } = this.frame;
    const baseMs = this.delayMs(this.counted++);
    const ms = baseMs * (1 + attempt.cluster.jitter());
    const name = backoffName(this.step, ++this.tried);
    if (baseMs > holdMs && this.canSuspend(name)) {
      const inner = this.nextFrame();
      await this.save(inner, name, error, ms);
      await journal.waits.until(inner, [name], "one");
    } else if (!attempt.cluster.inMemory) {
      await pause(ms, attempt.stopping);
    }
    await journal.ready();
  }

  private outageWait(fault: Fault): OutageWait | undefined {
    const { frame, tries } = this;
    const { outageWaits, inOutage } = frame.journal;
    if (inOutage && !tries.explicit) return undefined; // the task's own backoff is the wait
    const scope = frame.map ?? tries.map ?? this.step;
    const limitMs = tries.outageWaitMs ?? (tries.explicit ? 0 : frame.outageWaitMs ?? this.defaultOutageWaitMs());
    const waits = limitMs > 0 && (this.isLast(fault) || fault.resetMs > minResetMs || outageWaits.hasBegun(scope, limitMs));
    const wait = waits ? outageWaits.forOutage(scope, limitMs, this.delayMs(Math.min(tries.retries, defaultRetries)), fault.resetMs) : undefined;
    const isImmediate = (tries.explicit && tries.retries === 0) || !frame.attempt.releasable;
    return wait ?? (isImmediate ? undefined : outageWaits.forReset(scope, fault.resetMs));
  }

  /** The node ends the attempt instead of saving an item's provider outage, which would abandon the running items.
   * A proxy that another step has got says nothing about this item, whose error may be a result that the handler expects. */
  private defaultOutageWaitMs(): number {
    const { proxyCallers, releasable } = this.frame.attempt;
    if (this.tries.map === undefined || !releasable) return 0;
    let callsProxy = proxyCallers.has(`${this.step}/`);
    for (let outer: Frame | undefined = this.frame; outer; outer = outer.parent) callsProxy ||= proxyCallers.has(outer.prefix);
    return callsProxy ? providerWaitMs : 0;
  }

  private delayMs(earlierWaits: number): number {
    const { delayMs } = this.tries;
    return Math.min(delayMs * 2 ** earlierWaits, Math.max(delayMs, maxBackoffMs));
  }

  private canSuspend(name: string): boolean {
    const { protocol3, isEffect } = this.frame.attempt;
    return protocol3 && !isEffect && Buffer.byteLength(name) <= maxNameBytes;
  }

  private save(inner: Frame, name: string, error: string, ms: number): Promise<unknown> {
    return inner.journal.save(name, [JSON.stringify({ ...inner.identify(name), error, due_in_seconds: Math.ceil(ms) / 1000 })]);
  }
}
