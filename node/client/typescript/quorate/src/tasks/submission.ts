// One task to submit. A full shard offers a spare for a generated key, which is safe until an attempt may have stored the task.

import { type Problem, QuorateError } from "../core/errors.js";
import type { TaskStatus } from "../core/types.js";
import type { Cluster } from "../transport/cluster.js";
import { isUnsuccessful } from "./requests.js";

export const maxStateReads = 16; // at once
export const maxSpareKeys = 64; // one for each shard that a cluster can have

export interface Submission {
  key: string;
  json: string;
  /** How often the key may still be replaced. */
  spares?: number;
  /** An attempt may have stored the task. */
  inDoubt?: boolean;
  /** Identifies its content, if a handler records it; see Requests. */
  digest?: string;
  /** The digest without its customer. Such a record also matches, so that a deploy which adds the customer repeats no submission. */
  plainDigest?: string;
  /** The recorded task that it replaces. */
  replaces?: string;
  /** The task's ID, or why it has none. */
  result?: string | Error;
}

/** Handles a failed attempt, whose problem may be unknown. Returns whether it replaced the key. */
export function revise(submission: Submission, problem: Problem | undefined): boolean {
  if (!problem || problem.retry === "same_key") {
    submission.spares = 0;
    submission.inDoubt = true;
  }
  const spare = problem?.spare_key;
  if (!spare || !submission.spares) return false;
  submission.spares--;
  submission.json = submission.json.replace(JSON.stringify(submission.key), () => JSON.stringify(spare));
  submission.key = spare;
  return true;
}

/** Clears the result of each recorded submission whose task has ended without completing. */
export async function clearUnsuccessful(cluster: Cluster, recorded: readonly Submission[]): Promise<void> {
  const queue = recorded.values();
  await Promise.all(recorded.slice(0, maxStateReads).map(async () => {
    for (const submission of queue) {
      const task = await cluster.call<TaskStatus>("GET", `/v1/tasks/${submission.result}`).catch((e: unknown) => {
        if (!(e instanceof QuorateError) || e.retry !== "no") throw e;
      });
      if (!isUnsuccessful(task?.state)) continue;
      submission.replaces = submission.result as string;
      submission.result = undefined;
    }
  }));
}

/** Sends a submission in a request of its own, with retries. */
export function submitAlone(cluster: Cluster, submission: Submission): Promise<{ task_id: string }> {
  return cluster.retry({ inDoubt: submission.inDoubt }, async (node) => {
    for (;;) {
      try {
        return await cluster.send<{ task_id: string }>(node, "POST", "/v1/tasks", { raw: submission.json });
      } catch (e) {
        if (!(e instanceof QuorateError) || !revise(submission, e.problem)) throw e;
      }
    }
  });
}
