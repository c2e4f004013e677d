// The tries of a step's function: their time limit, and the backoff between them.

import { current, Frame, maxNameBytes } from "./frame.js";
import { timedOutMark } from "./outcome.js";
import { after, pause, Scope } from "./timers.js";
import { holdMs } from "./waits.js";

const maxRetryDelayMs = 30_000;

export interface Tries {
  retries: number;
  /** The step has its own retries, which replace those of the task. */
  explicit: boolean;
  delayMs: number;
  timeoutMs?: number;
  /** Only a new attempt can start the work again, so a transient error fails this attempt and is not saved. */
  once?: boolean;
}

class TimeoutError extends Error {
  override name = "TimeoutError";

  override toString(): string {
    return timedOutMark + this.message;
  }
}

/** Runs one try in its frame. The function is abandoned when its own time limit or that of an enclosing step has passed. */
export function runTry<T>(inner: Frame, run: (inner: Frame) => T | PromiseLike<T>, timeoutMs?: number): T | PromiseLike<T> {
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

/** Waits after the step has failed `tried` times. A long wait is a sleep inside the step, so that the task is suspended. */
export async function backOff(frame: Frame, step: string, { delayMs }: Tries, tried: number, error: string): Promise<void> {
  const { attempt, journal } = frame;
  const ms = Math.min(delayMs * 2 ** (tried - 1), Math.max(delayMs, maxRetryDelayMs));
  const name = backoffName(step, tried);
  const canSuspend = attempt.protocol3 && !attempt.isEffect && Buffer.byteLength(name) <= maxNameBytes;
  if (ms > holdMs && canSuspend) {
    const inner = new Frame(attempt, frame, `${step}/`);
    await journal.save(name, [JSON.stringify({ ...inner.identify(name), error, due_in_seconds: ms / 1000 })]);
    await journal.waits.until(inner, [name], "one");
  } else if (!attempt.cluster.inMemory) {
    await pause(ms, attempt.stopping);
  }
  await journal.ready();
}

/** Waits for the last backoff that an earlier run has saved, and returns the number of tries before it. */
export async function resumeBackoff(frame: Frame, step: string): Promise<number> {
  const { attempt, journal } = frame;
  const tried = journal.history.highest(step, backoffName(step, ""));
  if (tried > 0) await journal.waits.until(new Frame(attempt, frame, `${step}/`), [frame.names.take(backoffName(step, tried))], "one");
  return tried;
}
