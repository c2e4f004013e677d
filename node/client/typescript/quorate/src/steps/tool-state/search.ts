// The data of a tool whose program passes no toolState: its context, and the variables that it has captured.
//
// Released programs depend on this search. It is a guess, so add no case to it.

import { Captured, findPrototype, type ToolCode, variablesAround } from "../../introspection/captured.js";
import { isShared, seenAt } from "../../introspection/ownership.js";
import { type Accessor, accessorsOfCallers, canReflect, inspectedFields } from "../../introspection/reflection.js";
import type { Attempt } from "../../tasks/attempt.js";
import type { Frame, StepCode } from "../frame.js";
import { Differ, type Edit, holderOf, type Patch } from "./diff.js";
import { EnclosingStep, type Patches, type Variables } from "./enclosing.js";
import { ToolLog } from "./log.js";
import { anyOf, digestOf, hasDigest, now } from "./origins.js";
import { Patcher, type Restoration } from "./patch.js";
import { type Snapshot, snapshotOf, Snapshots } from "./snapshot.js";
import { type Change, type Edits, timelineOf } from "./timeline.js";

export interface SearchedTool extends ToolCode {
  name: string;
  context?: unknown;
  /** The step around the tool, if a replay skips it. */
  skipped?: StepCode;
}

const contextName = ""; // no variable has it

/** The variables that the tools of one attempt assign. */
class Assignments {
  readonly accessors: Accessor[] = [];
  /** By name, the values that tools have assigned. Any other value comes from the handler. */
  readonly values = new Map<string, Set<unknown>>();
  /** By name, the value that the handler has loaded again, and that no saved change may replace. */
  readonly reloaded = new Map<string, unknown>();
  /** By name, the value that the first tool with that variable saw. */
  readonly firstSeen = new Map<string, Snapshot>();
  /** For each changed copy that tools have assigned, the handler's value from which it descends. */
  private readonly origins = new WeakMap<object, Snapshot>();

  add(name: string, value: unknown, assignment: Patch, origin: Snapshot | undefined): void {
    this.values.set(name, (this.values.get(name) ?? new Set()).add(value));
    const isCopy = "kind" in assignment && assignment.base === "copy";
    if (isCopy && origin?.fields) this.origins.set(Object(value), origin);
  }

  /** Returns the handler's value on which the variable's value is based, if any. `read` copies the variable's value. */
  originOf(name: string, value: unknown, read: () => Snapshot): Snapshot | undefined {
    return this.values.get(name)?.has(value) ? this.origins.get(Object(value)) : read();
  }

  /** The variables can be reached only while the application's function is on the stack. */
  reach(names: string[]): void {
    this.accessors.unshift(...accessorsOfCallers(names));
  }
}

const assignments = new WeakMap<Attempt, Assignments>();

export function assignmentsOf(attempt: Attempt): Assignments {
  if (!assignments.has(attempt)) assignments.set(attempt, new Assignments());
  return assignments.get(attempt) as Assignments;
}

/** Returns the innermost step that has been tried before. */
export function retriedFrame(frame: Frame | undefined): Frame | undefined {
  return !frame || frame.tryNumber > 1 ? frame : retriedFrame(frame.parent);
}

/** Returns the patch of the variable's value in an edit that assigns it. */
function assignmentIn(patch: Edit): Patch {
  return Object(patch.fields)[0][1];
}

function variablesOfStep({ run, item }: StepCode): Variables {
  return new Map([["", item], ...variablesAround(run, true)]);
}

export class Search {
  private readonly log: ToolLog;
  private readonly differ: Differ;
  private readonly assigned: Assignments;
  private readonly copies = new Snapshots({
    isShared: (container) => seenAt(this.caller.attempt, container, now()) < 0,
    onTooLarge: (name, limit) => this.log.warnOfSize(name, limit),
    privateFields: inspectedFields,
  });
  private found?: Captured;
  private enclosing?: EnclosingStep[];

  constructor(private readonly caller: Frame, private readonly tool: SearchedTool) {
    const { attempt } = caller;
    this.log = new ToolLog(caller, tool.name);
    this.differ = new Differ(timelineOf(attempt).origins, { privateFields: inspectedFields });
    this.assigned = assignmentsOf(attempt);
    if (!canReflect()) attempt.cluster.warnOnce("reflection", "this runtime has no node:inspector, so a replay loses a tool's changes to captured variables; pass them as toolState");
  }

  get hasData(): boolean {
    return ![...this.variables()].every(([name, value]) => value === this.caller.attempt.context || (name === contextName && !value));
  }

  async warningOfShared<T>(run: () => Promise<T>): Promise<T> {
    const before = this.captured.sharedStamps(this.tool.context);
    const result = await run();
    for (const [name, stamp] of before.size > 0 ? this.captured.sharedStamps(this.tool.context) : []) {
      if (stamp !== before.get(name)) this.log.warn(name, `has changed "${name}", which all tasks of the process share, so a restart loses the change; if it is the task's own state, create it in the handler`);
    }
    return result;
  }

  snapshots(): Map<string, Snapshot> {
    const nodes = new Map([...this.variables()].map(([name, value]) => [name, name === contextName ? this.copies.ofContext(value) : this.copies.of(name, value)]));
    timelineOf(this.caller.attempt).origins.noteSeen(nodes.values());
    for (const [name, node] of nodes) {
      if (!this.assigned.firstSeen.has(name)) this.assigned.firstSeen.set(name, node);
    }
    return nodes;
  }

  compare(before: Map<string, Snapshot>, now: Map<string, Snapshot>): Edits | undefined {
    const patches: Patches = [...before].map(([name, old]) => [name, this.patchOf(name, old, now.get(name) ?? old) ?? null]);
    if (!patches.some(([, patch]) => patch)) return undefined;
    const variables: Variables = new Map([...now].map(([name, { value }]) => [name, value]));
    this.enclosing ??= EnclosingStep.around(this.caller, { variablesOf: variablesOfStep, isShared });
    const enclosing: Change["enclosing"] = this.enclosing.map((step) => [step.name, step.translate(patches, variables)]);
    return { patches, enclosing: enclosing.length > 0 ? enclosing : undefined };
  }

  private patchOf(name: string, before: Snapshot, after: Snapshot): Edit | undefined {
    const values = this.assigned.values.get(name);
    const patch = this.differ.ofVariable(before, after, name || "context", values !== undefined);
    if (!patch?.assigns) return patch;
    const origin = this.assigned.originOf(name, before.value, () => before);
    if (origin) patch.was = anyOf([origin, this.assigned.firstSeen.get(name)].map((start) => digestOf(start, true, assignmentIn(patch))));
    this.assigned.add(name, after.value, assignmentIn(patch), origin);
    return patch;
  }

  finish(changes: Change[]): void {
    // A flag such as `connected` must not be restored without the client beside it.
    if ([...this.variables().keys()].some((name) => this.differ.unsaved.has(name))) this.dropFlags(changes);
    for (const path of this.differ.unsaved) this.log.warnOfUnsaved(path);
    const [name, patch] = changes.flatMap(({ patches }) => patches).find(([each, saved]) => each !== contextName && saved) ?? [];
    if (!name) return;
    const remedy = patch?.assigns ? `keep it in an object, const state = { ${name} }, and pass toolState: state` : `pass toolState: { ${name} }`;
    this.log.warnOncePerHandler("captured", `has changed the captured variable "${name}", which the adapter has found by inspecting the code; ${remedy} instead (quorate help introspection)`);
  }

  private dropFlags(changes: Change[]): void {
    for (const entry of changes.flatMap(({ patches, enclosing = [] }) => [...patches, ...enclosing.flatMap(([, each]) => each)])) {
      if (!entry[1]?.assigns || Object(entry[1].fields?.[0][1]).set !== true) continue;
      entry[1] = null;
      this.differ.unsaved.add(entry[0]);
    }
  }

  /** For a call whose changes only an enclosing tool saves, which shares just its context. */
  warnOfCaptured(changes: Change[], remedy: string): void {
    for (const { patches } of changes) {
      if (patches.some(([name, patch]) => name === contextName && patch)) continue;
      for (const [name, patch] of patches) if (patch) this.log.warn(name, `has changed "${name}", which a replay cannot restore; ${remedy}`);
    }
  }

  apply({ id, patches, enclosing }: Change, restoration: Restoration): void {
    const { attempt } = this.caller;
    const { appliedAt, startedAt } = timelineOf(attempt);
    const { captured } = this;
    const patcher = new Patcher({
      ...restoration,
      privateFields: inspectedFields,
      fail: (problem) => this.log.fail(problem),
      warn: (problem) => this.log.warn(problem, problem),
      findPrototype: (wanted, neighbours) => findPrototype(wanted, neighbours, captured),
      onReloaded: (field) => this.warnOfReloaded(field),
      isRetained: (container) => seenAt(attempt, container, now()) < (appliedAt.get(id) ?? startedAt),
    });
    const retried = appliedAt.has(id) ? enclosing?.find(([step]) => `${step}/` === retriedFrame(this.caller)?.prefix)?.[1] : undefined;
    const variables = this.variables();
    const added = [...variables.keys()].filter((name) => !patches.some(([saved]) => saved === name));
    const missing = patches.map(([name]) => name).filter((name) => !variables.has(name));
    for (const [name, patch] of patches) {
      if (!patch || (patch.assigns && retried?.some(([outer]) => outer === name))) continue;
      const isRenamed = !this.tool.skipped && missing.includes(name) && added.length === missing.length;
      const value = variables.get(isRenamed ? added[missing.indexOf(name)] : name);
      if (patch.assigns) this.assign(name, patch, patcher);
      else if (value) patcher.apply(value, patch, name || "context");
      else this.log.warn(name, `no longer uses "${name || "context"}", so its saved changes are not restored; if the handler needs them, give the changed code a new target`);
    }
  }

  private warnOfReloaded(field: string): void {
    this.log.warn(`reloaded ${field.replace(/\[\d+\]/g, "")}`, `has changed "${field}", which starts this replay with another value than in the first run, and keeps that value; load the data in a step`);
  }

  private assign(name: string, patch: Edit, patcher: Patcher): void {
    const { accessors, values, reloaded } = this.assigned;
    const accessor = accessors.find((each) => each.name === name && this.uses(each));
    if (!accessor) return this.log.warn(name, `has assigned "${name}", which a replay cannot reach; use a field of an object, such as state.${name}`);
    const holder = holderOf(accessor.get(), values.has(name));
    const origin = this.assigned.originOf(name, holder.value, () => snapshotOf(holder.value, { privateFields: inspectedFields }));
    if (this.isReloaded(name, holder.value, origin, patch)) {
      reloaded.set(name, holder.value);
      return this.warnOfReloaded(name);
    }
    patcher.apply(holder, patch, name);
    accessor.set(holder.value);
    this.assigned.add(name, holder.value, assignmentIn(patch), origin);
  }

  private isReloaded(name: string, value: unknown, origin: Snapshot | undefined, patch: Edit): boolean {
    const { reloaded } = this.assigned;
    if (patch.was === undefined) return reloaded.has(name) && Object.is(reloaded.get(name), value);
    return origin !== undefined && !hasDigest(origin, patch.was, assignmentIn(patch));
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

  private variables(): Variables {
    if (this.tool.skipped) return variablesOfStep(this.tool.skipped);
    return new Map([[contextName, this.tool.context], ...this.captured.read()]);
  }
}
