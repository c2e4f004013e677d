// Runs handlers without a cluster: in strict mode, on a virtual clock, and with a replay after every step.
//
//   const run = await runTask(app, refund, order, { answers: { ok: true }, results: { "pay:refund": "receipt" } });
//   assert.equal(run.result(), "receipt");
//
// A replay that differs from its steps fails the run, where a cluster would wait for a worker with other code. Unlike
// a cluster, the runner tolerates no change in a question's text. A step's `timeout` passes in real time, or on a test's fake timers.
//
// An outage is retried as on a cluster, but without jitter, so a lasting one fails the task after 30 virtual minutes.
//
// For a keyed handler, the input is the key's state, and signals are messages. The run describes the key's latest run:
//
//   const run = await runTask(app, chat, undefined, { key: "ann", signals: { message: ["hi"] } });
//   await run.resume({ signals: { message: ["bye"] } });
//   assert.deepEqual(run.replies, [["hi"], ["hi", "bye"]]);

import { once } from "node:events";
import type { App } from "./app.js";
import { describe } from "./core/error-text.js";
import { TaskFailedError } from "./core/errors.js";
import { milliseconds, requireKnown, toJSON } from "./core/options.js";
import { setImmediate } from "./core/real-timers.js";
import type { Step } from "./core/step-types.js";
import { Scope } from "./core/timers.js";
import type { Duration, Task, TaskState } from "./core/types.js";
import { callBack, publicUrl } from "./memory/callbacks.js";
import { MemoryCluster, type MemoryTask, type Spec } from "./memory/cluster.js";
import { checkRetry, chooseOnNewState, retry, type RetryChoice } from "./memory/retry.js";
import { continueRollback } from "./memory/undo.js";
import { unusedResults } from "./memory/unused.js";
import { isBackoff } from "./steps/history.js";
import { Attempt, notesFormat } from "./tasks/attempt.js";
import type { Declaration } from "./tasks/task.js";
import { type Performer, performerFor } from "./worker/handlers.js";
import { checkedRevision } from "./worker/revision.js";

const optionNames = ["signals", "answers", "results", "within", "app"];
const maxRuns = 1000; // of one task in one call, so that an endless workflow fails its test

export interface TestOptions {
  /** The values to send to the task, by signal name. */
  signals?: Readonly<Record<string, readonly unknown[]>>;
  /** By the full step name of a question of the task or a descendant. */
  answers?: Readonly<Record<string, unknown>>;
  /** Replaces children, submitted tasks and undo tasks, by step name or capability, with a result, an Error or a function of the input.
   * It replaces no step's function. The app's logger gets a warning about a name that matches neither a child nor a handler of the app. */
  results?: Readonly<Record<string, unknown>>;
  /** How much virtual time may pass. By default every sleep ends and every timeout expires. */
  within?: Duration;
}

/** A task that has finished, or that waits for something that the test has not supplied. */
export interface TestRun<Out> {
  readonly state: "waiting" | "completed" | "failed" | "cancelled" | "timed_out" | "rolled_back";
  readonly error: string;
  readonly steps: readonly Step[];
  /** The names of the open steps. */
  readonly waitingFor: readonly string[];
  /** Those of the task and its descendants, oldest first. */
  readonly effects: readonly { capability: string; input: unknown; state: string }[];
  readonly unreadSignals: readonly { name: string; value: unknown }[];
  /** The latest values that the task, or the runs of its key, have published. */
  readonly values: Readonly<Record<string, unknown>>;
  /** The result of the key's last completed run. */
  readonly keyState: Out | undefined;
  /** The result or the error for each of the key's messages whose run has ended, in the order of the messages. */
  readonly replies: readonly (Out | TaskFailedError)[];
  /** Returns the messages that were sent to any key. */
  messages(task: { readonly capability: string }, key: string): { name: string; value: unknown }[];
  /** Virtual milliseconds. */
  readonly elapsed: number;
  /** Throws unless the task has completed. */
  result(): Out;
  file(name: string): Uint8Array | undefined;
  /** Supplies more and continues, with the handlers of `app` if it is given. It updates and returns this run. */
  resume(options?: TestOptions & { app?: App }): Promise<TestRun<Out>>;
  /** Like resume, but first posts the value to the URL of the callback with this step name, in the task or a descendant.
   * It is delivered once that URL exists. A repeated value adds nothing. */
  callback(name: string, value?: unknown, options?: TestOptions): Promise<TestRun<Out>>;
  /** Like resume, but first cancels the waiting task, so that its undo tasks run. */
  cancel(options?: TestOptions): Promise<TestRun<Out>>;
  /** Like resume, but first retries the task as `quorate task retry` does. It must have ended without completing.
   * For a key, it retries the latest such run. */
  retry(options?: TestOptions & { app?: App; fromStep?: string; force?: boolean }): Promise<TestRun<Out>>;
}

/** Runs the task and its children until nothing more can happen.
 * With `revision`, the run counts as begun under that revision. By default it takes the one that its handler declares.
 * `customer` is that of the task, or of its key. The tasks that it causes inherit it. */
export async function runTask<In, Out>(app: App, task: Task<In, Out>, input: In, options: TestOptions & { key?: string; revision?: number; customer?: string } = {}): Promise<TestRun<Out>> {
  const { key, revision, customer, ...rest } = options;
  const spec = toJSON((task as unknown as Declaration<In, Out>).spec(input, { customer })) as Spec;
  if (!performerFor(app["performers"], spec)) throw new TypeError(`the app has no handler for ${task.capability}`);
  return new Runner<Out>(app, spec, key, revision).resume(rest);
}

class Runner<Out> {
  private readonly cluster: MemoryCluster = new MemoryCluster((spec) => this.declared(spec));
  private readonly began = this.cluster.now;
  private readonly first: MemoryTask;
  private readonly answers = new Map<string, unknown>();
  /** Those that the URL of their callback has not received yet. */
  private calls: { name: string; value: unknown }[] = [];
  private readonly results = new Map<string, unknown>();
  /** The results that have had their warning. */
  private readonly warned = new Set<string>();
  private readonly run = {};
  private hasRunChild = false;
  private epoch = 0;
  private deploys = 0;

  constructor(private app: App, spec: Spec, keyName?: string, revision?: number) {
    this.first = this.cluster.create(spec);
    if (revision !== undefined) this.first.revision = checkedRevision(revision);
    if (this.first.spec.keyed) {
      const key = this.cluster.key(this.first.capability, keyName ?? "test");
      key.spec = { ...spec, deadline: undefined };
      key.state = spec.input;
      key.begin(this.first);
    } else if (keyName !== undefined) {
      throw new TypeError(`${this.first.capability} has no key; declare it with keyed: true`);
    }
  }

  /** The task under test, or the latest run of its key. */
  private get root(): MemoryTask {
    return this.first.keyed?.runs.at(-1) ?? this.first;
  }

  async resume(o: TestOptions & { app?: App } = {}): Promise<TestRun<Out>> {
    requireKnown(o, optionNames);
    if (this.root.finished && !this.root.keyed) throw new Error(`the task is ${this.root.state}, so it cannot be resumed; pass within to stop before a timeout`);
    return this.proceed(o);
  }

  private async callback(name: string, value: unknown, o: TestOptions = {}): Promise<TestRun<Out>> {
    requireKnown(o, optionNames);
    if (this.root.finished && !this.root.keyed) throw new Error(`the task is ${this.root.state}, so it accepts no callback; pass within to stop before a timeout`);
    this.calls.push({ name, value: toJSON(value ?? null) });
    return this.proceed(o);
  }

  private async cancel(o: TestOptions = {}): Promise<TestRun<Out>> {
    requireKnown(o, optionNames);
    if (!this.root.live) throw new Error(`the task is ${this.root.state}, so it cannot be cancelled; pass within to stop before a timeout`);
    this.cluster.finish(this.root, "cancelled", { error: "the test has cancelled the task" });
    return this.proceed(o);
  }

  private async retry(o: TestOptions & RetryChoice = {}): Promise<TestRun<Out>> {
    requireKnown(o, [...optionNames, "fromStep", "force"]);
    const root = this.root.keyed?.runs.filter((run) => run.finished && run.state !== "completed").at(-1) ?? this.root;
    if (!root.finished || root.state === "completed") throw new Error(`the task is ${root.state}, so it cannot be retried`);
    checkRetry(root, o);
    if (root.keyed) chooseOnNewState(root, o);
    retry(root, o.fromStep, o.force ?? false);
    root.keyed?.queued.push(root);
    return this.proceed(o);
  }

  private declared(spec: Spec): Partial<Spec> {
    const byCapability = new Map(this.app["handlers"].map(({ declared }) => [`${declared.action}:${declared.target}`, declared]));
    return toJSON(performerFor(byCapability, spec) ?? {}) as Partial<Spec>;
  }

  private async proceed(o: TestOptions & { app?: App }): Promise<TestRun<Out>> {
    const { cluster, root } = this;
    if (o.app && o.app !== this.app) this.deploys++;
    this.app = o.app ?? this.app;
    for (const [name, value] of Object.entries(o.answers ?? {})) this.answers.set(name, toJSON(value));
    for (const [name, value] of Object.entries(o.results ?? {})) this.results.set(name, value);
    for (const [name, values] of Object.entries(o.signals ?? {})) {
      if (!Array.isArray(values)) throw new TypeError(`the signals named "${name}" must be an array of values`);
      for (const value of values) {
        if (root.keyed) root.keyed.append(name, toJSON(value));
        else root.signal(name, toJSON(value));
      }
    }
    root.keyed?.update();
    const limit = o.within === undefined ? Infinity : cluster.now + milliseconds(o.within);
    const runs = new Map<object, number>();
    const lastSeq = new Map<MemoryTask, number>();
    for (;;) {
      await this.idle();
      if (this.answer() || this.deliverCalls() || cluster.tasks.some((each) => continueRollback(cluster, each))) continue;
      const ended = root.finished && cluster.keys.size === 0 && cluster.tasks.every((each) => each.state !== "rolling_back");
      const task = cluster.tasks.find((each) => this.isReady(each) && !each.keyed?.queued.includes(each) && this.performer(each));
      if (task) {
        const counted = task.keyed && task.seq === 0 ? task.keyed : task; // a key that sends to itself has ever new runs
        const latest = [...task.steps.values()].at(-1);
        const backsOff = latest !== undefined && isBackoff(latest) && task.seq !== lastSeq.get(task);
        lastSeq.set(task, task.seq);
        if (!backsOff) runs.set(counted, (runs.get(counted) ?? 0) + 1); // a step's backoffs are finite
        if (runs.get(counted) === maxRuns) throw new Error(`${task.capability} has run ${maxRuns} times; pass within to limit an endless workflow`);
        this.hasRunChild ||= task.owner !== undefined && this.resultName(task) === undefined;
        void this.perform(task, this.performer(task) as Performer);
      } else if (ended || !(cluster.locks.lend() || cluster.advance(limit))) {
        this.warnOfUnusedResults();
        return Object.assign(this.run, this.view());
      }
    }
  }

  /** A capability of the app gets no warning, because the test may take another branch. */
  private warnOfUnusedResults(): void {
    const { app, root } = this;
    const names = [...this.results.keys()].filter((name) => {
      const [, action, target] = /^([^:]+):(.+)$/s.exec(name) ?? [];
      return !this.warned.has(name) && !(target && performerFor(app["performers"], { action, target }));
    });
    const hasEnded = root.finished && (!root.keyed || this.hasRunChild); // a key's later message may need the result
    for (const [name, warning] of unusedResults(names, this.cluster.tasks, hasEnded)) {
      this.warned.add(name);
      app["cluster"].warn(warning);
    }
  }

  /** Resolves when every attempt has ended or only waits, as an effect does in place of a suspension. */
  private async idle(): Promise<void> {
    const busy = ({ holder }: MemoryTask): boolean => holder !== undefined && holder.waits === 0 && !(holder.isEffect && holder.idle);
    for (;;) {
      await new Promise(setImmediate);
      if (!this.cluster.tasks.some(busy)) return;
      await once(this.cluster.events, "attempt");
    }
  }

  /** Returns whether it has answered a question. */
  private answer(): boolean {
    for (const task of this.cluster.tasks.filter((each) => each.live)) {
      const question = task.open.find((step) => step.kind === "question" && this.answers.has(step.name));
      if (!question) continue;
      task.change(question.name, { state: "done", value: this.answers.get(question.name) });
      return true;
    }
    return false;
  }

  /** Returns whether a callback has received a call. */
  private deliverCalls(): boolean {
    const before = this.calls.length;
    this.calls = this.calls.filter(({ name, value }) => !this.cluster.tasks.some((task) => task.live && callBack(task, name, value)));
    return this.calls.length < before;
  }

  private isReady({ id, state, readyAt, steps, outcome: { names = [], need = 1 } }: MemoryTask): boolean {
    if (this.cluster.locks.blocks(id)) return false;
    if (state === "suspended") return names.filter((name) => steps.get(name)?.state !== "open").length >= need;
    return state === "ready" && readyAt <= this.cluster.now;
  }

  /** Returns the name of the supplied result that replaces the task. */
  private resultName(task: MemoryTask): string | undefined {
    const step = task.owner?.step ?? task.undoStep ?? (task.submitted ? task.capability : undefined);
    return step && [step, task.capability].find((name) => this.results.has(name));
  }

  private performer(task: MemoryTask): Performer | undefined {
    const key = this.resultName(task);
    if (!key) return performerFor(this.app["performers"], task.spec);
    const supplied = this.results.get(key);
    return async ({ lease }) => {
      try {
        const result: unknown = await (typeof supplied === "function" ? supplied(lease.input) : supplied);
        if (result instanceof Error) throw result;
        return { verdict: "complete", result: toJSON(result) };
      } catch (e) {
        return { verdict: "fail", error: describe(e), no_retry: true, not_done: true };
      }
    };
  }

  private async perform(task: MemoryTask, performer: Performer): Promise<void> {
    const { cluster } = this;
    const lease = structuredClone({
      ...task.spec, task_id: task.id, parent_task_id: task.owner?.task.id, epoch: ++this.epoch, attempt: task.attempts,
      lease_seconds: Infinity, idempotency_key: task.key, step_protocol: 3, ledger_format: notesFormat, checkpoint: task.checkpoint,
      kept_steps: { ...task.page(0), outage: task.inOutage && task.outageInStep, requests: [...task.requests.keys()] },
      deadline: task.deadline < Infinity ? new Date(task.deadline).toISOString() : undefined,
    });
    const attempt = new Attempt(cluster, "test", lease, performance.now(), () => cluster.events.emit("attempt"), new Scope());
    attempt.code = String(this.deploys);
    attempt.extensions = { ...this.app["extensions"], publicUrl };
    task.uncaught = [];
    task.holder = attempt;
    task.state = "running";
    const settlement = await performer(attempt);
    await attempt.log.close();
    attempt.end();
    task.holder = undefined;
    const replay = attempt.draining && ["complete", "continue", "suspend"].includes(settlement.verdict);
    if (task.live) cluster.settle(task, replay ? { verdict: "release" } : settlement);
    cluster.events.emit("attempt");
  }

  private view(): TestRun<Out> {
    const { root, cluster } = this;
    const state = (root.finished ? root.state : "waiting") as TestRun<Out>["state"];
    const error = root.outcome.error ?? "";
    const isUndoing = (step: Step): boolean => !root.finished && step.name === root.undoing?.undoStep;
    const waitingFor = root.live ? root.open.map((step) => step.name) : root.ordered.filter(isUndoing).map((step) => step.name);
    const contents = (mail: { name: string; value: unknown }[] = []): typeof mail => mail.map(({ name, value }) => ({ name, value }));
    const owners = root.keyed?.messages.flatMap(({ owner }) => (owner?.finished ? owner : [])) ?? [];
    return {
      state, error, waitingFor, steps: [...root.steps.values()], elapsed: cluster.now - this.began,
      unreadSignals: [...root.unread, ...contents(root.keyed?.unread)],
      values: (root.keyed ?? root).published.values,
      keyState: root.keyed?.state as Out | undefined,
      replies: owners.map((run) => (run.state === "completed" ? run.outcome.result as Out : new TaskFailedError(run.id, run.state as TaskState, run.outcome.error ?? ""))),
      messages: (task, key) => contents(cluster.key(task.capability, key).messages),
      effects: cluster.tasks.filter((task) => task.isEffect).map((task) => ({ capability: task.capability, input: task.spec.input, state: task.state })),
      file: (name) => root.files.get(name),
      resume: (options) => this.resume(options),
      callback: (name, value, options) => this.callback(name, value, options),
      cancel: (options) => this.cancel(options),
      retry: (options) => this.retry(options),
      result() {
        if (state === "waiting") throw new Error(`the task is waiting (${waitingFor.join(", ") || error}); supply signals, answers or results, or allow more time`);
        if (state !== "completed") throw new TaskFailedError(root.id, state, error);
        return root.outcome.result as Out;
      },
    };
  }
}
