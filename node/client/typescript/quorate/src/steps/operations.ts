// Steps that others finish: children, undo tasks, sleeps, signals and questions, and races between them.

import { createHash } from "node:crypto";
import { requireValidator } from "../core/decode.js";
import { describe } from "../core/error-text.js";
import { StepError } from "../core/errors.js";
import type { SignalsOptions } from "../core/keyed-types.js";
import { requireKnown, seconds, submitOptionNames, toJSON, typeName } from "../core/options.js";
import type { AskOptions, CallOptions, MapCallOptions, Parsed, Step, Validator, Wait } from "../core/step-types.js";
import { pause } from "../core/timers.js";
import type { Duration, Handle } from "../core/types.js";
import { enterRace, type Entrant } from "../introspection/races.js";
import { release } from "../tasks/outcome.js";
import { stepErrorOf } from "../tasks/step-errors.js";
import { Declaration } from "../tasks/task.js";
import { isThrottled } from "../transport/cluster.js";
import type { Frame } from "./frame.js";
import { fingerprintOf, questionIdentity, tag } from "./identity.js";
import { type Journal, maxBatchChars, maxStepBatch } from "./journal.js";
import { differs } from "./names.js";
import { type Chain, Receiver, SignalQueue } from "./signal-queue.js";
import { argument, listOf, named, outcomeOf, requireCount, saveValue, valueOf } from "./steps.js";

const callOptionNames = [...submitOptionNames.filter((name) => name !== "parent"), "detached", "parse", "outageWait"];
const startOutageWait = "30m"; // no parent resumes a child that it does not wait for
const throttledMs = { pause: 250, hold: 2000, release: 2000 }; // for children that the cluster does not admit yet
const defaultBatch = 100; // of signals
const maxLabelChars = 40; // of the published names in the name of their step
const upgradeMs = 60_000; // between tries of an operation that the cluster does not support yet

/** A promise that waits only once it is awaited, so that the loser of a race does not keep the handler suspended. */
class OpenWait<T> implements Wait<T> {
  readonly [Symbol.toStringTag] = "Promise";
  private result?: Promise<T>;
  private replacement?: (() => OpenWait<T>) | void;
  private renewed?: OpenWait<T>;
  /** Resolves to true if a request was sent for a signal. */
  readonly opened: Promise<unknown>;
  /** It has lost a saved race. */
  lost = false;

  /** `end` is called when the handler has the outcome, or no longer waits for it. It may return a wait that replaces this one. */
  constructor(
    readonly frame: Frame, readonly step: string, open: (wait: { lost: boolean }) => Promise<unknown>,
    private end?: (lost: boolean) => (() => OpenWait<T>) | void, protected readonly parse?: Validator<unknown>,
  ) {
    this.opened = open(this);
    frame.journal.track(this.opened);
  }

  get awaited(): boolean {
    return this.result !== undefined;
  }

  /** Returns this wait or, if a race has withdrawn it, the one that replaces it. */
  latest(): OpenWait<T> {
    return this.replacement ? (this.renewed ??= this.replacement()).latest() : this;
  }

  /** Ends its part in a race. */
  leave(lost: boolean): void {
    this.replacement ??= this.end?.(lost && !this.awaited);
    this.end = undefined;
  }

  then<A = T, B = never>(onValue?: ((value: T) => A | PromiseLike<A>) | null, onError?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<A | B> {
    return (this.result ??= this.replacement ? this.latest() : this.wait()).then(onValue, onError);
  }

  catch<B = never>(onError?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<T | B> {
    return this.then(undefined, onError);
  }

  finally(always?: (() => void) | null): Promise<T> {
    return this.then().finally(always);
  }

  private async wait(): Promise<T> {
    const { journal } = this.frame;
    try {
      await this.opened;
      await journal.waits.until(this.frame, [this.step], "one");
      const step = await journal.turn(journal.get(this.step) as Step);
      return await valueOf(this.frame, step, this.parse);
    } finally {
      this.leave(false);
    }
  }
}

/** A wait for a signal, which its queue may pass on to a later wait. */
class SignalWait<T> extends OpenWait<T> implements Entrant {
  private receiver?: Receiver;

  constructor(private readonly queue: SignalQueue, ...wait: ConstructorParameters<typeof OpenWait<T>>) {
    super(...wait);
  }

  override get awaited(): boolean {
    return this.receiver !== undefined;
  }

  override then<A = T, B = never>(onValue?: ((value: T) => A | PromiseLike<A>) | null, onError?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<A | B> {
    const latest = this.latest();
    return (latest === this ? this.chain() : latest).then(onValue, onError);
  }

  [enterRace](): [PromiseLike<unknown>, () => void] {
    const latest = this.latest();
    return latest instanceof SignalWait ? latest.chain()[enterRace]() : [latest, () => {}];
  }

  private chain(): Chain<T> {
    if (!this.receiver) {
      this.receiver = new Receiver(this.queue, this.step, this.opened, this.parse);
      this.queue.watch(this.receiver);
    }
    return this.receiver.chain();
  }
}

/** Returns a wait that is rejected if it cannot be made, because the other operations do not throw synchronously either. */
function attempted<T>(frame: Frame, name: string, make: () => OpenWait<T>): OpenWait<T> {
  try {
    return make();
  } catch (e) {
    return new OpenWait(frame, name, () => Promise.reject(e));
  }
}

/** Opens the step, unless it is kept and `resend` returns false. Returns whether it has sent a request. */
async function open(frame: Frame, name: string, kind: Step["kind"], fields: () => object, resend?: (kept: Step) => boolean): Promise<boolean> {
  const { journal } = frame;
  const request = argument(frame, name, () => JSON.stringify({ ...frame.identify(name), ...fields() }));
  if (journal.barrier && !journal.get(name)) await journal.barrier;
  await (journal.waits.boundary(frame, false) ?? journal.ready());
  const kept = journal.kept(name, kind);
  if (kept && !resend?.(kept)) return false;
  await journal.save(name, [request]);
  return true;
}

export function sleep(frame: Frame, name: string, time: Duration | Date): Wait<null> {
  return attempted(frame, name, () => {
    const step = frame.claim(name);
    const fields = (): object => (time instanceof Date ? { due_at: time.toISOString() } : { due_in_seconds: seconds(time ?? NaN) });
    return new OpenWait<null>(frame, step, () => open(frame, step, "sleep", fields), () => frame.release(name));
  });
}

export function ask<T>(frame: Frame, name: string, text: string, o: AskOptions & Parsed<T> = {}): OpenWait<T> {
  return attempted(frame, name, () => {
    const { journal, attempt } = frame;
    const question = { text, to: o.to, schema: o.schema };
    const fingerprint = fingerprintOf(o.identity);
    const step = frame.claim(name, "question", fingerprint || questionIdentity(question));
    const fields = (): object => {
      requireKnown(o, ["to", "schema", "timeout", "identity", "parse"]);
      requireValidator(o.parse);
      return { question, due_in_seconds: seconds(o.timeout) };
    };
    const resend = (kept: Step): boolean => {
      const identified = fingerprint && kept.fingerprint?.startsWith(tag);
      if (identified ? kept.fingerprint === fingerprint : questionIdentity(kept.question ?? question) === questionIdentity(question)) return false;
      const clusterDecides = attempt.protocol3 || (attempt.protocol2 && !attempt.cluster.strict);
      if (!identified && clusterDecides) return true; // it tolerates a timestamp, a signed link or a corrected typo
      throw journal.mismatch(differs(step, "for another question"));
    };
    return new OpenWait<T>(frame, step, () => open(frame, step, "question", fields, resend), (lost) => {
      frame.release(name);
      return lost && journal.get(step)?.error_code === "withdrawn" ? () => ask(frame, name, text, o) : undefined;
    }, o.parse);
  });
}

export function signal<T>(frame: Frame, name: string, o: { timeout?: Duration } & Parsed<T> = {}): OpenWait<T> {
  return attempted(frame, name, () => {
    const { history } = frame.journal;
    const [step, giveBack] = frame.claimSignal(name);
    const queues = (frame.journal.signalQueues ??= new Map<string, SignalQueue>());
    const queue = queues.get(name) ?? new SignalQueue(frame, name);
    queues.set(name, queue);
    queue.noteOpening(step);
    history.unreceived.add(step);
    const fields = (): object => {
      requireKnown(o, ["timeout", "parse"]);
      requireValidator(o.parse);
      return { signal: true, due_in_seconds: seconds(o.timeout) };
    };
    const unread = (kept: Step): boolean => kept.unread || history.givenUp.has(step); // a request marks it as read
    return new SignalWait<T>(queue, frame, step, (wait) => open(frame, step, "signal", fields, (kept) => !wait.lost && unread(kept)), (lost) => {
      if (!lost) return undefined;
      giveBack();
      return () => signal(frame, name, o); // awaiting the loser later must not deliver its signal twice
    }, o.parse);
  });
}

export function signals<T>(frame: Frame, name: string, o: SignalsOptions & Parsed<T> = {}): Promise<T[]> {
  const batch = readBatch(frame, name, o);
  batch.catch(() => {}); // see `named`
  return batch;
}

/** The wait that times out is saved too, so every replay ends the batch at the same signal. */
async function readBatch<T>(frame: Frame, name: string, o: SignalsOptions & Parsed<T>): Promise<T[]> {
  const max = argument(frame, name, () => {
    requireKnown(o, ["quiet", "max", "timeout", "parse"]);
    seconds(o.quiet);
    return requireCount("max", o.max ?? defaultBatch, 1);
  });
  const batch = [await signal(frame, name, { timeout: o.timeout, parse: o.parse })];
  try {
    while (batch.length < max) batch.push(await signal(frame, name, { timeout: o.quiet ?? 0, parse: o.parse }));
  } catch (e) {
    if (!(e instanceof StepError && e.code === "timed_out")) throw e;
  }
  return batch;
}

/** Like a wait, it takes effect even if the handler does not await it. */
export function publish(frame: Frame, values: object): Promise<void> {
  if (!frame.attempt.protocol3 && !frame.attempt.isEffect) {
    return frame.journal.waits.park(frame, release("t.publish needs step protocol 3; finish upgrading the cluster", upgradeMs));
  }
  return attempted(frame, "publish", () => {
    const value = argument(frame, "publish", () => {
      const json = toJSON(values) as object;
      if (typeName(json) === "Object" && Object.keys(json).length > 0) return json;
      throw new TypeError('it has no values; call it as in t.publish({ stage: "done" })');
    });
    const name = `!publish:${[...Object.keys(value).sort().join(",")].slice(0, maxLabelChars).join("")}`;
    const step = frame.claim(name);
    frame.release(name); // concurrent calls have no results to swap
    return new OpenWait<void>(frame, step, () => open(frame, step, "value", () => ({ value, publish: true })), undefined, () => undefined);
  });
}

/** The fields of a child's request. */
interface Child {
  task: Record<string, unknown>;
  detached?: boolean;
  outage_wait_seconds?: number;
  fingerprint: string;
}

function childOf(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions & Parsed<unknown>, inherited: Duration = frame.outageWaitMs ?? 0): Child {
  return argument(frame, frame.prefix + name, () => {
    if (!(task instanceof Declaration)) throw new TypeError(`pass a task from app.task, app.effect or app.remote, not a value of type ${typeName(task)}`);
    task.refuseIfKeyed();
    requireKnown(options, callOptionNames);
    const { detached, parse, outageWait, ...submit } = options;
    requireValidator(parse);
    const spec = task.spec(input, submit);
    const identity = [task.capability, spec.idempotency_key, spec.input, ...(spec.customer ? [spec.customer] : [])];
    const fingerprint = createHash("sha256").update(JSON.stringify(identity)).digest("hex").slice(0, 32);
    const wait = seconds(outageWait ?? inherited);
    if (outageWait && wait && spec.retry_policy) {
      frame.attempt.cluster.warnOnce(`outageWait ${task.capability}`, `outageWait does not apply to ${task.capability}, which has its own retries or retryDelay; remove those, or raise them`);
    }
    return { task: spec, detached, fingerprint, outage_wait_seconds: (frame.attempt.format6 && wait) || undefined };
  });
}

/** Opens the children that are not kept with the same fingerprint. The cluster decides whether another one differs. */
async function openChildren(frame: Frame, task: unknown, names: string[], children: Child[], undo?: Undo): Promise<void> {
  const { journal, attempt } = frame;
  if (undo && !attempt.protocol3) return awaitUpgrade(frame);
  const missing = names.flatMap((name, i) => {
    if (children[i].task.idempotency_key) frame.observer?.noteKey(name);
    if (journal.kept(name, "child") && journal.history.reach(name, children[i].fingerprint)) return [];
    const before = journal.get(name)?.fingerprint;
    return { name, before, fingerprint: children[i].fingerprint, request: JSON.stringify({ ...frame.identify(name), ...children[i] }) };
  });
  if (journal.barrier && missing.length > 0) await journal.barrier;
  await (journal.waits.boundary(frame, false) ?? journal.ready());
  if (missing.length === 0) {
    if (undo) await saveUndo(frame, undo); // changed code may have added it to a saved call
    return;
  }
  const unsaved = undo && !keptUndo(journal, undo) ? undo : undefined;
  if (!children[0].task.idempotency_key) (task as Declaration<unknown, unknown>).warnOfMissingKey(attempt.cluster);
  journal.waits.busy(1);
  try {
    await putLimit(frame, task, missing[0].name);
    if (unsaved) await putLimit(frame, unsaved.task, unsaved.step);
    for (let start = 0, end = 0; start < missing.length; start = end) {
      for (let chars = 0; end < missing.length && end - start < maxStepBatch; end++) {
        chars += missing[end].request.length;
        if (end > start && chars > maxBatchChars) break;
      }
      const requests = missing.slice(start, end).map((child) => child.request);
      await saveChildren(frame, missing[start].name, unsaved ? [unsaved.request, ...requests] : requests);
    }
    if (unsaved) markAccepted(journal, unsaved.step, unsaved.fingerprint);
    for (const { name, fingerprint, before } of missing) markAccepted(journal, name, fingerprint, before);
  } catch (e) {
    if (!isThrottled(e)) throw e;
    const deferred = release(describe(e), Math.max(throttledMs.release, e.problem.retry_after_ms ?? 0));
    return journal.parked.parkOperation(frame, deferred).then(() => openChildren(frame, task, names, children, undo));
  } finally {
    journal.waits.busy(-1);
  }
}

function putLimit({ journal, attempt }: Frame, task: unknown, step: string): Promise<unknown> | undefined {
  return (task as Declaration<unknown, unknown>).putLimit(attempt.lease.fleet_id, { patienceMs: Infinity, signal: attempt.held })?.catch((e: unknown) => {
    throw journal.rejection(step, e);
  });
}

/** Marks a step that the cluster has accepted for a request with another fingerprint; see Names.claim. */
function markAccepted(journal: Journal, name: string, fingerprint: string, before?: string): void {
  const step = journal.get(name);
  const saved = step?.fingerprint ?? before; // a response may still show the child as unreached, without its fingerprint
  if (!journal.attempt.protocol3 || !saved || step?.mismatched) return;
  if (saved !== fingerprint) journal.history.mismatched.add(name);
}

/** While the request is throttled, the handler frees its slot, because the tasks that fill the quota may need it. */
async function saveChildren({ journal, attempt }: Frame, name: string, requests: string[]): Promise<unknown> {
  const giveUp = attempt.releasable ? performance.now() + throttledMs.hold : Infinity;
  for (;;) {
    try {
      return await journal.save(name, requests, { children: true });
    } catch (e) {
      if (!isThrottled(e) || performance.now() >= giveUp) throw e;
    }
    attempt.waits++;
    attempt.slotsChanged();
    await pause(throttledMs.pause, attempt.stopping);
    attempt.waits--;
    journal.check();
  }
}

interface OwnUndo {
  undo?: unknown;
}

/** Returns a call's child, and claims the step of its undo option. */
function callOf(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions & OwnUndo, outageWait?: Duration): [Child, Undo?] {
  const { undo: undoTask, ...rest } = argument(frame, frame.prefix + name, () => {
    requireKnown(options, [...callOptionNames, "undo"]);
    return options;
  });
  const child = childOf(frame, name, task, input, rest, outageWait);
  return undoTask === undefined ? [child] : [child, claimUndo(frame, name, undoTask, input, rest.customer)];
}

export function call<Out>(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions & OwnUndo & Parsed<unknown> = {}): Wait<Out> {
  return attempted(frame, name, () => {
    const [child, undo] = callOf(frame, name, task, input, options);
    const step = frame.claim(name, "child", child.fingerprint);
    return new OpenWait<Out>(frame, step, () => openChildren(frame, task, [step], [child], undo), () => frame.release(name), options.parse);
  });
}

export function start<Out>(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions & OwnUndo = {}): Promise<Handle<Out>> {
  const started = named(frame, name, async () => {
    const [child, undo] = callOf(frame, name, task, input, options, options?.detached ? 0 : startOutageWait);
    const full = frame.claim(name, "child", child.fingerprint);
    await openChildren(frame, task, [full], [child], undo);
    const step = await frame.journal.turn(frame.journal.get(full) as Step, true);
    if (!step.task_id) throw stepErrorOf(step); // policy has rejected it
    return (task as Declaration<unknown, Out>).handleOfId(step.task_id);
  });
  frame.journal.track(started);
  return started;
}

/** Later steps wait for the save, so a missing `await` cannot leave one without its undo task. */
export function undo(frame: Frame, name: string, task: unknown, input: unknown): Promise<void> {
  const { journal, attempt } = frame;
  if (!attempt.protocol3 && !attempt.isEffect) return awaitUpgrade(frame);
  const saved = claimAndSaveUndo(frame, name, task, input);
  journal.precede(saved);
  const done = saved.then(async (step) => { await journal.turn(step); });
  done.catch(() => {}); // see `named`
  return done;
}

function awaitUpgrade(frame: Frame): Promise<never> {
  return frame.journal.waits.park(frame, release("t.undo needs step protocol 3; finish upgrading the cluster", upgradeMs));
}

/** An undo step whose name is claimed. */
interface Undo {
  task: unknown;
  step: string;
  fingerprint: string;
  request: string;
}

async function claimAndSaveUndo(frame: Frame, name: string, task: unknown, input: unknown): Promise<Step> {
  return await saveUndo(frame, claimUndo(frame, name, task, input));
}

function claimUndo(frame: Frame, name: string, task: unknown, input: unknown, customer?: string): Undo {
  const { journal, attempt } = frame;
  if (attempt.isEffect) throw journal.fail("invalid_step: t.undo cannot be called in an effect; call it in the workflow that calls the effect");
  const child = childOf(frame, name, task, input, { customer, deadline: undefined }, 0); // a declared deadline would count from now
  const step = frame.claimUndo(name, child.fingerprint);
  if (!frame.parent) journal.undoTargets.set(name, step);
  return { task, step, fingerprint: child.fingerprint, request: JSON.stringify({ ...frame.identify(step), ...child, undo: true }) };
}

function keptUndo(journal: Journal, { step, fingerprint }: Undo): Step | undefined {
  const kept = journal.kept(step, "undo");
  return kept?.fingerprint === fingerprint && !kept.unreached ? kept : undefined;
}

/** It saves the step even if the attempt is ending, because the work that it undoes may have finished. */
async function saveUndo(frame: Frame, undo: Undo): Promise<Step> {
  const { journal } = frame;
  const { barrier } = journal;
  const { task, step, fingerprint, request } = undo;
  await journal.ready();
  const kept = keptUndo(journal, undo);
  if (kept) return kept;
  journal.waits.busy(1);
  try {
    await barrier; // undo tasks run in the reverse order of their saves
    await putLimit(frame, task, step);
    const [saved] = await journal.save(step, [request]);
    markAccepted(journal, step, fingerprint);
    return saved;
  } finally {
    journal.waits.busy(-1);
  }
}

/** An undo step that names no step belongs to the one before it, but only if another step follows. */
export function warnOfUnmatchedUndos({ undoTargets, history, attempt }: Journal): void {
  for (const [name, step] of undoTargets) {
    if (history.has(name)) continue;
    const seq = history.steps.get(step)?.seq ?? 0;
    const work = [...history.steps.values()].filter(({ kind }) => kind !== "undo");
    if (work.some((other) => other.seq < seq) && work.some((other) => other.seq > seq)) continue;
    return attempt.cluster.warn(`task ${attempt.lease.task_id} calls t.undo("${name}"), but has no step of that name; pass the name of the step that it undoes`);
  }
}

export function mapTask<In>(frame: Frame, name: string, task: Declaration<unknown, unknown>, items: Iterable<In>, options: MapCallOptions<In> & Parsed<unknown> = {}): Promise<unknown[]> {
  return named(frame, name, async () => {
    const full = frame.prefix + name;
    const list = argument(frame, full, () => listOf(items));
    const keys = argument(frame, full, () => {
      if (options.key !== undefined && typeof options.key !== "function") throw new TypeError("the key of a map is a function of the item, because each child needs its own");
      return options.key ? list.map((item, i) => options.key?.(item, i) ?? "") : [];
    });
    const { customer } = options;
    const customers = argument(frame, full, () => list.map((item, i) => (typeof customer === "function" ? customer(item, i) : customer)));
    const requests = list.map((item, i) => childOf(frame, `${name}/${i}`, task, item, { ...options, key: keys[i], customer: customers[i] }));
    const names = frame.claimItems(name, task.isEffect ? "effect" : "child", requests.map((child) => child.fingerprint));
    await openChildren(frame, task, names, requests);
    await frame.journal.waits.until(frame, names, "all");
    const children = names.map((step) => frame.journal.get(step) as Step);
    if (children.length > 0) await frame.journal.turn(children.reduce((a, b) => (b.seq > a.seq ? b : a)));
    return Promise.all(children.map((child) => outcomeOf(frame, child, options.parse, !task.isEffect && !frame.attempt.cluster.strict)));
  });
}

/** The race's step holds the winner's step name. */
export function first(frame: Frame, name: string, waits: Readonly<Record<string, unknown>>): Promise<{ winner: string; value: unknown }> {
  return named(frame, name, async () => {
    const full = frame.claim(name);
    const { journal } = frame;
    const entries = argument(frame, full, () => {
      const all = Object.entries(waits ?? {});
      if (all.length > 0 && all.every(([, wait]) => wait instanceof OpenWait)) return all as [string, OpenWait<unknown>][];
      throw new TypeError("pass an object whose values come directly from t.call, t.sleep, t.signal or t.ask");
    }).map(([key, wait]) => [key, wait.latest()] as const);
    const names = entries.map(([, wait]) => wait.step);
    const race = await journal.turn(await decide(frame, full, entries.map(([, wait]) => wait)));
    const won = entries.find(([, wait]) => wait.step === race.value);
    if (!won) throw journal.mismatch(`step_differs: the race "${full}" was won by ${JSON.stringify(race.value)}, which is not among ${names.join(", ")}; rename the race`);
    for (const [, wait] of entries) wait.leave(wait !== won[1]);
    return { winner: won[0], value: await won[1] };
  });
}

/** Returns the race's step. The request that saves it withdraws the losing signals and questions. */
async function decide(frame: Frame, name: string, waits: OpenWait<unknown>[]): Promise<Step> {
  const { journal, attempt } = frame;
  const stepOf = (wait: OpenWait<unknown>): Step => journal.get(wait.step) as Step;
  // A reminder loop races the same wait again. Outside strict mode, it keeps its question and its timeout.
  const withdraws = (step: Step): boolean => (attempt.cluster.strict ? ["signal", "question"].includes(step.kind) : step.kind === "signal" && !step.due_at);
  const kept = journal.kept(name, "value");
  for (const wait of waits) wait.lost = kept !== undefined && wait.step !== kept.value && !wait.awaited;
  const sent = await Promise.all(waits.map((wait) => wait.opened));
  if (kept) {
    // A wait that was opened well before the race could not know that it had lost.
    const withdrawn = waits.filter((wait, i) => wait.lost && sent[i] && stepOf(wait).kind === "signal" && withdraws(stepOf(wait))).map((wait) => wait.step);
    if (withdrawn.length > 0 && attempt.protocol2) await journal.save(name, [], { withdrawn });
    return kept;
  }
  await journal.waits.until(frame, waits.map((wait) => wait.step), "one");
  const earliest = waits.map(stepOf).filter((step) => step.state !== "open").reduce((a, b) => (b.seq < a.seq ? b : a));
  // Of a key's messages, the oldest wins.
  const winner = waits.map(stepOf).reduce((a, b) => ((b.message_number ?? Infinity) < (a.message_number ?? 0) ? b : a), earliest);
  const losers = waits.filter((wait) => !wait.awaited).map(stepOf).filter((step) => step !== winner && withdraws(step));
  const race = await saveValue(frame, name, winner.name, 0, { withdrawn: losers.map((step) => step.name) });
  // An answer may have come before the withdrawal, and this run must see the same outcome as its replays.
  const questions = losers.filter((step) => step.kind === "question").map((step) => step.name);
  if (questions.length > 0 && attempt.protocol2) await journal.waits.until(frame, questions, "all");
  return race;
}

export function continueWith(frame: Frame, input: unknown): Promise<never> {
  const { journal, attempt } = frame;
  frame.expiry?.throwIfAborted();
  if (frame.parent || attempt.isEffect) throw journal.fail("t.continueWith cannot be called in a step or an effect; call it in a task's handler");
  const json = argument(frame, "continueWith", () => toJSON(input));
  if (attempt.watching) journal.check(); // the handler may have skipped work
  if (!attempt.protocol2) return journal.waits.park(frame, release("t.continueWith needs step protocol 2; finish upgrading the cluster", upgradeMs));
  return journal.waits.park(frame, { verdict: "continue", input: json, withdrawn: [...journal.history.unreceived] });
}
