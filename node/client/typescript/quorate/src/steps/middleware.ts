// Runs an app's middleware around an attempt and its steps.
//
// The work never waits for the end of a hook, so a slow hook cannot delay a save or change the order of outcomes.

import { describe } from "../core/error-text.js";
import type { AttemptInfo, Middleware, Outcome, StepInfo } from "../core/middleware-types.js";
import { setImmediate } from "../core/real-timers.js";
import type { Step } from "../core/step-types.js";
import { settles } from "../core/timers.js";
import type { Attempt } from "../tasks/attempt.js";
import type { Settlement } from "../tasks/outcome.js";
import { stepErrorOf } from "../tasks/step-errors.js";

export const hookEndMs = 5000; // the longest that unfinished hooks delay an attempt's outcome

type Next = () => Promise<Outcome>;

export function checkedMiddleware(list: readonly Middleware[]): Middleware[] {
  const isValid = (each: Middleware): boolean => {
    const hooks = [each?.attempt, each?.step].filter((hook) => hook !== undefined);
    return hooks.length > 0 && hooks.every((hook) => typeof hook === "function");
  };
  if (Array.isArray(list) && list.every(isValid)) return [...list];
  throw new TypeError("middleware must be an array of objects with the function attempt or step, such as [{ step: (info, next) => next() }]");
}

/** The hooks of one attempt. It exists only if the app has middleware. */
export class Hooks {
  private readonly info: AttemptInfo;
  private readonly running = new Set<Promise<unknown>>();
  /** Each ends the hooks of a try whose function has not returned. */
  private readonly openTries = new Set<(outcome: Outcome) => void>();

  constructor(private readonly attempt: Attempt, private readonly middleware: readonly Middleware[]) {
    const { task_id: taskId, action, target, attempt: number, traceparent = "", tracestate = "" } = attempt.lease;
    this.info = Object.freeze({ taskId, capability: `${action}:${target}`, attempt: number, traceparent, tracestate });
  }

  async aroundAttempt(perform: () => Promise<Settlement>): Promise<Settlement> {
    const settlement = await new Promise<Settlement>((resolve) => {
      this.start((each, next) => each.attempt?.(this.info, next), async () => {
        const performed = perform();
        resolve(performed);
        const outcome = this.outcomeOf(await performed);
        const unfinished: Outcome = outcome.status === "completed" ? { status: "suspended" } : outcome;
        for (const end of [...this.openTries].reverse()) end(unfinished);
        await new Promise(setImmediate); // the steps' hooks end first
        return outcome;
      });
    });
    if (!await settles(Promise.allSettled(this.running), hookEndMs)) this.warn(`has not returned within ${hookEndMs} ms of the attempt's end`);
    return settlement;
  }

  aroundTry<T>(step: Pick<StepInfo, "name" | "kind" | "try">, run: () => T | PromiseLike<T>): Promise<T> {
    const info = Object.freeze({ ...this.info, ...step, replayed: false });
    return new Promise<T>((resolve) => {
      this.start((each, next) => each.step?.(info, next), () => new Promise((end) => {
        this.openTries.add(end);
        const result = (async () => run())();
        const fail = (error: unknown): void => end({ status: "failed", error });
        void result.then((value) => (value instanceof Error ? fail(value) : end({ status: "completed" })), fail).then(() => this.openTries.delete(end));
        resolve(result);
      }));
    });
  }

  replayed(step: Step): void {
    const info: StepInfo = Object.freeze({ ...this.info, name: step.name, kind: step.kind === "file" ? "file" : "value", try: step.tries ?? 1, replayed: true });
    const outcome: Outcome = step.state === "failed" ? { status: "failed", error: stepErrorOf(step) } : { status: "completed" };
    this.start((each, next) => each.step?.(info, next), async () => outcome);
  }

  private outcomeOf({ verdict, error }: Settlement): Outcome {
    if (verdict === "complete") return { status: "completed" };
    if (verdict !== "fail" && verdict !== "unknown") return { status: "suspended" };
    return { status: "failed", error: this.attempt.thrown ?? new Error(error) };
  }

  private start(call: (each: Middleware, next: Next) => unknown, work: Next): void {
    const from = async (index: number): Promise<Outcome> => {
      if (index === this.middleware.length) return work();
      let inner: Promise<Outcome> | undefined;
      const next: Next = () => (inner ??= from(index + 1));
      try {
        await call(this.middleware[index], next);
      } catch (e) {
        this.warn(`has thrown, which is ignored: ${describe(e)}`);
      }
      return next();
    };
    const hooks = from(0);
    const forget = (): unknown => this.running.delete(hooks);
    this.running.add(hooks);
    hooks.then(forget, forget);
  }

  private warn(problem: string): void {
    this.attempt.cluster.warn(`a middleware of task ${this.info.taskId} ${problem}`);
  }
}
