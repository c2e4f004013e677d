// Keeps a task's lease, and aborts its handler by the local monotonic clock before the lease can expire.
// That clock stops while the host is suspended, so a lease that a suspend may have outlasted is in doubt until it is renewed.

import { type Skipped, skipped } from "./host-clock.js";
import type { Interruption } from "./outcome.js";
import { authorization, type Token } from "./token.js";

const usableFraction = 0.9; // the rest of a lease is a margin for clock drift
const hedgeMs = { min: 50, max: 1000 }; // until an unanswered renewal is sent to the next node too
const responseMs = 15_000;
const abandonMs = 500; // past the time limit, a handler loses its slot
const maxTimerMs = 2 ** 31 - 1;
const tickMs = 250;
const doubtPollMs = 1000; // no timer fires when the host wakes

type Verb = "start" | "renew";

/** The cluster's refusal to renew a lease. */
class Refused extends Error {}

/** Sends renewals to whichever node responds. */
export class Renewer {
  urls: string[] = [];
  preferred = "";

  constructor(private readonly agentId: string, private readonly token?: string | Token) {}

  /** Returns when the acknowledged request was sent; throws if the lease is refused or `signal` aborts.
   * A slow request stays open while the next node is tried. */
  async renew(task: LeasedTask, verb: Verb, signal: AbortSignal): Promise<number> {
    const hedge = Math.min(Math.max((task.leaseSeconds * 1000) / 12, hedgeMs.min), hedgeMs.max);
    const open = new Set<AbortController>();
    let timer: NodeJS.Timeout | undefined;
    let next = Math.max(this.urls.indexOf(this.preferred), 0);
    try {
      return await new Promise<number>((resolve, reject) => {
        const send = (): void => {
          const request = new AbortController();
          open.add(request);
          this.post(this.urls[next++ % this.urls.length], task, verb, request).then((sent) => {
            open.delete(request);
            if (sent !== undefined) resolve(sent);
          }, reject);
        };
        signal.addEventListener("abort", reject);
        timer = setInterval(send, hedge);
        send();
      });
    } finally {
      clearInterval(timer);
      for (const request of open) request.abort();
    }
  }

  /** Returns undefined if the node gave no decision. */
  private async post(url: string, task: LeasedTask, verb: Verb, request: AbortController): Promise<number | undefined> {
    const sent = performance.now();
    const late = setTimeout(() => request.abort(), responseMs);
    try {
      const response = await fetch(`${url.replace(/\/+$/, "")}/v1/tasks/${task.taskId}/${verb}`, {
        method: "POST", signal: request.signal, body: `{"agent_id":${JSON.stringify(this.agentId)},"epoch":${task.epoch}}`,
        headers: { "Content-Type": "application/json", ...authorization(this.token) },
      });
      const body = (await response.json()) as { retry?: string; code?: string; task_id?: string };
      if (response.ok && body.task_id) { // a proxy's page acknowledges nothing
        this.preferred = url;
        return sent;
      }
      if (body.retry === "no" && [404, 409, 410].includes(response.status)) throw new Refused(body.code);
    } catch (e) {
      if (e instanceof Refused) throw e;
    } finally {
      clearTimeout(late);
    }
    return undefined;
  }
}

/** Bounds when a message arrived: it waits in the socket while a handler blocks the event loop. */
export class ArrivalClock {
  private ticks = [performance.now(), performance.now()];
  private readonly timer = setInterval(() => (this.ticks = [this.ticks[1], performance.now()]), tickMs).unref();

  /** Returns the tick before the last, because overdue timers run before sockets are read. */
  earliest(): number {
    return this.ticks[0];
  }

  stop(): void {
    clearInterval(this.timer);
  }
}

export interface LeasedTask {
  readonly taskId: string;
  readonly epoch: bigint;
  readonly leaseSeconds: number;
  readonly attemptTimeoutSeconds: number;
}

/** The lease and the time limit of one attempt. Times are values of performance.now(). */
export class Lease {
  interruption?: Interruption;
  private readonly handler = new AbortController();
  private readonly ms: number;
  private exposed?: AbortSignal;
  private limit = Infinity;
  private skippedBefore = skipped(); // from before the last acknowledged renewal
  private closed = false;
  private renewal?: AbortController;
  private renewTimer?: NodeJS.Timeout;
  private limitTimer?: NodeJS.Timeout;

  constructor(private readonly task: LeasedTask, private renewed: number, private readonly renewer: Renewer, private readonly refused: (code: string) => void) {
    this.ms = task.leaseSeconds * 1000 || Infinity;
  }

  /** The handler's signal. Reading it checks the clock, because no timer fires during synchronous code. */
  get signal(): AbortSignal {
    this.checkAfterSuspend();
    const signal = this.handler.signal;
    const checked = (name: keyof AbortSignal): PropertyDescriptor => ({
      get: (): unknown => {
        this.checkAfterSuspend();
        return Reflect.get(AbortSignal.prototype, name, signal);
      },
    });
    return (this.exposed ??= Object.defineProperties(signal, { aborted: checked("aborted"), reason: checked("reason"), throwIfAborted: checked("throwIfAborted") }));
  }

  abort(interruption: Interruption, message: string): void {
    if (this.interruption) return;
    this.interruption = interruption;
    this.handler.abort(new Error(message));
  }

  /** Throws if the handler could have noticed an abort. It may then have returned without doing the work. */
  throwIfNoticed(): void {
    if (this.interruption && this.exposed) throw this.exposed.reason;
  }

  /** Whether the cluster must acknowledge the lease before the handler starts. */
  needsConfirmation(exactlyOnce: boolean): boolean {
    return this.ms !== Infinity && (exactlyOnce || performance.now() + this.skippedMs("possibleMs") - this.renewed > this.ms / 3);
  }

  /** Returns whether the handler may start. */
  async confirm(): Promise<boolean> {
    const until = performance.now() + Math.max(this.ms, responseMs);
    while (await this.renew("start", until)) {
      if (performance.now() < this.deadline() && !this.isUsedUpBy("possibleMs")) return !this.interruption;
    }
    return false;
  }

  /** Starts the clocks. `abandon` is called if the handler is still running well after its time limit. */
  begin(abandon: () => void): void {
    if (this.ms !== Infinity) this.scheduleRenewal();
    if (this.task.attemptTimeoutSeconds <= 0) return;
    this.limit = performance.now() + this.task.attemptTimeoutSeconds * 1000;
    const watch = (): void => {
      const left = this.limit - performance.now();
      this.check();
      this.limitTimer = left > 0 ? setTimeout(watch, Math.min(left, maxTimerMs)) : setTimeout(abandon, abandonMs);
      this.limitTimer.unref();
    };
    watch();
  }

  /** Ends the time limit. Renewals go on until close(), as the settlement may be stuck at a frozen node. */
  handlerEnded(): void {
    clearTimeout(this.limitTimer);
  }

  close(): void {
    this.closed = true;
    clearTimeout(this.renewTimer);
    this.renewal?.abort();
  }

  private deadline(): number {
    return this.renewed + this.ms * usableFraction;
  }

  private check(): void {
    const now = performance.now();
    if (now >= this.limit) this.abort("timeout", "attempt_timeout: the attempt exceeded its time limit");
    else if (now >= this.deadline()) this.expire();
  }

  /** The handler cannot wait for a renewal here, so a lease that a suspend has outlasted is released. A step of the system clock has no such effect. */
  private checkAfterSuspend(): void {
    this.check();
    if (this.isUsedUpBy("certainMs")) this.abort("stopped", "the host was suspended, and the lease may have ended");
  }

  private skippedMs(part: keyof Skipped): number {
    return skipped()[part] - this.skippedBefore[part];
  }

  /** Whether the lease or the time limit has run out, if the time that the monotonic clock has skipped counts. */
  private isUsedUpBy(part: keyof Skipped): boolean {
    const ms = this.skippedMs(part);
    return this.ms !== Infinity && ms > 0 && performance.now() + ms >= Math.min(this.deadline(), this.limit);
  }

  private expire(): void {
    this.abort("lease", "no node acknowledged a renewal of the lease");
  }

  private scheduleRenewal(): void {
    const dueInMs = (): number => (this.isUsedUpBy("possibleMs") ? 0 : Math.max(this.renewed + this.ms / 3 - performance.now(), 0));
    this.renewTimer = setTimeout(async () => {
      if (dueInMs() > 0 || await this.renew("renew", this.deadline())) this.scheduleRenewal();
      else if (!this.closed) this.expire();
    }, Math.min(dueInMs(), doubtPollMs)).unref();
  }

  private async renew(verb: Verb, until: number): Promise<boolean> {
    if (this.closed || performance.now() >= until) return false;
    const renewal = (this.renewal = new AbortController());
    const late = setTimeout(() => renewal.abort(), until - performance.now());
    const skippedBefore = skipped();
    try {
      this.renewed = await this.renewer.renew(this.task, verb, renewal.signal);
      this.skippedBefore = skippedBefore;
      return !this.closed;
    } catch (e) {
      if (e instanceof Refused) this.refused(e.message);
      return false;
    } finally {
      clearTimeout(late);
      this.renewal = undefined;
    }
  }
}
