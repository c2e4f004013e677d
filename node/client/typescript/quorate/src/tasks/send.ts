// Sends a message to a key exactly once, from a client or from a handler.

import { createHash, randomUUID } from "node:crypto";
import { current, frameOf } from "../core/current.js";
import { describe } from "../core/error-text.js";
import { PermanentError, QuorateError, UnavailableError } from "../core/errors.js";
import type { Frame } from "../steps/frame.js";
import type { step as runStep } from "../steps/steps.js";
import type { CallOptions, Cluster } from "../transport/cluster.js";
import { release } from "./outcome.js";

const throttledMs = 2000; // how long a handler retries a send, and how long it is then released

/** The API's KeyedSend. */
export interface SendRequest {
  task: Record<string, unknown>;
  key: string;
  name: string;
  value: unknown;
  idempotency_key?: string;
  state_ttl_seconds?: number;
}

/** Stores what the run needs before it starts. */
type Prepare = (o: CallOptions) => Promise<unknown> | undefined;

/** The function that runs a step. The app passes it, because this folder is below steps. */
export type RunStep = typeof runStep;

const newId = (): string => `auto-${randomUUID()}`;

/** Returns the message's ID. */
export async function sendMessage(cluster: Cluster, request: SendRequest, prepare: Prepare, step: RunStep): Promise<string> {
  const frame = current.getStore();
  if (frame && !frame.attempt.ended.aborted) return sendAsStep(frameOf(frame), cluster, request, prepare, step);
  request.idempotency_key ??= newId();
  const json = JSON.stringify(request);
  const alone = (): Promise<{ message: string }> => cluster.call("POST", "/v1/keyed/send", { raw: json });
  try {
    await prepare({});
    return (await (frame?.attempt.cluster.inMemory ? alone() : cluster.messages.add({ json, weight: 1, alone }))).message;
  } catch (e) {
    if (e instanceof UnavailableError) e.key = request.idempotency_key;
    throw e;
  }
}

/** Saves an idempotency key before it sends. One derived from the step's name would repeat after continueWith. */
function sendAsStep(frame: Frame, cluster: Cluster, request: SendRequest, prepare: Prepare, step: RunStep): Promise<string> {
  const { attempt, journal } = frame;
  const address = `${request.task.action}:${request.task.target}\n${request.key}\n${request.name}`; // as in the other SDKs
  const name = `!send:${createHash("sha256").update(address).digest("hex").slice(0, 16)}`;
  const sent = step(frame, name, async () => {
    const inner = frameOf(frame);
    const body = { ...request, idempotency_key: request.idempotency_key ?? await step(inner, "id", newId) };
    const o = { patienceMs: attempt.releasable ? throttledMs : Infinity, signal: attempt.stopping };
    for (;;) {
      try {
        await prepare(o);
        return (await cluster.call<{ message: string }>("POST", "/v1/keyed/send", { ...o, body })).message;
      } catch (e) {
        if (!(e instanceof UnavailableError)) throw e instanceof QuorateError ? new PermanentError(e.message) : e;
        // The reader of a full mailbox may need this slot.
        await journal.parked.parkOperation(inner, release(describe(e), Math.max(throttledMs, e.problem.retry_after_ms ?? 0)));
      }
    }
  }, { identity: [request.idempotency_key ?? request.value] });
  frame.release(name); // the identity tells concurrent sends apart
  journal.track(sent);
  return sent;
}
