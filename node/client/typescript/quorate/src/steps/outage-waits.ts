// How long steps wait in an outage: for a response's Retry-After, and for the option outageWait.
//
// Each wait is a saved backoff whose error starts with a mark, so a replay finds out how long the outage has lasted by the
// cluster's clock. A scope, which is a step or a whole map, has one such clock. Steps that fail together wait for the same
// backoff, so that a long outage stays within the task's step limit.

import type { Step } from "../core/step-types.js";
import { maxResetMs, minResetMs } from "../transport/outage.js";
import type { Journal } from "./journal.js";

export const maxBackoffMs = 30_000;
const maxBackoffs = 1000; // for one outageWait; only one of more than eight hours needs longer backoffs
const resetSlackMs = 250; // lets steps that fail just after each other share a backoff
const deadlineMarginMs = 1000; // for the last try and the handler's reaction

const marks = { reset: "retry-after: ", outage: "outage: " };

/** A wait that may end at any time between two delays. */
export interface OutageWait {
  readonly mark: string;
  readonly scope: string;
  readonly minMs: number;
  readonly maxMs: number;
  /** The delay of a new backoff. */
  readonly ms: number;
  /** The scope's clock already runs, so another scope's backoff will do. */
  readonly isTimed: boolean;
}

interface SharedBackoff {
  readonly name: string;
  readonly due: number;
  readonly scope?: string;
  readonly saved?: Promise<unknown>;
}

const ownerOf = ({ name }: Step): string => name.slice(0, name.lastIndexOf("/"));

/** Returns whether the backoff is a wait in an outage, which uses none of the step's tries. */
export function isOutageWait({ error }: Step): boolean {
  return Object.values(marks).some((mark) => error?.startsWith(mark));
}

export class OutageWaits {
  /** The latest backoff of this run with each mark. */
  private readonly latest = new Map<string, SharedBackoff>();

  constructor(private readonly journal: Journal) {}

  /** Returns the wait for a Retry-After, unless it is too long or no step has succeeded for a minute. */
  forReset(scope: string, resetMs: number): OutageWait | undefined {
    if (resetMs <= minResetMs || resetMs > maxResetMs) return undefined;
    const { lastSuccess } = this.journal.history;
    const stalled = this.backoffs(scope, marks.reset).find((step) => step.seq > (lastSuccess?.seq ?? 0));
    const limitMs = maxResetMs + (lastSuccess ? resetMs : 0); // a concurrent step may succeed just after this try
    if (stalled && this.since(stalled) >= limitMs) return undefined;
    return this.beforeDeadline({ mark: marks.reset, scope, ...this.after(resetMs), isTimed: stalled !== undefined });
  }

  /** Whether the scope has begun to wait for outageWait. */
  hasBegun(scope: string, limitMs: number): boolean {
    return this.firstOfOutage(scope, limitMs) !== undefined;
  }

  /** Returns the next backoff of an outageWait of `limitMs`, unless that has passed. The backoff doubles from `leastMs`. */
  forOutage(scope: string, limitMs: number, leastMs: number, resetMs: number): OutageWait | undefined {
    const first = this.firstOfOutage(scope, limitMs);
    const waitedMs = first ? this.since(first) : 0;
    const leftMs = limitMs - waitedMs;
    if (leftMs <= 0 || (resetMs > minResetMs && resetMs > leftMs)) return undefined;
    const fullMs = Math.min(Math.max(leastMs, waitedMs, 1), Math.max(maxBackoffMs, limitMs / maxBackoffs));
    const backoff = { minMs: 0, maxMs: Math.min(fullMs, leftMs), ms: Math.min(fullMs * (1 - this.journal.attempt.cluster.jitter()), leftMs) };
    const delays = resetMs > Math.max(minResetMs, backoff.ms) ? this.after(resetMs) : backoff;
    return this.beforeDeadline({ mark: marks.outage, scope, ...delays, isTimed: first !== undefined });
  }

  /** Returns the name of an open backoff that fits the wait, or of the one that `save` has added. */
  async open(wait: OutageWait, name: string, save: () => Promise<unknown>): Promise<string> {
    const now = this.journal.attempt.cluster.clock();
    let backoff = this.latest.get(wait.mark) ?? this.stillOpen(wait.mark);
    const isOpen = backoff && (this.journal.get(backoff.name)?.state ?? "open") === "open";
    const endsInTime = backoff && backoff.due >= now + wait.minMs && backoff.due <= now + wait.maxMs;
    const keepsClock = wait.isTimed || backoff?.scope === wait.scope;
    if (!backoff || !(isOpen && endsInTime && keepsClock)) {
      backoff = { name, due: now + wait.ms, scope: wait.scope, saved: save() };
      this.latest.set(wait.mark, backoff);
    }
    await backoff.saved;
    return backoff.name;
  }

  private stillOpen(mark: string): SharedBackoff | undefined {
    const step = this.journal.history.backoffs().find(({ state, error }) => state === "open" && error?.startsWith(mark));
    return step && { name: step.name, due: Date.parse(step.due_at ?? "") };
  }

  private after(resetMs: number): Pick<OutageWait, "minMs" | "maxMs" | "ms"> {
    const { cluster } = this.journal.attempt;
    const slackMs = cluster.inMemory ? 0 : resetSlackMs;
    const ms = resetMs + slackMs + cluster.jitter() * Math.min(resetMs, maxBackoffMs) / 2;
    return { minMs: resetMs, maxMs: 1.25 * resetMs + slackMs, ms };
  }

  private beforeDeadline(wait: OutageWait): OutageWait | undefined {
    const { cluster, lease } = this.journal.attempt;
    const leftMs = lease.deadline ? Date.parse(lease.deadline) - cluster.clock() - deadlineMarginMs : Infinity;
    return wait.ms < leftMs ? { ...wait, maxMs: Math.min(wait.maxMs, leftMs) } : undefined;
  }

  /** Returns the backoff with which the current outage began. An outage has ended when a step that waited has succeeded.
   * After a map has given up, its other items do not wait until the same time has passed again. */
  private firstOfOutage(scope: string, limitMs: number): Step | undefined {
    const { steps } = this.journal.history;
    const backoffs = this.backoffs(scope, marks.outage);
    const successOf = (backoff: Step): number => {
      const owner = steps.get(ownerOf(backoff));
      return owner?.state === "done" ? Date.parse(owner.at) || Date.parse(backoff.at) : 0;
    };
    const ended = backoffs.reduce((time, backoff) => Math.max(time, successOf(backoff)), 0);
    const isOver = (last: Step, time: number): boolean => ownerOf(last) !== scope && time - Date.parse(last.due_at ?? last.at) > limitMs;
    let first: Step | undefined;
    let last: Step | undefined;
    for (const backoff of backoffs) {
      const opened = Date.parse(backoff.opened_at);
      if (opened < ended || successOf(backoff)) continue;
      if (!last || isOver(last, opened)) first = backoff;
      last = backoff;
    }
    return last && isOver(last, this.journal.history.time) ? undefined : first;
  }

  /** Returns the scope's backoffs with the mark, oldest first. */
  private backoffs(scope: string, mark: string): Step[] {
    const own = this.journal.history.backoffs().filter(({ name, error }) => name.startsWith(`${scope}/`) && error?.startsWith(mark));
    return own.sort((a, b) => Date.parse(a.opened_at) - Date.parse(b.opened_at));
  }

  private since(backoff: Step): number {
    return this.journal.history.time - Date.parse(backoff.opened_at);
  }
}
