// One renewal of a set of leases. It tries node after node until each lease is acknowledged, rejected or expired.

import { type Problem, QuorateError } from "../core/errors.js";
import { type Skipped, skipped } from "../core/host-clock.js";
import { pause, Scope, type Signal } from "../core/timers.js";
import { type Attempt, reasons } from "../tasks/attempt.js";
import type { Cluster, Node } from "../transport/cluster.js";

const hedgeMs = { min: 50, max: 500 }; // before the next node is tried
const hedgeSliceMs = 50;
const reprobeMs = 60_000; // until a node that has rejected a batch gets another one; it may have been upgraded
const shortLeaseSeconds = 3; // a shorter lease cannot afford the second that a batch waits for a shard that is down

interface Verdict {
  error?: Problem;
}

/** The clocks when a request was sent. */
interface Sent {
  at: number;
  skipped: Skipped;
}

const sentNow = (): Sent => ({ skipped: skipped(), at: performance.now() });

export class Renewal {
  /** The undecided attempts, with the nodes that have an open request for each. */
  private readonly pending: Map<Attempt, Set<Node>>;
  private readonly finished: Scope;
  /** Requests that wait for a Pacer. */
  private unsent = 0;

  /** `onDecided` is called once for each attempt. */
  constructor(
    private readonly cluster: Cluster, attempts: Attempt[], private readonly workerEnded: Signal,
    private readonly onDecided: (attempt: Attempt, acknowledged: boolean) => void,
  ) {
    this.pending = new Map(attempts.map((attempt) => [attempt, new Set()]));
    this.finished = new Scope(workerEnded);
  }

  /** A slow request stays open even after another node has responded, because aborting it would cost a new connection. */
  async run(): Promise<void> {
    this.expire();
    for (let node = this.cluster.current, tries = 0; this.pending.size > 0; node = this.cluster.after(node), tries++) {
      const batch = [];
      for (const [attempt, open] of this.pending) {
        const urgent = tries > 0 && attempt.lease.lease_seconds < shortLeaseSeconds;
        if (open.has(node)) continue;
        if (urgent) void this.sendAlone(node, attempt);
        else batch.push(attempt);
      }
      void this.send(node, batch);
      await this.awaitResponses();
    }
  }

  /** Waits in slices, which take longer in a process that is short of CPU time, so that it does not blame the node
   * for its own delay. It gives the node no further slice after a quarter of a lease's remaining time. */
  private async awaitResponses(): Promise<void> {
    const leaseMs = 1000 * this.least((attempt) => attempt.lease.lease_seconds);
    const leftMs = (): number => Math.max(this.least((attempt) => attempt.leftMs()), 0);
    const until = performance.now() + leftMs() / 4;
    for (let waitMs = Math.min(Math.max(leaseMs / 12, hedgeMs.min), hedgeMs.max); waitMs > 0;) {
      await pause(Math.min(hedgeSliceMs, waitMs, leftMs()), this.finished);
      this.expire();
      if (this.unsent === 0) waitMs -= hedgeSliceMs;
      if (this.pending.size === 0 || performance.now() >= until) return;
    }
  }

  private least(value: (attempt: Attempt) => number): number {
    return Math.min(...Array.from(this.pending.keys(), value));
  }

  private expire(): void {
    for (const attempt of this.pending.keys()) {
      if (attempt.leftMs() > 0 && !attempt.ended.aborted) continue;
      attempt.stop(reasons.leaseLost);
      this.decide(attempt, false);
    }
  }

  private async send(node: Node, attempts: Attempt[]): Promise<void> {
    const sent = sentNow();
    if (attempts.length === 0) return;
    if (sent.at < node.renewsSinglyUntil) return this.sendPaced(node, attempts);
    if (attempts.length === 1) return this.sendAlone(node, attempts[0]);
    for (const attempt of attempts) {
      if (attempt.lease.lease_seconds >= shortLeaseSeconds) this.pending.get(attempt)?.add(node); // a short lease is retried alone, also at this node
    }
    const leases = attempts.map(({ lease, started }) => ({ task_id: lease.task_id, epoch: lease.epoch, start: !started || undefined }));
    const body = { agent_id: attempts[0].claim.agent_id, leases };
    let verdicts: Verdict[] = [];
    try {
      verdicts = (await this.cluster.send<{ leases?: Verdict[] }>(node, "POST", "/v1/leases/renew", { body, signal: this.workerEnded })).leases ?? [];
    } catch (e) {
      if (e instanceof QuorateError && e.retry === "no") { // an older node or a proxy; it says nothing about the leases
        node.renewsSinglyUntil = performance.now() + reprobeMs;
        return this.sendPaced(node, attempts);
      }
      if (e instanceof QuorateError && e.code === "unexpected_answer") { // if one renewal succeeds, the proxy may pass only known routes
        await this.sendAlone(node, attempts[0]);
        if (!this.pending.has(attempts[0])) return this.sendPaced(node, attempts.slice(1));
      }
    }
    attempts.forEach((attempt, i) => this.record(node, attempt, sent, verdicts[i]));
  }

  private sendPaced(node: Node, attempts: Attempt[]): void {
    for (const attempt of attempts) {
      this.pending.get(attempt)?.add(node);
      this.unsent++;
      node.singleRenewals.add(attempt.leftMs() / 8, () => {
        this.unsent--;
        void this.sendAlone(node, attempt);
      });
    }
  }

  private async sendAlone(node: Node, attempt: Attempt): Promise<void> {
    const open = this.pending.get(attempt);
    if (!open) return;
    open.add(node);
    const sent = sentNow();
    try {
      await this.cluster.send(node, "POST", `${attempt.path}/${attempt.started ? "renew" : "start"}`, { body: attempt.claim, signal: this.workerEnded });
      this.record(node, attempt, sent, {});
    } catch (e) {
      this.record(node, attempt, sent, e instanceof QuorateError ? { error: e.problem } : undefined);
    }
  }

  private record(node: Node, attempt: Attempt, sent: Sent, verdict: Verdict | undefined): void {
    this.pending.get(attempt)?.delete(node);
    if (!verdict || !this.pending.has(attempt)) return;
    if (!verdict.error) {
      attempt.started = true;
      attempt.renewedAt(sent.at, sent.skipped);
      this.cluster.current = node;
      return this.decide(attempt, true);
    }
    const error = new QuorateError(verdict.error);
    const isFinal = error.retry === "no" && error.status < 500 && error.code !== "unexpected_answer";
    if (!isFinal || attempt.offering) return;
    const { state } = error.problem;
    attempt.stop(state === "cancelled" || state === "timed_out" ? `the task is ${state}` : `the lease was lost: ${error.message}`);
    this.decide(attempt, false);
  }

  private decide(attempt: Attempt, acknowledged: boolean): void {
    this.pending.delete(attempt);
    if (this.pending.size === 0) this.finished.close();
    this.onDecided(attempt, acknowledged);
  }
}
