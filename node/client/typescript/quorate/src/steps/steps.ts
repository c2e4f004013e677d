// Steps whose values the handler computes: step, stream, file, and map over a function.

import { decode, requireValidator, validate } from "../core/decode.js";
import { describe } from "../core/error-text.js";
import { NotDoneError, PermanentError, ReleaseError, StepError } from "../core/errors.js";
import { encode, milliseconds, rejectInstance, requireKnown, typeName } from "../core/options.js";
import type { Chunks, FileOptions, Identified, MapOptions, Parsed, Step, StepOptions, StoredFile, Validator } from "../core/step-types.js";
import { abandonedWait, checkInterruption, deferral, proxyDown } from "../proxy/deferral.js";
import { SuspendedError } from "../proxy/suspension.js";
import { type Settlement, UnreadableError } from "../tasks/outcome.js";
import { describeFully, stepErrorOf } from "../tasks/step-errors.js";
import { type Fault, isCutOff, isRejected } from "../transport/outage.js";
import { adapterHooks } from "./adapter-hooks.js";
import { withoutAddedFields } from "./added-fields.js";
import { contentTypeOf, pieces, readFile, upload } from "./files.js";
import type { Frame, StepCode } from "./frame.js";
import { fingerprintOf } from "./identity.js";
import { guardGetters, noteInstances } from "./instances.js";
import { mustWait } from "./parked.js";
import { TokenSender } from "./tokens.js";
import { Backoff, defaultRetries, defaultRetryDelayMs, runTry, type Tries } from "./tries.js";

export const maxStepValueBytes = 1 << 20;
const defaultConcurrency = 8;
const stepOptionNames = ["retries", "retryDelay", "timeout", "outageWait"];
const emptyError = "an empty value was thrown";

/** How a step is computed and stored. */
interface Work<T> {
  kind: "value" | "file";
  code?: StepCode;
  compute(inner: Frame): T | PromiseLike<T>;
  store(value: T, tookSeconds: number, tried?: number): Promise<Step>;
}

/** Returns a finished step's value, or its StepError. With `lenient`, a value that does not fit is a StepError too. */
export async function outcomeOf(frame: Frame, step: Step, parse?: Validator<unknown>, lenient = false): Promise<unknown> {
  if (step.state === "failed") {
    if (step.outage && step.retryable && !frame.parent) frame.journal.failures.outage ??= { step: step.name, seq: step.seq, later: [] };
    return stepErrorOf(step);
  }
  if (!parse && step.kind === "value" && frame.journal.history.shapes.size > 0) guardGetters(frame, step);
  try {
    return await decode(step, "value", frame.attempt.cluster.strict, parse) ?? null;
  } catch (e) {
    if (lenient) return new StepError(step.name, describe(e), "invalid_value");
    // Any sender could otherwise fail the task. But if an earlier run has accepted the value, this one would take another branch.
    const { history, attempt } = frame.journal;
    const wasAccepted = attempt.cluster.strict && attempt.protocol2 && !step.mismatched && step.seq < (history.steps.get(history.last[0])?.seq ?? 0);
    if ((step.kind === "signal" || step.kind === "question") && !wasAccepted) {
      if (!step.mismatched) history.mismatched.add(step.name);
      return new StepError(step.name, describe(e), "invalid_value");
    }
    throw frame.journal.fail(`invalid_value: this code cannot read the value of step "${step.name}" (step_differs): ${describe(e)}`, UnreadableError);
  }
}

export async function valueOf<T>(frame: Frame, step: Step, parse?: Validator<unknown>): Promise<T> {
  const outcome = await outcomeOf(frame, step, parse);
  if (outcome instanceof StepError) throw outcome;
  return outcome as T;
}

/** Runs an operation, which claims the name. A handler may start several before it awaits them,
 * so a rejection must not count as unhandled, which would end the process. */
export function named<T>(frame: Frame, name: string, operation: () => Promise<T>): Promise<T> {
  const result = (async () => {
    try {
      return await operation();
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

export function requireFunction(run: unknown): void {
  if (typeof run !== "function") throw new TypeError(`pass a function, such as () => work(), not a value of type ${typeName(run)}`);
}

function requireContentType(type: unknown): void {
  if (type === undefined || (typeof type === "string" && /^[ -~]*$/.test(type))) return;
  throw new TypeError(`contentType is ${JSON.stringify(type)}; it must be a media type in ASCII, such as "text/csv"`);
}

export function requireCount(option: string, value: number, least: number): number {
  if (!Number.isInteger(value) || value < least) throw new RangeError(`${option} is ${value}; it must be an integer of at least ${least}`);
  return value;
}

export function triesOf(frame: Frame, o: StepOptions & Parsed<unknown>, ...more: string[]): Tries {
  requireKnown(o, [...stepOptionNames, ...more]);
  requireValidator(o.parse);
  const retries = o.retries ?? (frame.attempt.isEffect ? 0 : defaultRetries); // a second try could repeat the effect
  const timeoutMs = o.timeout === undefined ? undefined : milliseconds(o.timeout);
  if (timeoutMs === 0) throw new RangeError("timeout is 0; it must be positive, or omitted for no limit");
  const outageWaitMs = o.outageWait === undefined ? undefined : milliseconds(o.outageWait);
  if (outageWaitMs && frame.attempt.isEffect) throw new TypeError("outageWait could repeat the effect; throw a NotDoneError whose cause is the outage instead");
  const delayMs = milliseconds(o.retryDelay ?? defaultRetryDelayMs);
  return { retries: requireCount("retries", retries, 0), explicit: retries === o.retries, delayMs, timeoutMs, outageWaitMs };
}

/** Returns the finished step, which it computes and saves unless it is kept. */
export async function perform<T>(frame: Frame, name: string, tries: Tries, work: Work<T>): Promise<Step> {
  const { journal } = frame;
  const restore = adapterHooks.beforeSkip && work.code && journal.get(name) && adapterHooks.beforeSkip(frame, name, work.code);
  if (journal.barrier && !journal.get(name)) await journal.barrier;
  await journal.ready();
  const kept = journal.kept(name, work.kind);
  if (kept) frame.attempt.hooks?.replayed(kept);
  const outcome = kept ?? await (journal.waits.boundary(frame, true) ?? execute(frame, name, tries, work));
  if ("verdict" in outcome) return journal.waits.park(frame, outcome);
  await journal.turn(outcome);
  restore?.();
  frame.stepCount += journal.history.below.get(name)?.length ?? 0;
  return outcome;
}

/** Returns the saved step, or the release of a task that is throttled. */
async function execute<T>(frame: Frame, name: string, tries: Tries, work: Work<T>): Promise<Step | Settlement> {
  const { journal, attempt } = frame;
  const started = performance.now();
  const took = (): number => Math.round(performance.now() - started) / 1000;
  journal.waits.busy(1);
  try {
    const backoff = new Backoff(frame, name, tries);
    const canRepeat = tries.retries > 0 && !tries.once; // the function may have changed the handler's data
    if (journal.history.below.has(name)) await backoff.resume();
    for (;;) {
      const inner = backoff.nextFrame();
      inner.code = work.code;
      const tried = backoff.tried > 0 && attempt.protocol3 ? backoff.tried + 1 : undefined;
      const began = performance.now();
      let value: T;
      try {
        value = await runTry(inner, work.compute, tries.timeoutMs, work.kind);
        if (mustWait(inner, undefined)) throw new SuspendedError();
        inner.checkResult?.(value);
      } catch (thrown) {
        if (mustWait(inner, thrown)) {
          await journal.parked.afterUnwinding(inner, canRepeat);
          continue;
        }
        const e = abandonedWait(inner, thrown) ?? thrown;
        inner.close();
        await journal.ready(); // a stop is not the step's failure
        frame.expiry?.throwIfAborted();
        if (e instanceof ReleaseError || e instanceof NotDoneError) throw e; // these are about the task
        inner.addCause?.(e);
        if (inner.hasStreamed && (attempt.faultOf(e, name)?.kind !== "outage" || isCutOff(e))) attempt.paidErrors.add(e);
        await checkInterruption(attempt, e, name, began);
        const fault = attempt.faultOf(e, name);
        const isFutile = !fault && !tries.explicit && isRejected(e);
        const isLast = isFutile || backoff.isLast(fault);
        const deferred = (attempt.defersAtOnce && deferral(attempt, e)) || (isLast && await proxyDown(attempt, e));
        if (deferred && (!frame.parent || !canRepeat)) return deferred;
        if (deferred) {
          await journal.parked.afterDeferral(inner, backoff.nextFrame(), deferred);
          continue;
        }
        if (tries.once && !(e instanceof PermanentError)) throw e;
        if (await backoff.waitOut(fault, describe(e))) continue;
        if (isLast || e instanceof PermanentError) {
          const flags = { ...classify(frame, name, tries, e), outage: noteOutage(frame, name, e, fault), tries: tried };
          return await saveError(frame, name, describeFully(e), took(), flags);
        }
        await backoff.wait(describe(e) || emptyError);
        continue;
      }
      inner.close();
      // After a stop, a function that could see it may have returned early.
      if (attempt.signalRead || inner.nested) await journal.ready();
      return await work.store(value, took(), tried);
    }
  } finally {
    journal.waits.busy(-1);
  }
}

interface ErrorFlags {
  /** The cluster saves the error even if a rate limit would defer the task. */
  permanent?: true;
  retryable?: true;
  outage?: true;
  tries?: number;
}

/** Decides what happens if the handler does not catch the error of a step's last try. */
function classify({ journal: { failures }, attempt }: Frame, name: string, tries: Tries, thrown: unknown): ErrorFlags {
  const permanent = (attempt.protocol2 && thrown instanceof PermanentError) || undefined;
  if (!attempt.protocol3 || attempt.isEffect) return { permanent };
  const inner = failures.causeOf(thrown);
  const deferred = inner?.deferral ?? deferral(attempt, thrown);
  if (deferred) {
    failures.deferrals.set(name, deferred);
    return { permanent: true, retryable: true };
  }
  const retryable = inner ? inner.retryable : !permanent && !tries.explicit;
  const passedLimit = failures.deferrals.size > 0; // the limit then does not explain this failure
  const isClientError = !inner && attempt.isClientError(thrown, name); // another call's outage does not explain it
  return { permanent: passedLimit || isClientError || permanent, retryable: retryable || undefined };
}

/** Returns whether the step's error is an outage, and the cluster accepts that flag. */
export function noteOutage({ journal: { failures }, attempt }: Frame, name: string, thrown: unknown, fault: Fault | undefined): true | undefined {
  const inner = failures.causeOf(thrown);
  const isOutage = inner ? inner.outage : fault?.kind === "outage";
  if (!attempt.format6 || !isOutage) return undefined;
  failures.resets.set(name, (inner ?? fault)?.resetMs ?? 0);
  return true;
}

export async function saveError(frame: Frame, name: string, error: string, took: number, flags?: ErrorFlags): Promise<Step> {
  return (await frame.journal.save(name, [JSON.stringify({ ...frame.identify(name), error: error || emptyError, took_seconds: took, ...flags })]))[0];
}

interface ValueOptions extends Parsed<unknown> {
  streamed?: boolean;
  withdrawn?: string[];
  tried?: number;
}

/** A value that cannot be stored fails the task in strict mode or with a validator. Otherwise it is saved as the step's error. */
export async function saveValue(frame: Frame, name: string, value: unknown, took: number, { streamed, parse, withdrawn, tried }: ValueOptions = {}): Promise<Step> {
  const { strict } = frame.attempt.cluster;
  const instances: object[] = [];
  const onInstance = strict ? rejectInstance : (instance: object): unknown => instances.push(instance);
  let json: string;
  if (value instanceof Error) return saveError(frame, name, describeFully(value), took); // `return` in place of `throw`
  try {
    json = encode(value, maxStepValueBytes, parse ? undefined : onInstance);
  } catch (e) {
    const flaw = `${e instanceof RangeError ? "is too large; store it with t.file" : "is not JSON"}: ${e instanceof Error ? e.message : e}`;
    if (strict || parse) throw frame.journal.fail(`invalid_value: the value of step "${name}" ${flaw}`);
    return saveError(frame, name, describe(`its value ${flaw}`), took);
  }
  if (parse) {
    await validate(parse, JSON.parse(json)).catch((e: unknown) => {
      throw frame.journal.fail(`invalid_value: parse rejects the value of step "${name}": ${describe(e)}`);
    });
  }
  const { fingerprint, scope } = frame.identify(name);
  const fields = JSON.stringify({ name, fingerprint, scope, took_seconds: took, streamed, tries: tried });
  const requests = instances.length > 0 ? noteInstances(frame, name, instances) : [];
  requests.push(`${fields.slice(0, -1)},"value":${json}}`);
  return (await frame.journal.save(name, requests, { withdrawn }))[requests.length - 1];
}

function compute(frame: Frame, name: string, tries: Tries, run: () => unknown, code: StepCode, parse?: Validator<unknown>): Promise<Step> {
  return perform(frame, name, tries, { kind: "value", code, compute: () => run(), store: (value, took, tried) => saveValue(frame, name, value, took, { parse, tried }) });
}

/** A closure has no arguments to compare, so only its identity tells the uses of one name apart. */
export function claimValue(frame: Frame, name: string, identity: unknown): string {
  if (identity === undefined && frame.attempt.cluster.strict && frame.names.isRepeated(frame.prefix + name)) {
    throw frame.journal.fail(`the step name "${frame.prefix}${name}" is repeated without an identity, so a replay could swap the values; ` +
      "pass { identity: VALUE } with the data that the function uses, or { identity: null } to match by position");
  }
  return frame.claim(name, "value", fingerprintOf(identity));
}

export function step<T>(frame: Frame, name: string, run: () => T | PromiseLike<T>, options: StepOptions & Identified & Parsed<T> = {}): Promise<T> {
  return named(frame, name, async () => {
    const full = claimValue(frame, name, options?.identity);
    const tries = argument(frame, full, () => (requireFunction(run), triesOf(frame, options, "identity", "parse")));
    return valueOf(frame, await compute(frame, full, tries, run, { run }, options.parse), options.parse);
  });
}

export function mapFunction<In>(frame: Frame, name: string, run: (item: In) => unknown, items: Iterable<In>, options: MapOptions<In> & Parsed<unknown> = {}): Promise<unknown[]> {
  return named(frame, name, async () => {
    const { tries, list, concurrency } = argument(frame, frame.prefix + name, () => {
      requireFunction(run);
      const concurrency = requireCount("concurrency", options.concurrency ?? defaultConcurrency, 1);
      return { tries: triesOf(frame, options, "concurrency", "identity", "parse"), list: listOf(items), concurrency };
    });
    const { parse, identity = (item: In) => item } = options;
    const fingerprints = argument(frame, frame.prefix + name, () => (identity === null ? list.map(() => "") : itemFingerprints(frame, name, list.map((item) => identity(item)))));
    const names = frame.claimItems(name, "value", fingerprints);
    tries.map = names[0]?.slice(0, names[0].lastIndexOf("/"));
    const outcomes = new Array<unknown>(list.length);
    let next = 0;
    const work = async (): Promise<void> => {
      try {
        for (let i = next++; i < list.length; i = next++) {
          outcomes[i] = await outcomeOf(frame, await compute(frame, names[i], tries, () => run(list[i]), { run, item: list[i] }, parse), parse);
        }
      } catch (e) {
        next = list.length;
        throw e;
      }
    };
    await Promise.all(Array.from({ length: Math.min(concurrency, list.length) }, work));
    return outcomes;
  });
}

function itemFingerprints(frame: Frame, map: string, identities: unknown[]): string[] {
  const fingerprints = identities.map((identity) => fingerprintOf([identity]));
  const saved = frame.journal.history.otherCodeSeq > 0 ? frame.names.savedItems(frame.prefix + map) : undefined;
  return saved?.size ? withoutAddedFields(identities, fingerprints, saved) : fingerprints;
}

export function listOf<In>(items: Iterable<In>): In[] {
  if (typeof items === "string" || typeof items?.[Symbol.iterator] !== "function") {
    throw new TypeError(`the items must be an array or another iterable, not a value of type ${typeName(items)}`);
  }
  return [...items];
}

export function stream(frame: Frame, name: string, run: () => Chunks | PromiseLike<Chunks>, options: StepOptions & Identified = {}): Promise<string> {
  return named(frame, name, async () => {
    const full = claimValue(frame, name, options?.identity);
    const tries = argument(frame, full, () => (requireFunction(run), triesOf(frame, options, "identity")));
    return valueOf(frame, await perform(frame, full, tries, {
      kind: "value",
      code: { run },
      compute: (inner) => relay(inner, full, run),
      store: (text, took, tried) => saveValue(frame, full, text, took, { streamed: true, tried }),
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
      frame.expiry?.throwIfAborted();
      sender.write(typeof piece === "string" ? piece : decoder.decode(piece, { stream: true }));
      frame.hasStreamed = sender.size > 0;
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
  return named(frame, name, async () => {
    const full = frame.claim(name);
    const tries = argument(frame, full, () => (requireContentType(options.contentType), triesOf(frame, options, "contentType")));
    const restartable = typeof content === "function"; // an iterator would continue after the part that it has returned
    return valueOf(frame, await perform(frame, full, restartable ? tries : { ...tries, once: true }, {
      kind: "file",
      compute: async () => readFile(await (restartable ? content() : content)),
      store: (bytes) => upload(frame.journal, full, bytes, options.contentType ?? contentTypeOf(name)),
    }));
  });
}
