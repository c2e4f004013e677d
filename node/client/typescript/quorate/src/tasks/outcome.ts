// Translates how a handler ended into a settlement. The cluster decides what happens next.

import { describe, timedOutMark, uncaughtMark } from "../core/error-text.js";
import { NotDoneError, PermanentError, ReleaseError, StepError } from "../core/errors.js";
import { toJSON, typeName, UnfinishedError } from "../core/options.js";
import { stackOf } from "../introspection/stacks.js";
import { maxResetMs } from "../transport/outage.js";
import { type Attempt, isRelease } from "./attempt.js";
import { describeFully, stepCodeOf } from "./step-errors.js";

export const minDelaySeconds = 0.001; // without a delay, a released best_effort task would fail
const maxDelaySeconds = 365 * 24 * 3600;

export interface Settlement {
  verdict: "complete" | "fail" | "unknown" | "release" | "suspend" | "continue";
  result?: unknown;
  error?: string;
  not_done?: boolean;
  no_retry?: boolean;
  retry_after_seconds?: number;
  names?: string[];
  need?: number;
  unreadable?: boolean;
  outage?: boolean;
  limited?: boolean;
  input?: unknown;
  withdrawn?: string[];
}

/** This code does not fit the saved steps, but another worker's may. */
export class UnreadableError extends PermanentError {}

export function release(error: string, afterMs: number): Settlement {
  return { verdict: "release", error, retry_after_seconds: Math.min(Math.max(afterMs / 1000, minDelaySeconds), maxDelaySeconds) };
}

export function success(attempt: Attempt, result: unknown): Settlement {
  if (attempt.watching && attempt.reason()) return failure(attempt, attempt.stopping.reason); // it may have skipped work
  if (result instanceof Error || typeName(result) === "Error") return failure(attempt, result); // `return` in place of `throw`
  try {
    return { verdict: "complete", result: toJSON(result) };
  } catch (e) {
    if (e instanceof UnfinishedError) return failure(attempt, new PermanentError(`the result is not JSON: ${e.message}`));
    return withoutResult(attempt, e instanceof RangeError ? "result_too_large" : "result_not_encodable", describe(e));
  }
}

/** Only NotDoneError and a ReleaseError with notDone state that an effect did not happen. */
export function failure(attempt: Attempt, thrown: unknown): Settlement {
  const reason = attempt.reason();
  attempt.thrown = thrown;
  const error = reason && (thrown as Error | undefined)?.name === "AbortError" ? reason : describe(thrown);
  if (thrown instanceof ReleaseError) return { ...release(error, thrown.afterMs), not_done: thrown.notDone };
  const notDone = thrown instanceof NotDoneError;
  if (isRelease(reason)) return { verdict: "release", error, not_done: notDone };
  const outage = outageOf(attempt, thrown);
  if (!reason) {
    const unexpected = thrown instanceof Error && !notDone && !(thrown instanceof PermanentError);
    const text = outage ? error.replace(/\s+/g, " ") : (unexpected && stackOf(thrown)) || error; // every waiting task repeats an outage
    attempt.cluster.warn(`task ${attempt.lease.task_id} failed in attempt ${attempt.lease.attempt}: ${text}`);
    // Not in the error, which programs compare and the cluster searches for the names of steps.
    if (unexpected) attempt.log.write(`${uncaughtMark}${describeFully(thrown)}\n`);
  }
  if (thrown instanceof UnreadableError && attempt.protocol2 && !attempt.isEffect) return { verdict: "fail", error, no_retry: true, unreadable: true };
  // If an effect did not happen, the cluster deletes its failed steps, so another attempt runs their functions again.
  const repeatable = attempt.isEffect && attempt.protocol2 && isTransient(thrown);
  const cause = thrown === attempt.journal?.fatal ? undefined : attempt.journal?.failures.uncaught;
  const final = cause ? !cause.retryable : (thrown instanceof PermanentError && !repeatable) || (notDone && !thrown.retry);
  const settlement: Settlement = { verdict: attempt.isEffect && !notDone ? "unknown" : "fail", error, not_done: notDone, no_retry: final && !reason };
  const mayRetry = !final && !reason;
  if (!outage || !attempt.format6 || !mayRetry) return settlement;
  if (settlement.verdict === "unknown") return { ...settlement, outage: true }; // a reset time would delay the verifier
  return { ...settlement, outage: true, retry_after_seconds: Math.min(outage.resetMs, maxResetMs) / 1000 || undefined };
}

function outageOf(attempt: Attempt, thrown: unknown): { resetMs: number } | undefined {
  const cause = attempt.journal?.failures.causeOf(thrown);
  if (cause) return cause.outage ? cause : undefined;
  const fault = attempt.faultOf(thrown);
  return fault?.kind === "outage" ? fault : undefined;
}

/** Returns whether a step's function has failed with an error that is not permanent. */
function isTransient(thrown: unknown): boolean {
  if (!(thrown instanceof StepError)) return false;
  return stepCodeOf(thrown) ? thrown.error.startsWith(timedOutMark) : !thrown.error.includes("PermanentError");
}

/** An effect completes even if its result cannot be stored, because it has happened. */
export function withoutResult(attempt: Attempt, flaw: string, detail: string): Settlement {
  attempt.cluster.warn(`the result of task ${attempt.lease.task_id} cannot be stored: ${detail}`);
  if (attempt.isEffect) return { verdict: "complete", result: { [flaw]: true } };
  return { verdict: "fail", no_retry: true, error: describe(`the result cannot be stored: ${detail}`) };
}
