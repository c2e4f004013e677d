// The settings and the fetch for calls through the credential proxy. A task key names each call's lease.
//
// The fetch uses the app's connections, because the global one cannot pin a CA. A request goes to another node only if
// the origin has certainly not received it.

import type { IncomingMessage } from "node:http";
import { Readable } from "node:stream";
import { current, frameOf } from "../core/current.js";
import { after, Scope } from "../core/timers.js";
import type { ProxySettings, SharedProxy } from "../core/types.js";
import type { Frame } from "../steps/frame.js";
import type { Attempt } from "../tasks/attempt.js";
import type { Cluster, Node } from "../transport/cluster.js";
import { outageStatus } from "../transport/foreign.js";
import { ConnectError } from "../transport/tls.js";
import { type OpenCalls, openCallsOf } from "./open-calls.js";
import { SuspendedError, suspendedResponse } from "./suspension.js";
import { messageOf, OpenRequests, refuseCall, refuseNewCall, sendUntilAdmitted } from "./tool-resends.js";
import { noteWait, sessionEnded, waitHeader } from "./tool-waits.js";
import { checkPathOf, noteRefusal } from "./wait-checks.js";

const taskKeyFormat = 7; // the first ledger format whose nodes all accept task keys
const endlessMethod = '"subscriptions/listen"'; // an MCP client reads its response in the background
const keyHeaders = ["authorization", "x-api-key", "api-key", "x-goog-api-key", "private-token"];

const plainToken = ({ headers }: Cluster): string => headers.Authorization?.slice("Bearer ".length) ?? "no-token"; // the clients require a key
const taskHeaders = ({ lease, claim }: Attempt): Record<string, string> => ({ "X-Quorate-Task": lease.task_id, "X-Quorate-Agent": claim.agent_id });

/** With the suffix ~r, a key counts as the plain token after the handler has ended the lease, because programs cache their clients. */
function taskKey({ cluster, lease }: Attempt, suffix = ""): string {
  return plainToken(cluster) + ((lease.ledger_format ?? 0) < taskKeyFormat ? "" : `~${lease.task_id}~${lease.epoch}${suffix}`);
}

export function proxyOf(root: Frame, credential: string): ProxySettings {
  const { attempt } = root;
  attempt.proxyNode = attempt.cluster.current;
  attempt.proxyCallers.add(current.getStore()?.prefix ?? "");
  return { ...routeOf(attempt.cluster, credential, root), headers: taskHeaders(attempt), token: taskKey(attempt, "~r") };
}

export function sharedProxyOf(cluster: Cluster, credential: string): SharedProxy {
  return { ...routeOf(cluster, credential), token: "quorate-needs-its-fetch" };
}

/** Without an owner, a call belongs to the attempt that makes it. */
function routeOf(appCluster: Cluster, credential: string, owner?: Frame): Omit<SharedProxy, "token"> {
  const path = `/v1/proxy/${encodeURIComponent(credential)}`;
  const baseURL = appCluster.current.url + path;
  const open = new OpenRequests();
  return {
    baseURL,
    async fetch(input, init) {
      const caller = owner ?? current.getStore();
      const cluster = caller?.attempt.cluster ?? appCluster;
      const request = new Request(input, init);
      if (cluster.inMemory) throw new TypeError("the test runner has no proxy; replace the model's client in the test");
      const { href } = new URL(baseURL);
      const rest = request.url.slice(href.length);
      if (!request.url.startsWith(href) || /^[^/?]/.test(rest)) throw new TypeError(`this fetch only requests URLs below ${baseURL}`);
      const body = Buffer.from(await request.arrayBuffer());
      const hasOwnToken = owner !== undefined && keyHeaders.some((name) => request.headers.has(name));
      const call = { cluster, request, body, hasOwnToken, path: path + rest, signal: init?.signal ?? request.signal };
      if (isSessionMessage(request, body)) open.noteSessionMessage(request.headers, body);
      else if (caller) return open.track(request.headers, body, (isCancelled) => callInTask(call, frameOf(caller), isCancelled));
      // A shared session outlasts the task that has opened it, and any session may be closed after that task.
      const attempt = caller?.attempt.held.aborted ? undefined : caller?.attempt;
      return forward(call, attempt, new Scope(call.signal, request.method === "GET" ? owner?.attempt.held : undefined));
    },
  };
}

/** Returns whether an MCP client sends anything but a request: a notification, a response, GET or DELETE. */
function isSessionMessage({ headers }: Request, body: Buffer): boolean {
  if (!headers.has("mcp-protocol-version")) return false;
  try {
    const { id, method } = JSON.parse(body.toString() || "{}");
    return id === undefined || method === undefined;
  } catch { // the proxy refuses it
    return false;
  }
}

interface Call {
  cluster: Cluster;
  request: Request;
  path: string;
  body: Buffer;
  signal: AbortSignal;
  /** The client of t.proxy has a key, which may be another token than the app's. */
  hasOwnToken: boolean;
}

async function callInTask(call: Call, frame: Frame, isCancelled: () => boolean): Promise<Response> {
  try {
    return await sendOrRefuse(call, frame, isCancelled);
  } catch (error) {
    if (!(error instanceof SuspendedError && call.request.headers.has("mcp-protocol-version"))) throw error;
    const isAbandoned = isCancelled() || call.signal.aborted; // the client would report the response as an error of its own
    return isAbandoned ? new Promise(() => {}) : suspendedResponse(messageOf(call.body).id, error);
  }
}

async function sendOrRefuse(call: Call, frame: Frame, isCancelled: () => boolean): Promise<Response> {
  const { attempt } = frame;
  if (frame.parked) return refuseNewCall(frame, call.body);
  if (attempt.journal?.parked.mayHaveCaught(frame)) return refuseCall(frame, call.body);
  attempt.proxyCallers.add(frame.prefix);
  const canWait = call.request.method === "POST" && attempt.releasable;
  const openCalls = canWait ? openCallsOf(attempt) : undefined;
  const openBodies = call.body.includes(endlessMethod) ? undefined : openCalls;
  const send = (): Promise<Response> => forward(call, attempt, new Scope(call.signal, attempt.held, frame.expiry), openBodies);
  const response = await (openCalls ? openCalls.track(sendUntilAdmitted(frame, call, isCancelled, send)) : send());
  if (!response) return refuseCall(frame, call.body);
  const wait = response.headers.get(waitHeader);
  const check = (): Promise<Response> => forward({ ...call, path: checkPathOf(call.path) }, attempt, new Scope(attempt.held));
  noteRefusal(frame, response, wait === "limit" || wait === "approval", check);
  const hasLostSession = response.status === 404 && call.request.headers.has("mcp-session-id");
  await noteWait(frame, hasLostSession ? sessionEnded : wait, Number(response.headers.get("retry-after-ms")));
  // An MCP client would return the outage as the tool's result.
  return wait === "outage" && response.ok ? new Response(response.body, { status: 503, headers: response.headers }) : response;
}

async function forward(call: Call, attempt: Attempt | undefined, scope: Scope, openCalls?: OpenCalls): Promise<Response> {
  const { signal } = call;
  let cutOff = (): unknown => undefined;
  scope.addEventListener("abort", () => signal.aborted && cutOff()); // first, or the caller's timeout would look like a broken connection
  const stopTimer = after(Number.MAX_SAFE_INTEGER, () => {}); // a new connection does not keep the process alive
  const response = await sendWithCurrentToken(call, attempt, scope).finally(stopTimer).catch((error: unknown) => {
    scope.close();
    throw error;
  });
  // An MCP session's stream never ends, so it would keep a stopped worker from exiting.
  if (call.request.method === "GET" && isSessionMessage(call.request, call.body)) response.socket.unref();
  else if (!attempt) response.socket.ref();
  cutOff = () => response.destroy(signal.reason);
  response.once("close", () => setImmediate(() => scope.close()));
  const headers = new Headers();
  for (let i = 0; i < response.rawHeaders.length; i += 2) headers.append(response.rawHeaders[i], response.rawHeaders[i + 1]);
  const status = response.statusCode ?? 0;
  const empty = [204, 205, 304].includes(status);
  openCalls?.trackBody(response);
  if (empty) response.resume();
  return new Response(empty ? null : Readable.toWeb(response) as ReadableStream, { status, headers });
}

async function sendWithCurrentToken(call: Call, attempt: Attempt | undefined, scope: Scope): Promise<IncomingMessage> {
  const { cluster } = call;
  const token = cluster.token.current();
  const response = await sendToAny(call, attempt, scope);
  if (response.statusCode !== 401 || !cluster.token.canChange) return response;
  // This replaces the token if the refusal was the cluster's, and not the provider's.
  await cluster.call("GET", "/v1/cluster", { signal: scope }).catch(() => {});
  if (cluster.token.current() === token) return response;
  response.destroy();
  return sendToAny(call, attempt, scope);
}

async function sendToAny({ cluster, request, path, body, hasOwnToken }: Call, attempt: Attempt | undefined, scope: Scope): Promise<IncomingMessage> {
  const headers: Record<string, string> = {};
  request.headers.forEach((value, name) => { headers[name] = keyHeaders.includes(name) ? cluster.token.update(value) : value; });
  headers["accept-encoding"] = "identity";
  if (!hasOwnToken) headers.authorization = `Bearer ${attempt ? taskKey(attempt) : plainToken(cluster)}`;
  Object.assign(headers, attempt && taskHeaders(attempt));
  const tried = new Set<Node>();
  const hasAnother = (failed: Node): boolean => {
    tried.add(failed);
    cluster.leave(failed);
    return !tried.has(cluster.current);
  };
  for (;;) {
    const node = cluster.current;
    if (attempt) attempt.proxyNode = node;
    try {
      const response = await node.request(request.method, path, headers, body, scope);
      if (cluster.lacksRequestId(node, response)) response.statusCode = outageStatus(response.statusCode ?? 0);
      if (!response.headers["x-quorate-not-sent"] || !hasAnother(node)) return response;
      response.destroy();
    } catch (error) {
      if (!(error instanceof ConnectError && hasAnother(node))) throw error;
    }
  }
}
