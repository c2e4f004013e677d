// Model calls as steps. calls.ts has the rules.

import { frameOf } from "../../core/current.js";
import { describe } from "../../core/error-text.js";
import { pack } from "../../core/framework-values.js";
import type { Frame } from "../../steps/frame.js";
import { fingerprintOf } from "../../steps/identity.js";
import { digest, save } from "../../steps/saved-calls.js";
import { saveValue } from "../../steps/steps.js";
import { TokenSender } from "../../steps/tokens.js";
import { faultOf, modelErrors } from "../../transport/outage.js";
import { adapterTries, callSignal, type Failed, failures, keepFailure, noteFailure, perform, type Policy, replayFailedTry } from "./calls.js";
import { matcherOf } from "./matching.js";

const maxPaidRepeats = 2; // with a task's four attempts, a broken stream is paid for six times

/** Identifies a model call, to recognize its retry and its replay. */
export interface ModelRequest {
  model: object;
  /** The conversation, followed by the other settings. */
  content: unknown[];
  /** The IDs of the tool calls whose results end the conversation. It is empty in the first call of a run. */
  continues: string[];
  signal?: AbortSignal;
}

/** Only these are in a step's fingerprint, so that a deploy may change instructions and tools. */
function userMessages(conversation: unknown): unknown {
  return Array.isArray(conversation) ? conversation.filter((message) => message.role === "user").map((message) => message.content) : conversation;
}

/** Runs one try of a model call. */
async function modelStep<T>(frame: Frame, request: ModelRequest, run: (step: string, signal: AbortSignal) => Promise<T>): Promise<T> {
  const { model, content, continues } = request;
  const { journal } = frame;
  const matcher = matcherOf(frame);
  const digestOf = (): string => digest(JSON.stringify(pack(content)));
  const failed = failures.get(frame) ?? [];
  const alike = failed.filter((f) => f.request?.model === model && f.request.digest === digestOf());
  const previous = alike.find((f) => f.request?.conversation === content[0]) ?? alike.at(0);
  const others = failed.filter((f) => f !== previous);
  failures.set(frame, others);
  if (previous) matcher.enter(previous.step, "model");
  if (previous && journal.failures.outage?.step === previous.step) journal.failures.outage = undefined;
  const stage = continues.length > 0 ? [...continues].sort() : undefined;
  const step = previous?.step ?? await matcher.claim({ name: "model", identity: userMessages(content[0]), request: content, stage });
  const tries = (previous?.tries ?? 0) + 1;
  try {
    await journal.ready();
    if (!matcher.concurrent) await finalize(frame, others);
    else if (!previous) for (const each of others) if (mayReactTo(each, request)) keepFailure(frame, each);
    await replayFailedTry(frame, step, tries);
    return await run(step, callSignal(frame, request.signal));
  } catch (error) {
    noteFailure(frame, { step, error, tries, request: { model, conversation: content[0], digest: digestOf() } });
    throw error;
  } finally {
    matcher.leave(step);
  }
}

/** A call that continues another run is no reaction to the failure. */
function mayReactTo(failed: Failed, { continues, content }: ModelRequest): boolean {
  return continues.length === 0 || fingerprintOf(failed.request?.conversation) === fingerprintOf(content[0]);
}

/** Saves the failures as the outcomes of their calls, because the handler has gone on to another call. */
async function finalize(frame: Frame, failed: Failed[]): Promise<void> {
  failures.delete(frame);
  for (const { step, error, changes } of failed) {
    if (frame.journal.get(step)) continue;
    await save(frame, step, { error, changes }, matcherOf(frame).labelOf(step));
    if (frame.attempt.streamRuns?.has(`${step}/text`)) await saveValue(frame, `${step}/text`, "", 0, { streamed: true }); // readers discard the partial text
  }
}

/** `passedOn` returns whether the framework already has a part of the response. */
function policyOf(frame: Frame, step: string, passedOn = (): boolean => false): Policy {
  const { attempt, journal } = frame;
  return {
    tries: adapterTries,
    mayDefer: () => true,
    needsReplay: passedOn,
    async wait(error, backoff) {
      if (!attempt.paidErrors.has(error)) return backoff.waitOut(attempt.faultOf(error, step), describe(error));
      const repeats = journal.history.highest(step, `${step}/!paid`);
      const cause = faultOf(error);
      if (!frame.outageWaitMs || cause?.kind !== "outage" || repeats >= maxPaidRepeats) return false;
      await saveValue(backoff.nextFrame(), `${step}/!paid${repeats + 1}`, null, 0);
      return backoff.waitOut(cause, describe(error));
    },
  };
}

/** Rejects as soon as the signal aborts, because a framework may then start its next call without waiting for this one. */
function abortable<T>(signal: AbortSignal, run: () => PromiseLike<T>): Promise<T> {
  return new Promise<T>((resolve, reject) => {
    signal.throwIfAborted();
    const abort = (): void => reject(signal.reason);
    signal.addEventListener("abort", abort);
    void Promise.resolve(run()).then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  }).catch((error: unknown) => {
    modelErrors.add(Object(error));
    throw error;
  });
}

/** Runs a model call as the step `model`. */
export function callModel<T>(root: Frame, request: ModelRequest, call: (signal: AbortSignal) => PromiseLike<T>): Promise<T> {
  const frame = frameOf(root);
  return modelStep(frame, request, async (step, signal) => {
    const saved = await perform(frame, step, policyOf(frame, step), () => abortable(signal, async () => ({ response: await call(signal) })));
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
  /** Whether the part is generated output, for which the provider charges. */
  paid(part: Part): boolean;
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
      let isPaid = false;
      const saved = await perform(frame, step, policyOf(frame, step, () => output.used), () => abortable(signal, async () => {
        const sender = new TokenSender(frame.attempt, `${step}/text`);
        const [recorded, rest]: Part[][] = [[], []];
        try {
          const { head, parts } = await call(signal);
          start({ head, parts: output.read(done) });
          for await (const part of parts) {
            signal.throwIfAborted();
            format.record(recorded, part);
            isPaid ||= format.paid(part);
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
      }).catch((error: unknown) => {
        if (isPaid) frame.attempt.paidErrors.add(error);
        throw error;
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
