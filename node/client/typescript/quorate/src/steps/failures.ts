// Traces an error to the failed steps that caused it, which decide whether another attempt can help.

import { NotDoneError, PermanentError, ReleaseError, StepError } from "../core/errors.js";
import type { Step } from "../core/step-types.js";
import type { Settlement } from "../tasks/outcome.js";
import { wrapped } from "../transport/outage.js";
import { type History, paths } from "./history.js";

const maxUncaught = 256; // names in one request

export interface Cause {
  steps: Step[];
  /** Every step is retryable, and the code has not declared the error permanent. */
  retryable: boolean;
  /** The release of the task, if a rate limit has failed one of the steps. */
  deferral?: Settlement;
  /** Every step has failed in an outage, and the code has not declared the error permanent. */
  outage: boolean;
  /** The longest Retry-After among the steps. */
  resetMs: number;
}

export class Failures {
  /** By the name of each step that a rate limit has failed in this run. */
  readonly deferrals = new Map<string, Settlement>();
  /** The Retry-After of each step that an outage has failed in this run. */
  readonly resets = new Map<string, number>();
  /** The first step whose outage the handler has received and the next attempt would run again, and the operations since.
   * `seq` is 0 for an adapter's failure, which is not saved yet. */
  outage?: { step: string; seq: number; later: string[] };
  /** The failed step of each error that an adapter has thrown in place of a StepError. */
  readonly stepNames = new Map<unknown, string>();
  /** For each step that this run has reached, the sequence number of the latest outcome that its code had received by then. */
  private readonly began = new Map<string, number>();
  private received = 0;
  /** The cause of the error that has ended the handler. */
  uncaught?: Cause;

  constructor(private readonly history: History) {}

  begin(name: string): void {
    this.began.set(name, this.received);
  }

  receive(seq: number): void {
    this.received = Math.max(this.received, seq);
  }

  /** Returns the step whose outage the handler has made final. A later operation counts only if it was saved, because that
   * of a concurrent branch is not run once the handler has thrown. */
  finalOutage({ verdict }: Settlement): string | undefined {
    if (!this.outage) return undefined;
    const { step, seq, later } = this.outage;
    const isSaved = (name: string): boolean => (this.history.steps.get(name)?.seq ?? 0) > seq;
    return verdict === "complete" || verdict === "continue" || later.some(isSaved) ? step : undefined;
  }

  /** Finds the outermost failed steps among the error, its causes and the members of an AggregateError. */
  causeOf(thrown: unknown): Cause | undefined {
    const steps: Step[] = [];
    const errors = new Set([thrown]);
    let permanent = thrown instanceof NotDoneError && !thrown.retry;
    for (const error of errors) {
      const step = this.history.steps.get(error instanceof StepError ? error.step : this.stepNames.get(error) ?? "");
      if (step?.state === "failed") {
        steps.push(step);
        continue;
      }
      permanent ||= error instanceof PermanentError;
      for (const inner of wrapped(error)) errors.add(inner);
    }
    if (steps.length === 0) return undefined;
    const retryable = !permanent && steps.every((step) => step.retryable);
    const defers = retryable && !(thrown instanceof ReleaseError);
    return {
      steps, retryable,
      deferral: defers ? steps.map((step) => this.deferrals.get(step.name)).find(Boolean) : undefined,
      outage: !permanent && steps.every((step) => step.outage),
      resetMs: steps.reduce((ms, step) => Math.max(ms, this.resets.get(step.name) ?? 0), 0),
    };
  }

  /** Returns the first failure that ends the attempt, and the later steps that began before the code had received it.
   * These include other branches' failures, because Promise.all throws only one. Any other step may be a reaction to it. */
  names({ verdict }: Settlement): string[] {
    const { uncaught, history } = this;
    if (!uncaught) return [];
    if (verdict !== "fail" && !(verdict === "release" && uncaught.retryable)) return [];
    const first = uncaught.steps.reduce((a, b) => (b.seq < a.seq ? b : a));
    const enclosing = new Set(paths(first.name));
    const beganBefore = (path: string): boolean => !enclosing.has(path) && (this.began.get(path) ?? Infinity) < first.seq;
    const isEnclosed = (step: Step): boolean => [...paths(step.name)].slice(1).some((path) => history.steps.has(path));
    const concurrent = [...history.steps.values()].filter((step) => step.seq > first.seq && [...paths(step.name)].some(beganBefore));
    const failed = concurrent.filter((step) => uncaught.steps.some(({ name }) => name === step.name) || (step.retryable && !isEnclosed(step)));
    return [first, ...failed, ...concurrent.filter((step) => step.state !== "failed")].map((step) => step.name).slice(0, maxUncaught);
  }
}
