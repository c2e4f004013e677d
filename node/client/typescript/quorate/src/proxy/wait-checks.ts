// Asks the proxy whether a refused call would still be refused. The proxy never forwards or counts such a check.

import type { Frame } from "../steps/frame.js";

const checkHeader = "quorate-wait-check"; // "waiting" or "over"

type Check = () => Promise<Response>;

/** One entry for each refused call of a frame. It is undefined if the refusal has offered no check. */
const checksByFrame = new WeakMap<Frame, (Check | undefined)[]>();

/** A node that does not know checks takes the first segment for a credential, which cannot exist. */
export const checkPathOf = (path: string): string => path.replace("/v1/proxy/", "/v1/proxy/~check/");

export function noteRefusal(frame: Frame, response: Response, isWait: boolean, check: Check): void {
  const isOffered = response.headers.has(checkHeader);
  if (!isOffered && !isWait) return;
  const checks = checksByFrame.get(frame) ?? [];
  checks.push(isOffered ? check : undefined);
  checksByFrame.set(frame, checks);
}

/** Returns a function that tells whether all waits of the frame's calls are over, if the proxy can tell. */
export function waitCheckOf(frame: Frame): (() => Promise<boolean>) | undefined {
  const checks = checksByFrame.get(frame);
  if (!checks?.every((check) => check !== undefined)) return undefined;
  return async () => {
    for (const check of checks) {
      const response = await check?.().catch(() => undefined); // the caller asks again
      await response?.body?.cancel();
      if (response?.headers.get(checkHeader) !== "over") return false;
    }
    return true;
  };
}
