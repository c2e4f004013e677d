// Model and tool calls as steps, for the adapters of agent frameworks.
//
// They differ from t.step in how they fail. A framework retries a model call itself, and a task's next attempt should
// call the model again, so a failure is not saved at once and a retry gets the same name. The failure is saved only when
// the handler continues with another model call or a step of its own, because a replay must then take the same path.
//
// # Steps
//
// - `model`, `model~2`, …: A model's response, with its usage and provider metadata. The request is not saved.
// - `model/text`, `model~2/text`, …: The text of a streamed response. Readers of the task's token stream get it
//   as it arrives.
// - `tool/CALL_ID`: A tool's result, or the error that the model was given. An ID of more than 64 characters is
//   hashed. The value also has the tool's changes to `toolState`; see steps/tool-state.
// - `tool/CALL_ID/NAME`: A step, question, sleep or child inside that tool. Answer a tool's question `manager`
//   as `tool/CALL_ID/manager`.
// - `model/!failed3`, `model/!error3`: The third try of a call has failed, and the handler has started a step of its own.
// - `model/!try1`, `tool/CALL_ID/!try1`: A wait in an outage. The framework gets the error only after these waits.
// - `model/!paid1`: A stream has failed after its first text, and is repeated.
// - `part/HASH`: A part of a result of more than 384 KiB. A result may have up to 16 MiB.
// - `!part/HASH`: A part of a tool's changes, which a stream ticket cannot read.
// - `!tool/state`: The task has changes to a `toolState`.
//
// # Rules
//
// - Tools start only after the model's response is saved, so the replay knows every tool call. A tool cannot
//   wait for a signal.
// - A tool is called again only in an outage, and only with `outageWait`. Wrap its request in `t.step` for retries.
// - A stop, a cancellation or a lost lease never reaches the model as a tool's error.
// - Values keep their dates, bytes, URLs, maps, sets and errors. An error keeps its name, message, cause and
//   data fields, but not a custom class. Other class instances become plain objects, in the first run too.

import { current } from "../../core/current.js";
import { describe } from "../../core/error-text.js";
import { PermanentError, ReleaseError } from "../../core/errors.js";
import type { Step } from "../../core/step-types.js";
import type { Context } from "../../core/types.js";
import { checkInterruption, deferral } from "../../proxy/deferral.js";
import { Frame } from "../../steps/frame.js";
import { mustWait } from "../../steps/parked.js";
import { kept, type Outcome, save } from "../../steps/saved-calls.js";
import { noteOutage, saveError } from "../../steps/steps.js";
import type { ToolState } from "../../steps/tool-state/recorder.js";
import type { Change } from "../../steps/tool-state/timeline.js";
import { Backoff, defaultRetryDelayMs, runTry, type Tries } from "../../steps/tries.js";
import { release } from "../../tasks/outcome.js";
import { describeFully } from "../../tasks/step-errors.js";
import { matcherOf } from "./matching.js";

export const adapterTries: Tries = { retries: 0, explicit: false, delayMs: 4 * defaultRetryDelayMs }; // the ordinary retries are the framework's

/** A call that has failed. It still holds its name. */
export interface Failed {
  step: string;
  error: unknown;
  /** How often it has been tried in this run. */
  tries: number;
  changes?: Change[];
  request?: { model: object; conversation: unknown; digest: string };
  saving?: Promise<void>;
}

export const failures = new WeakMap<Frame, Failed[]>();

/** Returns the root frame of the calling handler, if there is one. */
export function callingRoot(): Frame | undefined {
  let frame = current.getStore();
  while (frame?.parent) frame = frame.parent;
  return frame;
}

export function rootOf(t: Context): Frame {
  const frame = callingRoot();
  if (!frame || frame.attempt.context !== t) throw new TypeError("call the adapter inside a handler, and pass it that handler's first argument");
  return frame;
}

/** How a call's errors are treated. */
export interface Policy {
  tries: Tries;
  state?: ToolState;
  /** Returns whether a rate limit may defer the task. */
  mayDefer(): boolean;
  /** Waits after a failed try, and returns whether there is another. */
  wait(error: unknown, backoff: Backoff): Promise<boolean>;
  /** Returns whether the failed try has left something that only a replay can take back. */
  needsReplay(): boolean;
  /** Returns the outcome to save for the last try's error. Without one, the error is thrown and the name stays free. */
  outcomeOf?(error: unknown): Outcome | undefined;
}

/** Runs the call, and again after each wait in an outage. */
async function settle(frame: Frame, step: string, policy: Policy, call: () => PromiseLike<unknown>): Promise<PromiseSettledResult<unknown>> {
  const { journal, attempt } = frame;
  const backoff = new Backoff(frame, step, policy.tries);
  if (journal.history.below.has(step)) await backoff.resume();
  for (;;) {
    const inner = backoff.nextFrame();
    const began = performance.now();
    const [outcome] = await Promise.allSettled([runTry(inner, async () => call())]);
    if (mustWait(inner, Object(outcome).reason)) {
      await journal.parked.afterUnwinding(inner, !policy.needsReplay());
      continue;
    }
    inner.close();
    frame.expiry?.throwIfAborted();
    // A stop is not the call's outcome, even if the tool or its framework has caught it and returned a text.
    if (outcome.status === "rejected" || attempt.signalRead || inner.nested) await journal.ready();
    if (outcome.status === "fulfilled") return outcome;
    const error: unknown = outcome.reason;
    await checkInterruption(attempt, error, step, began);
    const defers = attempt.defersAtOnce && policy.mayDefer() && deferral(attempt, error);
    if (defers && frame.parent && !policy.needsReplay()) {
      await journal.parked.afterDeferral(inner, backoff.nextFrame(), defers);
      continue;
    }
    const canRepeat = attempt.releasable || !policy.needsReplay();
    if (defers || !canRepeat || !await policy.wait(error, backoff)) return outcome;
    if (policy.needsReplay()) return journal.waits.park(backoff.nextFrame(), release(describe(error), 0));
  }
}

/** Returns the saved result, or throws the saved error. It first runs the call, unless its step is kept. */
export async function perform(frame: Frame, step: string, policy: Policy, call: () => PromiseLike<unknown>): Promise<unknown> {
  const { journal, attempt } = frame;
  if (journal.barrier && !journal.get(step)) await journal.barrier;
  await journal.ready();
  const earlier = kept(frame, step);
  const restore = earlier?.changes && policy.state?.replay(earlier.changes);
  if (earlier) {
    attempt.hooks?.replayed(journal.get(step) as Step);
  } else {
    await journal.waits.boundary(frame, true);
    const started = performance.now();
    journal.waits.busy(1);
    try {
      const outcome = await settle(frame, step, policy, call);
      const deferred = outcome.status === "rejected" && attempt.defersAtOnce && policy.mayDefer() && deferral(attempt, outcome.reason);
      if (deferred) return journal.waits.park(frame, deferred);
      const saved = outcome.status === "fulfilled" ? { result: outcome.value } : policy.outcomeOf?.(outcome.reason);
      if (!saved) throw (outcome as PromiseRejectedResult).reason;
      const took = Math.round(performance.now() - started) / 1000;
      await save(frame, step, { ...saved, changes: policy.state?.changes }, matcherOf(frame).labelOf(step), took);
    } finally {
      journal.waits.busy(-1);
    }
  }
  await journal.turn(journal.get(step) as Step);
  restore?.();
  frame.stepCount += journal.history.inside(step).filter((inner) => !/^(text$|!)/.test(inner.name.slice(step.length + 1))).length; // those are saved later
  const outcome = earlier ?? kept(frame, step) ?? { result: undefined };
  if ("error" in outcome) throw outcome.error;
  return outcome.result;
}

/** Remembers a failure, which is saved if the code goes past it. */
export function noteFailure(frame: Frame, failed: Failed): void {
  if (frame.journal.parked.isStopped(frame)) return; // the next attempt makes the call
  failures.set(frame, [...(failures.get(frame) ?? []), failed]);
  const { attempt, journal } = frame;
  if (!attempt.protocol3 || attempt.isEffect) return;
  if (!frame.parent && attempt.faultOf(failed.error, failed.step)?.kind === "outage") {
    journal.failures.outage = { step: failed.step, seq: 0, later: [] };
  }
  frame.onOperation = () => {
    frame.onOperation = undefined;
    if (attempt.reason() || journal.fatal || journal.waits.ending) return;
    for (const each of failures.get(frame) ?? []) keepFailure(frame, each);
  };
}

/** Saves the failure before any new step starts. */
export function keepFailure(frame: Frame, failed: Failed): void {
  const { attempt, journal } = frame;
  if (attempt.protocol3 && !attempt.isEffect) journal.precede((failed.saving ??= saveFailedTry(frame, failed)));
}

/** Saves a failed step inside the call, so that the cluster knows which steps ran after the failure. The call's own name
 * stays free, because the new step may belong to another branch while the framework is about to try again. */
async function saveFailedTry(frame: Frame, { step, tries, error, changes }: Failed): Promise<void> {
  const { attempt, journal } = frame;
  if (journal.get(step) || journal.failures.causeOf(error) || error instanceof ReleaseError) return;
  const inner = new Frame(attempt, frame, `${step}/`);
  const name = `${step}/!failed${tries}`;
  const outage = noteOutage(inner, name, error, attempt.faultOf(error, step));
  journal.failures.stepNames.set(error, name);
  journal.failures.receive(Infinity); // the code has the error before it is saved
  await save(inner, `${step}/!error${tries}`, { error, changes }, matcherOf(frame).labelOf(step));
  await saveError(inner, name, describeFully(error), 0, { permanent: true, retryable: !(error instanceof PermanentError) || undefined, outage });
}

/** Throws the saved error if an earlier run has gone past this try of an unfinished call. */
export async function replayFailedTry(frame: Frame, step: string, tries: number, state?: ToolState): Promise<void> {
  const { journal } = frame;
  const last = journal.get(step) ? 0 : journal.history.highest(step, `${step}/!failed`);
  if (tries > last) return;
  const { name } = await journal.turn(journal.get(frame.names.take(`${step}/!failed${last}`)) as Step);
  const { error, changes } = kept(frame, `${step}/!error${last}`) as Outcome & { error: unknown };
  if (changes) state?.replay(changes)();
  journal.failures.stepNames.set(error, name);
  throw error;
}

/** Aborts when nobody can use a call's outcome: the lease is lost, an enclosing step has timed out, or `signal` has aborted. */
export function callSignal({ attempt, expiry }: Frame, signal?: AbortSignal): AbortSignal {
  return AbortSignal.any([attempt.held.signal, expiry?.signal, signal].filter((each) => each !== undefined));
}
