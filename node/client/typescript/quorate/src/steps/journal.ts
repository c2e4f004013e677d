// The steps of one attempt's task: those that are kept, and the requests that save or open more.

import { PermanentError, QuorateError, ReleaseError } from "../core/errors.js";
import { setImmediate } from "../core/real-timers.js";
import type { Step } from "../core/step-types.js";
import { type Attempt, outageFormat } from "../tasks/attempt.js";
import { readSteps } from "../tasks/handle.js";
import { type Settlement, UnreadableError } from "../tasks/outcome.js";
import { Requests } from "../tasks/requests.js";
import { isThrottled, longPollMs } from "../transport/cluster.js";
import { Failures } from "./failures.js";
import { History } from "./history.js";
import { Order } from "./order.js";
import { OutageWaits } from "./outage-waits.js";
import { ParkedSteps } from "./parked.js";
import type { SignalQueue } from "./signal-queue.js";
import { Waits } from "./waits.js";

export const maxStepBatch = 256;
export const maxBatchChars = 256 << 10; // see transport/batch.ts
const leaseErrors = ["stale_lease", "task_finished", "task_not_found"];

export interface StepPage {
  steps: Step[] | null;
  next: number;
  more?: boolean;
  state?: string;
  step_protocol?: number;
  version?: string;
  code?: string;
  code_since?: number;
  round?: number;
  revision?: number;
  key?: string;
  ledger_format?: number;
  outage?: boolean;
  requests?: string[];
}

interface SaveOptions {
  /** The requests open children. A 429 is then left to the caller, so that it delays no other save. */
  children?: boolean;
  /** The signals and questions that the handler no longer waits for. */
  withdrawn?: string[];
  /** The failed steps whose errors end the attempt. */
  uncaught?: string[];
  /** See Requests. */
  recorded?: string[];
}

/** Encoded step requests that take effect together. */
interface Save extends SaveOptions {
  requests: string[];
  name: string;
  resolve(steps: Step[]): void;
  reject(error: unknown): void;
}

/** It exists from a handler's first durable operation or its replay, so other tasks pay nothing. */
export class Journal {
  readonly waits: Waits;
  readonly parked = new ParkedSteps(this);
  /** An error that fails the task even if the handler catches it. */
  fatal?: PermanentError;
  readonly history = new History();
  readonly failures = new Failures(this.history);
  /** 2 after the first retry of a rollback, then 3 and so on. */
  readonly round: number;
  /** The key of a keyed run. */
  readonly runKey?: string;
  /** The undo step of each name that the handler has passed to t.undo outside any step. */
  readonly undoTargets = new Map<string, string>();
  /** Resolves when the saves that must precede new work have ended. */
  barrier?: Promise<unknown>;
  /** It exists once the handler has made a request that can be recorded. */
  requests?: Requests;
  /** By name, once the handler has waited for a signal. */
  signalQueues?: Map<string, SignalQueue>;
  /** The requests and notes that earlier runs have recorded. */
  private records: string[] = [];
  private waitsInOutage?: OutageWaits;
  /** The previous attempt has ended in an outage, with the steps up to this sequence number. */
  private outageSeq?: number;
  private readonly steps = this.history.steps;
  /** The cluster has yet to record that this worker's version has run the task. */
  private newVersion: boolean;
  /** The cluster has yet to record the digest of this worker's code. */
  private newCode: boolean;
  /** Every change up to this sequence number is in `steps`. */
  private cursor = 0;
  private complete = true;
  private queue: Save[] = [];
  private readonly opening = new Set<Promise<unknown>>();
  private saving?: Promise<void>;
  private sending: Save[] = [];
  /** A poll has returned a step before the request that saves it. */
  private overtaken = false;
  readonly order = new Order((seq) => this.overtaken || (seq > this.cursor && this.waits.expecting));

  constructor(readonly attempt: Attempt) {
    this.waits = new Waits(this);
    const { lease } = attempt;
    if (lease.kept_steps?.outage) this.outageSeq = 0;
    if (lease.kept_steps) this.readKept(lease.kept_steps);
    this.complete = !lease.kept_steps?.more;
    this.newVersion = Boolean(attempt.version && lease.kept_steps && lease.kept_steps.version !== attempt.version);
    this.newCode = lease.kept_steps?.code !== attempt.code;
    this.history.otherCodeSeq = lease.kept_steps?.code_since ?? 0;
    this.round = lease.kept_steps?.round ?? 1;
    this.runKey = lease.kept_steps?.key;
    lease.kept_steps = undefined;
  }

  get outageWaits(): OutageWaits {
    return (this.waitsInOutage ??= new OutageWaits(this));
  }

  /** Whether the task is being retried in an outage, and no step has succeeded since. */
  get inOutage(): boolean {
    return this.outageSeq !== undefined && (this.history.lastSuccess?.seq ?? 0) <= this.outageSeq;
  }

  recorder(): Requests {
    return (this.requests ??= new Requests(this, this.records));
  }

  /** Saves records of the form KEY=VALUE, which are no steps. The key of a note starts with "!", so that it matches no request. */
  record(records: string[]): Promise<unknown> {
    return this.save("(recorded requests)", [], { recorded: records });
  }

  /** Returns the values of the earlier runs' notes with this key, oldest first. */
  notes(key: string): string[] {
    return this.records.filter((record) => record.startsWith(`${key}=`)).map((record) => record.slice(key.length + 1));
  }

  /** Resolves when the handler may continue. After a suspension, it stays pending. */
  async ready(): Promise<void> {
    if (this.attempt.isInDoubt()) await this.attempt.confirmAfterSuspend();
    if (this.waits.suspended) return new Promise(() => {});
    this.check();
  }

  /** Throws if the handler must not continue. */
  check(): void {
    if (this.fatal) throw this.fatal;
    if (!this.attempt.reason()) return;
    this.attempt.watching = true;
    throw this.attempt.stopping.reason;
  }

  /** Makes the task fail permanently, and returns the error to throw. */
  fail(message: string, kind = PermanentError): Error {
    this.fatal ??= new kind(message);
    this.waits.interrupt();
    return this.fatal;
  }

  /** Ends the attempt, because this code does not fit the saved steps. The cluster then looks for a worker whose code does. */
  mismatch(message: string): Error {
    return this.fail(message, this.attempt.protocol3 ? UnreadableError : PermanentError);
  }

  get(name: string): Step | undefined {
    return this.steps.get(name);
  }

  /** Returns the kept step, which must be of this kind. The failure of a file's content is saved as a value. */
  kept(name: string, kind: Step["kind"]): Step | undefined {
    const step = this.steps.get(name);
    if (!step || step.kind === kind || (kind === "file" && step.kind === "value" && step.state === "failed")) return step;
    throw this.mismatch(`step_differs: step "${name}" is saved as a ${step.kind}, but the handler now uses it as a ${kind}; rename the step, or give the changed code a new target`);
  }

  /** Resolves when it is the step's turn to return to the handler; see Order. Until then, the task is not suspended. */
  async turn(step: Step, opened = false): Promise<Step> {
    this.waits.busy(1);
    await this.order.turn(step, opened);
    this.failures.receive(step.seq);
    this.waits.busy(-1);
    return step;
  }

  /** Waits for changes and reads them. */
  async poll(): Promise<void> {
    const page = await this.list(longPollMs);
    const saving = new Set(this.sending.map((save) => save.name));
    this.overtaken ||= (page.steps ?? []).some((step) => saving.has(step.name));
    this.read(page);
    this.order.resume();
    if (!page.more && ["completed", "failed", "cancelled", "timed_out", "rolling_back", "rolled_back"].includes(page.state ?? "")) this.attempt.stop(`the task is ${page.state}`);
  }

  /** Returns the authoritative step for each request. Saves that start in one turn of the event loop,
   * or while a request is in flight, share a request. `name` is for errors. */
  save(name: string, requests: string[], options?: SaveOptions): Promise<Step[]> {
    return new Promise((resolve, reject) => {
      this.queue.push({ name, requests, resolve, reject, ...options });
      this.saving ??= this.flush();
    });
  }

  /** Makes `settled` wait for the opening of a step, which the handler may never await. */
  track(opening: Promise<unknown>): void {
    const done = (): unknown => this.opening.delete(opening);
    this.opening.add(opening);
    opening.then(done, done);
  }

  /** Like track, but no new step starts before the save has ended. */
  precede(save: Promise<unknown>): void {
    this.track(save);
    this.barrier = Promise.allSettled([this.barrier, save]);
  }

  /** Resolves when no request is left. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.opening, this.saving]);
  }

  /** Sends the findings that no save has carried, before the attempt ends. */
  async report(settlement: Settlement): Promise<void> {
    const { attempt, history } = this;
    const hasFailed = settlement.verdict === "fail" || (settlement.verdict === "release" && attempt.thrown instanceof ReleaseError);
    if (this.requests && hasFailed && !attempt.held.aborted) await this.requests.saveFailure(attempt.thrown);
    if (!attempt.protocol2 || attempt.reason()) return;
    if (this.requests && settlement.verdict === "suspend") {
      this.requests.save();
      await this.barrier;
    }
    const withdrawn = settlement.verdict === "complete" ? [...history.unreceived].filter((name) => !history.givenUp.has(name) && !this.get(name)?.unread) : [];
    const uncaught = this.failures.names(settlement);
    const findings = history.mismatched.size + history.reached.size + withdrawn.length + uncaught.length;
    if (!this.newVersion && findings === 0) return;
    await this.save("", [], { withdrawn, uncaught }).catch(() => {}); // a rejection sets `fatal`
  }

  /** Keeps a step that another route has stored. */
  remember(step: Step): Step {
    this.learn(step);
    return step;
  }

  /** Translates a request's failure into the error for the handler. */
  rejection(name: string, e: unknown): unknown {
    if (e instanceof QuorateError && leaseErrors.includes(e.code)) this.attempt.stop(`the lease was lost: ${e.message}`);
    else if (e instanceof QuorateError && e.code === "step_differs") return this.mismatch(`step "${name}" was rejected: ${e.message}`);
    else if (e instanceof QuorateError && e.status !== 401 && e.status < 500) return this.fail(`step "${name}" was rejected: ${e.message}`);
    else if (e instanceof QuorateError) this.attempt.stop(`step "${name}" could not be saved: ${e.message}`);
    this.attempt.watching = true;
    return this.attempt.stopping.reason ?? e;
  }

  private list(waitMs: number): Promise<StepPage> {
    const { cluster, path, stopping } = this.attempt;
    return readSteps(cluster, path, this.cursor, { waitMs, patienceMs: Infinity, signal: stopping }).catch((e: unknown) => {
      this.attempt.stop(`the task's steps cannot be read: ${(e as Error).message}`);
      this.attempt.watching = true;
      throw stopping.reason;
    });
  }

  /** Reads the kept steps that did not fit into the lease. A call can be matched only against all of them. */
  async load(): Promise<void> {
    while (!this.complete) {
      const page = await this.list(0);
      this.readKept(page);
      this.complete = !page.more;
    }
    if (this.newCode && this.attempt.protocol3) this.history.otherCodeSeq = this.cursor;
  }

  private readKept(page: StepPage): void {
    this.read(page);
    if (page.requests) this.records = this.records.concat(page.requests);
    if (this.outageSeq !== undefined) this.outageSeq = this.cursor;
  }

  private read(page: StepPage): void {
    this.attempt.format6 ||= (page.ledger_format ?? 0) >= outageFormat;
    this.attempt.protocol2 ||= (page.step_protocol ?? 0) >= 2;
    this.attempt.protocol3 ||= (page.step_protocol ?? 0) >= 3;
    for (const step of page.steps ?? []) this.learn(step);
    this.cursor = Math.max(this.cursor, page.next);
  }

  private learn(step: Step): void {
    if (step.seq === this.cursor + 1) this.cursor++; // so that a poll does not download this attempt's own values
    if (step.seq < (this.steps.get(step.name)?.seq ?? 0)) return;
    this.history.add(step);
    if (step.state !== "open") this.waits.finished(step.name);
  }

  private async flush(): Promise<void> {
    this.waits.busy(1);
    await new Promise(setImmediate);
    while (this.queue.length > 0) {
      // Branches that are still replaying may reach further children.
      while (this.history.expected.size > 0 && this.order.releasing) await new Promise(setImmediate);
      await this.send((this.sending = this.take()));
      [this.sending, this.overtaken] = [[], false];
      this.order.resume();
    }
    this.saving = undefined;
    this.waits.busy(-1);
  }

  private take(): Save[] {
    let count = 0;
    for (let steps = 0, chars = 0; count < this.queue.length; count++) {
      for (const request of this.queue[count].requests) [steps, chars] = [steps + 1, chars + request.length];
      if (count > 0 && (steps > maxStepBatch || chars > maxBatchChars)) break;
      if (count > 0 && this.queue[count].recorded) break; // a request has room for one such list
    }
    return this.queue.splice(0, count);
  }

  private async send(saves: Save[]): Promise<void> {
    try {
      const steps = await this.post(saves);
      for (const step of steps) this.learn(step);
      for (const save of saves) save.resolve(steps.splice(0, save.requests.length));
    } catch (e) {
      if (saves.length > 1 && e instanceof QuorateError && !leaseErrors.includes(e.code)) {
        for (const save of saves) await this.send([save]); // a request is all or nothing, and the other values must not be lost
      } else {
        for (const save of saves) save.reject(isThrottled(e) ? e : this.rejection(save.name, e));
      }
    }
  }

  private async post(saves: Save[]): Promise<Step[]> {
    const { cluster, path, claim, lease, held, protocol2, protocol3 } = this.attempt;
    const { history } = this;
    const requests = saves.flatMap((save) => save.requests);
    const children = saves.some((save) => save.children);
    const list = (names: Iterable<string>): string[] | undefined => {
      const all = [...names];
      return protocol2 && all.length > 0 ? all : undefined;
    };
    const unreached = list(children ? history.expected : []);
    const reached = list(history.reached);
    const mismatched = list(history.mismatched);
    const withdrawn = saves.some((save) => save.withdrawn) ? list(saves.flatMap((save) => save.withdrawn ?? [])) : undefined;
    const uncaught = saves.find((save) => save.uncaught?.length)?.uncaught;
    const code = protocol3 && this.newCode ? this.attempt.code : undefined;
    const skipsSteps = !cluster.strict && lease.checkpoint !== undefined;
    const replaying = (protocol2 && children && history.last.length > 0 && !skipsSteps) || undefined;
    for (const name of unreached ?? []) history.givenUp.add(name);
    const head = { agent_id: claim.agent_id, epoch: claim.epoch, unreached, reached, mismatched, withdrawn, replaying, uncaught, code, requests: saves[0].recorded }; // a spread is slow
    const fields = `${JSON.stringify(head).slice(1, -1)},"steps":[${requests.join(",")}]}`;
    const page = await cluster.steps.add({
      json: `{"task_id":${JSON.stringify(lease.task_id)},${fields}`, weight: requests.length || 1,
      alone: () => cluster.call("POST", `${path}/steps`, { raw: `{${fields}`, patienceMs: Infinity, signal: held, failIfThrottled: children }),
    });
    this.newVersion = false;
    if (code) this.newCode = false;
    for (const step of page.steps ?? []) history.givenUp.delete(step.name);
    for (const name of unreached ?? []) history.expected.delete(name);
    for (const name of reached ?? []) history.reached.delete(name);
    for (const name of mismatched ?? []) history.mismatched.delete(name);
    for (const name of withdrawn ?? []) history.givenUp.add(name);
    return page.steps ?? [];
  }
}
