// The deferral of a task that is throttled, or whose credential proxy is down.

import { type Attempt, circumstancesOf } from "./attempt.js";
import { describe } from "./error-text.js";
import { NotDoneError, PermanentError, QuorateError } from "./errors.js";
import { minResetMs } from "./outage-waits.js";
import { faultOf } from "./outage.js";
import { release, type Settlement } from "./outcome.js";

const probeMs = 2000;
const proxyDownMs = 1000;

/** Returns the release of the task, if the proxy's node cannot renew the lease now. An error does not show whether Quorate or the provider has failed. */
export async function proxyDown(attempt: Attempt, thrown: unknown): Promise<Settlement | undefined> {
  if (!attempt.proxyNode || !attempt.releasable || thrown instanceof PermanentError) return undefined;
  const down = await attempt.cluster.send(attempt.proxyNode, "POST", `${attempt.path}/renew`, { body: attempt.claim, signal: AbortSignal.timeout(probeMs) })
    .then(() => false, (e) => !(e instanceof QuorateError && e.status >= 400 && e.status < 500));
  return down ? release(`the proxy was unavailable: ${describe(thrown)}`, proxyDownMs) : undefined;
}

/** Returns the release of the task, if the error or a cause is an HTTP 429 with a reset time. */
export function deferral(attempt: Attempt, thrown: unknown): Settlement | undefined {
  if (!attempt.releasable) return undefined;
  const fault = thrown instanceof NotDoneError ? undefined : faultOf(thrown, circumstancesOf(attempt));
  if (!fault?.rateLimit || fault.resetMs <= minResetMs) return undefined;
  return release(describe(fault.rateLimit instanceof Response ? thrown : fault.rateLimit), fault.resetMs);
}
