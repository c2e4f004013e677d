// Lets a task wait for a tool that the proxy has not run.
//
// The proxy names the reason. For an approval, the cluster turns the attempt's failure into a wait. For a limit, which is a
// budget, a quota or a pause, the task is released for the proxy's delay, and the cluster wakes it if a budget is raised.
// The call never returns, so neither the handler nor a model can take the proxy's response for the tool's result.
// steps/parked.ts decides whether it throws or stays pending.

import { current, frameOf } from "../core/current.js";
import { describe } from "../core/error-text.js";
import { PermanentError, ReleaseError, UnavailableError } from "../core/errors.js";
import type { Frame } from "../steps/frame.js";
import { release, type Settlement } from "../tasks/outcome.js";
import { SuspendedError } from "./suspension.js";

export const waitHeader = "quorate-wait"; // "approval", "limit" or "outage"
const waitMeta = "dev.quorate/wait"; // the same, in a tool's result
const errorMeta = "dev.quorate/error";
const limitError = "a limit has refused a tool call";
const limitedFormat = 9; // the first ledger format whose nodes all accept "limited" in a release

/** The server has refused a call because it no longer knows the session, as after a restart. */
export const sessionEnded = Symbol("session ended");

/** The reason why a frame's latest call has run no tool. */
const reasons = new WeakMap<Frame, unknown>();

/** Acts on the proxy's reason for not running a tool, if it has given one. A limit without a delay never ends by itself,
 * and the cluster fails the task with the remedy. */
export async function noteWait(frame: Frame, reason: unknown, delayMs: number): Promise<void> {
  if (!frame.attempt.releasable) return;
  if (reason === "approval") await endAttempt(frame, { verdict: "fail", error: "a tool call needs approval" });
  if (reason === "limit") await endAttempt(frame, delayMs > 0 ? limitRelease(frame, delayMs) : { verdict: "fail", error: limitError });
  reasons.set(frame, reason);
}

function limitRelease(frame: Frame, delayMs: number): Settlement {
  const settlement = release(limitError, delayMs);
  return (frame.attempt.lease.ledger_format ?? 0) >= limitedFormat ? { ...settlement, limited: true } : settlement;
}

/** Does the same for the result of an MCP client that lacks the SDK's fetch. */
export async function checkToolResult<T>(result: T): Promise<T> {
  const caller = current.getStore();
  const reason: unknown = Object(result)._meta?.[waitMeta];
  if (!caller || !reason) return result;
  await noteWait(frameOf(caller), reason, Number(Object(result)._meta[errorMeta]?.retry_after_ms));
  if (reason === "outage") throw new UnavailableError({ layer: 7, code: "no_answer", retry: "later", detail: "the proxy cannot run the tool now" });
  return result;
}

/** Runs a tool for an adapter. Without outageWait, the task waits out the proxy's outage, as it does for a model. */
export async function awaitingTool(run: () => PromiseLike<unknown>): Promise<unknown> {
  const frame = current.getStore() as Frame;
  try {
    return await checkToolResult(await run());
  } catch (error) {
    const isDecided = error instanceof PermanentError || error instanceof ReleaseError;
    const taskWaits = reasons.get(frame) === "outage" && frame.outageWaitMs === undefined;
    const mustReconnect = reasons.get(frame) === sessionEnded; // only the handler can do that
    if (isDecided || !(taskWaits || mustReconnect)) throw error;
    return endAttempt(frame, { verdict: "fail", error: describe(error), outage: true });
  }
}

/** Throws if the code is past a suspension. It catches a refused call's error, or the one of an MCP client that
 * t.defer has closed. Other steps are not affected, because they must finish first. */
export function throwIfSuspended(frame: Frame): void {
  const { journal } = frame.attempt;
  if (frame.awaitsTool || journal?.parked.isStopped(frame) || journal?.waits.suspended) throw new SuspendedError();
}

function endAttempt(frame: Frame, settlement: Settlement): Promise<never> {
  frame.journal.parked.stop(frame, settlement);
  return frame.journal.parked.refuse(frame, true);
}
