// What a handler waits for, and the decision to suspend it.

import { type Cancel, clearTimeout, setTimeout } from "../core/real-timers.js";
import { failure, release, type Settlement } from "../tasks/outcome.js";
import type { Frame } from "./frame.js";
import type { Journal } from "./journal.js";

export const holdMs = 1000; // a handler that only waits keeps its lease this long

/** How many of a waiter's steps must finish. */
export type Need = "one" | "all";

interface Waiter {
  readonly open: Set<string>;
  readonly need: Need;
  readonly frame: Frame;
  /** It may end within holdMs. */
  readonly near: boolean;
  wake(): void;
}

export class Waits {
  /** The handler's promises stay pending, because code that catches errors would continue after a thrown one. */
  suspended = false;
  /** Resolves when the functions that have timed out have returned. */
  abandoned?: Promise<unknown>;
  /** The first settlement of each frame that has ended the attempt, oldest first. */
  private readonly endings = new Map<Frame, Settlement>();
  private onQuiet?: () => void;
  private readonly waiters = new Set<Waiter>();
  private readonly byName = new Map<string, Waiter[]>();
  /** Requests in flight, and steps whose functions run and do not wait themselves. */
  private running = 0;
  private near = 0;
  private closed = false;
  private polling = false;
  private listening = false;
  private timer?: Cancel;

  constructor(private readonly journal: Journal) {}

  /** How the attempt ends once its running steps are saved, whatever the handler does meanwhile. */
  get ending(): Settlement | undefined {
    return this.endings.size > 0 ? this.endings.values().next().value : undefined;
  }

  /** Whether a poll is under way that can end a wait. */
  get expecting(): boolean {
    return this.polling && this.waiters.size > 0;
  }

  /** Resolves when enough of the steps, which must exist, have finished. */
  async until(frame: Frame, names: readonly string[], need: Need): Promise<void> {
    await this.journal.ready();
    const open = new Set(names.filter((name) => this.journal.get(name)?.state === "open"));
    if (need === "all" ? open.size === 0 : open.size < new Set(names).size) return;
    const near = ![...open].every((name) => this.isFarSleep(name));
    await new Promise<void>((wake) => this.add({ open, need, frame, near, wake }));
    frame.expiry?.throwIfAborted();
    await this.journal.ready();
  }

  /** Ends the attempt when nothing runs any more. The calling code never continues, so it cannot catch this. */
  park(frame: Frame, settlement: Settlement): Promise<never> {
    if (!this.endings.has(frame)) this.endings.set(frame, settlement);
    this.busy(-frame.block(1));
    return new Promise(() => {});
  }

  /** Takes back a frame's only call of park, because its step is tried again. */
  unpark(frame: Frame): void {
    this.endings.delete(frame);
    this.busy(frame.block(-1));
  }

  /** Parks a new top-level operation if the attempt is ending, or if it would run a function in a draining worker.
   * It refuses the operation of a step that waits for a tool. */
  boundary(frame: Frame, computes: boolean): Promise<never> | undefined {
    const { draining, isEffect, releasable } = this.journal.attempt;
    if (frame.parent && this.journal.parked.isStopped(frame)) return this.journal.parked.refuseAgain(frame, false);
    if (frame.parent || isEffect || !(this.ending || (draining && computes && releasable))) return undefined;
    return this.park(frame, release("the agent is stopping", 0));
  }

  finished(name: string): void {
    for (const waiter of this.byName.get(name) ?? []) {
      waiter.open.delete(name);
      if (waiter.need === "one" || waiter.open.size === 0) this.remove(waiter);
    }
    this.byName.delete(name);
  }

  /** Wakes every waiter, which then finds out why it must not continue. */
  interrupt(): void {
    for (const waiter of this.waiters) this.remove(waiter);
  }

  /** Ends the waits of a function that has timed out. */
  abandon(running: Promise<unknown>): void {
    this.abandoned = Promise.allSettled([this.abandoned, running]);
    for (const waiter of this.waiters) if (waiter.frame.expiry?.aborted) this.remove(waiter);
  }

  /** Resolves when no step's function runs any more. */
  async quiet(): Promise<void> {
    if (this.running > 0) await new Promise<void>((resolve) => { this.onQuiet = resolve; });
    await this.abandoned;
  }

  /** The handler has ended, so waits that it left behind must not suspend the task. */
  close(): void {
    this.closed = true;
    if (!this.ending) clearTimeout(this.timer);
  }

  busy(change: number): void {
    this.running += change;
    if (this.running === 0) this.onQuiet?.();
    if (this.waiters.size > 0 || this.ending) this.review();
  }

  private add(waiter: Waiter): void {
    if (!this.listening) this.journal.attempt.stopping.addEventListener("abort", () => this.interrupt());
    this.listening = true;
    if (this.journal.fatal || this.journal.attempt.reason() || waiter.frame.expiry?.aborted) return waiter.wake();
    this.waiters.add(waiter);
    this.near += Number(waiter.near);
    for (const name of waiter.open) this.byName.set(name, [...(this.byName.get(name) ?? []), waiter]);
    this.running -= waiter.frame.block(1);
    this.review();
  }

  private remove(waiter: Waiter): void {
    if (!this.waiters.delete(waiter)) return;
    this.near -= Number(waiter.near);
    for (const name of waiter.open) this.byName.set(name, (this.byName.get(name) ?? []).filter((w) => w !== waiter));
    this.running += waiter.frame.block(-1);
    this.review();
    waiter.wake();
  }

  private async poll(): Promise<void> {
    if (this.polling) return;
    this.polling = true;
    try {
      while (this.waiters.size > 0 && !this.suspended) await this.journal.poll();
    } catch {
      // the attempt was stopped, which woke the waiters
    } finally {
      this.polling = false;
      this.journal.order.resume();
    }
  }

  /** Starts the time to suspension again, because the handler may do something new after each change. */
  private review(): void {
    const { attempt } = this.journal;
    const idle = this.waiters.size > 0 && this.running === 0;
    clearTimeout(this.timer);
    if (idle !== attempt.idle) {
      attempt.idle = idle;
      if (idle) attempt.slotsChanged();
    }
    if (this.ending && this.running === 0) {
      this.timer = setTimeout(() => this.end(), 0);
      return;
    }
    if (this.suspended || this.closed) return;
    const atOnce = idle && !attempt.isEffect && (this.near === 0 || attempt.cluster.inMemory);
    if (idle && !attempt.isEffect) this.timer = setTimeout(() => this.suspend(), atOnce ? 0 : holdMs);
    if (!atOnce) void this.poll(); // ending a poll costs its connection
  }

  private end(): void {
    const { attempt, fatal } = this.journal;
    if (this.suspended) return;
    this.suspended = true;
    attempt.suspend(fatal ? failure(attempt, fatal) : this.ending as Settlement);
  }

  private isFarSleep(name: string): boolean {
    const step = this.journal.get(name);
    return step?.kind === "sleep" && Date.parse(step.due_at ?? "") > Date.now() + holdMs;
  }

  private suspend(): void {
    const { attempt } = this.journal;
    if (attempt.offering || attempt.waits > 0) { // the cluster would not wake the task for these
      this.timer = setTimeout(() => this.suspend(), holdMs);
      return void this.poll();
    }
    const waiters = [...this.waiters];
    const names = [...new Set(waiters.flatMap((waiter) => [...waiter.open]))];
    this.suspended = true;
    attempt.suspend({ verdict: "suspend", names, need: waiters.every((waiter) => waiter.need === "all") ? names.length : 1 });
  }
}
