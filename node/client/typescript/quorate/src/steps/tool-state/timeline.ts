// Attributes each change of data to its author, and orders the changes of an attempt.
//
// Parallel tools and the handler's own code change the same data, and a replay skips only the tools that have finished.
// An async hook tells when control passes between them, and the data is compared at those points. The hook is enabled
// only while a tool with such data runs.

import type { AsyncHook } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { current } from "../../core/current.js";
import { createSwitchHook, hasHooks } from "../../introspection/async-hooks.js";
import type { Attempt } from "../../tasks/attempt.js";
import type { Frame } from "../frame.js";
import type { Patches } from "./enclosing.js";
import { Origins, tick } from "./origins.js";
import type { Graph } from "./references.js";

export interface Edits {
  patches: Patches;
  /** It replaces the patches of a toolState, if they would lose identities or the order of keys. */
  graph?: Graph;
  /** The same for the variables of each step around the run. */
  enclosing?: [step: string, patches: Patches, graph?: Graph | null][];
}

/** The changes of one tool between two switches of control. Its own edits are those that the search has found.
 * They list every variable, so that a renamed one can be recognized. */
export interface Change extends Edits {
  id: string;
  tool: string;
  /** Orders the changes of parallel tools. */
  at: number;
  /** The edits of toolState. */
  named?: Edits & { isContext?: true };
}

/** A running tool whose changes are recorded. */
export interface Recorder {
  readonly active: boolean;
  /** No other tool can change its data, so it is the author even if no hook says so. */
  readonly hasTurn: boolean;
  encloses(frame: Frame | undefined): boolean;
  setActive(active: boolean): void;
}

let recordings = 0;
let switching = false; // the inspector's callbacks run the hook too
let hook: AsyncHook | undefined;

/** The changes of one attempt, in the order in which every replay applies them. */
export class Timeline {
  readonly recording = new Set<Recorder>();
  readonly origins = new Origins();
  readonly startedAt = tick();
  /** When each change was made or restored, by its ID. The next try of an enclosing step meets it again. */
  readonly appliedAt = new Map<string, number>();
  private readonly pending: { at: number; apply(): void }[] = [];
  private restoredAt = 0;
  /** Those that tools have made since the last restored one. */
  private recent: Change[] = [];

  start(recorder: Recorder): void {
    if (this.recording.has(recorder)) return;
    this.recording.add(recorder);
    if (recordings++ > 0 || !hasHooks) return;
    hook ??= createSwitchHook(onSwitch);
    hook.enable();
  }

  stop(recorder: Recorder): void {
    if (this.recording.delete(recorder) && --recordings === 0) hook?.disable();
  }

  add(content: Omit<Change, "at" | "id">): Change {
    const change = { id: randomBytes(6).toString("hex"), at: (this.recent.at(-1)?.at ?? this.restoredAt) + 1, ...content };
    this.recent.push(change);
    this.appliedAt.set(change.id, tick());
    return change;
  }

  expect(at: number, apply: () => void): void {
    this.pending.push({ at, apply });
    this.pending.sort((a, b) => a.at - b.at);
  }

  restore(until: number): void {
    while (this.pending.length > 0 && this.pending[0].at <= until) {
      const [{ at, apply }] = this.pending.splice(0, 1);
      if (at > this.restoredAt) this.placeRecentBefore(at);
      apply();
    }
  }

  /** Runs code whose changes belong only to the tools around the caller. */
  asCaller(run: () => void): void {
    onSwitch();
    const bystanders = [...this.recording].filter((each) => each.active && each.hasTurn && !each.encloses(current.getStore()));
    exclusively(() => {
      for (const each of bystanders) each.setActive(false);
      try {
        run();
      } finally {
        for (const each of bystanders) each.setActive(true);
      }
    });
  }

  private placeRecentBefore(at: number): void {
    const gap = (at - this.restoredAt) / (this.recent.length + 1);
    for (const [i, change] of this.recent.entries()) change.at = this.restoredAt + gap * (i + 1);
    this.recent = [];
    this.restoredAt = at;
  }
}

const timelines = new WeakMap<Attempt, Timeline>();

export function timelineOf(attempt: Attempt): Timeline {
  if (!timelines.has(attempt)) timelines.set(attempt, new Timeline());
  return timelines.get(attempt) as Timeline;
}

/** A callback has the async context in which its connection was opened, so it does not show that the handler is running. */
export function onSwitch(isCallback = false): void {
  const frame = current.getStore();
  const recording = frame && timelines.get(frame.attempt)?.recording;
  if (switching || !recording?.size) return;
  const states = [...recording];
  let authors = states.filter((state) => state.hasTurn || state.encloses(frame));
  if (isCallback && authors.length === 0) {
    if (states.some((state) => state.active)) return;
    authors = states.slice(0, 1);
  }
  exclusively(() => {
    for (const state of states) state.setActive(authors.includes(state));
  });
}

export function exclusively(run: () => void): void {
  switching = true;
  try {
    run();
  } finally {
    switching = false;
  }
}
