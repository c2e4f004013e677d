// Records the changes that a tool makes to its context and its captured variables, and restores them in a replay.
//
// Parallel tools and the handler's own code change the same data, and a replay skips only the tools that have finished.
// Each change must therefore be attributed to its author. An async hook tells when control passes between them, and the
// data is compared at those points. The hook is enabled only while a tool with such data runs.

import { AsyncResource, createHook, executionAsyncResource } from "node:async_hooks";
import { types } from "node:util";
import type { Attempt } from "../attempt.js";
import { current } from "../current.js";
import { describe } from "../error-text.js";
import type { Frame } from "../frame.js";
import { Captured, type ToolCode } from "./captured.js";
import { Differ, type Patch } from "./diff.js";
import { Patcher } from "./patch.js";
import { isAtom, maxValues, type Snapshot, Snapshots } from "./snapshot.js";

export interface ToolData extends ToolCode {
  name: string;
  context?: unknown;
}

/** The changes of one tool between two switches of control. */
export interface Change {
  /** Orders the changes of parallel tools. */
  at: number;
  /** For every variable, so that a renamed one can be recognized. */
  patches: [variable: string, patch: Patch | null][];
  /** A variable that the tool has assigned, which a replay cannot do, and on which the handler depends. */
  lost?: string;
}

const contextName = ""; // no variable has it
const isData = (node?: Snapshot): boolean => node?.kind !== undefined || isAtom(node?.value);

/** The changes of one attempt, in the order in which every replay applies them. */
class Timeline {
  readonly recording = new Set<ToolState>();
  private readonly pending: { at: number; apply(): void }[] = [];
  private restoredAt = 0;
  /** Those that tools have made since the last restored one. */
  private recent: Change[] = [];

  add(content: Omit<Change, "at">): Change {
    const change = { at: (this.recent.at(-1)?.at ?? this.restoredAt) + 1, ...content };
    this.recent.push(change);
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
/** The run in which each container was first seen. `task` is empty once another task has used it. */
const origins = new WeakMap<object, { task: string; run: symbol }>();
const runs = new WeakMap<Attempt, symbol>();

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
    isShared: (container) => this.originOf(container).task === "",
    onTooLarge: (name) => this.warn(name, `can change "${name}", which exceeds ${maxValues} values, so a replay would lose the changes; keep the data that tools change in a smaller object`),
  });
  private found?: Captured;
  private frame?: Frame;
  private before?: Map<string, Snapshot>;

  constructor(private readonly caller: Frame, private readonly tool: ToolData) {
    const { attempt } = caller;
    this.timeline = timelines.get(attempt) ?? new Timeline();
    timelines.set(attempt, this.timeline);
    if (!runs.has(attempt)) runs.set(attempt, Symbol());
  }

  get active(): boolean {
    return this.before !== undefined;
  }

  encloses(frame: Frame | undefined): boolean {
    return frame !== undefined && (frame === this.frame || this.encloses(frame.parent));
  }

  /** Runs one try of the tool. It must be called in the try's frame. */
  async record<T>(run: () => PromiseLike<T>): Promise<T> {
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
      for (const path of this.differ.unsaved) {
        this.warn(path, `has changed "${path}", which a replay cannot restore; keep plain data in the fields of an object, as in state.total += price, and use t.undo for a cleanup`);
      }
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
      const now = new Map([...this.variables()].map(([name, value]) => [name, take(name, value)]));
      if (active) this.before = now;
      const patches: Change["patches"] = [...before ?? []].map(([name, old]) => [name, this.differ.ofVariable(old, now.get(name) ?? old, name || "context") ?? null]);
      const isAssigned = (name: string): boolean => this.differ.unsaved.has(name) && isData(now.get(name)) && before?.get(name)?.value !== now.get(name)?.value;
      const lost = patches.map(([name]) => name).find((name) => isAssigned(name) && this.captured.isReadLater(name));
      if (lost || patches.some(([, patch]) => patch)) this.changes.push(this.timeline.add({ patches, lost }));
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

  private apply({ patches, lost }: Change): void {
    const { attempt, journal } = this.caller;
    const fail = (problem: string): Error => journal.fail(`invalid_value: a replay cannot restore the changes of the tool "${this.tool.name}": ${problem}`);
    if (lost) throw fail(`it assigns the variable "${lost}", which the handler reads later; use a field of an object, such as state.${lost}`);
    const patcher = new Patcher({ fail, visible: () => this.captured.visible(), isRetained: (container) => this.originOf(container).run !== runs.get(attempt) });
    const variables = this.variables();
    const added = [...variables.keys()].filter((name) => !patches.some(([saved]) => saved === name));
    const missing = patches.map(([name]) => name).filter((name) => !variables.has(name));
    for (const [name, patch] of patches) {
      if (!patch) continue;
      const isRenamed = missing.includes(name) && added.length === missing.length;
      const value = variables.get(isRenamed ? added[missing.indexOf(name)] : name);
      try {
        if (value) patcher.apply(value, patch);
        else this.warn(name, `no longer uses "${name || "context"}", so its saved changes are not restored; if the handler needs them, give the changed code a new target`);
      } catch (e) {
        throw fail(describe(e));
      }
    }
  }

  private get captured(): Captured {
    return (this.found ??= new Captured(this.caller.attempt.handler, this.tool));
  }

  private variables(): Map<string, unknown> {
    return new Map([[contextName, this.tool.context], ...this.captured.read()]);
  }

  private originOf(container: object): { task: string; run: symbol } {
    const { attempt } = this.caller;
    const origin = origins.get(container) ?? { task: attempt.lease.task_id, run: runs.get(attempt) as symbol };
    if (origin.task !== attempt.lease.task_id) origin.task = "";
    origins.set(container, origin);
    return origin;
  }

  private warn(subject: string, problem: string): void {
    const { cluster, lease } = this.caller.attempt;
    cluster.warnOnce(`state ${lease.action}:${lease.target} ${this.tool.name} ${subject}`, `the tool "${this.tool.name}" of task ${lease.task_id} ${problem}`);
  }
}
