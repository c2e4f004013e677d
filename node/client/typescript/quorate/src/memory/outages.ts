// The test runner's copy of the cluster's rules for outages: how long a task is retried, and when its parent takes over.

import type { MemoryTask, Spec } from "./cluster.js";
import { nextUndo } from "./undo.js";

export const defaultRetries = 3;
const verifierRetries = 10;
const undoRetries = 20;
export const maxBackoffSeconds = 60;
const outageRetries = 35; // 30 minutes

export const outageDelaySeconds = (earlierRetries: number): number => Math.min(2 ** earlierRetries, maxBackoffSeconds);

export function hasDefaultPolicy({ spec }: MemoryTask): boolean {
  return Object.values(spec.retry_policy ?? {}).every((value) => value === undefined);
}

/** Returns the number of retries that a task without its own gets for an error that is no outage. */
export function standardRetries(task: MemoryTask): number {
  if (task.undoStep) return undoRetries;
  return task.verifies ? verifierRetries : defaultRetries;
}

/** Returns the number of retries that a task with the default policy gets in an outage. */
export function outageLimit(task: MemoryTask, holdsLock: boolean): number {
  const { owner } = task;
  if (!owner || owner.detached) return outageRetries;
  const waitRetries = retriesCovering(owner.outageWaitSeconds ?? 0);
  if (nextUndo(task) || holdsLock) return Math.max(retriesForChild(owner.task), waitRetries); // its parent could not resume it
  if (task.resumed) return 0;
  return repeatedKinds(task).has("child") ? waitRetries : Math.max(defaultRetries, waitRetries);
}

/** Returns the kinds of the uncaught failures that the next attempt runs again, and of those inside them. */
export function repeatedKinds(task: MemoryTask): Set<string> {
  const steps = task.uncaught.flatMap((name) => task.within(name));
  return new Set(steps.filter((step) => step.retryable && !step.unreached).map((step) => step.kind));
}

/** Returns whether a call resumes a child after an outage, whatever its input is. */
export function isResumedCall(child: MemoryTask, name: string, spec: Spec): boolean {
  const isPositional = /[/~]\d+(\/|$)/.test(name);
  const isSame = (["action", "target", "idempotency_key"] as const).every((part) => child.spec[part] === spec[part]);
  return child.resumed && isSame && !(child.isEffect || isPositional);
}

function retriesForChild(task: MemoryTask): number {
  if (!hasDefaultPolicy(task)) return Math.max(task.spec.retry_policy?.max_retries ?? 0, defaultRetries);
  return task.owner && !task.owner.detached ? retriesForChild(task.owner.task) : outageRetries;
}

function retriesCovering(seconds: number): number {
  let retries = 0;
  for (let waited = 0; waited < seconds; retries++) waited += outageDelaySeconds(retries);
  return retries;
}

/** A new step resets the retries of its task, and of the ancestors that have resumed it. */
export function noteProgress(task: MemoryTask): void {
  const { resumed, owner } = task;
  task.failures = 0;
  task.outages = 0;
  task.inOutage = false;
  task.outageInStep = false;
  task.resumesChild = false;
  task.resumed = false;
  if (resumed && owner) noteProgress(owner.task);
}
