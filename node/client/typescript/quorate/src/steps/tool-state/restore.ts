// Chooses the data of a tool call, prepares a replay for the saved changes, and restores those inside the steps that it skips.

import { frameOf } from "../../core/current.js";
import type { Step } from "../../core/step-types.js";
import { noteProcessState } from "../../introspection/ownership.js";
import type { Attempt } from "../../tasks/attempt.js";
import { adapterHooks } from "../adapter-hooks.js";
import type { Frame, StepCode } from "../frame.js";
import { fingerprintOf } from "../identity.js";
import { kept, stateMarker } from "../saved-calls.js";
import type { Patches } from "./enclosing.js";
import { inheritedState } from "./named.js";
import { ToolState } from "./recorder.js";
import { assignmentsOf, retriedFrame, Search } from "./search.js";
import { snapshotOf } from "./snapshot.js";
import { type Change, type Edits, timelineOf } from "./timeline.js";

export interface ToolData {
  name: string;
  context?: unknown;
  /** The toolState with which the tool was wrapped. */
  toolState?: object;
  /** Returns the tool's code, for the search. An adapter that has never searched omits it. */
  code?(): { execute?: unknown; owners: unknown[] };
}

/** Ends the name of the record of a tool that has paused its run. */
export const pausedSuffix = "/!paused";

const assignedNames = new WeakMap<Attempt, string[]>();

export function stateOf(caller: Frame, { name, context, toolState, code }: ToolData): ToolState {
  const states = [...new Set([toolState, inheritedState(caller)])].filter((state) => state !== undefined);
  const search = states.length === 0 && code ? new Search(caller, { name, context, ...code() }) : undefined;
  return new ToolState(caller, { name, context, states }, search);
}

function changesIn(frame: Frame, steps: Step[]): Change[] {
  const calls = steps.filter(({ name, value }) => name.includes("tool/") && Object(value).call?.stage && (Object(value).changes || Object(value).changeBytes));
  const changes = calls.flatMap(({ name }) => (name === stateMarker ? [] : kept(frame, name)?.changes ?? []));
  return [...new Map(changes.map((change) => [change.id, change])).values()]; // a failure may be saved twice
}

function assignedIn(changes: { patches: Patches }[]): string[] {
  return [...new Set(changes.flatMap(({ patches }) => patches.filter(([, patch]) => patch?.assigns).map(([name]) => name)))];
}

/** For a run without toolState. The variables that tools have assigned can be reached only now, while the application's function is on the stack. */
export function prepareReplay(root: Frame): void {
  if (inheritedState(root)) return;
  const { attempt, journal } = root;
  const assignments = assignmentsOf(attempt);
  const saved = assignedNames.get(attempt) ?? assignedIn(changesIn(root, [...journal.history.steps.values()]));
  assignedNames.set(attempt, saved);
  const isRetry = retriedFrame(frameOf(root)) !== undefined;
  assignments.reach(isRetry ? [...saved, ...assignments.values.keys()] : saved);
}

/** Returns the saved changes that outlive the step, as changes of that step's variables. */
function changesOf(frame: Frame, step: string, inside: Step[]): Change[] {
  const editsIn = (edits?: Edits): Edits => {
    const [, patches = [], graph] = edits?.enclosing?.find(([name]) => name === step) ?? [];
    return { patches, graph: graph ?? undefined };
  };
  const changes = changesIn(frame, inside).map((change) => ({ ...change, patches: editsIn(change).patches, named: editsIn(change.named) }));
  return changes.filter(({ patches, named }) => patches.length + named.patches.length > 0 || named.graph);
}

function replayIn(frame: Frame, changes: Change[], code: StepCode): (() => void) | undefined {
  if (changes.length === 0) return undefined;
  const name = changes[0].tool;
  const search = changes.some(({ patches }) => patches.length > 0) ? new Search(frame, { name, owners: [], skipped: code }) : undefined;
  return new ToolState(frame, { name, states: [] }, search, code.item).replay(changes);
}

/** A map's function may change its item before a tool does, so the tool's digests do not describe the item that a replay has.
 * The step's fingerprint does, unless the map has its own identity. */
function acceptItem({ attempt, journal }: Frame, step: string, { item }: StepCode): void {
  if (item === undefined || journal.get(step)?.fingerprint !== fingerprintOf([item])) return;
  timelineOf(attempt).origins.noteAllCreated(snapshotOf(item));
}

function beforeSkip(frame: Frame, step: string, code: StepCode): (() => void) | undefined {
  const changes = changesOf(frame, step, frame.journal.history.inside(step));
  if (changes.length === 0) return undefined;
  assignmentsOf(frame.attempt).reach(assignedIn(changes));
  acceptItem(frame, step, code);
  return replayIn(frame, changes, code);
}

/** Restores the changes to toolState of the finished tools in a running step, which a graph's checkpoint would skip.
 * A tool that is replayed after all finds its changes in place. */
export function restoreFinishedTools({ prefix, parent, code, journal }: Frame): void {
  if (!parent || !code) return;
  const step = prefix.slice(0, -1);
  const finished = journal.history.inside(step).filter(({ name }) => !name.endsWith(pausedSuffix));
  const changes = changesOf(parent, step, finished).map((change) => ({ ...change, patches: [] }));
  replayIn(parent, changes, code)?.();
}

/** Only the adapters that search call this, because it opens the inspector for every handler, before its options are known. */
export function enableSearch(): void {
  adapterHooks.beforeHandler = noteProcessState;
}

adapterHooks.beforeSkip = beforeSkip;
