// Records the changes that one tool call makes, and restores them in a replay.
//
// The data is the toolState that the program has named (named.ts). For a program without that option, it is what
// the search finds (search.ts). timeline.ts decides when the tool is the author of a change.

import { AsyncResource } from "node:async_hooks";
import { current } from "../../core/current.js";
import { describe } from "../../core/error-text.js";
import { entriesOf, kindOf } from "../../core/shapes.js";
import { hasHooks } from "../../introspection/async-hooks.js";
import type { Frame } from "../frame.js";
import { ToolLog } from "./log.js";
import { inheriting, NamedState } from "./named.js";
import { tick } from "./origins.js";
import type { Search } from "./search.js";
import type { Snapshot } from "./snapshot.js";
import { type Change, exclusively, onSwitch, type Recorder, type Timeline, timelineOf } from "./timeline.js";

type Snapshots = Map<string, Snapshot>;

export interface NamedTool {
  name: string;
  context?: unknown;
  /** The tool's toolState, followed by that of its run if they differ. */
  states: object[];
}

/** The call that runs in each tool's frame. */
const running = new WeakMap<Frame, ToolState>();
/** Among the calls within one tool or attempt, the end of the latest turn on each object. */
const turns = new WeakMap<object, Map<unknown, Promise<void>>>();

function toolsAround(frame: Frame | undefined): ToolState[] {
  const tool = frame && running.get(frame);
  return frame ? [...tool ? [tool] : [], ...toolsAround(frame.parent)] : [];
}

/** The data of one tool call. */
export class ToolState implements Recorder {
  /** Those of the latest try. */
  changes: Change[] = [];
  /** Lets the next tool with the same data start. */
  endTurn = (): void => {};
  private readonly timeline: Timeline;
  private readonly log: ToolLog;
  private readonly named: NamedState;
  private frame?: Frame;
  private before?: { named: Snapshots; found?: Snapshots };

  constructor(private readonly caller: Frame, private readonly tool: NamedTool, readonly search?: Search, item?: unknown) {
    this.timeline = timelineOf(caller.attempt);
    this.log = new ToolLog(caller, tool.name);
    this.named = new NamedState(caller, this.log, tool.states[0], tool.context, item);
    for (const state of tool.states.slice(1)) this.named.adopt(state);
  }

  get active(): boolean {
    return this.before !== undefined;
  }

  get hasTurn(): boolean {
    return !hasHooks && this.named.isWatching;
  }

  encloses(frame: Frame | undefined): boolean {
    return frame !== undefined && (frame === this.frame || this.encloses(frame.parent));
  }

  /** Without async hooks, a change has a known author only if the tools that share the data run one at a time. */
  async takeTurn(): Promise<void> {
    if (!this.hasTurn) return;
    const scope = toolsAround(this.caller)[0] ?? this.timeline;
    const ends = turns.get(scope) ?? new Map<unknown, Promise<void>>();
    turns.set(scope, ends);
    const objects = this.tool.states.flatMap((state) => [state, ...[...entriesOf(state)].map(([, member]) => member).filter(kindOf)]);
    const earlier = objects.map((object) => ends.get(object));
    const end = new Promise<void>((resolve) => {
      this.endTurn = resolve;
    });
    for (const object of objects) ends.set(object, end);
    await Promise.all(earlier);
  }

  /** Runs one try of the tool. It must be called in the try's frame. */
  record<T>(run: () => PromiseLike<T>): Promise<T> {
    const watch = (): Promise<T> => this.watch(() => inheriting(this.caller, this.tool.states[0], run));
    return this.search ? this.search.warningOfShared(watch) : watch();
  }

  private async watch<T>(run: () => PromiseLike<T>): Promise<T> {
    const { ended } = this.caller.attempt;
    const stop = (): void => this.timeline.stop(this);
    this.changes = [];
    this.frame = current.getStore() as Frame;
    this.lendStates();
    running.set(this.frame, this);
    if (this.named.isWatching || this.search?.hasData) this.timeline.start(this);
    ended.addEventListener("abort", stop); // a suspended tool never returns
    try {
      onSwitch();
      return await run();
    } finally {
      running.delete(this.frame);
      ended.removeEventListener("abort", stop);
      if (this.timeline.recording.has(this)) this.finish();
    }
  }

  private finish(): void {
    exclusively(() => this.setActive(false));
    this.timeline.stop(this);
    this.timeline.restore(Infinity); // which fixes the order of this tool's changes before they are saved
    this.named.finish();
    this.search?.finish(this.changes);
  }

  /** A replay skips a finished tool with the runs inside it, so the enclosing tools must record this one's toolState too. */
  private lendStates(): void {
    for (const outer of toolsAround(this.caller)) {
      const missing = this.tool.states.filter((state) => outer.named.lacks(state));
      if (missing.length === 0) continue;
      exclusively(() => outer.setActive(false));
      for (const state of missing) outer.named.adopt(state);
      this.timeline.start(outer);
    }
  }

  /** It never throws, because an error in an async hook ends the process. */
  setActive(active: boolean): void {
    const { before } = this;
    if (active === this.active) return;
    this.before = undefined;
    try {
      const now = { named: this.named.snapshots(), found: this.search?.snapshots() };
      if (active) this.before = now;
      if (!before) return;
      const named = this.named.compare(before.named, now.named);
      const found = before.found && now.found && this.search?.compare(before.found, now.found);
      if (named || found) this.changes.push(this.timeline.add({ tool: this.tool.name, patches: [], ...found, named }));
    } catch {
      this.log.warnOfUnsaved(this.search ? "context" : "toolState");
    }
  }

  /** Announces the saved changes of a finished call. Returns the function that restores them, with all earlier ones. */
  replay(changes: Change[]): () => void {
    this.lendStates();
    this.named.adoptSaved(changes);
    const atCall = [...this.named.snapshots().values(), ...this.search?.snapshots().values() ?? []];
    const resource = new AsyncResource("QuorateToolState"); // an enclosing tool records the changes as its own
    for (const change of changes) {
      this.timeline.expect(change.at, () => resource.runInAsyncScope(() => this.timeline.asCaller(() => this.apply(change, atCall))));
    }
    return () => {
      this.timeline.restore(Math.max(...changes.map(({ at }) => at)));
      onSwitch();
    };
  }

  private apply(change: Change, atCall: Snapshot[]): void {
    const common = { atCall, edited: new Set(), origins: this.timeline.origins };
    try {
      this.named.apply(change, common);
      if (this.search) this.search.apply(change, common);
      else this.named.applyFound(change, common);
    } catch (e) {
      throw this.log.fail(describe(e));
    }
    this.timeline.appliedAt.set(change.id, tick());
  }
}
