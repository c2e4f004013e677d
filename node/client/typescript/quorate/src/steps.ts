// Steps whose values the handler computes: step, stream, file, and map over a function.

import { NotDoneError, PermanentError, ReleaseError, StepError } from "./errors.js";
import { contentTypeOf, pieces, readFile, upload } from "./files.js";
import { current, Frame } from "./frame.js";
import { encode, milliseconds, requireKnown, typeName } from "./options.js";
import { describe } from "./outcome.js";
import type { Chunks, FileOptions, MapOptions, Step, StepOptions, StoredFile } from "./step-types.js";
import { pause } from "./timers.js";
import { TokenSender } from "./tokens.js";

export const maxStepValueBytes = 1 << 20;
const defaultRetries = 2;
const defaultRetryDelayMs = 200;
const maxRetryDelayMs = 30_000;
const defaultConcurrency = 8;
const stepOptionNames = ["retries", "retryDelay"];

/** How a step is computed and stored. */
interface Work<T> {
  kind: Step["kind"];
  compute(): T | PromiseLike<T>;
  store(value: T, tookSeconds: number): Promise<Step>;
}

/** Returns a finished step's value, or its StepError. */
export function outcomeOf(step: Step): unknown {
  return step.state === "failed" ? new StepError(step.name, step.error ?? "", step.error_code, step.task_id) : (step.value ?? null);
}

export function valueOf<T>(step: Step): T {
  if (step.state === "failed") throw outcomeOf(step);
  return outcomeOf(step) as T;
}

/** Runs an operation under its name. A handler may start several before it awaits them,
 * so a rejection must not count as unhandled, which would end the process. */
export function named<T>(frame: Frame, name: string, operation: (step: string) => Promise<T>): Promise<T> {
  const result = (async () => {
    const step = frame.claim(name);
    try {
      return await operation(step);
    } finally {
      frame.release(name);
    }
  })();
  result.catch(() => {});
  return result;
}

/** Returns what `read` returns. A wrong argument fails the task, because another attempt would pass it again. */
export function argument<T>(frame: Frame, step: string, read: () => T): T {
  try {
    return read();
  } catch (e) {
    throw frame.journal.fail(`step "${step}": ${e instanceof Error ? e.message : describe(e)}`);
  }
}

function requireFunction(run: unknown): void {
  if (typeof run !== "function") throw new TypeError(`pass a function, such as () => work(), not a value of type ${typeName(run)}`);
}

function requireContentType(type: unknown): void {
  if (type === undefined || (typeof type === "string" && /^[ -~]*$/.test(type))) return;
  throw new TypeError(`contentType is ${JSON.stringify(type)}; it must be a media type in ASCII, such as "text/csv"`);
}

function requireCount(option: string, value: number, least: number): number {
  if (!Number.isInteger(value) || value < least) throw new RangeError(`${option} is ${value}; it must be an integer of at least ${least}`);
  return value;
}

interface Tries {
  retries: number;
  delayMs: number;
  /** Only a new attempt can start the work again, so a transient error fails this attempt and is not saved. */
  once?: boolean;
}

function triesOf(frame: Frame, o: StepOptions, ...more: string[]): Tries {
  requireKnown(o, [...stepOptionNames, ...more]);
  const retries = o.retries ?? (frame.attempt.isEffect ? 0 : defaultRetries); // a second try could repeat the effect
  return { retries: requireCount("retries", retries, 0), delayMs: milliseconds(o.retryDelay ?? defaultRetryDelayMs) };
}

/** Returns the finished step, which it computes and saves unless it is kept. */
async function perform<T>(frame: Frame, name: string, tries: Tries, work: Work<T>): Promise<Step> {
  const { journal } = frame;
  await journal.ready();
  return journal.turn(journal.kept(name, work.kind) ?? await execute(frame, name, tries, work));
}

async function execute<T>(frame: Frame, name: string, tries: Tries, work: Work<T>): Promise<Step> {
  const { journal, attempt } = frame;
  const started = performance.now();
  const took = (): number => Math.round(performance.now() - started) / 1000;
  journal.waits.busy(1);
  try {
    for (let run = 0; ; run++) {
      const inner = new Frame(attempt, frame, `${name}/`);
      let value: T;
      try {
        value = await current.run(inner, work.compute);
      } catch (e) {
        inner.close();
        await journal.ready(); // a stop is not the step's failure
        if (e instanceof ReleaseError || e instanceof NotDoneError) throw e; // these are about the task
        if (tries.once && !(e instanceof PermanentError)) throw e;
        if (run >= tries.retries || e instanceof PermanentError) return await saveError(frame, name, describe(e), took());
        await pause(Math.min(tries.delayMs * 2 ** run, Math.max(tries.delayMs, maxRetryDelayMs)), attempt.stopping);
        await journal.ready();
        continue;
      }
      inner.close();
      // After a stop, a function that could see it may have returned early.
      if (attempt.signalRead || inner.nested) await journal.ready();
      return await work.store(value, took());
    }
  } finally {
    journal.waits.busy(-1);
  }
}

async function saveError(frame: Frame, name: string, error: string, took: number): Promise<Step> {
  return (await frame.journal.save(name, [JSON.stringify({ name, error: error || "an empty value was thrown", took_seconds: took })]))[0];
}

/** A value that cannot be stored is saved as the step's error, so that the function does not run again. */
export async function saveValue(frame: Frame, name: string, value: unknown, took: number, streamed = false): Promise<Step> {
  let json: string;
  if (value instanceof Error) return saveError(frame, name, describe(value), took); // `return` in place of `throw`
  try {
    json = encode(value, maxStepValueBytes);
  } catch (e) {
    const flaw = e instanceof RangeError ? "is too large; store it with t.file" : "is not JSON";
    return saveError(frame, name, describe(`its value ${flaw}: ${e instanceof Error ? e.message : e}`), took);
  }
  const request = `{"name":${JSON.stringify(name)},"took_seconds":${took},${streamed ? '"streamed":true,' : ""}"value":${json}}`;
  return (await frame.journal.save(name, [request]))[0];
}

function compute(frame: Frame, name: string, tries: Tries, run: () => unknown): Promise<Step> {
  return perform(frame, name, tries, { kind: "value", compute: () => run(), store: (value, took) => saveValue(frame, name, value, took) });
}

export function step<T>(frame: Frame, name: string, run: () => T | PromiseLike<T>, options: StepOptions = {}): Promise<T> {
  return named(frame, name, async (full) => {
    const tries = argument(frame, full, () => (requireFunction(run), triesOf(frame, options)));
    return valueOf(await compute(frame, full, tries, run));
  });
}

export function mapFunction<In>(frame: Frame, name: string, run: (item: In) => unknown, items: Iterable<In>, options: MapOptions = {}): Promise<unknown[]> {
  return named(frame, name, async (full) => {
    const { tries, list, concurrency } = argument(frame, full, () => {
      requireFunction(run);
      return { tries: triesOf(frame, options, "concurrency"), list: listOf(items), concurrency: requireCount("concurrency", options.concurrency ?? defaultConcurrency, 1) };
    });
    const names = frame.claimItems(full, list.length);
    const outcomes = new Array<unknown>(list.length);
    let next = 0;
    const work = async (): Promise<void> => {
      try {
        for (let i = next++; i < list.length; i = next++) outcomes[i] = outcomeOf(await compute(frame, names[i], tries, () => run(list[i])));
      } catch (e) {
        next = list.length;
        throw e;
      }
    };
    await Promise.all(Array.from({ length: Math.min(concurrency, list.length) }, work));
    return outcomes;
  });
}

export function listOf<In>(items: Iterable<In>): In[] {
  if (typeof items === "string" || typeof items?.[Symbol.iterator] !== "function") {
    throw new TypeError(`the items must be an array or another iterable, not a value of type ${typeName(items)}`);
  }
  return [...items];
}

export function stream(frame: Frame, name: string, run: () => Chunks | PromiseLike<Chunks>, options: StepOptions = {}): Promise<string> {
  return named(frame, name, async (full) => {
    const tries = argument(frame, full, () => (requireFunction(run), triesOf(frame, options)));
    return valueOf(await perform(frame, full, tries, {
      kind: "value",
      compute: () => relay(frame, full, run),
      store: (text, took) => saveValue(frame, full, text, took, true),
    }));
  });
}

/** Sends the text to the task's readers as it arrives, and returns all of it. */
async function relay(frame: Frame, name: string, run: () => Chunks | PromiseLike<Chunks>): Promise<string> {
  const sender = new TokenSender(frame.attempt, name);
  const decoder = new TextDecoder("utf-8", { ignoreBOM: true });
  try {
    for await (const piece of pieces(await run())) {
      if (frame.attempt.held.aborted) frame.journal.check(); // nobody can use the rest
      sender.write(typeof piece === "string" ? piece : decoder.decode(piece, { stream: true }));
      if (sender.size > maxStepValueBytes) throw new PermanentError(`its text is too large: it exceeds ${maxStepValueBytes} bytes; store it with t.file`);
    }
    sender.write(decoder.decode());
    return await sender.finish();
  } finally {
    sender.close();
  }
}

export function file(frame: Frame, name: string, content: unknown, options: FileOptions = {}): Promise<StoredFile> {
  if (content instanceof Promise) content.catch(() => {}); // a replay does not await it
  return named(frame, name, async (full) => {
    const tries = argument(frame, full, () => (requireContentType(options.contentType), triesOf(frame, options, "contentType")));
    const restartable = typeof content === "function"; // an iterator would continue after the part that it has returned
    return valueOf(await perform(frame, full, restartable ? tries : { ...tries, once: true }, {
      kind: "file",
      compute: async () => readFile(await (restartable ? content() : content)),
      store: (bytes) => upload(frame.journal, full, bytes, options.contentType ?? contentTypeOf(name)),
    }));
  });
}
