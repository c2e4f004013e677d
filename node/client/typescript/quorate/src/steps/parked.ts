// Keeps a step that must wait for a tool or a limit from blocking the steps that need its locks.
//
// The attempt ends once its other steps have finished. They never would if the waiting step held a semaphore, a mutex or
// a slot of a queue, which the SDK cannot see. Therefore:
//
// - A refused tool call throws, so that its function unwinds. The function's outcome is discarded, and it can start no
//   further call or operation, so a `catch` cannot continue with the refusal.
// - A waiting step never throws into the code around it, whose `catch` would take the wait for a failure. If that code is
//   a step too and other steps make no progress, it may hold their lock. The waiting step is then tried again in place.

import { current, frameOf } from "../core/current.js";
import { setImmediate } from "../core/real-timers.js";
import { pause } from "../core/timers.js";
import { hasCallInFlight, hasUnsavedCalls } from "../proxy/tool-resends.js";
import { SuspendedError } from "../proxy/tool-waits.js";
import { release, type Settlement } from "../tasks/outcome.js";
import { causesOf } from "../tasks/step-errors.js";
import type { Frame } from "./frame.js";
import type { Journal } from "./journal.js";

/** How long no step may have finished before a waiting one is tried again. It doubles with each such try. */
export const stallMs = 10_000;
const maxStallMs = 5 * 60_000;
/** In one frame. Later calls stay pending, which stops a loop that catches every error. */
export const maxRejections = 1000;

export const pending = (): Promise<never> => new Promise(() => {});
const isWithin = (frame: Frame | undefined, outer: Frame): boolean => frame !== undefined && (frame === outer || isWithin(frame.parent, outer));

/** Returns whether a try's outcome is discarded. A queue may run the step's call in another frame, and then only the error tells. */
export function mustWait({ parked, attempt }: Frame, thrown: unknown): boolean {
  return parked > 0 || (attempt.releasable && causesOf(thrown).some((cause) => cause instanceof SuspendedError));
}

export function callerAwaitsTool(): boolean {
  const caller = current.getStore();
  return caller !== undefined && frameOf(caller).awaitsTool;
}

export class ParkedSteps {
  private readonly openTries = new Set<Frame>();
  private endedTries = 0;
  private readonly rejections = new Map<Frame, number>();
  /** By the step's prefix. */
  private readonly stallMs = new Map<string, number>();

  constructor(private readonly journal: Journal) {}

  beginTry(inner: Frame): void {
    this.openTries.add(inner);
  }

  endTry(inner: Frame): void {
    this.openTries.delete(inner);
    this.endedTries++;
  }

  /** Makes the frame's code wait for the next attempt. The default is for code that only follows another call's wait. */
  stop(frame: Frame, settlement: Settlement = release("another call of the task waits for a tool", 0)): void {
    if (frame.awaitsTool) return;
    frame.awaitsTool = true;
    for (let outer: Frame | undefined = frame; outer; outer = outer.parent) outer.parked++;
    void this.journal.waits.park(frame, settlement);
  }

  /** Returns the outcome of a stopped frame's call or operation. A step's tool call always throws, because other tasks may
   * share its lock, and an MCP client would reject it when it is closed. The others throw only if a step may need that. */
  async refuse(frame: Frame, isToolCall: boolean): Promise<never> {
    const count = (this.rejections.get(frame) ?? 0) + 1;
    this.rejections.set(frame, count);
    const mayBlock = (isToolCall && frame.parent !== undefined) || this.runsOutside(frame.parent && frame);
    if (!mayBlock || count > maxRejections) return pending();
    if (count > 1) await new Promise(setImmediate);
    throw new SuspendedError();
  }

  /** Takes the place of a try whose function has unwound. Resolves if the step must be tried again in this attempt. */
  afterUnwinding(inner: Frame, canRepeat = true): Promise<void> {
    this.stop(inner);
    return canRepeat ? this.untilStalled(inner) : pending();
  }

  /** The same for a closed try of a step inside another, whose error defers the task. `inner` is a new frame of that step. */
  async afterDeferral(tried: Frame, inner: Frame, settlement: Settlement): Promise<void> {
    void this.journal.waits.park(inner, settlement);
    await (hasUnsavedCalls(tried) ? pending() : this.untilStalled(inner));
  }

  /** Ends the attempt for an operation that the cluster does not admit now. Resolves if the caller must repeat the operation,
   * because it is a step's function, which may hold a lock. */
  async parkOperation(frame: Frame, settlement: Settlement): Promise<void> {
    const { waits } = this.journal;
    if (!frame.parent) return waits.park(frame, settlement);
    const operation = frame.forOperation();
    waits.busy(1);
    await this.afterDeferral(operation, operation, settlement);
    waits.busy(-1);
  }

  private async untilStalled(inner: Frame): Promise<void> {
    const { attempt, waits } = this.journal;
    const enclosing = inner.parent;
    if (!enclosing?.parent || attempt.cluster.inMemory) return pending();
    const ms = this.stallMs.get(inner.prefix) ?? stallMs;
    for (let isStalled = false; !isStalled;) {
      const { endedTries } = this;
      await pause(ms, attempt.stopping);
      if (waits.suspended || attempt.stopping.aborted) return pending();
      const progresses = endedTries !== this.endedTries || [...this.openTries].some(hasCallInFlight);
      isStalled = !progresses && this.runsOutside(enclosing) && this.canRepeat(inner);
    }
    this.stallMs.set(inner.prefix, Math.min(2 * ms, maxStallMs));
    this.openTries.delete(inner);
    for (let outer: Frame | undefined = inner; outer && inner.awaitsTool; outer = outer.parent) outer.parked--;
    waits.unpark(inner);
  }

  /** Returns whether the function of a step runs, other than those within the frame. */
  private runsOutside(frame: Frame | undefined): boolean {
    return [...this.openTries].some((each) => !each.isBlocked && !(frame && isWithin(each, frame)));
  }

  /** Another try must have a caller, repeat no call, and overlap no step of the last one. */
  private canRepeat(inner: Frame): boolean {
    for (let outer = inner.parent; outer?.parent; outer = outer.parent) {
      if (outer.closed || outer.awaitsTool || outer.expiry?.aborted) return false;
    }
    return inner.hasOneWait && !hasUnsavedCalls(inner) && ![...this.openTries].some((each) => isWithin(each.parent, inner));
  }
}
