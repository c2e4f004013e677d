// Prepares a replay for the saved changes of tools, and restores those inside the steps that it skips.

import { adapterHooks } from "../adapter-hooks.js";
import type { Attempt } from "../attempt.js";
import { type Frame, frameOf, type StepCode } from "../frame.js";
import type { Step } from "../step-types.js";
import type { Patches } from "./enclosing.js";
import { noteProcessState } from "./ownership.js";
import { accessorsOfCallers } from "./reflection.js";
import { kept } from "./saved.js";
import { type Change, retriedFrame, timelineOf, ToolState } from "./tool-state.js";

const assignedNames = new WeakMap<Attempt, string[]>();

function changesIn(frame: Frame, steps: Step[]): Change[] {
  const calls = steps.filter(({ name, value }) => name.includes("tool/") && Object(value).call?.stage && (Object(value).changes || Object(value).changeBytes));
  const changes = calls.flatMap(({ name }) => kept(frame, name)?.changes ?? []);
  return [...new Map(changes.map((change) => [change.id, change])).values()]; // a failure may be saved twice
}

function assignedIn(changes: { patches: Patches }[]): string[] {
  return [...new Set(changes.flatMap(({ patches }) => patches.filter(([, patch]) => patch?.assigns).map(([name]) => name)))];
}

/** The variables that tools have assigned can be reached only now, while the application's function is on the stack. */
export function prepareReplay(root: Frame): void {
  const { attempt, journal } = root;
  const timeline = timelineOf(attempt);
  const saved = assignedNames.get(attempt) ?? assignedIn(changesIn(root, [...journal.history.steps.values()]));
  assignedNames.set(attempt, saved);
  const isRetry = retriedFrame(frameOf(root)) !== undefined;
  timeline.accessors.unshift(...accessorsOfCallers(isRetry ? [...saved, ...timeline.assigned] : saved));
}

function beforeSkip(frame: Frame, step: string, code: StepCode): (() => void) | undefined {
  const inside = changesIn(frame, frame.journal.history.inside(step));
  const changes = inside.flatMap((change) => (change.enclosing ?? []).filter(([name]) => name === step).map(([, patches]) => ({ ...change, patches })));
  if (changes.length === 0) return undefined;
  timelineOf(frame.attempt).accessors.unshift(...accessorsOfCallers(assignedIn(changes)));
  return new ToolState(frame, { name: changes[0].tool, owners: [], skipped: code }).replay(changes);
}

adapterHooks.beforeHandler = noteProcessState;
adapterHooks.beforeSkip = beforeSkip;
