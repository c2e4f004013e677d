// One task whose steps store part of a LangGraph thread. thread.ts describes the layout.

import { randomUUID } from "node:crypto";
import { current } from "../../core/current.js";
import { QuorateError } from "../../core/errors.js";
import type { TaskState, TaskStatus } from "../../core/types.js";
import type { Cluster } from "../../transport/cluster.js";

const requestBytes = 768 << 10; // below the default request limit of nginx
const requestSteps = 256;
const idleMs = 1000; // until an unused lease is returned
const openStates: readonly TaskState[] = ["submitted", "ready", "assigned", "running"];

/** The connection and the names under which a checkpointer stores its threads. */
export interface Store {
  cluster: Cluster;
  fleet?: string;
  name: string;
  agentId: string;
}

export interface NewStep {
  name: string;
  value: unknown;
}

export interface StoredStep extends NewStep {
  seq: number;
  at: string;
}

interface Page {
  steps: StoredStep[] | null;
  next: number;
  more?: boolean;
  state?: TaskState;
}

/** The fields that identify a segment's task. */
export interface Declaration {
  action: string;
  idempotency_key: string;
  input: unknown;
}

export function hasCode(error: unknown, ...codes: string[]): error is QuorateError {
  return error instanceof QuorateError && codes.includes(error.code);
}

export function sizeOf(steps: readonly NewStep[]): number {
  return steps.reduce((sum, { value }) => sum + Buffer.byteLength(typeof value === "string" ? value : JSON.stringify(value)), 0);
}

/** Returns the tasks that match the query. */
export async function* findTasks(store: Store, query: Record<string, string>): AsyncGenerator<TaskStatus> {
  for (let cursor: string | undefined = ""; cursor !== undefined;) {
    const parameters: URLSearchParams = new URLSearchParams({ ...query, target: store.name, fleet_id: store.fleet ?? "", cursor });
    const page = await store.cluster.call<{ tasks: TaskStatus[]; next_cursor?: string }>("GET", `/v1/tasks?${parameters}`);
    yield* page.tasks;
    cursor = page.next_cursor;
  }
}

/** A local copy of a task's steps, and the lease with which to add to them. Calls must not overlap. */
export class Segment {
  /** In the order in which the cluster stored them. */
  steps = new Map<string, StoredStep>();
  bytes = 0;
  /** Undefined if the task does not exist. */
  state?: TaskState;
  private last?: StoredStep;
  private epoch = 0;
  private idle?: NodeJS.Timeout;

  constructor(private readonly store: Store, private readonly declaration: Declaration, public id = "") {}

  get open(): boolean {
    return this.state !== undefined && openStates.includes(this.state);
  }

  get leased(): boolean {
    return this.epoch !== 0;
  }

  /** Brings the copy up to date. It creates no task and takes no lease. */
  async read(): Promise<void> {
    if (this.id && await this.readSteps()) return;
    this.adopt("");
    for await (const task of findTasks(this.store, { idempotency_key: this.declaration.idempotency_key })) this.adopt(task.task_id);
    if (this.id) await this.readSteps();
  }

  /** Returns false if the task does not exist. */
  private async readSteps(): Promise<boolean> {
    // The last known step is read again, because it is gone if the thread was deleted and its ID reused.
    let known = this.last;
    for (let after = known ? known.seq - 1 : 0, more = true; more;) {
      let page: Page;
      try {
        page = await this.store.cluster.call<Page>("GET", `/v1/tasks/${this.id}/steps${after ? `?after=${after}` : ""}`);
      } catch (e) {
        if (hasCode(e, "task_not_found")) return false;
        throw e;
      }
      const first = page.steps?.[0];
      if (known && (first?.name !== known.name || first.seq !== known.seq || first.at !== known.at)) {
        this.adopt(this.id);
        [known, after] = [undefined, 0];
        continue;
      }
      for (const step of page.steps ?? []) this.add(step);
      [known, after, more, this.state] = [undefined, page.next, page.more ?? false, page.state];
    }
    return true;
  }

  private adopt(id: string): void {
    this.steps = new Map(); // a reader may still use the old one
    [this.id, this.bytes, this.epoch, this.last, this.state] = [id, 0, 0, undefined, undefined];
  }

  private add(step: StoredStep): void {
    if (this.steps.has(step.name)) return;
    this.steps.set(step.name, step);
    this.bytes += sizeOf([step]);
    this.last = step;
  }

  /** Creates the task if necessary, leases it and reads it. It takes no lease if the task has finished.
   * All processes use one agent ID and so share the lease: steps are written once, and a killed process must block no other. */
  async lease(): Promise<void> {
    const { cluster, fleet, name, agentId } = this.store;
    const body = {
      ...this.declaration, target: name, fleet_id: fleet, agent_id: agentId, wait_seconds: 0.1,
      retry_policy: { max_retries: 1000, backoff: "fixed", initial_delay_seconds: 0.001 }, // a lease that expires uses an attempt
    };
    let verdict: { decision: string; task_id: string; state: TaskState; epoch: number };
    try {
      verdict = await cluster.call("POST", "/v1/actions", { body, creator: current.getStore()?.attempt.lease.task_id });
    } catch (e) {
      if (hasCode(e, "action_ended")) return this.read();
      throw e;
    }
    if (verdict.state === "awaiting_approval") {
      throw new Error(`task ${verdict.task_id}, which stores a LangGraph thread, needs approval; exempt ${body.action}:${name} from the fleet's approval rules`);
    }
    if (verdict.task_id !== this.id) this.adopt(verdict.task_id);
    await this.read();
    if (verdict.decision === "go" && this.open) this.hold(verdict.epoch);
  }

  /** Stores the steps that are missing, in order. It returns false if the lease has ended; some may then be stored. */
  async write(steps: readonly NewStep[]): Promise<boolean> {
    const missing = [...new Map(steps.map((step) => [step.name, step])).values()].filter((step) => !this.steps.has(step.name));
    let complete = true;
    for (const batch of batches(missing)) {
      clearTimeout(this.idle);
      let page: Page;
      try {
        page = await this.store.cluster.call("POST", `/v1/tasks/${this.id}/steps`, { body: { agent_id: this.store.agentId, epoch: this.epoch, steps: batch } });
      } catch (e) {
        this.epoch = 0;
        if (hasCode(e, "stale_lease", "task_finished", "task_not_found", "bad_state")) return false;
        throw e;
      }
      this.hold(this.epoch);
      for (const step of page.steps ?? []) {
        complete &&= step.seq === (this.last?.seq ?? 0) + 1; // otherwise another process has written too
        if (complete) this.add(step);
      }
    }
    if (!complete) await this.read();
    return this.leased;
  }

  /** Returns the lease when it is unused, so that an idle thread does not look like a crashed agent. */
  private hold(epoch: number): void {
    this.epoch = epoch;
    clearTimeout(this.idle);
    this.idle = setTimeout(() => {
      if (this.epoch !== epoch) return;
      this.epoch = 0;
      const body = { agent_id: this.store.agentId, epoch };
      this.store.cluster.call("POST", `/v1/tasks/${this.id}/suspend`, { body }).catch(() => {}); // it also expires
    }, idleMs).unref();
  }

  /** Cancels the task, unless it has finished. */
  async cancel(): Promise<void> {
    this.epoch = 0;
    await this.change("cancel", { reason: "the LangGraph thread was deleted" });
  }

  /** Deletes the steps of the cancelled task and opens it again, unless another process has done so. */
  async reuse(): Promise<void> {
    const [first] = this.steps.keys();
    await this.change("retry", { from_step: first });
    this.adopt(this.id);
  }

  private async change(verb: string, body: object): Promise<void> {
    try {
      await this.store.cluster.call("POST", `/v1/tasks/${this.id}/${verb}`, { body, key: randomUUID() });
    } catch (e) {
      if (!(e instanceof QuorateError && (e.status === 409 || e.status === 404)) && !hasCode(e, "invalid_step")) throw e;
    }
  }
}

function* batches(steps: readonly NewStep[]): Generator<NewStep[]> {
  let batch: NewStep[] = [];
  let bytes = 0;
  for (const step of steps) {
    const size = sizeOf([step]);
    if (batch.length === requestSteps || (batch.length > 0 && bytes + size > requestBytes)) {
      yield batch;
      [batch, bytes] = [[], 0];
    }
    batch.push(step);
    bytes += size;
  }
  if (batch.length > 0) yield batch;
}
