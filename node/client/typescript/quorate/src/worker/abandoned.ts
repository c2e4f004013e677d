// Bounds and reports the handlers that ignore their stop signal.
//
// A handler cannot be killed. One that outlasts its stop signal loses its slot, but keeps its sockets and memory. A slow
// handler looks like a hung one for a while, so the bound has two stages. With `spare` more abandoned handlers than slots,
// the worker takes no tasks. If none of them returns for `hungMs`, it stops with HungHandlersError. The other SDKs have
// the same rules.

import { HungHandlersError } from "../core/errors.js";
import { pause, Scope, settles, type Signal } from "../core/timers.js";
import type { Cluster } from "../transport/cluster.js";

const spare = 32;
const hungMs = 60_000;
const checkMs = 1000;
const reportMs = 10_000; // between reports of an unchanged count
const reportTimeoutMs = 2000;

export interface AbandonedOptions {
  agentId: string;
  slots: number;
  /** Aborts when the worker has ended. */
  ended: Signal;
  slotsChanged(): void;
  /** Starts the worker's drain. */
  stop(): void;
}

/** Counts one worker's abandoned handlers. */
export class Abandoned {
  /** Set if hung handlers have stopped the worker. */
  error?: HungHandlersError;
  private readonly limit: number;
  private count = 0;
  private fullSince = 0; // when the limit was reached, or a handler last returned
  private monitoring = false;

  constructor(private readonly cluster: Cluster, private readonly options: AbandonedOptions) {
    this.limit = options.slots + spare;
  }

  get isFull(): boolean {
    return this.count >= this.limit;
  }

  /** Counts a handler until its outcome settles. */
  add(outcome: Promise<unknown>): void {
    this.count++;
    if (this.count === this.limit) {
      this.fullSince = performance.now();
      this.cluster.warn(`${this.count} handlers are abandoned; taking no tasks until one returns`);
    }
    const remove = (): void => {
      this.count--;
      this.fullSince = performance.now();
      this.options.slotsChanged();
    };
    outcome.then(remove, remove);
    if (!this.monitoring) void this.monitor();
  }

  /** Runs until the cluster knows that no handler is abandoned, or the handlers are hung. */
  private async monitor(): Promise<void> {
    const { agentId, ended } = this.options;
    this.monitoring = true;
    let reported = 0;
    let reportedAt = performance.now();
    while (this.count > 0 || reported > 0) {
      await pause(checkMs, ended);
      if (ended.aborted) return;
      if (this.count !== reported || performance.now() - reportedAt >= reportMs) {
        reported = this.count;
        reportedAt = performance.now();
        await this.report(reported);
      }
      if (this.isFull && performance.now() - this.fullSince >= hungMs) {
        this.error = new HungHandlersError(`hung handlers: ${this.count} handlers of agent ${agentId} ignore their stop signal, and none has ` +
          `returned for ${hungMs / 1000} s; the limit is ${this.limit}. Restart the process, and pass t.abortSignal to every call that can block`);
        this.options.stop();
        return;
      }
    }
    this.monitoring = false;
  }

  /** Ignores errors: an older node rejects the report, and a lost one is repeated or expires. */
  private async report(count: number): Promise<void> {
    const body = { heartbeats: [], abandoned_handlers: { agent_id: this.options.agentId, count, limit: this.limit } };
    const signal = new Scope(this.options.ended);
    await settles(this.cluster.call("POST", "/v1/agents/heartbeats", { body, signal }), reportTimeoutMs);
    signal.close();
  }
}
