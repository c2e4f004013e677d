// The test runner's retries: which steps run again in the next attempt, and after a manual retry.

import { QuorateError } from "../core/errors.js";
import type { Step } from "../core/step-types.js";
import { isBackoff, isPublish } from "../steps/history.js";
import { renewCallbacks } from "./callbacks.js";
import type { MemoryTask } from "./cluster.js";
import { guard, isSend, repeatError } from "./guard.js";

export interface RetryChoice {
  /** Runs this step or map again, and all later steps. */
  fromStep?: string;
  /** Continues from the failure, although other steps ran after it. */
  force?: boolean;
}

const mapOf = (name: string): string => name.replace(/\/\d+$/, "/");
const refusal = (code: string, detail: string): QuorateError => new QuorateError({ code, detail, status: 409 });

/** Returns the work and the published values among `steps` that began after the code had seen the failure. A map returns with its last item. */
function workAfter(task: MemoryTask, failure: Step, steps: Step[]): Step[] {
  const seen = Math.max(...task.ordered.filter((step) => mapOf(step.name) === mapOf(failure.name)).map((step) => step.seq));
  const isPassive = (step: Step): boolean => step.kind === "undo" || isBackoff(step) || Boolean(step.unread ?? step.unreached);
  const isOutermost = (step: Step): boolean => !task.steps.has(step.name.replace(/\/?[^/]*$/, ""));
  const mayHaveActed = (step: Step): boolean => step.state !== "failed" || (isOutermost(step) && isOutermost(failure));
  const work = steps.filter((step) => mayHaveActed(step) && !isPassive(step));
  return work.filter((step) => task.began(step) >= seen && !task.uncaught.includes(step.name));
}

/** Returns the failures that have ended the last attempt, with those inside them, and the work and the published values that followed. */
function plan(task: MemoryTask): { failures: Step[]; later: Step[]; published: Step[] } {
  const all = task.ordered;
  const failed = all.filter((step) => step.state === "failed" && !step.unreached);
  const named = task.uncaught.map(mapOf);
  const last = task.outcome.verdict === "fail" ? failed.filter((step) => step.kind === "value" || step.kind === "child").slice(-1) : [];
  const outer = named.length > 0 ? failed.filter((step) => named.includes(mapOf(step.name))) : last;
  const failures = [...outer];
  const later = outer.flatMap((step) => workAfter(task, step, all));
  for (const { name, error } of outer) {
    for (const inner of failed.filter((step) => step.name.startsWith(`${name}/`))) {
      const work = workAfter(task, inner, task.within(name));
      if (work.some((step) => !isPublish(step.name)) && !error?.includes(`"${inner.name}"`)) continue; // the function has handled it
      failures.push(inner);
      later.push(...work);
    }
  }
  return { failures, later: later.filter((step) => !isPublish(step.name)), published: later.filter((step) => isPublish(step.name)) };
}

/** Signals and effects are facts, so they stay for the next run to find. */
function drop(task: MemoryTask, steps: Step[]): void {
  for (const step of steps) {
    const child = task.childOf(step);
    const isLeaf = child?.state === "completed" && !child.isEffect && child.steps.size === 0;
    for (const inner of task.within(step.name).filter(isBackoff)) task.delete(inner.name);
    if (step.seq <= task.checkpointSeq) task.checkpoint = undefined;
    if (step.kind === "signal" && step.state === "done") task.mark(step.name, { unread: true });
    else if (child && !child.undone && !isLeaf) task.mark(step.name, { unreached: true, fingerprint: undefined });
    else task.delete(step.name);
  }
}

/** Makes the steps of a keyed run start again for a newer state. Its messages and effects stay. */
export function restart(run: MemoryTask): void {
  drop(run, run.ordered.filter(({ kind, name }) => kind !== "signal" && kind !== "undo" && !`/${name}`.includes("/!send:")));
  run.checkpoint = undefined;
  guard(run);
  run.codeSince = run.seq;
  run.restarted = true;
}

export const newStateError = "the key's state has changed, and the run has had an effect; force finishes it with its earlier state";

/**
 * Returns whether the task or a descendant has an effect that stands, or has sent or submitted something.
 * `unnamed` omits the sends and effects that a restarted run recognizes by their step names.
 */
function hasHadEffect(task: MemoryTask, unnamed = false): boolean {
  const stands = (step: Step): boolean => {
    const child = task.childOf(step);
    const isNamed = !child || (child.isEffect && !/\/\d+(\/|$)/.test(step.name));
    if (unnamed && isNamed) return false;
    if (!child) return step.state === "done" && isSend(step.name);
    if (child.undone) return false;
    return child.isEffect ? child.state === "completed" && !step.undone : !child.finished || hasHadEffect(child);
  };
  return [...task.requests.keys()].some((record) => !record.startsWith("!")) || task.ordered.some(stands);
}

/** Decides what a keyed run's retry does if its key has another state. Throws if that needs a choice now. */
export function chooseOnNewState(run: MemoryTask, choice: RetryChoice): void {
  const error = run.outcome.error ?? "";
  const mayRepeat = run.guarded && error.startsWith(repeatError);
  if (mayRepeat && !choice.force) throw refusal("retry_needs_choice", error.replace("retry_needs_choice: ", ""));
  if (mayRepeat) run.guarded = false;
  if (!hasHadEffect(run, true)) run.onNewState = mayRepeat ? "repeat" : "restart";
  else if (choice.force) run.onNewState = "ignore";
  else if (run.keyed?.hasNewState(run)) throw refusal("retry_needs_choice", newStateError);
  else run.onNewState = "refuse";
}

/** Returns false if other steps ran after the uncaught failures. */
export function canRepeat(task: MemoryTask): boolean {
  return task.uncaught.length === 0 || plan(task).later.length === 0;
}

/** Deletes the uncaught failures for the next attempt, which resumes the children among them. */
export function repeatUncaught(task: MemoryTask): void {
  if (task.uncaught.length === 0) return;
  const { failures, published } = plan(task);
  const repeated = failures.filter((step) => step.retryable);
  for (const child of repeated.flatMap((step) => task.childOf(step) ?? [])) {
    child.resumes = true;
    child.resumed = true;
  }
  drop(task, [...repeated, ...published]);
}

/** Throws if the retry needs a choice, because of the task or a failed child. */
export function checkRetry(task: MemoryTask, choice: RetryChoice): void {
  if (task.undoing && task.undoing.state !== "completed") throw refusal("not_supported", "the test runner cannot retry a rollback that has failed");
  if (choice.fromStep && task.within(choice.fromStep).length === 0) throw new RangeError(`the task has no step "${choice.fromStep}"`);
  if (choice.fromStep || choice.force || task.isEffect) return;
  const { failures, later } = plan(task);
  const names = later.filter((step) => !step.undone).map((step) => step.name);
  if (names.length > 0) throw refusal("retry_needs_choice", `${names.join(", ")} ran after the failure of "${failures[0].name}"; pass fromStep or force`);
  for (const child of failures.flatMap((step) => task.childOf(step) ?? [])) checkRetry(child, choice);
}

/** Makes a finished task ready. It runs again from its failure, its first undone step or the given step, whichever is first. */
export function retry(task: MemoryTask, fromStep?: string, force = true): void {
  const { failures, later, published } = plan(task);
  const all = task.ordered;
  const undone = all.filter((step) => step.undone);
  const starts = [...undone.filter((step) => step.kind !== "undo" || step.task_id), ...(fromStep ? task.within(fromStep) : [])];
  const rewound = starts.length > 0 ? all.slice(all.findIndex((step) => starts.includes(step))) : [];
  const cancelled = all.filter((step) => task.childOf(step)?.released);
  const handled = task.uncaught.length === 0 && later.length > 0 && !task.isEffect;
  const repeated = new Set([...(handled ? [] : [...failures, ...later, ...published]), ...undone, ...rewound, ...cancelled]);
  renewCallbacks(task, repeated, !fromStep, force);
  const dropped = [...repeated];
  for (const step of dropped) {
    const child = task.childOf(step);
    if (child?.finished) child.resumes = child.state !== "completed" || step.undone === true;
    if (child?.finished) child.resumed = task.resumed && step.outage === true;
    task.mark(step.name, { undone: undefined });
  }
  drop(task, dropped);
  if (undone.length > 0) {
    task.round++;
    task.codeSince = task.seq;
  }
  const from = Math.min(...(fromStep ? starts : []).map((step) => task.began(step)));
  for (const [record, seq] of task.requests) if (seq > from) task.requests.delete(record);
  task.attempts++;
  if (!task.resumed) Object.assign(task, { deadline: Infinity, outageInStep: false, resumesChild: false });
  Object.assign(task, { state: "ready", outcome: {}, failures: 0, outages: 0, inOutage: task.resumed, readyAt: 0, resumes: false, released: false, undoing: undefined });
}
