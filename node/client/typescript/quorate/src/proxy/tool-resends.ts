// A limit normally ends the attempt, and the refused step runs again later. That would repeat the calls that the same
// function has already made, and under a budget it might never get past them. Such a function's call waits in place.

import { pause } from "../core/timers.js";
import type { Frame } from "../steps/frame.js";
import type { Attempt } from "../tasks/attempt.js";
import { waitHeader } from "./tool-waits.js";

const toolRanHeader = "quorate-tool-ran";
const resendMs = 2000;
/** The MCP client gives up after 60 s by default, and its error would repeat the step. The refusal must arrive first. */
const maxWaitInPlaceMs = 55_000;

interface Calls {
  inFlight: number;
  /** A tool has run, or a model has answered. */
  hasUnsaved: boolean;
  toolRan: boolean;
}

const callsByFrame = new WeakMap<Frame, Calls>();
/** The try of each call that waits only to keep a model's answer, or has abandoned that wait. */
const modelWaitsByAttempt = new WeakMap<Attempt, Map<object, Frame>>();

/** The unanswered MCP requests of one fetch. A client that gives up sends a notification, and does not abort the request. */
export class OpenRequests {
  readonly #requests = new Set<{ headers: Headers; body: Buffer }>();

  /** `send` gets a function that returns whether the client has given up. */
  async track(headers: Headers, body: Buffer, send: (isCancelled: () => boolean) => Promise<Response>): Promise<Response> {
    const request = { headers, body };
    this.#requests.add(request);
    return send(() => !this.#requests.has(request)).finally(() => this.#requests.delete(request));
  }

  noteSessionMessage(headers: Headers, body: Buffer): void {
    const { method, params } = messageOf(body);
    if (method !== "notifications/cancelled") return;
    for (const request of this.#requests) {
      const isSameSession = request.headers.get("mcp-session-id") === headers.get("mcp-session-id");
      if (isSameSession && messageOf(request.body).id === params?.requestId) this.#requests.delete(request);
    }
  }
}

export function messageOf(body: Buffer): { jsonrpc?: unknown; id?: unknown; method?: unknown; params?: { requestId?: unknown } } {
  try {
    return Object(JSON.parse(body.toString()));
  } catch { // such as the empty body of GET
    return {};
  }
}

export function hasRunTool(frame: Frame): boolean {
  return callsByFrame.get(frame)?.toolRan ?? false;
}

export function hasCallsInFlight(frame: Frame): boolean {
  return (callsByFrame.get(frame)?.inFlight ?? 0) > 0;
}

/** Takes the place of a call that is not sent, because another call of the frame has ended the attempt. */
export function refuseNewCall(frame: Frame, body: Buffer): Promise<never> {
  if (frame.awaitsTool) return frame.journal.parked.refuseAgain(frame, messageOf(body).jsonrpc !== undefined);
  return refuseCall(frame, body);
}

/** The same for a call that began before that. */
export function refuseCall(frame: Frame, body: Buffer): Promise<never> {
  return frame.journal.parked.refuseFollower(frame, messageOf(body).jsonrpc !== undefined);
}

function warnOfRefusal({ attempt: { cluster, lease } }: Frame): void {
  cluster.warnOnce(`refused tool call ${lease.action}:${lease.target}`,
    `a budget, a quota or a pause has refused a tool call of task ${lease.task_id}, which gets the refusal as the tool's result, ` +
    "because a wait would repeat an earlier call of the same step or handler; throw if a result has isError, and give each call its own step; " +
    "bind a queue's job to that step, as in queue.add(AsyncResource.bind(job))");
}

/** The worker's other tasks must not wait for the limit. */
async function pauseWithoutSlot({ attempt }: Frame, signal: AbortSignal): Promise<void> {
  attempt.waits++;
  attempt.slotsChanged();
  await pause(resendMs, signal).finally(() => attempt.waits--);
}

/** Sends a POST request, and repeats it while a limit refuses it and the frame has unsaved calls.
 * It returns nothing if a concurrent call ends the attempt meanwhile. */
export async function sendUntilAdmitted(
  frame: Frame, call: { body: Buffer; signal: AbortSignal }, isCancelled: () => boolean, send: () => Promise<Response>,
): Promise<Response | undefined> {
  const calls = callsByFrame.get(frame) ?? { inFlight: 0, hasUnsaved: false, toolRan: false };
  callsByFrame.set(frame, calls);
  const modelWaits = modelWaitsByAttempt.get(frame.attempt) ?? new Map<object, Frame>();
  modelWaitsByAttempt.set(frame.attempt, modelWaits);
  const endWait = (): void => {
    frame.limitWaits?.delete(call);
    modelWaits.delete(call);
  };
  for (const deadline = performance.now() + maxWaitInPlaceMs; ;) {
    calls.inFlight++;
    const response = await send().finally(() => calls.inFlight--);
    if (!isCancelled()) endWait();
    calls.toolRan ||= response.headers.has(toolRanHeader);
    calls.hasUnsaved ||= calls.toolRan || (response.ok && !messageOf(call.body).jsonrpc);
    const limitEnds = response.headers.get(waitHeader) === "limit" && response.headers.has("retry-after-ms");
    const wouldRepeatCall = calls.hasUnsaved || calls.inFlight > 0;
    if (!limitEnds || !wouldRepeatCall) return response;
    if (calls.toolRan || calls.inFlight > 0) (frame.limitWaits ??= new Set()).add(call);
    else modelWaits.set(call, frame);
    const refusal = await response.arrayBuffer(); // frees the connection
    const hasGivenUp = [...modelWaits.values()].some((other) => other !== frame && other.prefix === frame.prefix);
    const hasTimeout = hasGivenUp || frame.expiry !== undefined; // it would end the wait, and repeat the step's calls
    if (!hasTimeout) await pauseWithoutSlot(frame, call.signal);
    if (frame.parked) return undefined;
    const isAbandoned = frame.closed || isCancelled();
    if (hasTimeout || isAbandoned || performance.now() > deadline) {
      if (!isAbandoned) endWait();
      if (!isCancelled()) warnOfRefusal(frame);
      response.headers.delete(waitHeader);
      return new Response(refusal, response);
    }
  }
}
