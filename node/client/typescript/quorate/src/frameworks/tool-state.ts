// Records the changes that a tool makes to its context and its captured variables, and restores them in a replay.
//
// Parallel tools and the handler's own code change the same data, and a replay skips only the tools that have finished.
// Each change must therefore be attributed to its author. An async hook tells when control passes between them, and the
// data is compared at those points. The hook is enabled only while a tool with such data runs.

import { AsyncResource, createHook, executionAsyncResource } from "node:async_hooks";
import { randomBytes } from "node:crypto";
import { types } from "node:util";
import type { Attempt } from "../attempt.js";
import { current } from "../current.js";
import { describe } from "../error-text.js";
import type { Frame, StepCode } from "../frame.js";
import { Captured, type ToolCode } from "./captured.js";
import { Differ, type Edit, holderOf } from "./diff.js";
import { EnclosingStep, type Patches, variablesOfStep } from "./enclosing.js";
import { seenAt, tick } from "./ownership.js";
import { Patcher } from "./patch.js";
import type { Accessor } from "./reflection.js";
import { type Snapshot, Snapshots } from "./snapshot.js";

export interface ToolData extends ToolCode {
  name: string;
  context?: unknown;
  /** The step around the tool, if a replay skips it. */
  skipped?: StepCode;
}

/** The changes of one tool between two switches of control. */
export interface Change {
  id: string;
  tool: string;
  /** Orders the changes of parallel tools. */
  at: number;
  /** For every variable, so that a renamed one can be recognized. */
  patches: Patches;
  /** The same for the variables of each step around the run. */
  enclosing?: [step: string, patches: Patches][];
}

const contextName = ""; // no variable has it

/** The changes of one attempt, in the order in which every replay applies them. */
class Timeline {
  readonly recording = new Set<ToolState>();
  readonly startedAt = tick();
  /** When each change was made or restored, by its ID. The next try of an enclosing step meets it again. */
  readonly appliedAt = new Map<string, number>();
  /** The names of the variables that tools have assigned. */
  readonly assigned = new Set<string>();
  readonly accessors: Accessor[] = [];
  private readonly pending: { at: number; apply(): void }[] = [];
  private restoredAt = 0;
  /** Those that tools have made since the last restored one. */
  private recent: Change[] = [];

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
      const gap = (at - this.restoredAt) / (this.recent.length + 1);
      for (const [i, change] of this.recent.entries()) change.at = this.restoredAt + gap * (i + 1);
      this.recent = [];
      this.restoredAt = Math.max(at, this.restoredAt);
      apply();
    }
  }
}

const timelines = new WeakMap<Attempt, Timeline>();

export function timelineOf(attempt: Attempt): Timeline {
  if (!timelines.has(attempt)) timelines.set(attempt, new Timeline());
  return timelines.get(attempt) as Timeline;
}

let recordings = 0;
let switching = false; // the inspector's callbacks run the hook too
const hook = createHook({ before: () => onSwitch(!types.isPromise(executionAsyncResource())) });

/** A callback has the async context in which its connection was opened, so it does not show that the handler is running. */
function onSwitch(isCallback = false): void {
  const frame = current.getStore();
  const recording = frame && timelines.get(frame.attempt)?.recording;
  if (switching || !recording?.size) return;
  const states = [...recording];
  let authors = states.filter((state) => state.encloses(frame));
  if (isCallback && authors.length === 0) {
    if (states.some((state) => state.active)) return;
    authors = states.slice(0, 1);
  }
  exclusively(() => {
    for (const state of states) state.setActive(authors.includes(state));
  });
}

/** Returns the innermost step that has been tried before. */
export function retriedFrame(frame: Frame | undefined): Frame | undefined {
  return !frame || frame.tryNumber > 1 ? frame : retriedFrame(frame.parent);
}

function exclusively(run: () => void): void {
  switching = true;
  try {
    run();
  } finally {
    switching = false;
  }
}

/** The data of one tool call. */
export class ToolState {
  /** Those of the latest try. */
  changes: Change[] = [];
  private readonly timeline: Timeline;
  private readonly differ = new Differ();
  private readonly snapshots = new Snapshots({
    isShared: (container) => seenAt(this.caller.attempt, container) < 0,
    onTooLarge: (name, limit) => this.warn(name, `can change "${name}", which exceeds ${limit} values, so a replay would lose the changes; keep the data that tools change in a smaller object`),
  });
  private found?: Captured;
  private enclosing?: EnclosingStep[];
  private frame?: Frame;
  private before?: Map<string, Snapshot>;

  constructor(private readonly caller: Frame, private readonly tool: ToolData) {
    this.timeline = timelineOf(caller.attempt);
  }

  get active(): boolean {
    return this.before !== undefined;
  }

  encloses(frame: Frame | undefined): boolean {
    return frame !== undefined && (frame === this.frame || this.encloses(frame.parent));
  }

  /** Runs one try of the tool. It must be called in the try's frame. */
  async record<T>(run: () => PromiseLike<T>): Promise<T> {
    const before = this.captured.sharedStamps(this.tool.context);
    const result = await this.watch(run);
    for (const [name, stamp] of before.size > 0 ? this.captured.sharedStamps(this.tool.context) : []) {
      if (stamp !== before.get(name)) this.warn(name, `has changed "${name}", which all tasks of the process share, so a restart loses the change; if it is the task's own state, create it in the handler`);
    }
    return result;
  }

  private async watch<T>(run: () => PromiseLike<T>): Promise<T> {
    const { attempt } = this.caller;
    this.changes = [];
    if ([...this.variables()].every(([name, value]) => value === attempt.context || (name === contextName && !value))) return run();
    const stop = (): void => {
      if (this.timeline.recording.delete(this) && --recordings === 0) hook.disable();
    };
    this.frame = current.getStore();
    this.timeline.recording.add(this);
    if (recordings++ === 0) hook.enable();
    attempt.ended.addEventListener("abort", stop); // a suspended tool never returns
    try {
      onSwitch();
      return await run();
    } finally {
      exclusively(() => this.setActive(false));
      stop();
      attempt.ended.removeEventListener("abort", stop);
      this.timeline.restore(Infinity); // which fixes the order of this tool's changes before they are saved
      // A flag such as `connected` must not be restored without the client beside it.
      if ([...this.variables().keys()].some((name) => this.differ.unsaved.has(name))) this.dropFlags();
      for (const path of this.differ.unsaved) {
        this.warn(path, `has changed "${path}", which a replay cannot restore; if the handler needs it, store plain data, and use t.undo for a cleanup`);
      }
    }
  }

  private dropFlags(): void {
    for (const entry of this.changes.flatMap(({ patches, enclosing = [] }) => [...patches, ...enclosing.flatMap(([, each]) => each)])) {
      if (!entry[1]?.assigns || Object(entry[1].fields?.[0][1]).set !== true) continue;
      entry[1] = null;
      this.differ.unsaved.add(entry[0]);
    }
  }

  /** For a call whose changes only an enclosing tool saves, which shares just its context. */
  warnOfCaptured(remedy: string): void {
    for (const { patches } of this.changes) {
      if (patches.some(([name, patch]) => name === contextName && patch)) continue;
      for (const [name, patch] of patches) if (patch) this.warn(name, `has changed "${name}", which a replay cannot restore; ${remedy}`);
    }
  }

  /** It never throws, because an error in an async hook ends the process. */
  setActive(active: boolean): void {
    const { before } = this;
    if (active === this.active) return;
    this.before = undefined;
    try {
      const take = (name: string, value: unknown): Snapshot => (name === contextName ? this.snapshots.ofContext(value) : this.snapshots.of(name, value));
      const variables = this.variables();
      const now = new Map([...variables].map(([name, value]) => [name, take(name, value)]));
      if (active) this.before = now;
      const { assigned } = this.timeline;
      const patches: Patches = [...before ?? []].map(([name, old]) => [name, this.differ.ofVariable(old, now.get(name) ?? old, name || "context", assigned.has(name)) ?? null]);
      if (!patches.some(([, patch]) => patch)) return;
      for (const [name, patch] of patches) if (patch?.assigns) assigned.add(name);
      this.enclosing ??= EnclosingStep.around(this.caller);
      const enclosing: Change["enclosing"] = this.enclosing.map((step) => [step.name, step.translate(patches, variables)]);
      this.changes.push(this.timeline.add({ tool: this.tool.name, patches, enclosing: enclosing.length > 0 ? enclosing : undefined }));
    } catch {
      this.differ.unsaved.add("context");
    }
  }

  /** Announces the saved changes of a finished call. Returns the function that restores them, with all earlier ones. */
  replay(changes: Change[]): () => void {
    const resource = new AsyncResource("QuorateToolState"); // an enclosing tool records the changes as its own
    for (const change of changes) {
      this.timeline.expect(change.at, () => resource.runInAsyncScope(() => {
        onSwitch();
        exclusively(() => this.apply(change));
      }));
    }
    return () => {
      this.timeline.restore(Math.max(...changes.map(({ at }) => at)));
      onSwitch();
    };
  }

  private apply({ id, patches, enclosing }: Change): void {
    const { attempt, journal } = this.caller;
    const fail = (problem: string): Error => journal.fail(`invalid_value: a replay cannot restore the changes of the tool "${this.tool.name}": ${problem}`);
    const { appliedAt, startedAt } = this.timeline;
    const { captured } = this;
    const patcher = new Patcher({
      fail,
      warn: (problem) => this.warn(problem, problem),
      visible: () => captured.visible(),
      isRetained: (container) => seenAt(attempt, container) < (appliedAt.get(id) ?? startedAt),
    });
    const retried = appliedAt.has(id) ? enclosing?.find(([step]) => `${step}/` === retriedFrame(this.caller)?.prefix)?.[1] : undefined;
    const variables = this.variables();
    const added = [...variables.keys()].filter((name) => !patches.some(([saved]) => saved === name));
    const missing = patches.map(([name]) => name).filter((name) => !variables.has(name));
    for (const [name, patch] of patches) {
      if (!patch || (patch.assigns && retried?.some(([outer]) => outer === name))) continue;
      const isRenamed = !this.tool.skipped && missing.includes(name) && added.length === missing.length;
      const value = variables.get(isRenamed ? added[missing.indexOf(name)] : name);
      try {
        if (patch.assigns) this.assign(name, patch, patcher);
        else if (value) patcher.apply(value, patch);
        else this.warn(name, `no longer uses "${name || "context"}", so its saved changes are not restored; if the handler needs them, give the changed code a new target`);
      } catch (e) {
        throw fail(describe(e));
      }
    }
    appliedAt.set(id, tick());
  }

  private assign(name: string, patch: Edit, patcher: Patcher): void {
    const { accessors, assigned } = this.timeline;
    const accessor = accessors.find((each) => each.name === name && this.uses(each));
    if (!accessor) return this.warn(name, `has assigned "${name}", which a replay cannot reach; use a field of an object, such as state.${name}`);
    const holder = holderOf(accessor.get(), assigned.has(name));
    patcher.apply(holder, patch);
    accessor.set(holder.value);
    assigned.add(name);
  }

  /** Returns whether the accessor's variable is the tool's, and not another one of that name. */
  private uses({ name, get, set }: Accessor): boolean {
    try {
      const value = get();
      set(this);
      try {
        return this.variables().get(name) === this;
      } finally {
        set(value);
      }
    } catch {
      return false; // it is undeclared there, or a constant
    }
  }

  private get captured(): Captured {
    return (this.found ??= new Captured(this.caller.attempt.handler, this.tool));
  }

  private variables(): Map<string, unknown> {
    if (this.tool.skipped) return variablesOfStep(this.tool.skipped);
    return new Map([[contextName, this.tool.context], ...this.captured.read()]);
  }

  private warn(subject: string, problem: string): void {
    const { cluster, lease } = this.caller.attempt;
    cluster.warnOnce(`state ${lease.action}:${lease.target} ${this.tool.name} ${subject}`, `the tool "${this.tool.name}" of task ${lease.task_id} ${problem}`);
  }
}
