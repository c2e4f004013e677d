// Translates how a handler ended into a settlement. The cluster decides what happens next.

import { type Attempt, reasons } from "./attempt.js";
import { NotDoneError, PermanentError, ReleaseError } from "./errors.js";
import { toJSON, typeName, UnfinishedError } from "./options.js";

const maxErrorChars = 1000; // fits the 4 KiB that a node keeps
export const minDelaySeconds = 0.001; // without a delay, a released best_effort task would fail
const maxDelaySeconds = 365 * 24 * 3600;

export interface Settlement {
  verdict: "complete" | "fail" | "unknown" | "release" | "suspend";
  result?: unknown;
  error?: string;
  not_done?: boolean;
  no_retry?: boolean;
  retry_after_seconds?: number;
  names?: string[];
  need?: number;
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
  const error = reason && (thrown as Error | undefined)?.name === "AbortError" ? reason : describe(thrown);
  if (thrown instanceof ReleaseError) {
    const delay = Math.min(Math.max(thrown.afterMs / 1000, minDelaySeconds), maxDelaySeconds);
    return { verdict: "release", error, not_done: thrown.notDone, retry_after_seconds: delay };
  }
  const notDone = thrown instanceof NotDoneError;
  if (reason === reasons.stopped) return { verdict: "release", error, not_done: notDone };
  if (!reason) {
    const unexpected = thrown instanceof Error && !notDone && !(thrown instanceof PermanentError);
    attempt.cluster.warn(`task ${attempt.lease.task_id} failed in attempt ${attempt.lease.attempt}: ${(unexpected && thrown.stack) || error}`);
  }
  const final = thrown instanceof PermanentError || (notDone && !thrown.retry);
  return { verdict: attempt.isEffect && !notDone ? "unknown" : "fail", error, not_done: notDone, no_retry: final && !reason };
}

/** An effect completes even if its result cannot be stored, because it has happened. */
export function withoutResult(attempt: Attempt, flaw: string, detail: string): Settlement {
  attempt.cluster.warn(`the result of task ${attempt.lease.task_id} cannot be stored: ${detail}`);
  if (attempt.isEffect) return { verdict: "complete", result: { [flaw]: true } };
  return { verdict: "fail", no_retry: true, error: describe(`the result cannot be stored: ${detail}`) };
}

/** Returns well-formed text of bounded length for anything that was thrown. */
export function describe(thrown: unknown): string {
  try {
    return Buffer.from(String(thrown).slice(0, maxErrorChars)).toString();
  } catch { // it has no usable toString
    return `a value of type ${typeof thrown} was thrown`;
  }
}
