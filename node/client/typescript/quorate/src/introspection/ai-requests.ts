// Recognizes the timeouts of the AI SDK's requests.
//
// That SDK throws the bare reason of its signal, and Node.js's fetch removes the frames from that error's stack.
// stacks.ts covers a fetch that keeps them.

import { subscribe } from "node:diagnostics_channel";

const aiUserAgent = /\bai-sdk\b/;

const aborts = new WeakSet<DOMException>();

let isWatching = false;

/** Precedes each run of a handler. Only a handler's errors are classified, so the import need not subscribe. */
export function watchAiRequests(): void {
  if (isWatching) return;
  isWatching = true;
  subscribe("undici:request:error", noteAbort);
}

function noteAbort(message: unknown): void {
  const { request, error } = message as { request: { headers: unknown }; error: unknown };
  const { headers } = request; // names and values alternate
  if (!(error instanceof DOMException) || !Array.isArray(headers)) return;
  if (headers.some((name, i) => /^user-agent$/i.test(name) && aiUserAgent.test(headers[i + 1]))) aborts.add(error);
}

export function hasAbortedAiRequest(error: DOMException): boolean {
  return aborts.has(error);
}
