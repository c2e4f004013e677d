// The public types of middleware.

/** One run of a handler. A task that was suspended runs again with the same attempt number. */
export interface AttemptInfo {
  readonly taskId: string;
  readonly capability: string;
  readonly attempt: number;
  /** The task's W3C trace context, or "". */
  readonly traceparent: string;
  readonly tracestate: string;
}

/** One try of a step's function, or the replay of its saved outcome. */
export interface StepInfo extends AttemptInfo {
  /** The full name, such as "fetch/3". */
  readonly name: string;
  readonly kind: "value" | "file";
  /** Starts at 1. In a replay, it is the try whose outcome was saved. */
  readonly try: number;
  /** The outcome is saved, so the function is not called. */
  readonly replayed: boolean;
}

export interface Outcome {
  /** "suspended" means that the work continues in a later run: after a wait, a rate limit, a worker's stop or t.continueWith. */
  readonly status: "completed" | "failed" | "suspended";
  /** The thrown value, if the work has failed. */
  readonly error?: unknown;
}

/** Runs around the work, which `next` starts in the caller's async context. `next` always resolves, also at a suspension.
 * A hook only observes: its result is ignored, its error is logged, and the work runs once even if it does not call `next`. */
export interface Middleware {
  attempt?(info: AttemptInfo, next: () => Promise<Outcome>): unknown;
  step?(info: StepInfo, next: () => Promise<Outcome>): unknown;
}
