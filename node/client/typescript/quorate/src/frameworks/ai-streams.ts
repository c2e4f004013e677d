// Keeps a handler from taking the text of a failed `streamText` for the model's answer.
//
// The AI SDK reports an error to `onError` and as a part of `fullStream`, but `textStream` and `text` just end. Programs that
// handle the error in one of those two places rely on that, so the text fails only for an error that nothing has handled.

import * as sdk from "ai";
import type { Attempt } from "../attempt.js";
import { current } from "../current.js";
import { type Frame, frameOf } from "../frame.js";
import { failures } from "./calls.js";

interface Result {
  stream: ReadableStream<{ type: string; error?: unknown }>;
}

const unhandled = new WeakMap<Attempt, Set<unknown>>();
/** The results whose parts the handler has read. */
const opened = new WeakSet<object>();
let isInstalled = false;

/** Returns the setting that notices unhandled errors. The application's own `onError` replaces it. */
export function guardText({ attempt }: Frame): object {
  if (/\bonError\b[^]*\.\.\./.test(String(attempt.handler))) return {}; // spreading the settings could replace the application's callback
  const errors = unhandled.get(attempt) ?? new Set();
  unhandled.set(attempt, errors);
  if (!isInstalled) install();
  return {
    onError({ error }: { error: unknown }): void {
      errors.add(error);
      console.error(error); // the SDK's default
    },
  };
}

/** The SDK has no hook for these getters and does not export their class. They stay as they are outside a durable handler. */
function install(): void {
  isInstalled = true;
  const model = { specificationVersion: "v3", provider: "quorate", modelId: "none", supportedUrls: {} } as sdk.LanguageModel;
  const prototype = Object.getPrototypeOf(sdk.streamText({ model, messages: [], telemetry: { isEnabled: false }, onError() {} })); // it has no prompt, so it calls nothing
  const replace = (name: string, get: (result: Result, original: () => unknown, errors: Set<unknown>) => unknown): void => {
    const original = Object.getOwnPropertyDescriptor(prototype, name)?.get;
    if (!original) return;
    Object.defineProperty(prototype, name, {
      get(this: Result) {
        const attempt = current.getStore()?.attempt;
        const errors = attempt && unhandled.get(attempt);
        return errors ? get(this, original, errors) : original.call(this);
      },
    });
  };
  if (!("stream" in prototype)) return;
  replace("stream", (result, original) => {
    opened.add(result);
    return original.call(result);
  });
  replace("textStream", (result, original, errors) => original.call(Object.create(result, { stream: { value: failing(result, errors) } })));
  replace("text", (result, original, errors) => {
    if (opened.has(result)) return original.call(result);
    const text = Promise.resolve(original.call(result)).finally(() => errors.size > 0 && failing(result, errors).pipeTo(new WritableStream()));
    text.catch(() => {}); // a handler may destructure it without awaiting it
    return text;
  });
}

function failing({ stream }: Result, errors: Set<unknown>): Result["stream"] {
  const reported: unknown[] = [];
  return stream.pipeThrough(new TransformStream({
    transform(part, controller) {
      if (part.type === "error") reported.push(part.error);
      controller.enqueue(part);
    },
    flush() { // the SDK calls onError after it has passed on the part
      for (const error of reported) if (errors.has(error)) throw error;
    },
  }));
}

/** Fails the attempt if its result is just the text of a stream that the provider has broken off, as when `onError` only logs. */
export function watchStream(root: Frame, signal?: AbortSignal): { text: string; note(error: unknown): void } {
  const frame = frameOf(root);
  const { attempt } = frame;
  const note = (error: unknown): void => {
    if (signal?.aborted || frame.parent || !attempt.faultOf(error)) return;
    attempt.checkResult = (result) => {
      const values = typeof result === "object" && result ? Object.values(result) : [result];
      const isLastTry = failures.get(frame)?.some((failed) => failed.error === error);
      if (isLastTry && values.length === 1 && values[0] === watch.text) throw error;
    };
  };
  const watch = { text: "", note };
  return watch;
}

/** The SDK would replace a provider's error event with an error of its own, which would no longer be known as paid. */
export function asError(event: unknown): unknown {
  const details = Object(Object(event).error ?? event);
  if (event instanceof Error || !sdk.StreamProviderError || typeof details.message !== "string") return event;
  return new sdk.StreamProviderError({ data: event, ...details });
}
