// Learns from the AI SDK which errors are those of its calls.
//
// A timeout of that SDK is the bare reason of its signal, and Node.js's fetch removes the frames from that error's stack.
// Since version 7, the SDK reports failed text and embedding calls on a documented tracing channel. stacks.ts covers its
// other calls, but only if their fetch keeps the frames.

import { subscribe } from "node:diagnostics_channel";

const reported = new WeakSet<DOMException>();

let isWatching = false;

/** Precedes each run of a handler. Only a handler's errors are classified, so the import need not subscribe. */
export function watchAiErrors(): void {
  if (isWatching) return;
  isWatching = true;
  subscribe("tracing:ai:telemetry:error", noteError);
}

function noteError(message: unknown): void {
  const { type, error } = message as { type: string; error: unknown };
  if (error instanceof DOMException && type !== "executeTool") reported.add(error);
}

export function isReportedByAiSdk(error: DOMException): boolean {
  return reported.has(error);
}
