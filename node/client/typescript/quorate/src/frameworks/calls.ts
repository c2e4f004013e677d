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
//   hashed. Two calls with one ID in one response fail the task.
// - `tool/CALL_ID/NAME`: A step, question, sleep or child inside that tool. Answer a tool's question `manager`
//   as `tool/CALL_ID/manager`.
// - `model/!failed3`, `model/!error3`: The third try of a call has failed, and the handler has started a step of its own.
// - `model/!try1`: A wait for a Retry-After or for `outageWait`. The framework gets the error only after these waits.
// - `part/HASH`: A part of a result of more than 384 KiB. A result may have up to 16 MiB.
//
// # Rules
//
// - Tools start only after the model's response is saved, so the replay knows every tool call. A tool cannot
//   wait for a signal.
// - A tool is called once, also in an outage. Wrap its request in `t.step` for retries and `outageWait`.
// - A stop, a cancellation or a lost lease never reaches the model as a tool's error.
// - Values keep their dates, bytes, URLs, maps, sets and errors. An error keeps its name, message, cause and
//   data fields, but not a custom class. Other class instances become plain objects, in the first run too.

import { createHash } from "node:crypto";
import { current } from "../current.js";
import { describe, describeFully } from "../error-text.js";
import { PermanentError, ReleaseError } from "../errors.js";
import { Frame, frameOf } from "../frame.js";
import { fingerprintOf } from "../identity.js";
import { modelErrors } from "../outage.js";
import { failure, release } from "../outcome.js";
import { deferral } from "../proxy.js";
import type { Step } from "../step-types.js";
import { noteOutage, saveError, saveValue } from "../steps.js";
import { TokenSender } from "../tokens.js";
import { Backoff, defaultRetryDelayMs, runTry, type Tries } from "../tries.js";
import type { Context } from "../types.js";
import { pack, unpack } from "./values.js";

const partBytes = 384 << 10; // a larger value is split, because a step holds at most 1 MiB and a proxy may pass less
const maxResultBytes = 16 << 20;
const modelTries: Tries = { retries: 0, explicit: false, delayMs: 4 * defaultRetryDelayMs }; // the ordinary retries are the framework's

/** The value of a call's step. A failure is a value too, because a task's retry deletes failed steps, and later calls depend on it. */
type Saved = { result: unknown } | { error: unknown } | { parts: string[] };

/** Identifies a model call, to recognize its retry. */
export interface ModelRequest {
  model: object;
  /** The conversation, followed by the other settings. */
  content: unknown[];
  signal?: AbortSignal;
}

/** A call that has failed. It still holds its name. */
interface Failed {
  name: string;
  step: string;
  error: unknown;
  /** How often it has been tried in this run. */
  tries: number;
  request?: { model: object; digest: string };
}

const failures = new WeakMap<Frame, Failed[]>();

function digest(data: string | Buffer): string {
  return createHash("sha256").update(data).digest("hex").slice(0, 32);
}

/** Returns the root frame of the calling handler. */
export function rootOf(t: Context): Frame {
  let frame = current.getStore();
  while (frame?.parent) frame = frame.parent;
  if (!frame || frame.attempt.context !== t) throw new TypeError("call the adapter inside a handler, and pass it that handler's first argument");
  return frame;
}

/** Returns the outcome that is saved under the name, if any. */
function kept(frame: Frame, name: string): { result: unknown } | { error: unknown } | undefined {
  const step = frame.journal.kept(name, "value");
  if (!step) return undefined;
  let saved = Object(step.value) as Saved;
  if ("parts" in saved) {
    const parts = saved.parts.map((part) => Buffer.from(frame.journal.get(part)?.value as string, "base64"));
    saved = JSON.parse(Buffer.concat(parts).toString()) as Saved;
  }
  if ("result" in saved) return { result: unpack(saved.result) };
  if ("error" in saved) return { error: unpack(saved.error) };
  throw frame.journal.mismatch(`step_differs: step "${name}" was not saved by a framework adapter; rename the handler's own step, or give the changed code a new target`);
}

/** A value that cannot be stored is saved as an error, so that the call does not run again. */
async function save(frame: Frame, name: string, field: "result" | "error", value: unknown, took: number): Promise<void> {
  let saved: object;
  let bytes: Buffer;
  try {
    saved = { [field]: pack(value) };
    bytes = Buffer.from(JSON.stringify(saved));
    if (bytes.length > maxResultBytes) throw new RangeError(`it exceeds ${maxResultBytes >> 20} MiB; store it with t.file`);
  } catch (e) {
    return save(frame, name, "error", new TypeError(`the ${field} of step "${name}" cannot be stored: ${(e as Error).message}`), took);
  }
  if (bytes.length > partBytes) {
    const parts = [];
    for (let at = 0; at < bytes.length; at += partBytes) {
      const part = bytes.subarray(at, at + partBytes);
      parts.push(`part/${digest(part)}`); // by content, because an earlier attempt may have saved parts of another value
      await saveValue(frame, parts[parts.length - 1], part.toString("base64"), 0);
    }
    saved = { parts };
  }
  await saveValue(frame, name, saved, took);
}

/** How a call's error is treated. */
interface Errors {
  /** It is the call's outcome. */
  saved?: boolean;
  /** The call is a model's, which waits in an outage. `passedOn` returns whether the framework already has a part of the response. */
  model?: { passedOn(): boolean };
}

/** Runs the call, and again after each wait in an outage. */
async function settle(frame: Frame, step: string, { model }: Errors, call: () => PromiseLike<unknown>): Promise<PromiseSettledResult<unknown>> {
  const { journal, attempt } = frame;
  const backoff = new Backoff(frame, step, modelTries);
  if (model && journal.history.below.has(step)) await backoff.resume();
  for (;;) {
    const inner = backoff.nextFrame();
    const [outcome] = await Promise.allSettled([runTry(inner, async () => call())]);
    inner.close();
    frame.expiry?.throwIfAborted();
    // A stop is not the call's outcome, even if the tool or its framework has caught it and returned a text.
    if (outcome.status === "rejected" || attempt.signalRead || inner.nested) await journal.ready();
    if (outcome.status === "fulfilled" || !model) return outcome;
    const error: unknown = outcome.reason;
    modelErrors.add(Object(error));
    const defers = attempt.defersAtOnce && deferral(attempt, error);
    const canRepeat = attempt.releasable || !model.passedOn();
    if (defers || !canRepeat || !await backoff.waitOut(attempt.faultOf(error, step), describe(error))) return outcome;
    // Only a replay can take back the parts that the framework has read.
    if (model.passedOn()) return journal.waits.park(backoff.nextFrame(), release(describe(error), 0));
  }
}

/** Returns the saved result, or throws the saved error. It first runs the call, unless its step is kept. */
async function perform(frame: Frame, step: string, errors: Errors, call: () => PromiseLike<unknown>): Promise<unknown> {
  const { journal, attempt } = frame;
  if (journal.barrier && !journal.get(step)) await journal.barrier;
  await journal.ready();
  if (!journal.kept(step, "value")) {
    await journal.waits.boundary(frame, true);
    const started = performance.now();
    journal.waits.busy(1);
    try {
      const outcome = await settle(frame, step, errors, call);
      const deferred = outcome.status === "rejected" && attempt.defersAtOnce && deferral(attempt, outcome.reason);
      if (deferred) return journal.waits.park(frame, deferred);
      if (outcome.status === "rejected" && (!errors.saved || outcome.reason instanceof ReleaseError)) throw outcome.reason;
      const took = Math.round(performance.now() - started) / 1000;
      await (outcome.status === "rejected" ? save(frame, step, "error", outcome.reason, took) : save(frame, step, "result", outcome.value, took));
    } finally {
      journal.waits.busy(-1);
    }
  }
  await journal.turn(journal.get(step) as Step);
  frame.stepCount += journal.history.inside(step).filter((inner) => !/^(text$|!)/.test(inner.name.slice(step.length + 1))).length; // those are saved later
  const outcome = kept(frame, step) ?? { result: undefined };
  if ("error" in outcome) throw outcome.error;
  return outcome.result;
}

/** Remembers a failure, which is saved if the code goes past it. */
function noteFailure(frame: Frame, failed: Failed): void {
  failures.set(frame, [...(failures.get(frame) ?? []), failed]);
  const { attempt, journal } = frame;
  if (!attempt.protocol3 || attempt.isEffect) return;
  if (!frame.parent && attempt.faultOf(failed.error, failed.step)?.kind === "outage") {
    journal.failures.outage = { step: failed.step, seq: 0, later: [] };
  }
  frame.onOperation = () => {
    frame.onOperation = undefined;
    if (attempt.reason() || journal.fatal || journal.waits.ending) return;
    for (const each of failures.get(frame) ?? []) journal.precede(saveFailedTry(frame, each));
  };
}

/** Saves a failed step inside the call, so that the cluster knows which steps ran after the failure. The call's own name
 * stays free, because the new step may belong to another branch while the framework is about to try again. */
async function saveFailedTry(frame: Frame, { step, tries, error }: Failed): Promise<void> {
  const { attempt, journal } = frame;
  if (journal.get(step) || journal.failures.causeOf(error) || error instanceof ReleaseError) return;
  const inner = new Frame(attempt, frame, `${step}/`);
  const name = `${step}/!failed${tries}`;
  const outage = noteOutage(inner, name, error, attempt.faultOf(error, step));
  journal.failures.stepNames.set(error, name);
  journal.failures.receive(Infinity); // the code has the error before it is saved
  await save(inner, `${step}/!error${tries}`, "error", error, 0);
  await saveError(inner, name, describeFully(error), 0, { permanent: true, retryable: !(error instanceof PermanentError) || undefined, outage });
}

/** Throws the saved error if an earlier run has gone past this try of an unfinished call. */
async function replayFailedTry(frame: Frame, step: string, tries: number): Promise<void> {
  const { journal } = frame;
  const last = journal.get(step) ? 0 : journal.history.highest(step, `${step}/!failed`);
  if (tries > last) return;
  const { name } = await journal.turn(journal.get(frame.names.take(`${step}/!failed${last}`)) as Step);
  const { error } = kept(frame, `${step}/!error${last}`) as { error: unknown };
  journal.failures.stepNames.set(error, name);
  throw error;
}

/** Aborts when nobody can use a call's outcome: the lease is lost, an enclosing step has timed out, or `signal` has aborted. */
export function callSignal({ attempt, expiry }: Frame, signal?: AbortSignal): AbortSignal {
  return AbortSignal.any([attempt.held.signal, expiry?.signal, signal].filter((each) => each !== undefined));
}

function toolStep(callId: string): string {
  return `tool/${/^[!-~]{1,64}$/.test(callId) ? callId : digest(String(callId))}`; // some providers put a long signature into the ID
}

/** Runs a tool whose errors the framework hands to the model. An error that is about the task must not reach it,
 * so the attempt then ends and the promise stays pending, as it does in a suspension. */
export async function callCaughtTool(root: Frame, callId: string, identity: unknown, call: () => PromiseLike<unknown>): Promise<unknown> {
  const frame = frameOf(root);
  const { journal, attempt } = frame;
  const name = toolStep(callId);
  try {
    return await perform(frame, frame.claim(name, "adapter", fingerprintOf(identity)), { saved: true }, call);
  } catch (e) {
    if (!journal.fatal && !attempt.reason() && !(e instanceof ReleaseError)) throw e;
    journal.waits.close();
    await journal.settled();
    attempt.suspend(failure(attempt, journal.fatal ?? (attempt.reason() ? attempt.stopping.reason : e)));
    return await new Promise(() => {});
  } finally {
    frame.release(name);
  }
}

/** Runs a tool whose errors end the framework's run. */
export async function callTool(root: Frame, callId: string, identity: unknown, call: () => PromiseLike<unknown>): Promise<unknown> {
  const frame = frameOf(root);
  const name = toolStep(callId);
  const step = frame.claim(name, "adapter", fingerprintOf(identity));
  try {
    await replayFailedTry(frame, step, 1);
    return await perform(frame, step, {}, call);
  } catch (error) {
    noteFailure(frame, { name, step, error, tries: 1 });
    throw error;
  } finally {
    frame.release(name);
  }
}

/** Only these identify a model call, so that a deploy may change instructions and tools. */
function userMessages(conversation: unknown): unknown {
  return Array.isArray(conversation) ? conversation.filter((message) => message.role === "user").map((message) => message.content) : conversation;
}

/** Runs one try of a model call. */
async function modelStep<T>(frame: Frame, request: ModelRequest, run: (step: string, signal: AbortSignal) => Promise<T>): Promise<T> {
  const identify = (): Failed["request"] => ({ model: request.model, digest: digest(JSON.stringify(pack(request.content))) });
  const failed = failures.get(frame) ?? [];
  failures.delete(frame);
  const previous = failed.find((f) => f.request);
  const retry = previous?.request?.model === request.model && previous.request.digest === identify()?.digest;
  if (previous && !retry) frame.release(previous.name);
  if (retry && frame.journal.failures.outage?.step === previous.step) frame.journal.failures.outage = undefined;
  const step = retry ? previous.step : frame.claim("model", "adapter", fingerprintOf(userMessages(request.content[0])));
  const tries = retry ? previous.tries + 1 : 1;
  try {
    await frame.journal.ready();
    for (const f of failed) {
      if (f.step === step || frame.journal.get(f.step)) continue;
      await save(frame, f.step, "error", f.error, 0);
      if (frame.attempt.streamRuns?.has(`${f.step}/text`)) await saveValue(frame, `${f.step}/text`, "", 0, { streamed: true }); // readers discard the partial text
    }
    await replayFailedTry(frame, step, tries);
    const result = await run(step, callSignal(frame, request.signal));
    frame.release("model");
    return result;
  } catch (error) {
    noteFailure(frame, { name: "model", step, error, tries, request: identify() });
    throw error;
  }
}

/** Rejects as soon as the signal aborts, because a framework may then start its next call without waiting for this one. */
function abortable<T>(signal: AbortSignal, run: () => PromiseLike<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    signal.throwIfAborted();
    const abort = (): void => reject(signal.reason);
    signal.addEventListener("abort", abort);
    void Promise.resolve(run()).then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}

/** Runs a model call as the step `model`. */
export function callModel<T>(root: Frame, request: ModelRequest, call: (signal: AbortSignal) => PromiseLike<T>): Promise<T> {
  const frame = frameOf(root);
  return modelStep(frame, request, async (step, signal) => {
    const saved = await perform(frame, step, { model: { passedOn: () => false } }, () => abortable(signal, async () => ({ response: await call(signal) })));
    return fieldOf(frame, step, saved, "response") as T;
  });
}

function fieldOf(frame: Frame, step: string, saved: unknown, field: "response" | "stream"): unknown {
  if (field in Object(saved)) return (saved as Record<string, unknown>)[field];
  throw frame.journal.mismatch(`step_differs: step "${step}" is saved as a model call that was ${field === "stream" ? "not " : ""}streamed; give the changed code a new target`);
}

/** How a framework streams a response. */
export interface StreamFormat<Part> {
  /** Returns the text that the part adds to the answer. */
  text(part: Part): string;
  /** Whether the framework acts on the part. It and all later parts are passed on only when the response is saved. */
  decisive(part: Part): boolean;
  /** Adds the part to those that are saved, in a compact form. It throws if the part reports an error. */
  record(saved: Part[], part: Part): void;
}

/** Runs a streamed model call as the step `model`, and streams its text as the step `model/text`. It resolves when the response has started. */
export function streamModel<Head, Part>(
  root: Frame, request: ModelRequest, format: StreamFormat<Part>, call: (signal: AbortSignal) => PromiseLike<{ head: Head; parts: AsyncIterable<Part> }>,
): Promise<{ head: Head; parts: AsyncIterable<Part> }> {
  const frame = frameOf(root);
  const output = new Output<Part>();
  const signal = AbortSignal.any([output.left.signal, ...(request.signal ? [request.signal] : [])]);
  return new Promise((start, reject) => {
    const done = modelStep(frame, { ...request, signal }, async (step, signal) => {
      let withheld: Part[] | undefined;
      const saved = await perform(frame, step, { model: { passedOn: () => output.used } }, () => abortable(signal, async () => {
        const sender = new TokenSender(frame.attempt, `${step}/text`);
        const [recorded, rest]: Part[][] = [[], []];
        try {
          const { head, parts } = await call(signal);
          start({ head, parts: output.read(done) });
          for await (const part of parts) {
            signal.throwIfAborted();
            format.record(recorded, part);
            sender.write(format.text(part));
            if (rest.length > 0 || format.decisive(part)) rest.push(part);
            else output.write(part);
          }
          if (rest.length === 0) throw new Error("the model's stream ended before its response was complete");
          await sender.finish();
          withheld = rest;
          return { stream: { head, parts: recorded } };
        } finally {
          sender.close();
        }
      }));
      const { head, parts } = fieldOf(frame, step, saved, "stream") as { head: Head; parts: Part[] };
      // The text is saved second, so that it always belongs to the saved response.
      if (!frame.journal.get(`${step}/text`)) await saveValue(frame, `${step}/text`, Buffer.from(parts.map(format.text).join("")).toString(), 0, { streamed: true });
      return { head, rest: withheld ?? parts };
    });
    done.then(({ head }) => start({ head, parts: output.read(done) }), reject);
  });
}

/** Passes parts from a running call to the framework, whose code must not run in the call's frame. */
class Output<Part> {
  /** Aborts when the framework stops reading. */
  readonly left = new AbortController();
  used = false;
  private parts: Part[] = [];
  private wake = (): void => {};

  write(part: Part): void {
    this.used = true;
    this.parts.push(part);
    this.wake();
  }

  async *read(done: Promise<{ rest: Part[] }>): AsyncGenerator<Part> {
    let ended = false;
    const settled = Promise.allSettled([done]).then(() => {
      ended = true;
      this.wake();
    });
    try {
      while (!ended || this.parts.length > 0) {
        if (this.parts.length === 0) await new Promise<void>((wake) => (this.wake = wake));
        yield* this.parts.splice(0);
      }
      yield* (await done).rest;
    } finally {
      if (!ended) this.left.abort();
      await settled;
    }
  }
}
