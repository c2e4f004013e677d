// Steps that others finish: children, sleeps, signals and questions, and races between them.

import { createHash } from "node:crypto";
import type { Frame } from "./frame.js";
import { maxBatchChars, maxStepBatch } from "./journal.js";
import { requireKnown, seconds, submitOptionNames, typeName } from "./options.js";
import type { AskOptions, CallOptions, MapCallOptions, Step, Wait } from "./step-types.js";
import { argument, listOf, named, outcomeOf, saveValue, valueOf } from "./steps.js";
import { Declaration } from "./task.js";
import type { Duration, Handle } from "./types.js";

const callOptionNames = [...submitOptionNames.filter((name) => name !== "parent"), "detached"];

/** A promise that waits only once it is awaited, so that the loser of a race does not keep the handler suspended. */
class OpenWait<T> implements Wait<T> {
  readonly [Symbol.toStringTag] = "Promise";
  private result?: Promise<T>;
  private replacement?: (() => Wait<T>) | void;

  /** `end` is called when the handler has the outcome, or no longer waits for it. It may return a wait that replaces this one. */
  constructor(readonly frame: Frame, readonly step: string, readonly opened: Promise<unknown>, private end?: (lost: boolean) => (() => Wait<T>) | void) {
    frame.journal.track(opened);
  }

  /** Ends its part in a race. */
  leave(lost: boolean): void {
    this.replacement ??= this.end?.(lost && !this.result);
    this.end = undefined;
  }

  then<A = T, B = never>(onValue?: ((value: T) => A | PromiseLike<A>) | null, onError?: ((error: unknown) => B | PromiseLike<B>) | null): Promise<A | B> {
    return (this.result ??= this.replacement ? this.replacement() : this.wait()).then(onValue, onError);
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
      return valueOf(await journal.turn(journal.get(this.step) as Step));
    } finally {
      this.leave(false);
    }
  }
}

/** Returns a wait that is rejected if it cannot be made, because the other operations do not throw synchronously either. */
function attempted<T>(frame: Frame, name: string, make: () => Wait<T>): Wait<T> {
  try {
    return make();
  } catch (e) {
    return new OpenWait(frame, name, Promise.reject(e));
  }
}

function waitFor<T>(frame: Frame, name: string, open: (step: string) => Promise<unknown>): Wait<T> {
  return attempted(frame, name, () => {
    const step = frame.claim(name);
    return new OpenWait<T>(frame, step, open(step), () => frame.release(name));
  });
}

/** Opens the step, unless it is kept. A signal that nobody has waited for is marked as read. */
async function open(frame: Frame, name: string, kind: Step["kind"], fields: () => object): Promise<void> {
  const { journal } = frame;
  const request = argument(frame, name, () => JSON.stringify({ name, ...fields() }));
  await journal.ready();
  const kept = journal.kept(name, kind);
  if (!kept || kept.unread) await journal.save(name, [request]);
}

export function sleep(frame: Frame, name: string, time: Duration | Date): Wait<null> {
  return waitFor(frame, name, (step) => open(frame, step, "sleep", () => (time instanceof Date ? { due_at: time.toISOString() } : { due_in_seconds: seconds(time ?? NaN) })));
}

export function ask<T>(frame: Frame, name: string, text: string, o: AskOptions = {}): Wait<T> {
  return waitFor(frame, name, (step) => open(frame, step, "question", () => {
    requireKnown(o, ["to", "schema", "timeout"]);
    return { question: { text, to: o.to, schema: o.schema }, due_in_seconds: seconds(o.timeout) };
  }));
}

export function signal<T>(frame: Frame, name: string, o: { timeout?: Duration } = {}): Wait<T> {
  return attempted(frame, name, () => {
    const [step, giveBack] = frame.claimSignal(name);
    const opened = open(frame, step, "signal", () => (requireKnown(o, ["timeout"]), { signal: true, due_in_seconds: seconds(o.timeout) }));
    return new OpenWait<T>(frame, step, opened, (lost) => {
      if (!lost) return undefined;
      giveBack();
      return () => signal(frame, name, o); // awaiting the loser later must not deliver its signal twice
    });
  });
}

interface Child {
  name: string;
  fingerprint: string;
  request: string;
}

function childOf(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions): Child {
  return argument(frame, name, () => {
    if (!(task instanceof Declaration)) throw new TypeError(`pass a task from app.task, app.effect or app.remote, not a value of type ${typeName(task)}`);
    requireKnown(options, callOptionNames);
    const { detached, ...submit } = options;
    const spec = task.spec(input, submit);
    const fingerprint = createHash("sha256").update(JSON.stringify([task.capability, spec.idempotency_key, spec.input])).digest("hex").slice(0, 32);
    return { name, fingerprint, request: JSON.stringify({ name, task: spec, detached, fingerprint }) };
  });
}

/** Opens the children that are not kept with the same fingerprint. The cluster decides whether another one differs. */
async function openChildren(frame: Frame, task: Declaration<unknown, unknown>, children: Child[]): Promise<void> {
  const { journal, attempt } = frame;
  await journal.ready();
  const missing = children.filter((child) => journal.kept(child.name, "child")?.fingerprint !== child.fingerprint);
  if (missing.length === 0) return;
  journal.waits.busy(1);
  try {
    await task.putLimit(attempt.lease.fleet_id, { patienceMs: Infinity, signal: attempt.held })?.catch((e: unknown) => {
      throw journal.rejection(missing[0].name, e);
    });
    for (let start = 0, end = 0; start < missing.length; start = end) {
      for (let chars = 0; end < missing.length && end - start < maxStepBatch; end++) {
        chars += missing[end].request.length;
        if (end > start && chars > maxBatchChars) break;
      }
      await journal.save(missing[start].name, missing.slice(start, end).map((child) => child.request));
    }
  } finally {
    journal.waits.busy(-1);
  }
}

export function call<Out>(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions = {}): Wait<Out> {
  return waitFor(frame, name, async (step) => openChildren(frame, task as Declaration<unknown, unknown>, [childOf(frame, step, task, input, options)]));
}

export function start<Out>(frame: Frame, name: string, task: unknown, input: unknown, options: CallOptions = {}): Promise<Handle<Out>> {
  const started = named(frame, name, async (full) => {
    await openChildren(frame, task as Declaration<unknown, unknown>, [childOf(frame, full, task, input, options)]);
    const step = await frame.journal.turn(frame.journal.get(full) as Step, true);
    if (!step.task_id) throw outcomeOf(step); // policy has rejected it
    return (task as Declaration<unknown, Out>).handle(step.task_id);
  });
  frame.journal.track(started);
  return started;
}

export function mapTask<In>(frame: Frame, name: string, task: Declaration<unknown, unknown>, items: Iterable<In>, options: MapCallOptions<In> = {}): Promise<unknown[]> {
  return named(frame, name, async (full) => {
    const list = argument(frame, full, () => listOf(items));
    const keys = argument(frame, full, () => {
      if (options.key !== undefined && typeof options.key !== "function") throw new TypeError("the key of a map is a function of the item, because each child needs its own");
      return options.key ? list.map((item, i) => options.key?.(item, i) ?? "") : [];
    });
    const names = frame.claimItems(full, list.length);
    await openChildren(frame, task, names.map((step, i) => childOf(frame, step, task, list[i], { ...options, key: keys[i] })));
    await frame.journal.waits.until(frame, names, "all");
    const children = names.map((step) => frame.journal.get(step) as Step);
    if (children.length > 0) await frame.journal.turn(children.reduce((a, b) => (b.seq > a.seq ? b : a)));
    return children.map(outcomeOf);
  });
}

/** The race's step holds the winner's step name. */
export function first(frame: Frame, name: string, waits: Readonly<Record<string, unknown>>): Promise<{ winner: string; value: unknown }> {
  return named(frame, name, async (full) => {
    const { journal } = frame;
    const entries = argument(frame, full, () => {
      const all = Object.entries(waits ?? {});
      if (all.length > 0 && all.every(([, wait]) => wait instanceof OpenWait)) return all as [string, OpenWait<unknown>][];
      throw new TypeError("pass an object whose values come directly from t.call, t.sleep, t.signal or t.ask");
    });
    const names = entries.map(([, wait]) => wait.step);
    await Promise.all(entries.map(([, wait]) => wait.opened));
    let race = journal.kept(full, "value");
    if (!race) {
      await journal.waits.until(frame, names, "one");
      const finished = names.map((step) => journal.get(step) as Step).filter((step) => step.state !== "open");
      race = await saveValue(frame, full, finished.reduce((a, b) => (b.seq < a.seq ? b : a)).name, 0);
    }
    await journal.turn(race);
    const won = entries.find(([, wait]) => wait.step === race.value);
    if (!won) throw journal.fail(`step_differs: the race "${full}" was won by ${JSON.stringify(race.value)}, which is not among ${names.join(", ")}; rename the race`);
    for (const [, wait] of entries) wait.leave(wait !== won[1]);
    return { winner: won[0], value: await won[1] };
  });
}
