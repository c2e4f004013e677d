// Submitting tasks and waiting for them.

import { randomUUID } from "node:crypto";
import { current } from "./attempt.js";
import { type Cluster, longPollMs } from "./cluster.js";
import { OutcomeUnknownError, QuorateError, TaskFailedError, UnavailableError, WaitTimeoutError } from "./errors.js";
import { milliseconds, requireKnown, specFields, submitOptionNames, taskOptionNames, toJSON } from "./options.js";
import { after, Scope } from "./timers.js";
import type { Duration, Handle, SubmitOptions, Task, TaskOptions, TaskStatus } from "./types.js";

const lastReadMs = 1000; // past a wait's timeout, for the response that gives the task's state

export function splitCapability(capability: string): [action: string, target: string] {
  const parts = /^([^:]+):(.+)$/.exec(capability);
  if (!parts) throw new TypeError(`capability "${capability}" is not ACTION:TARGET`);
  return [parts[1], parts[2]];
}

export function declare<In, Out>(cluster: Cluster, fleet: string | undefined, capability: string, defaults: TaskOptions, terms: object): Task<In, Out> {
  const [action, target] = splitCapability(capability);
  requireKnown(defaults, taskOptionNames);
  specFields(defaults); // rejects a bad duration at the declaration
  async function submit(input?: In, options: SubmitOptions = {}): Promise<Handle<Out>> {
    if (action === "*" || target === "*") throw new TypeError(`cannot submit to the wildcard ${capability}; use app.remote with a full capability`);
    requireKnown(options, submitOptionNames);
    const key = options.key ?? `auto-${randomUUID()}`;
    const body = {
      action, target, ...terms, ...specFields({ ...defaults, ...options }), idempotency_key: key,
      fleet_id: fleet ?? current.getStore()?.lease.fleet_id, input: input === undefined ? undefined : toJSON(input),
    };
    try {
      return handleOf(cluster, (await cluster.call<TaskStatus>("POST", "/v1/tasks", { body })).task_id);
    } catch (e) {
      if (e instanceof UnavailableError) e.key = key;
      throw e;
    }
  }
  return { capability, submit, handle: (id) => handleOf(cluster, id) } as Task<In, Out>;
}

export function handleOf<Out>(cluster: Cluster, id: string): Handle<Out> {
  if (!id) throw new TypeError("the task ID is empty");
  const path = `/v1/tasks/${encodeURIComponent(id)}`;
  const status = (): Promise<TaskStatus> => cluster.call("GET", path);
  return {
    id,
    status,
    async result(options = {}) {
      requireKnown(options, ["timeout", "signal"]);
      const task = await wait(cluster, path, options.timeout, options.signal);
      if (task?.state === "completed") {
        if (task.evicted) throw new Error(`task ${id} has completed, but retention has deleted its result`);
        return (task.result ?? null) as Out;
      }
      if (task?.completed_at) throw new TaskFailedError(id, task.state, task.error ?? "");
      if (task?.state === "unknown") throw new OutcomeUnknownError(`the effect of task ${id} may have happened; a verifier or a person must resolve it`);
      throw new WaitTimeoutError(`task ${id} ${task ? `is still ${task.state}` : "could not be read in time"}; see \`quorate task why ${id}\``);
    },
    async cancel(reason = "") {
      try {
        return (await cluster.call<TaskStatus>("POST", `${path}/cancel`, { body: { reason } })).state;
      } catch (e) {
        if (e instanceof QuorateError && e.status === 409) return (await status()).state; // it has already ended
        throw e;
      }
    },
    async logs() {
      return (await cluster.call<{ attempts: { text: string }[] }>("GET", `${path}/logs`)).attempts.map((a) => a.text).join("");
    },
  };
}

/** Returns the last state that was read. In a handler, it frees the slot, which the awaited task may need. */
async function wait(cluster: Cluster, path: string, timeout: Duration | undefined, signal?: AbortSignal): Promise<TaskStatus | undefined> {
  const limitMs = timeout === undefined ? Infinity : milliseconds(timeout);
  const until = performance.now() + limitMs;
  const store = current.getStore();
  const attempt = store?.ended.signal.aborted ? undefined : store; // a background job can outlive the handler that started it
  const scope = new Scope(signal, attempt?.stopping.signal);
  const expired = Symbol();
  const cancel = after(limitMs + lastReadMs, () => scope.abort(expired));
  let task: TaskStatus | undefined;
  if (attempt) attempt.waits++;
  attempt?.slotsChanged();
  try {
    do {
      const waitMs = Math.ceil(Math.min(Math.max(until - performance.now(), 0), longPollMs));
      task = await cluster.call<TaskStatus>("GET", `${path}?wait=${waitMs}ms`, { waitMs, patienceMs: Infinity, signal: scope.signal });
    } while (!task.completed_at && performance.now() < until);
  } catch (e) {
    if (attempt?.reason()) attempt.watching = true;
    if (e !== expired) throw e;
  } finally {
    if (attempt) attempt.waits--;
    cancel();
    scope.close();
  }
  return task;
}
