// The saved steps of a task, indexed for a replay, and which of its children this run has reached.

import type { Step } from "../core/step-types.js";

/** Yields a/b/c, a/b and a. */
export function* paths(name: string): Generator<string> {
  for (let end = name.length; end > 0; end = name.lastIndexOf("/", end - 1)) yield name.slice(0, end);
}

export const gettersSuffix = "/!getters"; // see instances.ts

export const isBackoff = (step: Step): boolean => step.kind === "sleep" && /\/!try\d+$/.test(step.name);
export const isPublish = (name: string): boolean => /(^|\/)!publish:/.test(name);

/** Returns the name that the repeats of a step and the items of a map share. */
export const familyOf = (name: string): string => name.replace(/[~/]\d+(?=$|[~/])/g, "");

export function append<T>(lists: Map<string, T[]>, key: string, item: T): void {
  const list = lists.get(key);
  if (list) list.push(item);
  else lists.set(key, [item]);
}

export class History {
  readonly steps = new Map<string, Step>();
  /** The steps whose names start with the key and a slash. */
  readonly below = new Map<string, string[]>();
  /** n for each saved KEY~n. */
  readonly repeats = new Map<string, number[]>();
  /** Saved children that this run has not reached, and the cluster does not know that. */
  readonly expected = new Set<string>();
  /** Steps that this run has reported as unreached or withdrawn. Their requests must be sent again, whatever a late poll shows. */
  readonly givenUp = new Set<string>();
  /** Unreached children that this run has since passed, and the cluster does not know that. */
  readonly reached = new Set<string>();
  /** Mismatches that the cluster has yet to acknowledge. */
  readonly mismatched = new Set<string>();
  /** Signal steps that this run has opened, but whose outcome it has not received. */
  readonly unreceived = new Set<string>();
  /** The last step of the earlier runs and the finished steps around it, until this run reaches one of them. */
  last: string[] = [];
  /** Other code than this worker's has saved the steps up to this sequence number. */
  otherCodeSeq = 0;
  hasUndo = false;
  /** The latest function or child that has succeeded. */
  lastSuccess?: Step;
  /** By family, the classes whose getters its values have lost. */
  readonly shapes = new Map<string, unknown[]>();
  private readonly backoffNames = new Set<string>();
  private newest?: Step;

  /** The cluster's time at the latest change, in milliseconds. */
  get time(): number {
    return Date.parse(this.newest?.at ?? "") || 0;
  }

  findLast(names: string[]): void {
    const opened = (name: string): number => Date.parse(this.steps.get(name)?.opened_at ?? "") || 0;
    const last = names.reduce((a, b) => (opened(a) > opened(b) ? a : b), "");
    this.last = [...paths(last)].filter((path) => this.steps.has(path));
  }

  add(step: Step): void {
    for (const path of this.steps.has(step.name) || !/[/~]/.test(step.name) ? [] : paths(step.name)) {
      const repeat = !this.has(path) && /^(.+)~(\d+)$/s.exec(path);
      if (repeat) append(this.repeats, repeat[1], Number(repeat[2]));
      if (path !== step.name) append(this.below, path, step.name);
    }
    this.steps.set(step.name, step);
    this.hasUndo ||= step.kind === "undo";
    if (step.at && step.seq > (this.newest?.seq ?? 0)) this.newest = step;
    const isWork = step.kind === "value" || step.kind === "file" || step.kind === "child";
    const isInternal = step.name.includes("/!") || step.name.startsWith("!");
    if (isInternal) this.addInternal(step);
    else if (isWork && step.state === "done" && step.seq > (this.lastSuccess?.seq ?? 0)) this.lastSuccess = step;
  }

  private addInternal(step: Step): void {
    if (isBackoff(step)) this.backoffNames.add(step.name);
    if (step.name.endsWith(gettersSuffix) && Array.isArray(step.value)) this.shapesOf(step.name.slice(0, -gettersSuffix.length)).push(...step.value);
  }

  backoffs(): Step[] {
    return [...this.backoffNames].map((name) => this.steps.get(name) as Step);
  }

  shapesOf(step: string): unknown[] {
    const family = familyOf(step);
    const shapes = this.shapes.get(family) ?? [];
    this.shapes.set(family, shapes);
    return shapes;
  }

  /** Whether the name belongs to a step, to an unfinished step with inner ones, or to a map. */
  has(name: string): boolean {
    return this.steps.has(name) || this.below.has(name);
  }

  inside(name: string): Step[] {
    return (this.below.get(name) ?? []).map((inner) => this.steps.get(inner) as Step);
  }

  /** Returns the highest number that follows the prefix in a name inside the step, or 0. */
  highest(step: string, prefix: string): number {
    const names = (this.below.get(step) ?? []).filter((name) => name.startsWith(prefix));
    return Math.max(0, ...names.map((name) => Number(name.slice(prefix.length)) || 0));
  }

  /** Returns the step or, if it is unfinished, an inner step whose scope identifies it. */
  record(name: string): Step | undefined {
    if (this.steps.has(name)) return this.steps.get(name);
    const scoped = this.inside(name).filter((step) => step.scope);
    return scoped.find((step) => !step.unreached) ?? scoped[0];
  }

  /** `depth` is the number of enclosing steps. */
  fingerprint(name: string, depth: number): string {
    const step = this.record(name);
    return (step?.name === name ? step.fingerprint : step?.scope?.split(" ")[depth]) ?? "";
  }

  /** Returns the fingerprints of a map's saved items by name, lowest first. */
  items(map: string, depth: number): Map<string, string> {
    const parts = new Set(this.below.get(map)?.map((name) => name.slice(map.length + 1).split("/")[0]));
    const indexes = [...parts].filter((part) => /^\d+$/.test(part)).sort((a, b) => Number(a) - Number(b));
    return new Map(indexes.map((i) => [`${map}/${i}`, this.fingerprint(`${map}/${i}`, depth)]));
  }

  /** Notes a step inside a finished one, which the run passes without requesting it. */
  passBy(name: string): void {
    const step = this.steps.get(name);
    this.expected.delete(name);
    if (step?.kind === "child" && (step.unreached || this.givenUp.has(name))) this.reached.add(name);
  }

  /** Returns whether the child is saved with this fingerprint, so that it needs no request. */
  reach(name: string, fingerprint: string): boolean {
    if (this.givenUp.has(name) || this.steps.get(name)?.fingerprint !== fingerprint) return false;
    this.expected.delete(name);
    return true;
  }
}
