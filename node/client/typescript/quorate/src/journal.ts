// The steps of one attempt's task: those that are kept, and the requests that save or open more.

import type { Attempt } from "./attempt.js";
import { type Cluster, longPollMs } from "./cluster.js";
import { PermanentError, QuorateError } from "./errors.js";
import { Order } from "./order.js";
import type { Step } from "./step-types.js";
import type { Signal } from "./timers.js";
import { Waits } from "./waits.js";

export const maxStepBatch = 256;
export const maxBatchChars = 256 << 10; // see batch.ts
const leaseErrors = ["stale_lease", "task_finished", "task_not_found"];

export interface StepPage {
  steps: Step[] | null;
  next: number;
  more?: boolean;
  state?: string;
}

/** Encoded step requests that take effect together. */
interface Save {
  requests: string[];
  name: string;
  resolve(steps: Step[]): void;
  reject(error: unknown): void;
}

export function readSteps(cluster: Cluster, path: string, after: number, o: { waitMs?: number; patienceMs?: number; signal?: Signal } = {}): Promise<StepPage> {
  const query = [after && `after=${after}`, o.waitMs && `wait=${o.waitMs}ms`].filter(Boolean).join("&");
  return cluster.call("GET", `${path}/steps${query && "?"}${query}`, o);
}

/** It exists from a handler's first durable operation, so other tasks pay nothing. */
export class Journal {
  readonly waits: Waits;
  /** An error that fails the task even if the handler catches it. */
  fatal?: PermanentError;
  private readonly steps = new Map<string, Step>();
  /** Every change up to this sequence number is in `steps`. */
  private cursor = 0;
  private complete = true;
  private loading?: Promise<void>;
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
    if (lease.kept_steps) this.read(lease.kept_steps);
    this.complete = !lease.kept_steps?.more;
    lease.kept_steps = undefined;
  }

  /** Resolves when the kept steps are known and the handler may continue. After a suspension, it stays pending. */
  async ready(): Promise<void> {
    if (!this.complete) await (this.loading ??= this.load());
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
  fail(message: string): Error {
    this.fatal ??= new PermanentError(message);
    this.waits.interrupt();
    return this.fatal;
  }

  get(name: string): Step | undefined {
    return this.steps.get(name);
  }

  /** Returns the kept step, which must be of this kind. The failure of a file's content is saved as a value. */
  kept(name: string, kind: Step["kind"]): Step | undefined {
    const step = this.steps.get(name);
    if (!step || step.kind === kind || (kind === "file" && step.kind === "value" && step.state === "failed")) return step;
    throw this.fail(`step_differs: step "${name}" is saved as a ${step.kind}, but the handler now uses it as a ${kind}; rename the step, or give the changed code a new target`);
  }

  /** Resolves when it is the step's turn to return to the handler; see Order. Until then, the task is not suspended. */
  async turn(step: Step, opened = false): Promise<Step> {
    this.waits.busy(1);
    await this.order.turn(step, opened);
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
    if (!page.more && ["completed", "failed", "cancelled", "timed_out", "rolled_back"].includes(page.state ?? "")) this.attempt.stop(`the task is ${page.state}`);
  }

  /** Returns the authoritative step for each request. Saves that start in one turn of the event loop,
   * or while a request is in flight, share a request. `name` is for errors. */
  save(name: string, requests: string[]): Promise<Step[]> {
    return new Promise((resolve, reject) => {
      this.queue.push({ name, requests, resolve, reject });
      this.saving ??= this.flush();
    });
  }

  /** Makes `settled` wait for the opening of a step, which the handler may never await. */
  track(opening: Promise<unknown>): void {
    const done = (): unknown => this.opening.delete(opening);
    this.opening.add(opening);
    opening.then(done, done);
  }

  /** Resolves when no request is left. */
  async settled(): Promise<void> {
    await Promise.allSettled([...this.opening, this.saving]);
  }

  /** Keeps a step that another route has stored. */
  remember(step: Step): Step {
    this.learn(step);
    return step;
  }

  /** Translates a request's failure into the error for the handler. */
  rejection(name: string, e: unknown): unknown {
    if (e instanceof QuorateError && leaseErrors.includes(e.code)) this.attempt.stop(`the lease was lost: ${e.message}`);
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

  private async load(): Promise<void> {
    while (!this.complete) {
      const page = await this.list(0);
      this.read(page);
      this.complete = !page.more;
    }
  }

  private read(page: StepPage): void {
    for (const step of page.steps ?? []) this.learn(step);
    this.cursor = Math.max(this.cursor, page.next);
  }

  private learn(step: Step): void {
    if (step.seq === this.cursor + 1) this.cursor++; // so that a poll does not download this attempt's own values
    if (step.seq < (this.steps.get(step.name)?.seq ?? 0)) return;
    this.steps.set(step.name, step);
    if (step.state !== "open") this.waits.finished(step.name);
  }

  private async flush(): Promise<void> {
    this.waits.busy(1);
    await new Promise(setImmediate);
    while (this.queue.length > 0) {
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
    }
    return this.queue.splice(0, count);
  }

  private async send(saves: Save[]): Promise<void> {
    try {
      const steps = await this.post(saves.flatMap((save) => save.requests));
      for (const step of steps) this.learn(step);
      for (const save of saves) save.resolve(steps.splice(0, save.requests.length));
    } catch (e) {
      if (saves.length > 1 && e instanceof QuorateError && !leaseErrors.includes(e.code)) {
        for (const save of saves) await this.send([save]); // a request is all or nothing, and the other values must not be lost
      } else {
        for (const save of saves) save.reject(this.rejection(save.name, e));
      }
    }
  }

  private async post(requests: string[]): Promise<Step[]> {
    const { cluster, path, claim, lease, held } = this.attempt;
    const fields = `"agent_id":${JSON.stringify(claim.agent_id)},"epoch":${claim.epoch},"steps":[${requests.join(",")}]}`;
    const page = await cluster.steps.add({
      json: `{"task_id":${JSON.stringify(lease.task_id)},${fields}`, weight: requests.length,
      alone: () => cluster.call("POST", `${path}/steps`, { raw: `{${fields}`, patienceMs: Infinity, signal: held }),
    });
    return page.steps ?? [];
  }
}
