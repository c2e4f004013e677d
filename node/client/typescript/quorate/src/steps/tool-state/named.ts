// The data that a program has named as toolState. Nothing here reads a closure, a frame or source text.
//
// A field is identified by its path from the state. A replay gets a tool's own state from the run that calls it. When it
// skips a step or a tool with a run inside, it can reach only the item of a map and the states that the code has given
// to an adapter outside that step. Those are identified by their order.

import { AsyncLocalStorage } from "node:async_hooks";
import { current, frameOf } from "../../core/current.js";
import { typeName } from "../../core/options.js";
import { entriesOf, isInstance, kindOf } from "../../core/shapes.js";
import type { Frame } from "../frame.js";
import { holdsChanges, kept } from "../saved-calls.js";
import { ignoresGraphs } from "../saved-graphs.js";
import { Differ, type Edit, membersOf } from "./diff.js";
import { EnclosingStep, type Patches, type Variables } from "./enclosing.js";
import type { ToolLog } from "./log.js";
import { containersIn } from "./origins.js";
import { Patcher, type Restoration, type WantedClass } from "./patch.js";
import { graphOf, type Root } from "./references.js";
import { objectsOf, OriginCheck } from "./relink.js";
import { type Snapshot, Snapshots } from "./snapshot.js";
import { type Change, type Edits, timelineOf } from "./timeline.js";

export interface ToolStateOption {
  /** The object that tools change. A replay restores their changes to it, and to nothing else. Pass {} if they change nothing. */
  toolState?: object;
}

const option = "toolState";
const ownName = "own";
const itemName = "item";

const declared = new WeakMap<Frame, object[]>();
const inherited = new AsyncLocalStorage<{ caller: Frame; state: object }>();
/** All tools of an attempt share the copy of a state, so that unchanged data is copied once. */
const copies = new WeakMap<object, WeakMap<object, Snapshots>>();

/** Checks the option, and notes it for the steps that the calling code starts. */
export function declareState(state: unknown): object | undefined {
  if (state === undefined) return undefined;
  const isContext = "continueWith" in Object(state);
  if (!kindOf(state) || isContext) {
    const message = `toolState is ${isContext ? "the handler's first argument" : `a value of type ${typeName(state)}`}; pass an object that tools change in place, such as { total }, or {} if they change nothing`;
    throw current.getStore()?.journal.fail(message) ?? new TypeError(message);
  }
  const caller = current.getStore();
  if (caller) {
    const states = declared.get(frameOf(caller)) ?? [];
    declared.set(frameOf(caller), states);
    if (!states.includes(state as object)) states.push(state as object);
  }
  return state as object;
}

/** Makes the state that of the runs and tools that `run` starts. */
export function inheriting<T>(caller: Frame, state: object | undefined, run: () => T): T {
  return state ? inherited.run({ caller, state }, run) : run();
}

export function inheritedState({ attempt }: Frame): object | undefined {
  const store = inherited.getStore();
  return store?.caller.attempt === attempt ? store.state : undefined;
}

/** Returns the states that are declared in the frame and around it, latest first. */
function declaredAround(frame: Frame | undefined): [string, object][] {
  if (!frame) return [];
  const own = (declared.get(frame) ?? []).map((state, i): [string, object] => [`${frame.prefix}${i + 1}`, state]);
  return [...own.reverse(), ...declaredAround(frame.parent)];
}

function hasPrivateField({ fields = [], items = [] }: Edit): boolean {
  const edits = [...fields.map(([, patch]) => patch), ...items.map(([, , patch]) => patch)];
  return fields.some(([key]) => String(key).startsWith("#")) || edits.some((edit) => "kind" in edit && hasPrivateField(edit));
}

/** Snapshots share their unchanged parts. */
function mayDiffer({ before, after }: Root): boolean {
  if (!before.fields || !after.fields) return before !== after;
  const earlier = [...before.fields].flat();
  return before.fields.size !== after.fields.size || [...after.fields].flat().some((part, i) => part !== earlier[i]);
}

/** The toolState of one tool call, or of a step that a replay skips. */
export class NamedState {
  private readonly watched: Variables = new Map();
  private readonly differ: Differ;
  private enclosing?: EnclosingStep[];

  constructor(private readonly caller: Frame, private readonly log: ToolLog, private readonly own: object | undefined, private readonly context: unknown, private readonly item: unknown) {
    this.differ = new Differ(timelineOf(caller.attempt).origins, { isNamed: true });
    if (own) this.watched.set(ownName, own);
  }

  get isWatching(): boolean {
    return this.watched.size > 0;
  }

  /** Returns whether a replay of this call could reach the state, but it is not watched. */
  lacks(state: object): boolean {
    return ![...this.watched.values()].includes(state) && declaredAround(this.caller).some(([, each]) => each === state);
  }

  adopt(state: object): void {
    const [name] = declaredAround(this.caller).find(([, each]) => each === state) ?? [];
    if (name) this.watched.set(name, state);
  }

  /** Adopts the states to which the saved changes refer. */
  adoptSaved(changes: Change[]): void {
    const referred = changes.flatMap(({ named }) => named?.graph?.objects ?? []).flatMap((object) => ("state" in object ? object.state : []));
    for (const name of [...changes.flatMap(({ named }) => named?.patches ?? []).map(([state]) => state), ...referred]) {
      if (this.watched.has(name)) continue;
      const state = name === itemName ? this.item : new Map(declaredAround(this.caller)).get(name);
      if (kindOf(state)) this.watched.set(name, state);
    }
  }

  snapshots(): Map<string, Snapshot> {
    return new Map([...this.watched].map(([name, state]) => [name, this.snapshotOf(state as object)]));
  }

  compare(before: Map<string, Snapshot>, now: Map<string, Snapshot>): Change["named"] {
    const roots = [...before].map(([state, old]): Root => ({ state, keys: [], before: old, after: now.get(state) ?? old }));
    if (!roots.some(mayDiffer)) return undefined;
    this.enclosing ??= EnclosingStep.around(this.caller, {
      variablesOf: ({ item }, caller) => new Map([[itemName, item], ...declaredAround(caller)]),
      isShared: () => false,
    });
    const graph = graphOf(roots);
    const outerGraphs = this.enclosing.map((step) => graph && graphOf(step.translateRoots(roots)));
    const patches = roots.flatMap(({ state, before: old, after }): Patches => {
      const patch = this.differ.ofVariable(old, after, option, false);
      return patch ? [[state, patch]] : [];
    });
    if (patches.length === 0 && !graph) return undefined;
    const enclosing: Change["enclosing"] = this.enclosing.map((step, i) => [step.name, step.translate(patches, this.watched), outerGraphs[i]]);
    const [unreachable] = enclosing.find(([, outer, outerGraph]) => outer.length === 0 && !outerGraph) ?? [];
    if (unreachable) {
      this.log.warnOncePerHandler("unreachable", `has changed a toolState that a replay cannot reach when it skips the step "${unreachable}"; ` +
        "give the option to the adapter in the handler and outside that step, or use only the step's result");
    }
    return { patches, graph, enclosing: enclosing.length > 0 ? enclosing : undefined, isContext: (this.own !== undefined && this.own === this.context) || undefined };
  }

  finish(): void {
    for (const path of this.differ.unsaved) this.log.warnOfUnsaved(path);
  }

  apply({ id, named }: Change, restoration: Restoration): void {
    if (!named) return;
    const states = new Map(this.watched);
    if (named.isContext && this.context && !states.has(ownName)) states.set(ownName, this.context);
    if (named.patches.some(([name]) => !states.has(name))) {
      throw this.log.mismatch("has changed a toolState that this code no longer passes; pass it as before, or give the changed code a new target");
    }
    const graph = named.graph && !ignoresGraphs(this.caller) ? named.graph : undefined;
    const objects = this.prepare(id, { patches: named.patches, graph }, states, restoration);
    const patcher = this.patcher(id, restoration, objects);
    if (objects) for (const [number, edit] of graph?.edits ?? []) patcher.apply(objects[number], edit, option);
    else for (const [name, patch] of named.patches) if (patch) patcher.apply(states.get(name), patch, option);
  }

  /** Checks that the change fits the states. Returns the objects of its graph, if that replaces its patches. */
  private prepare(id: string, { patches, graph }: Edits, states: Variables, restoration: Restoration): unknown[] | undefined {
    const nodes = new Map([...states].map(([name, state]) => [name, this.snapshotOf(state as object)]));
    const isRetained = this.retainedTest(id, restoration);
    const isRepeated = timelineOf(this.caller.attempt).appliedAt.has(id);
    if (isRepeated && [...containersIn(nodes.values())].some(({ value }) => isRetained(Object(value)))) return undefined;
    const check = new OriginCheck(restoration, (field) => this.failReloaded(id, field));
    for (const [name, patch] of patches) if (patch) check.visit(nodes.get(name), patch, option);
    const objects = graph && objectsOf(graph, nodes, restoration);
    if (graph && !objects) {
      this.log.warn("references", "has stored an object of its toolState that differs in this replay, which therefore restores a copy; load that data in a step");
    }
    return objects;
  }

  /** Restores the changes that the search has saved before a deploy added the option. */
  applyFound({ id, patches }: Change, restoration: Restoration): void {
    const patcher = this.patcher(id, restoration);
    const fields = new Map(entriesOf(this.own));
    for (const [name, patch] of patches) {
      if (!patch) continue;
      const value = name ? fields.get(name) : this.context;
      const fits = patch.assigns ? fields.has(name) : kindOf(value) === patch.kind;
      if (!fits || hasPrivateField(patch)) {
        throw this.log.mismatch(`has changed ${name ? `the variable "${name}"` : "its context"} before the code passed toolState; ` +
          `${name ? `add the field "${name}" to toolState` : "pass the same context"}, with only public fields, or give the changed code a new target`);
      }
      if (patch.assigns) patcher.apply(this.own, { kind: kindOf(this.own) ?? "object", fields: [[name, Object(patch.fields)[0][1], patch.was]], isPath: true }, option);
      else patcher.apply(value, patch, name ? `${option}.${name}` : "context");
    }
  }

  private retainedTest(id: string, { origins }: Restoration): (container: object) => boolean {
    const appliedAt = timelineOf(this.caller.attempt).appliedAt.get(id) ?? 0;
    return (container) => origins.editedAt(container) < appliedAt;
  }

  private failReloaded(id: string, field: string): never {
    throw this.log.mismatch(`has changed ${field}, which starts this replay with another value than in the first run; create that data in the handler, and load it in a step; ${this.remedyFor(id)}`);
  }

  private patcher(id: string, restoration: Restoration, objects?: unknown[]): Patcher {
    return new Patcher({
      ...restoration,
      objects,
      isNamed: true,
      isRetained: this.retainedTest(id, restoration),
      findPrototype: (wanted) => prototypeIn(restoration.atCall, wanted),
      onReloaded: (field) => this.failReloaded(id, field),
      warn: (problem) => this.log.warn(problem, problem),
      fail: (problem) => this.log.fail(problem),
    });
  }

  private remedyFor(change: string): string {
    const steps = [...this.caller.journal.history.steps.values()].filter(holdsChanges).sort((a, b) => a.seq - b.seq);
    const step = steps.find(({ name }) => kept(this.caller, name)?.changes?.some(({ id }) => id === change))?.name;
    if (step === undefined) return "then submit a new task";
    const isInGraph = /(^|\/)graph\.(invoke|stream):/.test(step);
    return isInGraph ? "then submit a new task, because a retry does not rewind a graph's thread" : `then retry the task with --from-step "${step}"`;
  }

  private snapshotOf(state: object): Snapshot {
    const { attempt } = this.caller;
    const byState = copies.get(attempt) ?? new WeakMap<object, Snapshots>();
    copies.set(attempt, byState);
    const known = byState.get(state);
    if (known) return known.ofContext(state, option);
    const snapshots = new Snapshots({ isNamed: true, isShared: () => false, onTooLarge: (name, limit) => this.log.warnOfSize(name, limit) });
    byState.set(state, snapshots);
    const first = snapshots.ofContext(state, option);
    this.warnOfHiddenFields(first);
    return first;
  }

  private warnOfHiddenFields(state: Snapshot): void {
    for (const { value, fields } of containersIn([state])) {
      if (fields?.size !== 0 || !isInstance(value) || Object.keys(Object(value)).length > 0) continue;
      const { name } = Object(value).constructor;
      this.log.warnOncePerHandler(`hidden ${name}`, `has an instance of ${name} without public fields in its toolState; a replay cannot restore #private fields, so make those public that tools change`);
    }
  }
}

const prototypes = new WeakMap<Snapshot[], object[]>();

/** Finds a class among the state's instances and classes. It compares the members first, because a minifier changes the name. */
function prototypeIn(states: Snapshot[], wanted: WantedClass): object | undefined {
  if (!prototypes.has(states)) {
    const found = [...containersIn(states)].flatMap(({ value, fields }) => {
      const classes = [...fields?.values() ?? []].filter((field) => typeof field.value === "function").map((field) => Object(field.value).prototype);
      return isInstance(value) ? [Object.getPrototypeOf(value), ...classes] : classes;
    });
    prototypes.set(states, [...new Set(found)].filter(Boolean));
  }
  const alike = (prototypes.get(states) ?? []).filter((prototype) => membersOf(prototype).join() === wanted.members.join());
  const isUnambiguous = alike.length === 1 && wanted.members.length > 0;
  return isUnambiguous ? alike[0] : alike.find((prototype) => prototype.constructor.name === wanted.name);
}
