// Keeps a handler from taking the text of a failed `streamText` for the model's answer.
//
// The AI SDK reports an error to `onError` and as a part of `fullStream`, but `textStream` just ends. Programs rely on that,
// as in `text || fallback`, so only a function that returns the incomplete text fails.

import * as sdk from "ai";
import { frameOf } from "../../core/current.js";
import type { Frame } from "../../steps/frame.js";
import { failures } from "../common/calls.js";

const streams = new WeakMap<Frame, { text: string; error?: unknown }[]>();

/** Throws if the result or its members are just the texts of streams, and the provider has broken one of them off. */
function checkResult(frame: Frame, result: unknown): void {
  const all = streams.get(frame) ?? [];
  const values: unknown[] = typeof result === "object" && result ? Object.values(result) : [result];
  const broken = all.find(({ text, error }) => values.includes(text) && failures.get(frame)?.some((lastTry) => lastTry.error === error));
  if (broken && values.every((value) => all.some(({ text }) => text === value))) throw broken.error;
}

/** The caller adds the stream's text, and notes its error. */
export function watchStream(root: Frame, signal?: AbortSignal): { text: string; note(error: unknown): void } {
  const frame = frameOf(root);
  const note = (error: unknown): void => {
    if (signal?.aborted || !frame.attempt.faultOf(error)) return;
    frame.addCause = (thrown) => {
      if (sdk.NoOutputGeneratedError.isInstance(thrown) && !thrown.cause) Object.assign(thrown, { cause: error });
    };
    watch.error = error;
    frame.checkResult = (result) => checkResult(frame, result);
  };
  const watch = { text: "", error: undefined as unknown, note };
  streams.set(frame, [...streams.get(frame) ?? [], watch]);
  return watch;
}

/** The SDK would replace a provider's error event with an error of its own, which would no longer be known as paid. */
export function asError(event: unknown): unknown {
  const details = Object(Object(event).error ?? event);
  if (event instanceof Error || !sdk.StreamProviderError || typeof details.message !== "string") return event;
  return new sdk.StreamProviderError({ data: event, ...details });
}
