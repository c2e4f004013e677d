// The test runner's rollbacks: which undo tasks run, and which steps they undo.

import type { Step } from "../core/step-types.js";
import type { MemoryCluster, MemoryTask, Spec } from "./cluster.js";

const withoutRepeat = (name: string): string => name.replace(/~\d+$/, "");
const undoneName = (name: string): string => withoutRepeat(name).replace(/!undo$/, "");
const callOf = (step: Step): string => step.name.replace(/\/\d+$/, "");
const scopeOf = (name: string): string => name.replace(/\/?[^/]*$/, "");

/** Returns the newest undo step that has not run. Those of a completed child count in the child's place. */
export function nextUndo(task: MemoryTask): { task: MemoryTask; step: Step } | undefined {
  for (const step of task.ordered.reverse()) {
    if (step.kind === "undo" && !step.undone) return { task, step };
    const child = task.childOf(step);
    const inner = child?.state === "completed" && !child.owner?.detached && nextUndo(child);
    if (inner) return inner;
  }
  return undefined;
}

/** Returns the call that an undo step names: the latest one without an undo step, or else the next one. */
function targetOf(task: MemoryTask, undo: Step): string | undefined {
  const base = undoneName(undo.name);
  const seen = new Set<string>();
  const free: string[] = [];
  const waiting: Step[] = [];
  for (const step of task.ordered) {
    const call = step.name.split("/", base.split("/").length).join("/");
    if (withoutRepeat(step.name) === `${base}!undo`) {
      const earlier = free.pop();
      if (!earlier) waiting.push(step);
      else if (step === undo) return earlier;
    } else if (withoutRepeat(call) === base && !seen.has(call)) {
      seen.add(call);
      const earlier = waiting.shift();
      if (earlier === undo) return call;
      if (!earlier && task.steps.get(call)?.state !== "failed") free.push(call);
    }
  }
  return seen.size === 0 ? callBefore(task, undo) : undefined;
}

/** An undo step that names no call belongs to the one before it, if the run has gone on. */
function callBefore(task: MemoryTask, undo: Step): string | undefined {
  const scope = task.ordered.filter((step) => scopeOf(callOf(step)) === scopeOf(undo.name));
  const before: Step | undefined = scope[scope.indexOf(undo) - 1];
  const next: Step | undefined = scope[scope.indexOf(undo) + 1];
  const wentOn = next ? next.kind !== "undo" : task.outcome.verdict === "fail" || task.steps.has(scopeOf(undo.name));
  const isWork = before?.state === "done" && ["value", "child"].includes(before.kind);
  return wentOn && isWork ? callOf(before) : undefined;
}

/** Frees the name of an undo step whose function runs again with another input. The earlier undo task still runs. */
export function retireUndo(task: MemoryTask, name: string, fingerprint?: string): void {
  const saved = task.steps.get(name);
  const isRepeated = scopeOf(name) !== "" && !task.steps.has(undoneName(name));
  if (!saved || saved.fingerprint === fingerprint || !isRepeated) return;
  const retired = `${scopeOf(name)}/!${saved.seq}!undo`;
  task.delete(name);
  task.change(retired, { ...saved, name: retired });
}

function didNotHappen(task: MemoryTask, step: Step | undefined): boolean {
  return step?.kind === "child" && step.state === "failed" && (!step.task_id || task.childOf(step)?.isEffect === true);
}

function markUndone(task: MemoryTask, steps: Step[]): void {
  for (const step of steps) {
    if (step.kind === "undo" || didNotHappen(task, step)) continue;
    task.mark(step.name, { undone: true });
    const child = task.childOf(step);
    if (!child) continue;
    child.undone = true;
    markUndone(child, child.ordered);
  }
}

/** Returns whether `other` is part of the current run, but not of `task`. */
function runsBeside(other: MemoryTask, task: MemoryTask): boolean {
  if (other === task) return false;
  if (!other.owner) return true;
  const call = other.owner.task.steps.get(other.owner.step);
  return call?.task_id === other.id && !call.unreached && runsBeside(other.owner.task, task);
}

/** Returns whether a task outside this one relies on a child, or has undone it. */
function leavesToOthers(cluster: MemoryCluster, task: MemoryTask, child: MemoryTask): boolean {
  return cluster.tasks.some((other) => {
    const call = other.ordered.find((step) => step.task_id === child.id && !step.unreached);
    const stands = other.state === "completed" || (!other.finished && other.state !== "rolling_back");
    return call !== undefined && runsBeside(other, task) && (child.undone || (stands && !call.undone));
  });
}

/** Creates the task of an undo step, unless there is certainly nothing to undo. */
function startUndo(cluster: MemoryCluster, task: MemoryTask, undo: Step): MemoryTask | undefined {
  const target = targetOf(task, undo);
  const own = task.steps.get(target ?? "");
  task.mark(undo.name, { undone: true });
  if (didNotHappen(task, own)) return undefined;
  const covered = target ? task.within(target).filter((step) => step.kind !== "undo" && !didNotHappen(task, step)) : [];
  const keyed = cluster.tasks.filter((child) => child.spec.idempotency_key && covered.some((step) => step.task_id === child.id));
  if (keyed.some((child) => leavesToOthers(cluster, task, child))) {
    for (const step of covered) task.mark(step.name, { undone: true });
    return undefined;
  }
  for (const child of keyed) child.undone = true; // also if another task has created it
  markUndone(task, covered);
  for (let at = task; at.state === "completed" && at.owner; at = at.owner.task) at.owner.task.mark(at.owner.step, { undone: true });
  const context = { rollback: task.id, step: target ?? undo.name.replace("!undo", ""), idempotency_key: task.roundKey, result: own?.value };
  const started = cluster.create({ ...(undo as Step & { task: Spec }).task, context }, task);
  started.undoStep = undo.name;
  task.mark(undo.name, { task_id: started.id });
  return started;
}

/** Takes the next action of a task's rollback, and returns false if there is none now. */
export function continueRollback(cluster: MemoryCluster, task: MemoryTask): boolean {
  if (task.state !== "rolling_back" || task.holder) return false;
  const { undoing, outcome } = task;
  const isAwaited = (other: MemoryTask): boolean => other === undoing || (other.owner?.task === task && other.state === "rolling_back");
  if (cluster.tasks.some((other) => isAwaited(other) && !other.finished)) return false;
  const next = nextUndo(task);
  if (undoing && undoing.state !== "completed") {
    cluster.finish(task, "failed", { error: `rollback_failed: ${undoing.undoStep}: ${undoing.outcome.error}; the task had failed with: ${outcome.error}` });
  } else if (next) {
    task.undoing = startUndo(cluster, next.task, next.step);
  } else {
    cluster.finish(task, "rolled_back", outcome);
  }
  return true;
}
