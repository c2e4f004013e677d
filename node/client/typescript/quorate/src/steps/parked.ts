// Keeps a step that must wait for a tool or a limit from blocking the steps that need its locks.
//
// The attempt ends once its other steps have finished. They never would if the waiting step held a semaphore, a mutex or
// a slot of a queue, which the SDK cannot see. Therefore:
//
// - A refused tool call throws, so that its function unwinds. The function's outcome is discarded, and it can start no
//   further call or operation, so a `catch` cannot continue with the refusal.
// - Nothing throws while a proxied call of the attempt is under way, because a `finally` could abort that call.
// - The handler's own code gets no error, because its `finally` could close a client that running steps still need.
// - A second tool call of a function that has caught that error stays pending, because a loop would otherwise repeat its
//   unproxied calls. Once the function has ended, such a call is a job that it has left in a queue, and throws.
// - A queue may run a step's job in the handler's frame, or in that of a function that has ended. Any open step may then
//   have caught the error, so none is saved or continues, unless a step has since ended with that error.
// - A waiting step never throws into the code around it, whose `catch` would take the wait for a failure. If that code is
//   a step too, it may hold the lock of other steps. While those run, the waiting step is tried again in place, but only
//   once the proxy has said that its wait is over.
//
// If the app's unwindWaits is off, refused calls stay pending, no step is tried again, and a function's other branches continue.

import { current, frameOf } from "../core/current.js";
import { pause } from "../core/timers.js";
import { openCallsOf } from "../proxy/open-calls.js";
import { ignoreRejections, latestSuspension, SuspendedError, turnForSuspension } from "../proxy/suspension.js";
import { hasCallsInFlight, hasRunTool } from "../proxy/tool-resends.js";
import { waitCheckOf } from "../proxy/wait-checks.js";
import { release, type Settlement } from "../tasks/outcome.js";
import type { Frame } from "./frame.js";
import type { Journal } from "./journal.js";

/** How often a waiting step asks whether its wait is over. */
const checkMs = 2000;
/** How many model calls and operations throw in a function that has caught a refusal. It allows for a client's retries. */
export const maxCaughtRejections = 10;
/** How many calls throw that a function has left behind. Later ones stay pending. */
export const maxRejections = 1000;

export const pending = (): Promise<never> => new Promise(() => {});
const isWithin = (frame: Frame | undefined, outer: Frame): boolean => frame !== undefined && (frame === outer || isWithin(frame.parent, outer));
const following = (): Settlement => release("another call of the task waits for a tool", 0);
/** A step's job on a queue also gets the root frame, but its async context is that of an earlier job, or none. */
const isHandlersOwn = (frame: Frame): boolean => !frame.parent && current.getStore() === frame;

/** Returns whether a try's outcome is discarded. A queue may run the step's call in another frame, and then only the error tells. */
export function mustWait(inner: Frame, thrown: unknown): boolean {
  const { parked } = inner.journal;
  parked.noteThrown(thrown);
  return parked.isStopped(inner) || inner.parked > 0 || (inner.attempt.releasable && parked.isSuspension(thrown));
}

export function callerAwaitsTool(): boolean {
  const caller = current.getStore();
  return caller?.attempt.journal?.parked.isStopped(frameOf(caller)) ?? false;
}

export class ParkedSteps {
  private readonly openTries = new Set<Frame>();
  private readonly rejections = new Map<Frame, number>();
  /** Resolved when the frame's function has ended. */
  private readonly unwindings = new Map<Frame, { promise: Promise<void>; resolve(): void }>();
  private readonly unwound = new Set<Frame>();
  /** By the error's number, the tries that may have got the error of a call whose step is unknown. */
  private readonly possibleReceivers = new Map<number | undefined, Set<Frame>>();
  private readonly earlierSuspensions = latestSuspension();

  constructor(private readonly journal: Journal) {}

  private get unwinds(): boolean {
    return this.journal.attempt.extensions?.unwindWaits ?? true;
  }

  beginTry(inner: Frame): void {
    this.openTries.add(inner);
  }

  endTry(inner: Frame): void {
    this.openTries.delete(inner);
  }

  /** An error from before this attempt is an ordinary failure. A cache that has kept it would otherwise end every attempt. */
  isSuspension(thrown: unknown): boolean {
    return (SuspendedError.numberOf(thrown) ?? 0) > this.earlierSuspensions;
  }

  /** A try that ends with an error was its receiver, so the other tries may continue. */
  noteThrown(thrown: unknown): void {
    this.possibleReceivers.delete(SuspendedError.numberOf(thrown));
  }

  mayHaveCaught(frame: Frame): boolean {
    return [...this.possibleReceivers.values()].some((tries) => tries.has(frame));
  }

  /** Returns whether the frame's code must wait for the next attempt. It first stops code that may have caught an error. */
  isStopped(frame: Frame): boolean {
    if (this.mayHaveCaught(frame)) this.stop(frame);
    return frame.awaitsTool && (this.unwinds || this.journal.waits.suspended); // a suspension closes the clients of t.defer
  }

  /** Makes the frame's code wait for the next attempt. The default is for code that only follows another call's wait. */
  stop(frame: Frame, settlement: Settlement = following()): void {
    if (frame.awaitsTool) return;
    frame.awaitsTool = true;
    for (let outer: Frame | undefined = frame; outer; outer = outer.parent) outer.parked++;
    void this.journal.waits.park(frame, settlement);
  }

  /** Returns the outcome of a call that has stopped the frame. A step's tool call always throws, because other tasks may
   * share its lock, and an MCP client would reject it when it is closed. The others throw only if a step may need that. */
  async refuse(frame: Frame, isToolCall: boolean): Promise<never> {
    if (!this.unwinds || isHandlersOwn(frame)) return pending();
    const openCalls = openCallsOf(frame.attempt);
    do {
      await openCalls.untilEmpty();
      await turnForSuspension(); // by then, the last call's function has returned or begun its next call
    } while (!openCalls.isEmpty);
    const mayBlock = (isToolCall && frame.parent !== undefined) || this.runsOutside(frame.parent && frame);
    if (!mayBlock) return pending();
    const error = new SuspendedError();
    const isStepUnknown = !frame.parent || this.unwound.has(frame);
    if (isStepUnknown) this.possibleReceivers.set(SuspendedError.numberOf(error), new Set(this.openTries));
    else if (!frame.closed) ignoreRejections(frame, this.unwindingOf(frame).promise);
    throw error;
  }

  /** Returns the outcome of a call that is not sent, because a step inside the frame or another of its calls waits. */
  refuseFollower(frame: Frame, isToolCall: boolean): Promise<never> {
    if (!this.unwinds) return pending();
    if (isHandlersOwn(frame)) return this.journal.waits.park(frame, following()); // its other branches continue
    this.stop(frame);
    return this.refuse(frame, isToolCall);
  }

  /** Returns the outcome of a call or operation that starts after the frame has stopped. */
  async refuseAgain(frame: Frame, isToolCall: boolean): Promise<never> {
    if (isHandlersOwn(frame)) return pending();
    const count = (this.rejections.get(frame) ?? 0) + 1;
    this.rejections.set(frame, count);
    const mayBeLoop = isToolCall || count > maxCaughtRejections;
    if (frame.parent && mayBeLoop) await this.unwindingOf(frame).promise;
    // Outside a step, a tool call may be the job of any step, on a queue that has lost its context.
    const limit = frame.parent ? maxRejections : this.openTries.size + (isToolCall ? 0 : maxCaughtRejections);
    if (count > limit) return pending();
    return this.refuse(frame, isToolCall);
  }

  /** Takes the place of a try whose function has unwound. Resolves if the step must be tried again in this attempt. */
  afterUnwinding(inner: Frame, canRepeat = true): Promise<void> {
    this.stop(inner);
    this.unwound.add(inner);
    this.unwindingOf(inner).resolve();
    return canRepeat ? this.untilWaitIsOver(inner, waitCheckOf(inner)) : pending();
  }

  /** The same for a closed try of a step inside another, whose error defers the task. `inner` is a new frame of that step. */
  async afterDeferral(tried: Frame, inner: Frame, settlement: Settlement): Promise<void> {
    void this.journal.waits.park(inner, settlement);
    // A repeated tool call could use up the budget again, and so be repeated at each reset.
    const wouldRepeat = hasRunTool(tried) || hasCallsInFlight(tried) || this.runsInside(tried);
    await (wouldRepeat ? pending() : this.untilWaitIsOver(inner, waitCheckOf(tried)));
  }

  /** Ends the attempt for an operation that the cluster does not admit now. Resolves if the caller must repeat the operation,
   * because it is a step's function, which may hold a lock. That repeats none of the program's code, so it needs no check. */
  async parkOperation(frame: Frame, settlement: Settlement): Promise<void> {
    const { waits } = this.journal;
    if (!frame.parent) return waits.park(frame, settlement);
    const operation = frame.forOperation();
    waits.busy(1);
    void waits.park(operation, settlement);
    await this.untilWaitIsOver(operation, async () => true, Math.max(checkMs, 1000 * Number(Object(settlement).retry_after_seconds)));
    waits.busy(-1);
  }

  private unwindingOf(frame: Frame): { promise: Promise<void>; resolve(): void } {
    let resolve = (): void => {};
    const unwinding = this.unwindings.get(frame) ?? { promise: new Promise<void>((done) => { resolve = done; }), resolve };
    this.unwindings.set(frame, unwinding);
    return unwinding;
  }

  private async untilWaitIsOver(inner: Frame, isOver: (() => Promise<boolean>) | undefined, intervalMs = checkMs): Promise<void> {
    const { attempt, waits } = this.journal;
    const enclosing = inner.parent;
    if (!this.unwinds) return pending();
    if (!isOver || !enclosing?.parent || attempt.cluster.inMemory) return pending();
    const hasEnded = (): boolean => waits.suspended || attempt.stopping.aborted;
    const isUseful = (): boolean => !hasEnded() && this.runsOutside(enclosing) && this.canRepeat(inner);
    do {
      await pause(intervalMs, attempt.stopping);
      if (hasEnded()) return pending();
    } while (!(isUseful() && await isOver() && isUseful()));
    this.openTries.delete(inner);
    for (let outer: Frame | undefined = inner; outer && inner.awaitsTool; outer = outer.parent) outer.parked--;
    waits.unpark(inner);
  }

  /** Returns whether the function of a step runs, other than those within the frame. */
  private runsOutside(frame: Frame | undefined): boolean {
    return [...this.openTries].some((each) => !each.isBlocked && !(frame && isWithin(each, frame)));
  }

  /** Another try must have a caller, and overlap no call or step of the last one. The next attempt would repeat its unsaved calls too. */
  private canRepeat(inner: Frame): boolean {
    for (let outer = inner.parent; outer?.parent; outer = outer.parent) {
      if (outer.closed || outer.awaitsTool || outer.expiry?.aborted) return false;
    }
    return inner.hasOneWait && !hasCallsInFlight(inner) && !this.runsInside(inner);
  }

  private runsInside(frame: Frame): boolean {
    return [...this.openTries].some((each) => isWithin(each.parent, frame));
  }
}
