// Errors that the client throws, and errors with which a handler reports an outcome.

import { milliseconds } from "./options.js";
import type { Duration, TaskState } from "./types.js";

/** An address, a login or a TLS setting is invalid. */
export class ConfigError extends Error {
  override name = "ConfigError";
}

/** The worker has stopped, because too many handlers ignore their stop signal. Only the end of the process frees them. */
export class HungHandlersError extends Error {
  override name = "HungHandlersError";
}

/** An error response of the HTTP API. */
export interface Problem {
  code: string;
  layer?: number;
  status?: number;
  retry?: "no" | "later" | "same_key";
  detail?: string;
  hint?: string;
  state?: string;
  retry_after_ms?: number;
  spare_key?: string;
}

/** A request was rejected. `quorate help CODE` explains the code. */
export class QuorateError extends Error {
  override name = "QuorateError";
  readonly layer: number;
  readonly code: string;
  readonly status: number;
  readonly retry: string;
  readonly hint: string;

  constructor(readonly problem: Problem) {
    super(`L${problem.layer ?? 2} ${problem.code}: ${problem.detail ?? ""}${problem.hint ? ` (${problem.hint})` : ""}`);
    this.layer = problem.layer ?? 2;
    this.code = problem.code;
    this.status = problem.status ?? 0;
    this.retry = problem.retry ?? "no";
    this.hint = problem.hint ?? "";
  }
}

/** No node gave a final response in time. The request may have taken effect. */
export class UnavailableError extends QuorateError {
  override name = "UnavailableError";
  /** The idempotency key of a submission, a signal or a message. Sending it again with this key cannot create a second one. */
  key?: string;
}

/** A task finished as failed, cancelled, timed_out or rolled_back. */
export class TaskFailedError extends Error {
  override name = "TaskFailedError";

  constructor(readonly taskId: string, readonly state: TaskState, readonly error: string) {
    super(`task ${taskId} is ${state}${error ? `: ${error}` : ""}`);
  }
}

/** A wait timed out. A task that was waited for continues. */
export class WaitTimeoutError extends Error {
  override name = "WaitTimeoutError";
}

/** A wait timed out while the effect's outcome was unknown: it may have happened. */
export class OutcomeUnknownError extends WaitTimeoutError {
  override name = "OutcomeUnknownError";
}

/** The reason of a handler's stop signal. */
export class CancelledError extends Error {
  override name = "CancelledError";
}

/** Fails the task without further attempts. An effect is verified first. */
export class PermanentError extends Error {
  override name = "PermanentError";
}

/** A step's saved failure. If the handler catches it, every replay throws it again. Otherwise the task's next attempt
 * runs the step's function again, unless its error was permanent or the step has its own retries. */
export class StepError extends PermanentError {
  override name = "StepError";

  /** The HTTP status of the original error or its cause, if it had one. */
  declare readonly status?: number;

  /** The name of the original error, such as "TypeError", or that of its class if it has set none.
   * Its causes and stack are in `cause` and `stack`, as text. */
  get errorName(): string {
    return /^([A-Z][\w$]*)(?::| \[|$)/.exec(this.error)?.[1] ?? "";
  }

  /** `code` is "timed_out" for a function, a signal or a question, and the final state or rejection code for a child.
   * Otherwise it is the original error's own code, as text, or empty. */
  constructor(readonly step: string, readonly error: string, readonly code = "", readonly taskId = "") {
    super(`step "${step}" failed${code && ` (${code})`}${error && `: ${error}`}`);
  }
}

/** States that the effect did not happen and cannot happen later. With `retry: false`, the task fails. */
export class NotDoneError extends Error {
  override name = "NotDoneError";
  readonly retry: boolean;

  constructor(message = "the effect did not happen", options: { retry?: boolean; cause?: unknown } = {}) {
    super(message, options);
    this.retry = options.retry ?? true;
  }
}

/** States that the effect may have happened. Any uncaught exception means the same. */
export class InDoubtError extends Error {
  override name = "InDoubtError";
}

/** Returns the task to the queue without using an attempt. An effect is verified first, unless `notDone` is set. */
export class ReleaseError extends Error {
  override name = "ReleaseError";
  readonly afterMs: number;
  readonly notDone: boolean;

  constructor(message = "the task was released", options: { after?: Duration; notDone?: boolean } = {}) {
    super(message);
    this.afterMs = milliseconds(options.after ?? 0);
    this.notDone = options.notDone === true;
  }
}
