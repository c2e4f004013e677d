// The deferral of a task that is throttled or whose credential proxy is down, and the proxy's view of a failed try.

import { describe } from "../core/error-text.js";
import { NotDoneError, PermanentError, QuorateError, ReleaseError } from "../core/errors.js";
import type { Frame } from "../steps/frame.js";
import { type Attempt, circumstancesOf } from "../tasks/attempt.js";
import { release, type Settlement } from "../tasks/outcome.js";
import { causesOf } from "../tasks/step-errors.js";
import { isGivenUp } from "../transport/client-errors.js";
import type { Node } from "../transport/cluster.js";
import { faultOf, mayBeInterruptedCall, minResetMs } from "../transport/outage.js";

const probeMs = 2000;
const proxyDownMs = 1000;

/** Returns the release of the task, if the proxy's node cannot renew the lease now. An error does not show whether Quorate or the provider has failed. */
export async function proxyDown(attempt: Attempt, thrown: unknown): Promise<Settlement | undefined> {
  if (!attempt.proxyNode || !attempt.releasable || thrown instanceof PermanentError) return undefined;
  const down = await renewAt(attempt, attempt.proxyNode)
    .then(() => false, (e) => !(e instanceof QuorateError && e.status >= 400 && e.status < 500));
  return down ? release(`the proxy was unavailable: ${describe(thrown)}`, proxyDownMs) : undefined;
}

/** Asks the proxy whether an apparent outage is a call that was charged or may have run a tool, and marks the error if so.
 * The error of a stream or of an MCP client does not show that. `began` is the try's start by performance.now. */
export async function checkInterruption(attempt: Attempt, thrown: unknown, step: string, began: number): Promise<void> {
  if (!attempt.proxyNode || attempt.journal?.failures.causeOf(thrown)) return; // an inner step has asked
  const fault = attempt.faultOf(thrown, step);
  if (fault?.kind !== "outage" || fault.rateLimit || !mayBeInterruptedCall(thrown)) return;
  const renewal = await renewAt(attempt, attempt.proxyNode).catch(() => undefined); // without an answer, it stays an outage
  const ageSeconds = renewal?.interrupted_call_age_seconds ?? Infinity;
  if (ageSeconds * 1000 <= performance.now() - began) attempt.paidErrors.add(thrown);
}

function renewAt(attempt: Attempt, node: Node): Promise<{ interrupted_call_age_seconds?: number }> {
  return attempt.cluster.send(node, "POST", `${attempt.path}/renew`, { body: attempt.claim, signal: AbortSignal.timeout(probeMs) });
}

/** Returns the release of the task, if the error or a cause is an HTTP 429 with a reset time. */
export function deferral(attempt: Attempt, thrown: unknown): Settlement | undefined {
  if (!attempt.releasable) return undefined;
  const fault = thrown instanceof NotDoneError ? undefined : faultOf(thrown, circumstancesOf(attempt));
  if (!fault?.rateLimit || fault.resetMs <= minResetMs) return undefined;
  return release(describe(fault.rateLimit instanceof Response ? thrown : fault.rateLimit), fault.resetMs);
}

/** Returns the error that replaces the timeout with which a function has abandoned a tool call's wait in place. */
export function abandonedWait({ attempt, limitWaits }: Frame, thrown: unknown): PermanentError | undefined {
  if (!limitWaits?.size || attempt.reason() || !causesOf(thrown).some(isGivenUp)) return undefined;
  const isDecided = [PermanentError, ReleaseError, NotDoneError].some((type) => thrown instanceof type);
  if (isDecided || attempt.journal?.failures.causeOf(thrown)) return undefined;
  return new PermanentError("a tool call was abandoned while it waited for a budget, a quota or a pause, and a retry would repeat earlier calls; " +
    `give each call its own step: ${describe(thrown)}`);
}
