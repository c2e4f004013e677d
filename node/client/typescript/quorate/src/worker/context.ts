import { randomUUID } from "node:crypto";
import { format } from "node:util";
import { frameOf } from "../core/current.js";
import { describe } from "../core/error-text.js";
import { PermanentError, QuorateError, UnavailableError } from "../core/errors.js";
import { milliseconds, requireKnown, seconds, toJSON } from "../core/options.js";
import type { Steps } from "../core/step-types.js";
import { Scope } from "../core/timers.js";
import type { Context, Duration, HandoffOptions, Reservation, Resource } from "../core/types.js";
import { proxyOf } from "../proxy/fetch.js";
import { throwIfSuspended } from "../proxy/tool-waits.js";
import { callback } from "../steps/callbacks.js";
import { Checkpoints } from "../steps/checkpoints.js";
import type { Frame } from "../steps/frame.js";
import { Locks } from "../steps/locks.js";
import { ask, call as callTask, continueWith, first, mapTask, publish, signal as waitForSignal, signals, sleep, start, undo } from "../steps/operations.js";
import { file, mapFunction, step, stream } from "../steps/steps.js";
import { type Attempt, reasons } from "../tasks/attempt.js";
import { Declaration } from "../tasks/task.js";
import { longPollMs } from "../transport/cluster.js";
import { defer } from "./cleanup.js";

const receiverMs = 10_000; // how long an offer waits for a receiver to exist
const handoffLayer = 4; // its retryable errors mean that there is no receiver

interface HandoffState {
  handoff_id: string;
  state: string;
}

const stateKey = Symbol("state");

interface WithState {
  [stateKey]: () => { root: Frame; checkpoints: Checkpoints }; // a function, which a deep freeze or a deep proxy does not enter
}

/** They are own properties, so that a program can spread the context. All contexts share the functions,
 * because V8 turns an object with getters of its own into a slow dictionary. */
const getters = Object.entries({
  checkpoint(this: WithState) {
    const { root, checkpoints } = this[stateKey]();
    return checkpoints.readShared(frameOf(root));
  },
  stepCheckpoint(this: WithState) {
    const { root, checkpoints } = this[stateKey]();
    return checkpoints.readOwn(frameOf(root));
  },
  abortSignal(this: WithState) { return watch(this[stateKey]().root); },
  stepCount(this: WithState) { return this[stateKey]().root.stepCount; },
}).map(([name, get]) => ({ name, descriptor: { get, enumerable: true, configurable: true } }));

/** Each operation belongs to the step whose function calls it, if any. No method uses `this`, so each can be destructured. */
export function contextOf(root: Frame): Context {
  const { attempt } = root;
  const { lease } = attempt;
  const checkpoints = new Checkpoints(attempt, (state, version) => call(attempt, "POST", `${attempt.path}/checkpoint`, { ...attempt.claim, state, version }));
  const state = { root, checkpoints };
  const round = attempt.journal?.round ?? 1;
  const key = (lease.idempotency_key ?? lease.task_id) + (round > 1 ? `~${round}` : "");
  const context: Omit<Context, "checkpoint" | "stepCheckpoint" | "abortSignal" | "stepCount"> = {
    step: (name, run, options) => step(frameOf(root), name, run, options),
    map: ((name: string, each: unknown, items: Iterable<unknown>, options?: object) => (each instanceof Declaration
      ? mapTask(frameOf(root), name, each, items, options)
      : mapFunction(frameOf(root), name, each as () => unknown, items, options))) as Steps["map"],
    call: (name, task, ...[input, options]) => callTask(frameOf(root), name, task, input, options),
    start: (name, task, ...[input, options]) => start(frameOf(root), name, task, input, options),
    undo: (name, task, ...[input]) => undo(frameOf(root), name, task, input),
    sleep: (name, time) => sleep(frameOf(root), name, time),
    signal: (name, options) => waitForSignal(frameOf(root), name, options),
    signals: (name, options) => signals(frameOf(root), name, options),
    callback: (name, run, options) => callback(frameOf(root), name, run, options),
    publish: (values) => publish(frameOf(root), values),
    ask: (name, text, options) => ask(frameOf(root), name, text, options),
    first: ((name, waits) => first(frameOf(root), name, waits)) as Steps["first"],
    stream: (name, run, options) => stream(frameOf(root), name, run, options),
    file: (name, content, options) => file(frameOf(root), name, content, options),
    id: lease.task_id, agentId: attempt.claim.agent_id, capability: `${lease.action}:${lease.target}`,
    attempt: lease.attempt, epoch: lease.epoch, key, runKey: attempt.journal?.runKey ?? "", context: lease.context,
    revision: attempt.revision,
    fleet: lease.fleet_id ?? "", session: lease.session_id ?? "", customer: lease.customer ?? "", parent: lease.parent_task_id ?? "",
    affinity: lease.affinity ?? "", traceparent: lease.traceparent ?? "", pitfalls: lease.pitfalls ?? [],
    handoff: lease.handoff && { writtenBy: lease.handoff.written_by, context: lease.handoff.context ?? {} },
    check() {
      if (attempt.reasonAfterSuspend()) watch(root).throwIfAborted();
      frameOf(root).expiry?.throwIfAborted();
      throwIfSuspended(frameOf(root));
    },
    continueWith: (input) => continueWith(frameOf(root), input),
    proxy: (credential) => proxyOf(root, credential),
    log(...values) {
      if (!attempt.journal || !frameOf(root).names.replaying) attempt.log.write(`${format(...values)}\n`);
    },
    async save(value) {
      frameOf(root).expiry?.throwIfAborted();
      await (refusal(frameOf(root)) ?? checkpoints.saveShared(frameOf(root), toJSON(value)));
    },
    async saveStepCheckpoint(value) {
      frameOf(root).expiry?.throwIfAborted();
      await (refusal(frameOf(root)) ?? checkpoints.saveOwn(frameOf(root), toJSON(value)));
    },
    defer: (cleanup) => defer(attempt, cleanup),
    reserve: (resource, use) => refusal(frameOf(root)) ?? reserve(frameOf(root), resource, use),
    handOff: (notes = {}, options = {}) => refusal(frameOf(root)) ?? handOff(attempt, notes, options),
  };
  Object.defineProperty(context, stateKey, { value: () => state, configurable: true });
  for (const { name, descriptor } of getters) Object.defineProperty(context, name, descriptor);
  return context as Context;
}

/** Takes the place of an operation by code that has caught a tool's wait. A checkpoint, for example, would skip the refused call. */
function refusal(frame: Frame): Promise<never> | undefined {
  return frame.attempt.journal?.parked.isStopped(frame) ? frame.journal.parked.refuseAgain(frame, false) : undefined;
}

/** Returns the stop signal, and records that the handler has it. */
function watch(root: Frame): AbortSignal {
  const { attempt } = root;
  attempt.watching = true;
  attempt.signalRead = true;
  attempt.reasonAfterSuspend();
  const frame = frameOf(root).expiry ? frameOf(root) : root;
  return (frame.abortSignal ??= abortSignalOf(frame));
}

/** The signal is accurate even directly after synchronous code, during which no timer fires. */
function abortSignalOf({ attempt, expiry }: Frame): AbortSignal {
  const { signal } = expiry ? new Scope(attempt.stopping, expiry) : attempt.stopping;
  const aborted = (): boolean => {
    attempt.reasonAfterSuspend();
    return Reflect.get(AbortSignal.prototype, "aborted", signal);
  };
  return Object.defineProperties(signal, {
    aborted: { get: aborted },
    throwIfAborted: { value: () => { if (aborted()) throw signal.reason; } },
  });
}

/** Sends a request for the handler, until it is decided or the handler must stop. */
async function call<T>(attempt: Attempt, method: string, path: string, body?: unknown, waitMs = 0, patienceMs = Infinity): Promise<T> {
  try {
    return await attempt.cluster.call<T>(method, path, { body, waitMs, patienceMs, signal: attempt.stopping });
  } catch (e) {
    if (e instanceof QuorateError && e.code === "stale_lease") attempt.stop(`the lease was lost: ${e.message}`);
    if (attempt.reason()) attempt.watching = true;
    throw e;
  }
}

/** Returns what `read` returns. Its error is permanent, because another attempt would pass the same argument. */
function checked<T>(method: string, read: () => T): T {
  try {
    return read();
  } catch (e) {
    throw new PermanentError(`t.${method}: ${e instanceof Error ? e.message : describe(e)}`, { cause: e });
  }
}

async function reserve<T>(frame: Frame, resource: Resource, use: (held: Reservation) => T | PromiseLike<T>): Promise<T> {
  const request: { name?: string; paths?: readonly string[]; shared?: boolean; timeout?: Duration } =
    typeof resource === "string" ? { name: resource } : resource;
  checked("reserve", () => requireKnown(request, ["name", "repository", "paths", "shared", "timeout"]));
  const { shared, timeout, ...what } = request;
  const timeoutMs = timeout === undefined ? Infinity : checked("reserve", () => milliseconds(timeout));
  const { attempt } = frame;
  attempt.locks ??= new Locks(attempt, (method, path, body, waitMs) => call(attempt, method, path, body, waitMs));
  return attempt.locks.hold(frame, { ...what, mode: shared ? "shared" : "exclusive" }, timeoutMs, use);
}

async function offer(attempt: Attempt, patienceMs: number, body: object): Promise<HandoffState> {
  for (;;) {
    try {
      return await call(attempt, "POST", "/v1/handoff", body, 0, patienceMs);
    } catch (e) {
      if (!(e instanceof UnavailableError)) throw e;
      if (e.layer === handoffLayer) return { handoff_id: "", state: "refused" };
    }
  }
}

async function handOff(attempt: Attempt, context: unknown, o: HandoffOptions): Promise<boolean> {
  if (attempt.isEffect) {
    throw new PermanentError("an exactly_once task cannot be handed off, because the receiver would repeat its effect; hand off the task that calls it");
  }
  const [patienceMs, notes] = checked("handOff", () => {
    requireKnown(o, ["agent", "person", "capability", "timeout"]);
    return [Math.min(milliseconds(o.timeout ?? receiverMs), receiverMs), toJSON(context)] as const;
  });
  attempt.offering = true;
  try {
    let state = await offer(attempt, patienceMs, {
      ...attempt.claim, task_id: attempt.lease.task_id, key: randomUUID(), context: notes,
      to_agent: o.agent, to_person: o.person, to_capability: o.capability, answer_within_seconds: seconds(o.timeout),
    });
    while (state.state === "offered" || state.state === "queued") {
      state = await call(attempt, "GET", `/v1/handoff/${state.handoff_id}?wait=${longPollMs}ms`, undefined, longPollMs);
    }
    if (state.state === "accepted") attempt.stop(reasons.handedOff);
    return state.state === "accepted";
  } finally {
    attempt.offering = false;
  }
}
