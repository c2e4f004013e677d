// Model calls through the cluster's credential proxy, and the deferral of a task that is throttled.

import { Readable } from "node:stream";
import { type Attempt, circumstancesOf } from "./attempt.js";
import { current } from "./current.js";
import { describe } from "./error-text.js";
import { NotDoneError, PermanentError, QuorateError } from "./errors.js";
import { minResetMs } from "./outage-waits.js";
import { faultOf } from "./outage.js";
import { release, type Settlement } from "./outcome.js";
import { Scope } from "./timers.js";
import type { ProxySettings } from "./types.js";

const probeMs = 2000;
const proxyDownMs = 1000;

export function proxyOf(attempt: Attempt, credential: string): ProxySettings {
  const { cluster, lease, claim } = attempt;
  const path = `/v1/proxy/${encodeURIComponent(credential)}`;
  attempt.proxyNode = cluster.current;
  attempt.proxyCallers.add(current.getStore()?.prefix ?? "");
  const baseURL = cluster.current.url + path;
  const headers = { "X-Quorate-Task": lease.task_id, "X-Quorate-Agent": claim.agent_id };
  return {
    baseURL,
    headers,
    token: cluster.headers.Authorization?.slice("Bearer ".length) ?? "no-token", // the clients require a key
    async fetch(input, init) {
      const request = new Request(input, init);
      const rest = request.url.slice(baseURL.length);
      if (cluster.inMemory) throw new TypeError("the test runner has no proxy; replace the model's client in the test");
      if (!request.url.startsWith(baseURL) || /^[^/?]/.test(rest)) throw new TypeError(`this fetch only requests URLs below ${baseURL}`);
      for (const [name, value] of Object.entries(headers)) request.headers.set(name, value);
      return forward(attempt, path + rest, request, init?.signal ?? request.signal);
    },
  };
}

/** Uses the app's connections, because the global fetch cannot pin a CA. It sends the request once. */
async function forward(attempt: Attempt, path: string, request: Request, signal: AbortSignal): Promise<Response> {
  const body = Buffer.from(await request.arrayBuffer());
  const sent: Record<string, string> = {};
  request.headers.forEach((value, name) => { sent[name] = value; });
  sent["accept-encoding"] = "identity";
  const scope = new Scope(signal, attempt.held, current.getStore()?.expiry);
  attempt.proxyNode = attempt.cluster.current;
  let cutOff = (): unknown => undefined;
  scope.addEventListener("abort", () => signal.aborted && cutOff()); // first, or the caller's timeout would look like a broken connection
  const response = await attempt.proxyNode.request(request.method, path, sent, body, scope);
  cutOff = () => response.destroy(signal.reason);
  response.once("close", () => setImmediate(() => scope.close()));
  const headers = new Headers();
  for (let i = 0; i < response.rawHeaders.length; i += 2) headers.append(response.rawHeaders[i], response.rawHeaders[i + 1]);
  const status = response.statusCode ?? 0;
  const empty = [204, 205, 304].includes(status);
  if (empty) response.resume();
  return new Response(empty ? null : Readable.toWeb(response) as ReadableStream, { status, headers });
}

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
