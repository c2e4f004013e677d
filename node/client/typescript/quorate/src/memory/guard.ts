// The test runner's guard of a keyed run that has restarted with a new state. As on a cluster, the run fails instead of
// making a call that may repeat an effect or a send that it has yet to reach again.

import { isDeepStrictEqual } from "node:util";
import type { MemoryTask, Spec } from "./cluster.js";

interface Request {
  readonly name: string;
  readonly task?: Spec;
  readonly undo?: boolean;
}

export const repeatError = "retry_needs_choice: the run restarted with a new state";

/** An unreached child inside a send, which the SDK reports when it replays that send. */
const sendMarker = "/!sent";

export const isSend = (name: string): boolean => /(^|\/)!send:[^/]*$/.test(name);

export function guard(run: MemoryTask): void {
  run.guarded = run.onNewState !== "repeat";
  for (const { name, state } of run.ordered) {
    if (state === "done" && isSend(name)) run.change(name + sendMarker, { kind: "child", state: "done", unreached: true });
  }
}

/** Returns whether a request means an earlier child, or another child of a capability without effects. */
function isCallOf(child: MemoryTask, { name, task }: Request): boolean {
  if (!task || child.capability !== `${task.action}:${task.target}`) return false;
  const hasSameKey = child.spec.idempotency_key === task.idempotency_key;
  const isSame = hasSameKey && (Boolean(task.idempotency_key) || isDeepStrictEqual(child.spec.input, task.input));
  return isSame || !child.isEffect || child.owner?.step === name;
}

/** Returns the run's error if one of the requests may repeat an earlier step. */
export function findRepeat(run: MemoryTask, tasks: MemoryTask[], requests: readonly Request[]): string | undefined {
  const children = tasks.filter((task) => task.owner?.task === run);
  const reached = new Set(run.ordered.filter((step) => !step.unreached).map((step) => step.task_id));
  const standing = children.filter((child) => child.isEffect && child.state === "completed" && !child.undone);
  const pending = standing.filter((child) => !reached.has(child.id) && !requests.some((request) => isCallOf(child, request)));
  const effect = pending[0]?.owner?.step;
  const send = run.ordered.find((step) => step.unreached && step.name.endsWith(sendMarker))?.name.slice(0, -sendMarker.length);
  for (const request of requests) {
    const name = request.name.replace(/\/id$/, "");
    const sends = name !== request.name && isSend(name) && !run.steps.has(request.name);
    const calls = request.task && !request.undo && !children.some((child) => isCallOf(child, request));
    const earlier = sends ? send ?? effect : calls && effect;
    if (earlier) {
      return `${repeatError}, and its new step "${name}" may repeat its earlier step "${earlier}", which has taken effect; ` +
        "force makes the new call as well, so a payment is made again";
    }
  }
  return undefined;
}
