// A submitted task: waiting for it, reading it and sending to it.

import { randomUUID } from "node:crypto";
import { callerRequests, current } from "../core/current.js";
import { decode } from "../core/decode.js";
import { uncaughtMark } from "../core/error-text.js";
import { OutcomeUnknownError, QuorateError, TaskFailedError, UnavailableError, WaitTimeoutError } from "../core/errors.js";
import { requireKnown, seconds, toJSON } from "../core/options.js";
import type { TaskFilter } from "../core/query-types.js";
import type { Step } from "../core/step-types.js";
import type { Signal } from "../core/timers.js";
import type { Handle, TaskStatus } from "../core/types.js";
import type { StepPage } from "../steps/journal.js";
import type { Cluster } from "../transport/cluster.js";
import { events } from "./events.js";
import { longPoll } from "./long-poll.js";
import { Query } from "./query.js";
import { publishedValues } from "./values.js";

const taskId = /^t[0-9a-v]{26}$/;
const pathOf = (id: string): string => `/v1/tasks/${encodeURIComponent(id)}`;

interface SignalBody {
  name: string;
  value: unknown;
  key: string;
  by?: string;
}

/** A task that may have replaced a recorded one. */
interface Replacement {
  path(): Promise<string>;
  /** Takes a signal that an earlier run has sent. */
  skip(body: SignalBody): Promise<void>;
}

/** Returns the handle of the task with this ID or, among those that the filter selects, this idempotency key. A key is looked up at the first use. */
export function namedHandle<Out>(cluster: Cluster, name: string, filter: TaskFilter): Handle<Out> {
  const direct = handleOf<Out>(cluster, name);
  if (taskId.test(name) || current.getStore()?.attempt.cluster.inMemory) return direct; // the test runner accepts a key in a path
  let found: Handle<Out> | undefined;
  const find = async (): Promise<Handle<Out>> => {
    const id = found?.id ?? await idOfKey(cluster, name, filter);
    if (id) found ??= handleOf(cluster, id);
    return found ?? direct; // the cluster then rejects it as an ID
  };
  return lazyHandle(direct, find, () => found?.id ?? name);
}

/** Returns the handle of an earlier run's submission. If retention has deleted the task's result, the first request submits it again. */
export function replayedHandle<Out>(cluster: Cluster, recordedId: string, submit: () => Promise<string>): Handle<Out> {
  let id = recordedId;
  let isChecked = false;
  let latest: Promise<unknown> = Promise.resolve();
  const unsent: SignalBody[] = []; // the replayed signals, which only the recorded task has received
  const update = async (): Promise<Handle<Out>> => {
    if (!isChecked && await isEvicted(cluster, id)) id = await submit();
    isChecked = true;
    for (; id !== recordedId && unsent.length > 0; unsent.shift()) await cluster.call("POST", `${pathOf(id)}/signals`, { body: unsent[0] });
    return handleOf(cluster, id);
  };
  const find = (): Promise<Handle<Out>> => (latest = latest.then(update, update));
  const skip = async (body: SignalBody): Promise<void> => {
    unsent.push(body);
    if (id !== recordedId) await find();
  };
  const handle = lazyHandle(handleOf<Out>(cluster, id), find, () => id);
  handle.signal = (name, value, options = {}) => send(cluster, pathOf(recordedId), name, value, options, { skip, path: async () => pathOf((await find()).id) });
  return handle;
}

async function isEvicted(cluster: Cluster, id: string): Promise<boolean> {
  try {
    const { evicted, state } = await cluster.call<TaskStatus>("GET", pathOf(id));
    return evicted === true && state === "completed";
  } catch (e) {
    if (!(e instanceof QuorateError) || e.retry !== "no") throw e;
    return e.code === "task_not_found";
  }
}

/** Returns a handle with the methods of `model`, which each call `find` first. */
function lazyHandle<Out>(model: Handle<Out>, find: () => Promise<Handle<Out>>, id: () => string): Handle<Out> {
  const methods = Object.keys(model).map((method) => [method, async (...args: unknown[]) => Reflect.get(await find(), method)(...args)]);
  return {
    ...Object.fromEntries(methods) as Handle<Out>,
    get id() {
      return id();
    },
    async *stream(options) {
      yield* (await find()).stream(options);
    },
  };
}

async function idOfKey(cluster: Cluster, key: string, filter: TaskFilter): Promise<string | undefined> {
  const ids: string[] = [];
  try {
    for await (const task of new Query(cluster, undefined, { ...filter, key }).list({})) {
      if (ids.push(task.task_id) > 1) throw new RangeError(`several tasks have the key ${JSON.stringify(key)}, such as ${ids.join(" and ")}; pass an ID, or set the app's fleet`);
    }
  } catch (e) {
    if (!(e instanceof QuorateError) || e.status !== 400) throw e; // an older node has no such filter
  }
  return ids[0];
}

export function handleOf<Out>(cluster: Cluster, id: string): Handle<Out> {
  if (!id) throw new TypeError("the task ID is empty");
  const path = pathOf(id);
  const observed = <T extends TaskStatus | undefined>(task: T): T => {
    current.getStore()?.attempt.journal?.requests?.observe(id, task?.state);
    return task;
  };
  const status = async (): Promise<TaskStatus> => observed(await cluster.call<TaskStatus>("GET", path));
  const { get, wait } = publishedValues(cluster, `${path}/values?`, `task ${id}`);
  return {
    id,
    get,
    wait,
    status,
    async result(options = {}) {
      let reported: string | undefined;
      const isFinished = ({ completed_at: end, state, error }: TaskStatus): boolean => {
        const isRetried = !end && ["submitted", "ready", "assigned", "running"].includes(state);
        if (isRetried && error && error !== reported) cluster.warn(`task ${id} is being retried after: ${error}`);
        reported = error ?? reported;
        return Boolean(end);
      };
      return resultOf(cluster, id, observed(await longPoll<TaskStatus>(cluster, () => `${path}?`, isFinished, options)));
    },
    async cancel(reason = "") {
      callerRequests()?.noteCancelled(id);
      try {
        return observed(await cluster.call<TaskStatus>("POST", `${path}/cancel`, { body: { reason } })).state;
      } catch (e) {
        if (e instanceof QuorateError && e.status === 409) return (await status()).state; // it has already ended
        throw e;
      }
    },
    async logs() {
      return (await cluster.call<{ attempts: { text: string }[] }>("GET", `${path}/logs`)).attempts.map((a) => a.text.split(uncaughtMark)[0]).join("");
    },
    stream(options = {}) {
      requireKnown(options, ["after", "signal"]);
      return events(cluster, path, options.after ?? "", options.signal);
    },
    signal: (name, value, options = {}) => send(cluster, path, name, value, options),
    async answer(name, value, options = {}) {
      // The route would queue an early answer as a signal, which no question ever reads.
      const asked = (await allSteps(cluster, path)).some((step) => step.name === name && step.kind === "question");
      if (!asked && !(await status()).completed_at) throw new RangeError(`task ${id} has not asked "${name}"; wait for its question event, or see handle.steps()`);
      await send(cluster, path, name, value, options);
    },
    async retry(fromStep, options = {}) {
      requireKnown(options, ["force"]);
      await cluster.call("POST", `${path}/retry`, { body: { from_step: fromStep, force: options.force || undefined }, key: randomUUID() });
    },
    async fork(fromStep, options = {}) {
      requireKnown(options, ["key", "force"]);
      const body = { from_step: fromStep, force: options.force || undefined, key: options.key || `auto-${randomUUID()}` };
      const creator = current.getStore()?.attempt.lease.task_id;
      return handleOf(cluster, (await cluster.call<TaskStatus>("POST", `${path}/fork`, { body, creator })).task_id);
    },
    async ticket(options = {}) {
      requireKnown(options, ["scope", "origin", "ttl"]);
      const { scope, origin, ttl } = options;
      if ("scope" in options && scope !== "progress") throw new RangeError(`${JSON.stringify(scope)} is not a ticket scope; use scope: "progress"`);
      const body = { scope, origin, ttl_seconds: seconds(ttl) };
      const ticket = await cluster.call<Awaited<ReturnType<Handle<Out>["ticket"]>>>("POST", `${path}/tickets`, { body });
      if (ticket.scope !== scope) throw new Error(`the node ignored the ticket's scope "${scope}"; upgrade the cluster`);
      return ticket;
    },
    steps: () => allSteps(cluster, path),
    file: (name) => cluster.call("GET", filePath(path, name), { bytes: true, waitMs: transferMs }),
  };
}

/** Returns the result of a task as it was last read, or throws why it has none. */
export function resultOf<Out>(cluster: Cluster, id: string, task: TaskStatus | undefined): Out {
  if (task?.state === "completed") {
    if (task.evicted) throw new Error(`task ${id} has completed, but retention has deleted its result`);
    if (task.erased) throw new Error(`task ${id} has completed, but its result was erased`);
    return (decode(task, "result", cluster.strict) ?? null) as Out;
  }
  if (task?.completed_at) throw new TaskFailedError(id, task.state, task.error ?? "");
  if (task?.state === "unknown") throw new OutcomeUnknownError(`the effect of task ${id} may have happened; a verifier or a person must resolve it`);
  throw new WaitTimeoutError(`task ${id} ${task ? `is still ${task.state}` : "could not be read in time"}; see \`quorate task why ${id}\`${task?.error ? `; its last error was: ${task.error}` : ""}`);
}

async function allSteps(cluster: Cluster, path: string): Promise<Step[]> {
  const steps = new Map<string, Step>();
  for (let next = 0, more = true; more;) {
    const page = await readSteps(cluster, path, next);
    for (const step of page.steps ?? []) {
      steps.delete(step.name); // it finished between two pages
      steps.set(step.name, step);
    }
    [next, more] = [page.next, page.more === true];
  }
  return [...steps.values()];
}

/** The generated key makes a retry safe. */
async function send(cluster: Cluster, path: string, name: string, value: unknown, options: { key?: string; by?: string }, replacement?: Replacement): Promise<void> {
  requireKnown(options, ["key", "by"]);
  if (options.key === "") throw new TypeError("the key is empty, which would not prevent a duplicate; pass a non-empty key or omit it");
  const key = options.key ?? `auto-${randomUUID()}`;
  const body = { name, value: toJSON(value), key, by: options.by };
  const post = async (): Promise<string> => {
    await cluster.call("POST", `${replacement ? await replacement.path() : path}/signals`, { body });
    return key;
  };
  const requests = options.key === undefined ? callerRequests() : undefined;
  try {
    const sent = await (requests?.once(requests.digestOf(path, name, body.value), post) ?? post());
    if (sent !== key) await replacement?.skip(body);
  } catch (e) {
    if (e instanceof UnavailableError) e.key = key;
    throw e;
  }
}

export function readSteps(cluster: Cluster, path: string, after: number, o: { waitMs?: number; patienceMs?: number; signal?: Signal } = {}): Promise<StepPage> {
  const query = [after && `after=${after}`, o.waitMs && `wait=${o.waitMs}ms`].filter(Boolean).join("&");
  return cluster.call("GET", `${path}/steps${query && "?"}${query}`, o);
}

export const transferMs = 10 * 60_000; // for one file; 64 MiB at 1 Mbit/s

export function filePath(taskPath: string, name: string): string {
  return `${taskPath}/files/${encodeURIComponent(name)}`;
}
