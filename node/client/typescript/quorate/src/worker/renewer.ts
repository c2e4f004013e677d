// Decides when a worker renews its leases and reports their starts, so that they share one timer and one request.

import type { Signal } from "../core/timers.js";
import type { Attempt } from "../tasks/attempt.js";
import type { Cluster } from "../transport/cluster.js";
import { Renewal } from "./renewal.js";

const renewMs = 1000; // at most between renewals, which also detect a cancellation

/** When a lease may join the request of another one, and when it needs its own. */
interface Period {
  earliest: number;
  due: number;
}

/** An attempt either waits here or is in one Renewal, so a shard that is down delays the other leases only once. */
export class Renewer {
  private readonly waiting = new Map<Attempt, Period>();
  private readonly confirming = new Map<Attempt, (acknowledged: boolean) => void>();
  private readonly unsent: Attempt[] = [];
  private timer?: NodeJS.Timeout;
  private timerDue = Infinity;

  constructor(private readonly cluster: Cluster, private readonly ended: Signal) {
    ended.addEventListener("abort", () => clearTimeout(this.timer));
  }

  /** Renews the lease until it is lost or forgotten. */
  keep(attempt: Attempt): void {
    const interval = Math.min(renewMs, attempt.leftMs() / 3);
    const delay = attempt.started ? interval : interval / 10; // a short task needs no start report
    attempt.renewNow ??= () => {
      if (this.waiting.has(attempt)) this.schedule(attempt, 0); // otherwise it is in a Renewal, or has ended
    };
    this.schedule(attempt, attempt.isInDoubt() ? 0 : delay);
  }

  /** Like keep, but reports the start at once, and returns whether the cluster acknowledged the lease. */
  confirm(attempt: Attempt): Promise<boolean> {
    attempt.renewedAt(performance.now()); // only bounds the wait; any acknowledged request is sent later
    if (this.unsent.push(attempt) === 1) queueMicrotask(() => this.renew(this.unsent.splice(0)));
    return new Promise((resolve) => this.confirming.set(attempt, resolve));
  }

  /** The attempt has ended. */
  forget(attempt: Attempt): void {
    this.waiting.delete(attempt);
  }

  private schedule(attempt: Attempt, delay: number): void {
    const now = performance.now();
    this.waiting.set(attempt, { earliest: now + delay / 2, due: now + delay });
    this.wakeAt(now + delay);
  }

  private wakeAt(due: number): void {
    if (due >= this.timerDue || this.ended.aborted) return;
    clearTimeout(this.timer);
    this.timerDue = due;
    this.timer = setTimeout(() => this.renewDue(), Math.max(due - performance.now(), 0));
  }

  private renewDue(): void {
    const now = Math.max(performance.now(), this.timerDue); // a timer can fire early
    const due = [...this.waiting].filter(([, period]) => period.due <= now);
    const shared = due.length > 0 && this.cluster.current.renewsSinglyUntil <= now;
    const renews = due.some(([attempt]) => attempt.started); // start reports must not make renewals more frequent
    const attempts = [];
    this.timerDue = Infinity;
    for (const [attempt, period] of this.waiting) {
      const joins = shared && (renews || !attempt.started);
      if ((joins ? period.earliest : period.due) <= now) attempts.push(attempt);
      else this.wakeAt(period.due);
    }
    if (attempts.length > 0) this.renew(attempts);
  }

  private renew(attempts: Attempt[]): void {
    for (const attempt of attempts) this.waiting.delete(attempt);
    void new Renewal(this.cluster, attempts, this.ended, (attempt, acknowledged) => {
      if (acknowledged && !attempt.ended.aborted) this.keep(attempt);
      this.confirming.get(attempt)?.(acknowledged);
      this.confirming.delete(attempt);
    }).run();
  }
}
