// A limit normally ends the attempt, and the refused step runs again later. That would repeat the tool calls that the same
// function has already made, and under a budget it might never get past them. Such a function's call waits in place.

import { pause } from "../core/timers.js";
import type { Frame } from "../steps/frame.js";
import { waitHeader } from "./tool-waits.js";

const toolRanHeader = "quorate-tool-ran";
const resendMs = 2000;
/** The MCP client gives up after 60 s by default, and its error would repeat the step. The refusal must arrive first. */
const maxWaitInPlaceMs = 55_000;

interface Calls {
  inFlight: number;
  toolRan: boolean;
}

const callsByFrame = new WeakMap<Frame, Calls>();

/** Sends a POST request, and repeats it while a limit refuses it and the frame has unsaved tool calls. */
export async function sendUntilAdmitted(frame: Frame, signal: AbortSignal, send: () => Promise<Response>): Promise<Response> {
  const calls = callsByFrame.get(frame) ?? { inFlight: 0, toolRan: false };
  callsByFrame.set(frame, calls);
  for (const deadline = performance.now() + maxWaitInPlaceMs; ;) {
    calls.inFlight++;
    const response = await send().finally(() => calls.inFlight--);
    calls.toolRan ||= response.headers.has(toolRanHeader);
    const limitEnds = response.headers.get(waitHeader) === "limit" && response.headers.has("retry-after-ms");
    const hasUnsavedCalls = calls.toolRan || calls.inFlight > 0;
    if (!limitEnds || !hasUnsavedCalls) return response;
    const refusal = await response.arrayBuffer(); // frees the connection
    await pause(resendMs, signal);
    if (frame.parked) return frame.parked; // a concurrent call has ended the attempt
    if (frame.closed || performance.now() > deadline) {
      response.headers.delete(waitHeader);
      return new Response(refusal, response);
    }
  }
}
