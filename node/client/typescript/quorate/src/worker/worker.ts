// The worker: leases tasks for free slots, supervises their handlers and reports the outcomes.
// It uses only HTTP/1.1 requests, which any reverse proxy passes.

import { describe } from "../core/error-text.js";
import { QuorateError, ReleaseError } from "../core/errors.js";
import { skipped } from "../core/host-clock.js";
import { pause, Scope, settles, type Signal } from "../core/timers.js";
import { Attempt, type Extensions, isRelease, type Lease, reasons } from "../tasks/attempt.js";
import { failure, minDelaySeconds, type Settlement, withoutResult } from "../tasks/outcome.js";
import { Batcher } from "../transport/batch.js";
import type { Cluster } from "../transport/cluster.js";
import { Abandoned } from "./abandoned.js";
import { renewBlocking } from "./blocking-renewal.js";
import { declareHandlers } from "./declare.js";
import { type Performer, performerFor } from "./handlers.js";
import { Renewer } from "./renewer.js";
import { Session } from "./session.js";

export const maxHeld = 1024; // tasks, including those whose handlers wait, but not abandoned ones; also the limit of a batch of renewals
const maxNamed = 8; // tasks in the message of a stopping worker
const pollMs = 2000; // short, because a stop waits for the poll: aborting it could lose a lease
const stopMs = 1000; // for a handler to return after its stop signal
const lastReportMs = 10_000; // after a stop, for outcomes that no node has acknowledged
const keepaliveMs = 5000;

export interface WorkerOptions {
  agentId: string;
  generatedId: boolean;
  identifyProcess?: boolean;
  fleet?: string;
  name?: string;
  version?: string;
  code: string;
  extensions: Extensions;
  declarations: object[];
  slots: number;
  drainMs: number;
  /** Stores the declarations' limits and schedules. */
  publish(signal: Signal): Promise<void>;
}

const nameOf = (lease: Lease): string => `${lease.task_id}/${lease.epoch}`;

/** The response to a settlement. It has a reason if a quality gate rejected the result. */
type Verdict = { reason?: string } | undefined;

export class Worker {
  private readonly held = new Map<Attempt, Promise<void>>();
  private readonly unsettled = new Set<string>(); // leases of effects whose outcome was not accepted
  private readonly stopping = new Scope();
  private readonly hurry = new Scope();
  private readonly ended = new Scope();
  private readonly path: string;
  private readonly completions: Batcher<Verdict>;
  private readonly renewer: Renewer;
  private readonly abandoned: Abandoned;
  private slotsChanged = (): void => {};

  constructor(private readonly cluster: Cluster, private readonly performers: ReadonlyMap<string, Performer>, private readonly o: WorkerOptions) {
    this.path = `/v1/agents/${encodeURIComponent(o.agentId)}`;
    const body = (items: string): string => `{"agent_id":${JSON.stringify(o.agentId)},"outcomes":[${items}]}`;
    this.completions = new Batcher(cluster, { path: "/v1/leases/settle", body, field: "outcomes" });
    this.renewer = new Renewer(cluster, this.ended);
    this.abandoned = new Abandoned(cluster, {
      agentId: o.agentId, slots: o.slots, ended: this.ended,
      slotsChanged: () => this.slotsChanged(),
      stop: () => { if (!this.stopping.aborted) this.stop(); },
    });
  }

  /** The first call starts the drain, and the second ends it. */
  stop(): void {
    (this.stopping.aborted ? this.hurry : this.stopping).close();
    this.slotsChanged();
  }

  async run(): Promise<void> {
    try {
      await this.o.publish(this.stopping);
      await this.register(this.stopping);
      await declareHandlers(this.cluster, this.o.agentId, this.o.declarations, this.stopping);
    } catch (e) {
      if (this.stopping.aborted) return;
      throw e;
    }
    this.cluster.hasWorker = true;
    void new Session(this.cluster, this.o, this.ended).keep();
    void this.sendKeepalives();
    const poller = this.poll();
    try {
      await settles(poller, Infinity, this.stopping);
      this.stopping.close();
      const [polled] = await Promise.all([settles(poller, pollMs + stopMs), this.drain()]);
      await settles(Promise.all([...this.held].map(([attempt, done]) => attempt.abandoned || done)), lastReportMs);
      if (polled) await poller.then(() => this.deregister());
      if (this.abandoned.error) throw this.abandoned.error;
    } finally {
      this.ended.close();
    }
  }

  private async register(signal: Signal): Promise<void> {
    const { agentId, fleet, name, version } = this.o;
    const metadata = { slots: this.o.slots, generated_id: this.o.generatedId ? true : undefined };
    const body = { agent_id: agentId, name, version, metadata, capabilities: [...this.performers.keys()], takes_handoffs: true, fleet_id: fleet, dedicated: Boolean(fleet) };
    await this.cluster.call("POST", "/v1/agents/register", { body, patienceMs: Infinity, signal });
  }

  private async deregister(): Promise<void> {
    if (this.o.generatedId && this.held.size === 0) { // no process will use the ID again
      await settles(this.cluster.call("DELETE", this.path, { signal: this.ended }), pollMs);
    }
  }

  private async drain(): Promise<void> {
    for (const attempt of this.held.keys()) attempt.draining = true;
    const awaited = [...this.held].filter(([attempt]) => attempt.isEffect || !attempt.abandoned); // no other late outcome matters
    const finished = Promise.all(awaited.map(([, done]) => done));
    this.logDrain(awaited.map(([attempt]) => attempt.lease));
    await settles(finished, this.o.drainMs, this.hurry);
    for (const attempt of this.held.keys()) attempt.stop(reasons.stopped);
    await settles(finished, 2 * stopMs);
  }

  private logDrain(leases: Lease[]): void {
    if (this.o.drainMs <= 0 || leases.length === 0) return;
    const names = leases.map(({ action, target, task_id: id }) => `${action}:${target} ${id}`).sort();
    const more = names.length > maxNamed ? ` and ${names.length - maxNamed} more` : "";
    this.cluster.warn(`stopping: waiting up to ${this.o.drainMs / 1000} s for running tasks: ${names.slice(0, maxNamed).join(", ")}${more}`);
  }

  private freeSlots(): number {
    if (this.abandoned.isFull) return 0;
    let held = 0;
    let busy = 0;
    for (const attempt of this.held.keys()) {
      if (attempt.abandoned) continue;
      held++;
      if (attempt.waits === 0 && !attempt.idle) busy++;
    }
    return Math.min(this.o.slots - busy, maxHeld - held);
  }

  private async poll(): Promise<void> {
    const signal = this.ended;
    while (!this.stopping.aborted) {
      const max = this.freeSlots();
      if (max <= 0) {
        await new Promise<void>((resolve) => { this.slotsChanged = resolve; });
        await new Promise(setImmediate); // one request covers all slots that a batch of completions frees
        continue;
      }
      let lostResponse = false;
      const body = { agent_id: this.o.agentId, max, wait_seconds: pollMs / 1000 };
      const onDoubt = (): void => {
        lostResponse = true;
        if (this.stopping.aborted) body.wait_seconds = 0; // the stop waits for only one poll, and then skips the deregistration
      };
      const skippedBefore = skipped();
      const asked = performance.now(); // the response may wait in the socket while a handler blocks the event loop
      try {
        const { tasks } = await this.cluster.call<{ tasks: Lease[] }>("POST", "/v1/leases", {
          body, waitMs: pollMs, patienceMs: Infinity, signal, onDoubt,
        });
        for (const lease of tasks) {
          const attempt = new Attempt(this.cluster, this.o.agentId, lease, asked, () => this.slotsChanged(), signal, skippedBefore);
          attempt.version = this.o.version;
          attempt.code = this.o.code;
          attempt.extensions = this.o.extensions;
          attempt.renewBlocking = renewBlocking;
          this.held.set(attempt, Promise.resolve(attempt).then((a) => this.perform(a)));
        }
      } catch (e) {
        if (!(e instanceof QuorateError) || e.code !== "agent_not_registered") throw e;
        await this.register(signal); // an operator removed it, or a backup was restored
      }
      if (lostResponse) await this.releaseUnreceived();
    }
  }

  /** Returns leases whose response was lost, which would otherwise expire and use an attempt. */
  private async releaseUnreceived(): Promise<void> {
    const received = new Set([...this.unsettled, ...[...this.held.keys()].map((attempt) => nameOf(attempt.lease))]);
    try {
      const path = `/v1/tasks?state=assigned,running&limit=1000&agent_id=${encodeURIComponent(this.o.agentId)}`;
      for (const task of (await this.cluster.call<{ tasks: (Lease & { state: string; self_leased?: boolean })[] }>("GET", path, { signal: this.ended })).tasks) {
        if (task.self_leased) continue; // a handler's declared action or tool call
        // Another process with the same fixed ID might be running the task.
        const safe = this.o.generatedId || (task.state === "assigned" && task.guarantee !== "exactly_once");
        if (!safe || received.has(nameOf(task))) continue;
        await this.settle(task, { verdict: "release", not_done: true, retry_after_seconds: minDelaySeconds, error: "the lease was not received" })
          .catch(() => {}); // the lease has already ended
      }
    } catch (e) {
      if (e instanceof QuorateError) this.cluster.warn(`cannot return the leases of a lost response, so they will expire: ${e.message}`);
    }
  }

  private async perform(attempt: Attempt): Promise<void> {
    try {
      const confirm = attempt.isEffect || attempt.mayBeLate || attempt.stale();
      let settlement: Settlement;
      if (this.stopping.aborted || (confirm && !(await this.renewer.confirm(attempt)))) {
        settlement = failure(attempt, new ReleaseError("the handler was not started", { notDone: true }));
      } else {
        if (!confirm) this.renewer.keep(attempt);
        settlement = await this.supervise(attempt);
      }
      await attempt.log.close();
      if (attempt.reason() !== reasons.handedOff) await this.report(attempt, settlement);
      if (attempt.reason()) void this.confirmStop(attempt);
    } catch (e) {
      if (attempt.isEffect) this.unsettled.add(nameOf(attempt.lease));
      const expected = this.ended.aborted || (e instanceof QuorateError && e.status === 409); // cancelled or reassigned
      if (expected) void this.confirmStop(attempt);
      else this.cluster.warn(`the outcome of task ${attempt.lease.task_id} was discarded: ${describe(e)}`);
    } finally {
      attempt.end();
      this.renewer.forget(attempt);
      this.held.delete(attempt);
      this.slotsChanged();
    }
  }

  /** Tells the cluster that no step of an ended lease runs any more, so that its undo tasks need not wait for a lease period. */
  private async confirmStop({ journal, path, claim }: Attempt): Promise<void> {
    if (!journal?.history.hasUndo) return;
    await journal.waits.quiet();
    await this.cluster.call("POST", `${path}/suspend`, { body: claim, patienceMs: 0, signal: this.ended }).catch(() => {}); // it is rejected as stale
  }

  private async supervise(attempt: Attempt): Promise<Settlement> {
    const { action, target, task_id: id, attempt_timeout_seconds: limit } = attempt.lease;
    const perform = performerFor(this.performers, attempt.lease);
    if (!perform) {
      return failure(attempt, new ReleaseError(`another process with the agent ID ${this.o.agentId} registered ${action}:${target}`, { after: "1s", notDone: true }));
    }
    attempt.timeLimit = performance.now() + (limit ? limit * 1000 : Infinity);
    const outcome = perform(attempt);
    if (await settles(outcome, attempt.timeLimit - performance.now(), attempt.stopping)) return outcome;
    attempt.stop(reasons.timedOut); // unless there is another reason
    if (await settles(outcome, stopMs)) return outcome;
    const reason = attempt.reason();
    this.cluster.warn(`the handler of task ${id} has not returned after its stop signal: ${reason}`);
    this.abandoned.add(outcome);
    if (isRelease(reason) && !attempt.isEffect) return failure(attempt, attempt.stopping.reason);
    // A report would tell the cluster that the effect can no longer happen.
    attempt.abandoned = true;
    this.slotsChanged();
    return outcome;
  }

  private async report(attempt: Attempt, settlement: Settlement): Promise<void> {
    try {
      await this.settle(attempt.lease, settlement);
    } catch (e) {
      if (settlement.verdict === "continue" && e instanceof QuorateError && e.status < 500 && e.code !== "stale_lease") {
        return this.settle(attempt.lease, { verdict: "fail", no_retry: true, error: describe(`t.continueWith was rejected: ${e.message}`) });
      }
      if (!(e instanceof QuorateError) || ![400, 413, 422].includes(e.status) || settlement.verdict !== "complete") throw e;
      await this.settle(attempt.lease, withoutResult(attempt, e.status === 413 ? "result_too_large" : "result_refused", e.message));
    }
  }

  private async settle(lease: Lease, { verdict, ...fields }: Settlement): Promise<void> {
    const alone = (): Promise<Verdict> => {
      const body = { agent_id: this.o.agentId, epoch: lease.epoch, ...fields, in_doubt: verdict === "unknown" || undefined };
      const path = `/v1/tasks/${lease.task_id}/${verdict === "unknown" ? "fail" : verdict}`;
      return this.cluster.call<Verdict>("POST", path, { body, patienceMs: Infinity, signal: this.ended });
    };
    if (verdict !== "complete") {
      await alone();
      return;
    }
    const answer = await this.completions.add({ json: JSON.stringify({ task_id: lease.task_id, epoch: lease.epoch, verdict, ...fields }), weight: 1, alone });
    if (answer?.reason) this.cluster.warn(`the result of task ${lease.task_id} was rejected: ${answer.reason}`);
  }

  /** Shows that the event loop is not blocked, which an open connection does not. It reports the start of a drain at once. */
  private async sendKeepalives(): Promise<void> {
    const { cluster, ended, stopping } = this;
    let draining = false;
    while (!ended.aborted) {
      await pause(keepaliveMs, draining ? ended : stopping);
      draining = stopping.aborted;
      const body = { heartbeats: [], keepalive: { agent_id: this.o.agentId, draining } };
      // An older node rejects it, and the next one replaces a lost one.
      await cluster.call("POST", "/v1/agents/heartbeats", { body, patienceMs: keepaliveMs, signal: ended }).catch(() => {});
    }
  }
}
