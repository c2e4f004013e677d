// The test runner's cluster: the routes that a handler uses, in memory and on a virtual clock.

import { createHash } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { isDeepStrictEqual } from "node:util";
import { type Problem, QuorateError } from "../core/errors.js";
import type { Step } from "../core/step-types.js";
import { isPublish } from "../steps/history.js";
import { questionIdentity } from "../steps/identity.js";
import type { StepPage } from "../steps/journal.js";
import type { Attempt, Lease } from "../tasks/attempt.js";
import type { Settlement } from "../tasks/outcome.js";
import { type CallOptions, Cluster, type Node } from "../transport/cluster.js";
import { createCallback, discardCallbackSignals } from "./callbacks.js";
import { customerConflict } from "./customers.js";
import { findRepeat } from "./guard.js";
import { MemoryKey, routeKeyed } from "./keys.js";
import { MemoryLocks, type TaskLockRequest } from "./locks.js";
import { defaultRetries, hasDefaultPolicy, isResumedCall, maxBackoffSeconds, noteProgress, outageDelaySeconds, outageLimit, repeatedKinds, standardRetries } from "./outages.js";
import { canRepeat, repeatUncaught, retry } from "./retry.js";
import { nextUndo, retireUndo } from "./undo.js";

const maxSteps = 10_000;
const kinds = { undo: "undo", task: "child", question: "question", signal: "signal", due_in_seconds: "sleep", due_at: "sleep" } as const;

export interface Spec extends Pick<Lease, "action" | "target" | "input" | "context" | "guarantee" | "idempotency_key" | "customer" | "parent_task_id"> {
  creator_task_id?: string;
  verify?: { action?: string };
  retry_policy?: { max_retries?: number; initial_delay_seconds?: number };
  after?: string[];
  not_before?: string;
  deadline?: string;
  deadline_seconds?: number;
  keyed?: boolean;
  state_ttl_seconds?: number;
}

type StepRequest = Partial<Step> & { name: string; task?: Spec; detached?: boolean; due_in_seconds?: number; publish?: boolean; outage_wait_seconds?: number };

interface StepsRequest {
  revision?: number;
  steps: StepRequest[];
  unreached?: string[];
  reached?: string[];
  mismatched?: string[];
  withdrawn?: string[];
  uncaught?: string[];
  code?: string;
  requests?: string[];
}

const rejection = (code: string, detail: string, status = 409): QuorateError => new QuorateError({ code, detail, status });
const sameRequest = (a: Spec, b: Spec): boolean => (["action", "target", "input", "idempotency_key"] as const).every((key) => isDeepStrictEqual(a[key], b[key]));

/** Returns the rejection of a new task whose origin, or the owner of whose key, has another customer. */
function conflictOf(spec: Spec, origin?: MemoryTask, keyOwner?: MemoryTask): Problem | undefined {
  const inherited = origin?.spec.customer;
  return customerConflict(spec.customer, inherited, "its creator or parent") ?? customerConflict(inherited ?? spec.customer, keyOwner?.spec.customer, "its key");
}

/** Returns whether the second input is the first with further fields, at any depth. */
function addsFields(a: unknown, b: unknown): boolean {
  if (Object(a) !== a || Object(b) !== b) return a === b;
  if (Array.isArray(a) ? a.length !== (b as unknown[]).length : Array.isArray(b)) return false;
  return Object.entries(a as object).every(([key, value]) => addsFields(value, Object(b)[key]));
}

/** Returns whether a replay's request still means the saved child. */
function fits(saved: Spec, spec: Spec, mayChange: boolean): boolean {
  if (saved.action !== spec.action || saved.target !== spec.target) return false;
  const [savedKey, key] = [saved, spec].map((each) => each.idempotency_key?.replace(/~\d+/g, "")); // without the rounds
  if (savedKey && key) return savedKey === key;
  if (mayChange && saved.guarantee !== "exactly_once") return true;
  return savedKey === key && (addsFields(saved.input, spec.input) || addsFields(spec.input, saved.input));
}

export class MemoryTask {
  state: "ready" | "running" | "suspended" | "unknown" | "completed" | "failed" | "cancelled" | "timed_out" | "rolling_back" | "rolled_back" = "ready";
  /** How its last attempt ended. */
  outcome: Partial<Settlement> = {};
  /** In the order of their sequence numbers. */
  readonly steps = new Map<string, Step>();
  readonly files = new Map<string, Uint8Array>();
  owner?: { task: MemoryTask; step: string; detached?: boolean; outageWaitSeconds?: number };
  /** A handler has created it with submit or submitMany. */
  submitted = false;
  /** The key whose run this is. */
  keyed?: MemoryKey;
  readonly published = { values: {}, version: 0 };
  verifies?: MemoryTask;
  holder?: Attempt;
  checkpoint?: Lease["checkpoint"];
  /** A handler skips the steps up to here on purpose. */
  checkpointSeq = 0;
  /** Undefined until the run has begun. */
  revision?: number;
  seq = 0;
  attempts = 1;
  failures = 0;
  /** Its retries in an outage, which are counted apart. */
  outages = 0;
  /** It is retried until the current outage ends. */
  inOutage = false;
  /** Its latest outage was the uncaught error of a step's function. */
  outageInStep = false;
  /** An attempt has ended with the outage of a child, with no progress since. */
  resumesChild = false;
  /** The call that has last resumed it, whose input may differ from its own. */
  resumedBy?: Spec;
  /** Its parent has resumed it after an outage, and it has saved no step since. */
  resumed = false;
  /** The submissions and signals that its handler has recorded, each with the sequence number at that time. */
  readonly requests = new Map<string, number>();
  readyAt: number;
  deadline: number;
  code?: string;
  codeSince = 0;
  restarted = false;
  /** See guard.ts. */
  guarded = false;
  /** What its latest retry does if its key has another state. */
  onNewState: "restart" | "refuse" | "ignore" | "repeat" = "restart";
  /** It goes on with an earlier state than its key has. */
  ignoresState = false;
  round = 1;
  /** As its last attempt has reported them. */
  uncaught: string[] = [];
  /** The latest undo task of its rollback. */
  undoing?: MemoryTask;
  /** The step whose undo task this is. */
  undoStep?: string;
  /** An ancestor has undone it, so a retry creates another task. */
  undone = false;
  /** Its parent's end has cancelled it. */
  released = false;
  /** It is retried when its parent's replay reaches it. */
  resumes = false;
  /** The submitted key, with a suffix if earlier tasks with that key were undone. */
  readonly key?: string;
  /** For each step, the last sequence number before its creation. */
  private readonly created = new Map<string, number>();

  constructor(private readonly cluster: MemoryCluster, readonly id: string, readonly spec: Spec) {
    const virtual = (time: string): number => cluster.now + Date.parse(time) - Date.now(); // the SDK has used the real clock
    this.readyAt = spec.not_before ? virtual(spec.not_before) : 0;
    this.deadline = spec.deadline ? virtual(spec.deadline) : cluster.now + 1000 * (spec.deadline_seconds ?? Infinity);
    const earlier = cluster.tasks.filter((task) => task.undone && task.spec.idempotency_key === spec.idempotency_key).length;
    this.key = spec.idempotency_key && spec.idempotency_key + (earlier > 0 ? `~${earlier + 1}` : "");
  }

  /** The handler's t.key. */
  get roundKey(): string {
    return (this.key ?? this.id) + (this.round > 1 ? `~${this.round}` : "");
  }

  /** Its handler may still run. */
  get live(): boolean {
    return !this.finished && this.state !== "rolling_back";
  }

  /** The steps in the order of their creation. */
  get ordered(): Step[] {
    return [...this.steps.values()].sort((a, b) => this.began(a) - this.began(b));
  }

  began(step: Step): number {
    return this.created.get(step.name) ?? 0;
  }

  /** Returns the steps of a call or a map, with the inner ones. */
  within(name: string): Step[] {
    return [...this.steps.values()].filter((step) => `${step.name}/`.startsWith(`${name}/`));
  }

  /** Returns the step's child, if this task owns it. */
  childOf({ task_id: id }: Step): MemoryTask | undefined {
    return id ? this.cluster.tasks.find((task) => task.id === id && task.owner?.task === this) : undefined;
  }

  delete(name: string): void {
    this.steps.delete(name);
    this.files.delete(name);
  }

  get capability(): string {
    return `${this.spec.action}:${this.spec.target}`;
  }

  get isEffect(): boolean {
    return this.spec.guarantee === "exactly_once";
  }

  get finished(): boolean {
    return ["completed", "failed", "cancelled", "timed_out", "rolled_back"].includes(this.state);
  }

  get open(): Step[] {
    return [...this.steps.values()].filter((step) => step.state === "open" && !step.unread);
  }

  get unread(): { name: string; value: unknown }[] {
    const steps = [...this.steps.values()].filter((step) => step.unread && step.state === "done");
    return steps.map((step) => ({ name: step.name.replace(/#\d+$/, ""), value: step.value }));
  }

  /** As the HTTP API describes it. */
  get status(): object {
    return { ...this.outcome, task_id: this.id, state: this.state, completed_at: this.finished ? new Date(this.cluster.now) : undefined };
  }

  publish(values: object): void {
    for (const { published } of this.keyed ? [this, this.keyed] : [this]) {
      published.values = { ...published.values, ...values };
      published.version++;
    }
  }

  page(after: number): StepPage {
    const isHidden = (step: Step): boolean => Boolean(step.unreached && this.childOf(step)?.resumes); // so that a map's item gets its name again
    return { steps: [...this.steps.values()].filter((step) => step.seq > after && !isHidden(step)), next: this.seq, code: this.code, code_since: this.codeSince, round: this.round, revision: this.revision, key: this.keyed?.name };
  }

  /** Creates or finishes a step. */
  change(name: string, fields: Partial<Step>): void {
    if (!this.steps.has(name) || fields.state === "open") this.created.set(name, this.seq);
    const at = new Date(this.cluster.now).toISOString();
    const step = { name, opened_at: at, ...this.steps.get(name), ...fields, at, seq: ++this.seq } as Step;
    this.steps.delete(name);
    this.steps.set(name, step);
    this.cluster.events.emit("change");
  }

  mark(name: string, fields: Partial<Step>): void {
    Object.assign(this.steps.get(name) ?? {}, fields);
  }

  signal(name: string, value: unknown): void {
    let n = 1;
    while ((this.steps.get(`${name}#${n}`)?.state ?? "open") !== "open") n++;
    this.change(`${name}#${n}`, { kind: "signal", state: "done", value, unread: this.steps.get(`${name}#${n}`)?.unread ?? true });
  }

  withdraw(names: string[] = []): void {
    for (const name of names) {
      const { kind, state } = this.steps.get(name) ?? {};
      if (kind === "question" && state === "open") this.change(name, { state: "failed", error: "the question was withdrawn", error_code: "withdrawn" });
      if (kind === "signal" && state !== "failed") this.mark(name, { unread: true, due_at: undefined });
    }
  }
}

export class MemoryCluster extends Cluster {
  override readonly inMemory = true;
  override strict = true;
  readonly locks = new MemoryLocks(() => this.tasks);
  readonly tasks: MemoryTask[] = [];
  readonly keys = new Map<string, MemoryKey>();
  readonly events = new EventEmitter().setMaxListeners(0);
  now = Date.now();

  /** `declared` returns the options of the handler for a task. */
  constructor(private readonly declared: (spec: Spec) => Partial<Spec>) {
    super({ urls: ["http://quorate.invalid"], token: "", ca: "", cert: "", key: "", caFromLogin: false, defaultAddress: false }, 0, false, { warn() {} });
  }

  /** The task inherits the customer of its origin. */
  create(spec: Spec, origin?: MemoryTask): MemoryTask {
    const declared = this.declared(spec);
    const filled = { ...declared, ...spec, customer: origin?.spec.customer ?? spec.customer, retry_policy: { ...declared.retry_policy, ...spec.retry_policy } };
    const task = new MemoryTask(this, `task-${this.tasks.length + 1}`, filled);
    this.tasks.push(task);
    return task;
  }

  override clock(): number {
    return this.now;
  }

  /** Returns a key, which it creates if necessary. */
  key(capability: string, name: string): MemoryKey {
    const id = JSON.stringify([capability, name]);
    const key = this.keys.get(id) ?? new MemoryKey(this, name);
    this.keys.set(id, key);
    return key;
  }

  override async send<T>(_: Node, method: string, path: string, o: CallOptions): Promise<T> {
    o.signal?.throwIfAborted();
    return JSON.parse(JSON.stringify(await this.route(method, new URL(path, this.current.url), o) ?? {}));
  }

  private async route(method: string, url: URL, o: CallOptions): Promise<unknown> {
    const [, , resource, id, verb = "", file] = url.pathname.split("/");
    if (resource === "reservations") return id ? this.locks.release(id) : this.locks.reserve(o.body as TaskLockRequest);
    if (method === "POST" && url.pathname === "/v1/tasks") return this.submit(typeof o.raw === "string" ? JSON.parse(o.raw) : o.body);
    const until = async (done: () => unknown): Promise<void> => {
      while (o.waitMs && !done()) await once(this.events, "change");
    };
    if (resource === "keyed") return routeKeyed(this, url, typeof o.raw === "string" ? JSON.parse(o.raw) : o.body, until);
    const task = this.tasks.find((each) => each.id === id) ?? this.tasks.find((each) => id && each.key === decodeURIComponent(id));
    const unsupported = (): Error => rejection("not_supported", `the test runner does not support ${method} ${url.pathname}`, 404);
    if (!task) throw unsupported();
    const body = typeof o.raw === "string" ? JSON.parse(o.raw) : o.body;
    const after = Number(url.searchParams.get("after"));
    switch (`${method} ${verb}`) {
      case "GET ":
        await until(() => task.finished);
        return task.status;
      case "GET values":
        await until(() => task.finished || task.published.version !== after);
        return { ...task.published, finished: task.finished };
      case "GET steps":
        await until(() => task.seq > after);
        return task.page(after);
      case "POST steps": return this.save(task, body);
      case "POST signals": return task.signal(body.name, body.value);
      case "POST callbacks": return createCallback(body.name);
      case "POST logs": return { next: body.offset + Buffer.byteLength(body.text) };
      case "PUT files": return this.store(task, decodeURIComponent(file), o.raw as Buffer, o.contentType);
      case "POST checkpoint":
        task.checkpoint = structuredClone(body);
        task.checkpointSeq = task.seq;
        task.revision ??= 0;
        return {};
      default: throw unsupported();
    }
  }

  private submit(body: Spec | Spec[]): object {
    if (Array.isArray(body)) return { tasks: body.map((spec) => this.admit(spec)) };
    const verdict = this.admit(body);
    if (verdict.error) throw new QuorateError(verdict.error);
    return verdict;
  }

  private admit(spec: Spec): { task_id?: string; error?: Problem } {
    if (spec.after?.length) return { error: { code: "not_supported", status: 404, detail: "the test runner does not support the option after" } };
    const existing = this.tasks.find((each) => spec.idempotency_key && each.spec.idempotency_key === spec.idempotency_key);
    const origin = [spec.creator_task_id, spec.parent_task_id].map((id) => this.tasks.find((each) => each.id === id)).find((each) => each?.spec.customer);
    const conflict = conflictOf(spec, origin, existing);
    if (conflict) return { error: conflict };
    if (existing && sameRequest(existing.spec, spec)) return { task_id: existing.id };
    if (existing) return { error: { code: "idempotency_key_reused", status: 422, detail: "another task has this key" } };
    const task = this.create(spec, origin);
    task.submitted = true;
    return { task_id: task.id };
  }

  /** The handler then stops at its next step, as in a draining worker, and is replayed. */
  private add(task: MemoryTask, name: string, fields: Partial<Step>): void {
    if (task.steps.size >= maxSteps) throw rejection("too_many_steps", `a task has at most ${maxSteps} steps`);
    task.change(name, fields);
    if (!task.holder || task.isEffect) return;
    task.holder.draining = true;
    const isPassive = fields.kind === "undo" || isPublish(name) || (fields.kind === "child" && task.resumesChild);
    if (!fields.error && !isPassive) noteProgress(task);
  }

  private store(task: MemoryTask, name: string, bytes: Buffer, type?: string): object {
    const value = { task_id: task.id, name, size: bytes.length, sha256: createHash("sha256").update(bytes).digest("hex"), content_type: type };
    task.files.set(name, bytes);
    task.revision ??= 0;
    this.add(task, name, { kind: "file", state: "done", value });
    return value;
  }

  private save(task: MemoryTask, body: StepsRequest): object {
    task.revision ??= body.revision ?? 0;
    if (body.revision) return { steps: [], revision: task.revision };
    task.uncaught = body.uncaught ?? task.uncaught;
    for (const record of body.requests ?? []) {
      task.requests.delete(record); // a repeated note counts at its latest position
      task.requests.set(record, task.seq);
    }
    if (body.code && body.code !== task.code) {
      task.code = body.code;
      task.codeSince = task.seq;
    }
    for (const name of body.mismatched ?? []) task.mark(name, { mismatched: true });
    for (const name of body.reached ?? []) task.mark(name, { unreached: undefined });
    for (const name of body.unreached ?? []) {
      if ((task.steps.get(name)?.seq ?? 0) > task.checkpointSeq) task.mark(name, { unreached: true, fingerprint: undefined });
    }
    const repeat = task.guarded && findRepeat(task, this.tasks, body.steps);
    if (repeat) {
      this.finish(task, "failed", { verdict: "fail", error: repeat });
      throw rejection("stale_lease", repeat);
    }
    for (const request of body.steps) {
      const { name, due_in_seconds: seconds } = request;
      const kind = Object.entries(kinds).find(([field]) => field in request)?.[1] ?? "value";
      const due = seconds === undefined ? request.due_at : new Date(this.now + seconds * 1000).toISOString();
      const outcome = "error" in request ? "failed" : "done";
      const state = kind === "value" || kind === "undo" ? outcome : "open";
      const asked = task.steps.get(name)?.question;
      if (asked && questionIdentity(asked) !== questionIdentity(request.question ?? asked)) throw rejection("step_differs", `step "${name}" was saved for another question`);
      if (kind === "undo" && task.undoStep) throw rejection("invalid_step", "an undo task cannot have undo steps");
      if (kind === "undo") retireUndo(task, name, request.fingerprint);
      if (request.publish && !task.steps.has(name)) task.publish(request.value as object);
      if (!task.steps.has(name)) this.add(task, name, { ...request, kind, state, due_at: due });
      if (kind === "signal") task.mark(name, { unread: false, due_at: due });
      if (request.task && kind === "child") this.attach(task, request, request.task);
    }
    task.withdraw(body.withdrawn);
    task.keyed?.update();
    return { steps: body.steps.map(({ name }) => task.steps.get(name)) };
  }

  private attach(task: MemoryTask, { name, fingerprint, detached, outage_wait_seconds: outageWaitSeconds }: StepRequest, spec: Spec): void {
    const step = task.steps.get(name) as Step;
    const saved = this.tasks.find(({ id }) => id === step.task_id);
    const mayChange = task.began(step) < task.codeSince && !/\/\d+$/.test(name); // by a deploy, unless it is a map's item
    const olderState = task.restarted && mayChange;
    const asked = olderState && saved?.isEffect ? { ...saved.spec, action: spec.action, target: spec.target } : spec;
    if (saved?.resumes) saved.resumedBy = isResumedCall(saved, name, spec) ? spec : undefined;
    const known = saved?.resumedBy ?? saved?.spec;
    const same = saved && known && (saved.resumes && saved.state !== "completed" ? sameRequest(known, spec) : fits(known, asked, mayChange && !olderState));
    const replaceable = step.unreached && (task.onNewState === "repeat" || !(saved?.isEffect && saved.state === "completed"));
    if (saved && !same && !replaceable) throw rejection("step_differs", `step "${name}" was saved with another capability, input or key`);
    task.mark(name, { unreached: undefined, fingerprint: step.fingerprint ?? fingerprint });
    if (same && saved.owner?.task === task && saved.owner.step === name) {
      if (saved.resumes) this.link(task, name, saved);
      return;
    }
    let child = this.tasks.find((each) => spec.idempotency_key && each.spec.idempotency_key === spec.idempotency_key && !each.undone);
    const conflict = conflictOf(spec, task, child);
    if (conflict) return task.change(name, { state: "failed", error: conflict.detail, error_code: conflict.code });
    if (child && !(child.owner?.task === task ? fits(child.spec, spec, false) : sameRequest(child.spec, spec))) return task.change(name, { state: "failed", error: "another task has this key", error_code: "idempotency_key_reused" });
    if (!child) {
      child = this.tasks.find((each) => this.canAdopt(task, each) && sameRequest(each.spec, spec)) ?? this.create(spec, task);
      child.owner = { task, step: name, detached, outageWaitSeconds };
    }
    this.link(task, name, child);
  }

  private link(task: MemoryTask, name: string, child: MemoryTask): void {
    if (child.resumes) retry(child);
    task.change(name, { state: "open", task_id: child.id, error: undefined, error_code: undefined, outage: undefined, retryable: undefined });
    if (child.finished) this.report(child);
  }

  /** A task adopts its own unreached children that still run, and the effects at or below an unreached child of it or of an ancestor. */
  private canAdopt(task: MemoryTask, child: MemoryTask): boolean {
    if (child.undone || (child.finished && !child.isEffect)) return false;
    const up = (from: MemoryTask): MemoryTask[] => [from, ...(child.isEffect && from.owner ? up(from.owner.task) : [])];
    return up(child).some(({ owner }) => owner?.task.steps.get(owner.step)?.unreached && up(task).includes(owner.task));
  }

  private report(child: MemoryTask): void {
    const { id, state, outcome, owner } = child;
    const canResume = outcome.outage && state === "failed" && hasDefaultPolicy(child);
    const fields: Partial<Step> = state === "completed" ? { state: "done", value: outcome.result } : { state: "failed", error: outcome.error, error_code: state };
    for (const parent of this.tasks) {
      const flags = canResume ? { outage: true, retryable: (owner?.task === parent && !owner.detached) || undefined } : {};
      const waiting = parent.open.filter((step) => step.task_id === id);
      for (const step of waiting) parent.change(step.name, { ...fields, ...flags });
      const hasSucceeded = waiting.length > 0 && state === "completed" && !owner?.detached;
      if (hasSucceeded && parent.resumesChild) noteProgress(parent);
    }
  }

  finish(task: MemoryTask, state: MemoryTask["state"], outcome: Partial<Settlement>): void {
    this.locks.releaseAll(task.id);
    const fails = task.live && state !== "completed" && !outcome.unreadable;
    Object.assign(task, { state: fails && nextUndo(task) ? "rolling_back" : state, outcome });
    task.holder?.stop(`the task is ${state}`);
    if (task.finished) this.report(task);
    this.cancelChildren(task);
    task.keyed?.update();
    this.events.emit("change");
    const effect = task.verifies;
    if (effect?.state !== "unknown") return;
    const { happened, result } = Object(outcome.result);
    if (happened === true) this.finish(effect, "completed", { result });
    if (happened === false) this.settle(effect, { ...effect.outcome, verdict: "fail", not_done: true, retry_after_seconds: 0 });
  }

  private cancelChildren(task: MemoryTask): void {
    for (const child of this.tasks) {
      if (child.owner?.task !== task || child.owner.detached || !child.live) continue;
      const shared = this.tasks.some((other) => other !== task && !other.finished && other.open.some((step) => step.task_id === child.id));
      if (shared) continue;
      child.released = true;
      this.finish(child, "cancelled", { error: "its parent no longer needs it" });
    }
  }

  settle(task: MemoryTask, s: Settlement): void {
    const { spec } = task;
    task.outcome = s;
    task.state = s.verdict === "suspend" ? "suspended" : "ready";
    task.readyAt = this.now + Math.floor((s.retry_after_seconds ?? 0) * 100) * 10; // the minimal delay of a release takes no time
    if (s.verdict === "complete") return this.finish(task, "completed", s);
    if (s.verdict === "continue") return this.restart(task, s);
    if (task.isEffect && !s.not_done) {
      task.state = "unknown";
      if (!spec.verify?.action) return;
      const context = { verify: task.id, idempotency_key: task.roundKey, input: spec.input };
      Object.assign(this.create({ action: spec.verify.action, target: spec.target, context }, task), { verifies: task, readyAt: task.readyAt });
    } else if (s.verdict === "fail") {
      this.fail(task, s);
    } else if (canRepeat(task)) {
      repeatUncaught(task);
    } else {
      this.finish(task, "failed", s);
    }
  }

  private fail(task: MemoryTask, s: Settlement): void {
    const { max_retries: retries = standardRetries(task), initial_delay_seconds: delay = 1 } = task.spec.retry_policy ?? {};
    if (s.no_retry || !canRepeat(task)) return this.finish(task, "failed", { ...s, outage: undefined });
    const holdsLock = this.locks.isInBlock(task.id);
    const limit = s.outage && hasDefaultPolicy(task) ? outageLimit(task, holdsLock) : undefined;
    const repeated = repeatedKinds(task);
    task.resumesChild ||= repeated.has("child");
    task.outageInStep = repeated.size > 0 && !repeated.has("child");
    if (limit === undefined ? task.failures >= retries : task.outages >= limit) return this.finish(task, "failed", { ...s, outage: s.outage && !holdsLock });
    task.inOutage = (limit ?? 0) > defaultRetries;
    repeatUncaught(task);
    const seconds = limit !== undefined ? outageDelaySeconds(task.outages++) : Math.min(delay * 2 ** task.failures++, Math.max(delay, maxBackoffSeconds));
    task.readyAt = s.outage ? Math.max(task.readyAt, this.now + 1000 * seconds) : task.readyAt + 1000 * seconds;
    task.attempts++;
    for (const step of task.steps.values()) if (task.isEffect && step.state === "failed") task.steps.delete(step.name);
  }

  private restart(task: MemoryTask, s: Settlement): void {
    this.locks.releaseAll(task.id);
    task.withdraw(s.withdrawn);
    discardCallbackSignals(task);
    task.keyed?.continueWith(task, s.input);
    this.cancelChildren(task);
    for (const child of this.tasks) if (child.owner?.task === task) child.owner = undefined;
    const { unread } = task;
    task.steps.clear();
    task.files.clear();
    task.requests.clear();
    task.checkpoint = undefined;
    task.revision = undefined;
    task.spec.input = s.input;
    for (const { name, value } of unread) task.signal(name, value);
  }

  /** Moves the clock to the next due time. Returns false if there is none up to the limit. */
  advance(limit: number): boolean {
    const live = this.tasks.filter((task) => task.live);
    const due = (step: Step): number => (step.due_at ? Date.parse(step.due_at) : Infinity);
    const next = Math.min(...live.flatMap((task) => [task.deadline, task.readyAt > this.now ? task.readyAt : Infinity, ...task.open.map(due)]));
    if (Math.min(next, limit) === Infinity) return false;
    this.now = Math.max(this.now, Math.min(next, limit));
    for (const key of this.keys.values()) key.update(); // a state may have expired
    for (const task of live) {
      for (const step of task.open.filter((each) => due(each) <= this.now)) {
        task.change(step.name, step.kind === "sleep" ? { state: "done" } : { state: "failed", error: "the wait has timed out", error_code: "timed_out" });
      }
      if (task.live && task.deadline <= this.now) this.finish(task, "timed_out", { error: "its deadline has passed" });
    }
    return next <= limit;
  }
}
