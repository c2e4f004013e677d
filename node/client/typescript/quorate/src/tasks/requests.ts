// The submissions and signals that a handler makes outside its steps, recorded so that a replay does not repeat them.
//
// They are saved when the handler begins its next operation, or is suspended. They are no steps: they have no order, reset
// no retries and make no failure final. Those after the last operation are made again by the next attempt, like all code there.
//
// After an attempt has failed, a recorded task that has ended without completing is submitted again. Notes decide that:
//
//   !failed=EPOCH   an attempt has failed after the earlier records
//   !keep=ID        the handler has gone on after it saw the task's failure, so a replay needs the same task
//   !drop=ID        cancels !keep, because the handler has then thrown that failure, or had cancelled the task itself
//   !new:OLD=NEW    the task was submitted again

import { createHash } from "node:crypto";
import { TaskFailedError } from "../core/errors.js";
import type { Journal } from "../steps/journal.js";
import { chainOf } from "../transport/outage.js";

const maxPerSave = 1024;
const replacedPrefix = "!new:";

export const isUnsuccessful = (state: string | undefined): boolean => ["failed", "cancelled", "timed_out", "rolled_back"].includes(state ?? "");

export function digestOf(json: string): string {
  return createHash("sha256").update(json).digest("hex").slice(0, 16);
}

function withSortedKeys(_key: string, value: unknown): unknown {
  if (typeof value !== "object" || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)));
}

/** Returns "" if there is no checkpoint. */
export function checkpointDigestOf(state: unknown): string {
  return state === undefined || state === null ? "" : digestOf(JSON.stringify(state, withSortedKeys));
}

export class Requests {
  /** By digest, the outcomes of earlier runs that this one has not taken, newest first. */
  private readonly saved = new Map<string, string[]>();
  private readonly unsaved: string[] = [];
  private operations = 0;
  /** The outcomes that were recorded since the last failed attempt. */
  private readonly recent = new Set<string>();
  private readonly replacements = new Map<string, string>();
  private readonly kept = new Set<string>();
  /** The outcomes of this run's requests. */
  private readonly own = new Set<string>();
  private readonly cancelled = new Set<string>();
  private hasSaved = false;

  /** Each record is DIGEST=OUTCOME. */
  constructor(private readonly journal: Journal, records: readonly string[]) {
    const seen = new Set<string>();
    for (const record of records) {
      const [key, value] = record.split("=");
      if (key === "!failed") this.recent.clear();
      else if (key === "!keep") this.kept.add(value);
      else if (key === "!drop") this.kept.delete(value);
      else if (!seen.has(record)) this.load(key, value);
      seen.add(record);
    }
    for (const outcomes of this.saved.values()) outcomes.reverse();
  }

  private load(key: string, outcome: string): void {
    if (key.startsWith(replacedPrefix)) this.replacements.set(key.slice(replacedPrefix.length), outcome);
    else if (key.startsWith("!")) return;
    else if (this.saved.has(key)) this.saved.get(key)?.push(outcome);
    else this.saved.set(key, [outcome]);
    this.recent.add(outcome);
  }

  /** A request matches only records with the same checkpoint, because a handler skips the code before its checkpoint. */
  digestOf(...content: unknown[]): string {
    return digestOf(JSON.stringify(content) + this.journal.attempt.checkpointDigest);
  }

  /** Returns the outcome of an equal request of an earlier run. Each is returned once. */
  replay(digest: string, fallback = digest): string | undefined {
    let outcome = this.saved.get(digest)?.pop() ?? this.saved.get(fallback)?.pop();
    while (outcome && this.replacements.has(outcome)) outcome = this.replacements.get(outcome);
    if (outcome) this.own.add(outcome);
    return outcome;
  }

  /** `replaced` is the recorded task in whose place the outcome was submitted. */
  note(digest: string, outcome: string, replaced?: string): void {
    this.own.add(outcome);
    this.unsaved.push(`${replaced ? replacedPrefix + replaced : digest}=${outcome}`);
  }

  /** Returns whether a recorded task must be submitted again if it is unsuccessful. */
  mayReplace(id: string): boolean {
    return !this.recent.has(id) && !this.kept.has(id);
  }

  /** The handler or one of its steps has seen the state of a task. */
  observe(id: string, state: string | undefined): void {
    if (!isUnsuccessful(state) || !this.own.has(id) || this.kept.has(id)) return;
    this.kept.add(id);
    this.unsaved.push(`!keep=${id}`);
  }

  /** The handler has cancelled the task outside its steps, so a replay on the same path cancels a new one too. */
  noteCancelled(id: string): void {
    this.cancelled.add(id);
  }

  /** Notes that the attempt ends with this error. The unsaved requests are left to the next attempt. */
  async saveFailure(thrown: unknown): Promise<void> {
    if (!this.hasSaved && this.saved.size === 0) return;
    const causes = chainOf(thrown).flatMap((error) => (error instanceof TaskFailedError ? error.taskId : []));
    const drops = [...causes, ...this.cancelled].filter((id) => this.kept.has(id)).map((id) => `!drop=${id}`);
    if (!this.hasSaved && this.recent.size + drops.length === 0) return;
    do {
      const notes = [`!failed=${this.journal.attempt.lease.epoch}`, ...drops.splice(0, maxPerSave - 1)];
      await this.journal.record(notes).catch(() => {}); // the attempt fails anyway
    } while (drops.length > 0);
  }

  /** Keeps the task from being suspended while `send` runs, and saves what it notes at once if the handler has gone on meanwhile. */
  async during<T>(send: () => Promise<T>): Promise<T> {
    const { operations, journal: { waits } } = this;
    waits.busy(1);
    try {
      return await send();
    } finally {
      if (this.operations !== operations) this.save();
      waits.busy(-1);
    }
  }

  /** Returns the outcome of an earlier run's request, or else of `send`. An outcome is unique in the task. */
  async once(digest: string, send: () => Promise<string>): Promise<string> {
    return this.replay(digest) ?? this.during(async () => {
      const outcome = await send();
      this.note(digest, outcome);
      return outcome;
    });
  }

  noteOperation(): void {
    this.operations++;
    this.save();
  }

  /** No new step starts until the cluster has the records. */
  save(): void {
    const { journal } = this;
    if (journal.attempt.ended.aborted) return;
    while (this.unsaved.length > 0) {
      const records = this.unsaved.splice(0, maxPerSave - 1);
      // The cluster ignores a repeated list, but a task may be kept again after it was dropped.
      if (records.every((record) => record.startsWith("!keep="))) records.push(`!epoch=${journal.attempt.lease.epoch}`);
      journal.precede(journal.record(records));
      this.hasSaved = true;
    }
  }
}
