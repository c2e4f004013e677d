// Decides whether an error is an outage. node/internal/outage/testdata/outages.json has the cases that all SDKs share.
//
// HTTP clients are no dependencies, so their errors are recognized by fields and names.

import { STATUS_CODES } from "node:http";
import { CancelledError, NotDoneError, PermanentError, ReleaseError, TaskFailedError, UnavailableError } from "../core/errors.js";
import { isReportedByAiSdk } from "../introspection/ai-telemetry.js";
import { hasModelClientFrame } from "../introspection/stacks.js";
import { isBrokenCall, isClientTimeout, isServiceUnavailable, statusOf } from "./client-errors.js";

export const minResetMs = 1000; // a shorter Retry-After is left to the ordinary backoff
export const maxResetMs = 60_000; // the longest one that a step waits for, and its longest wait while no step succeeds

const maxErrors = 16; // of the causes that are examined
const maxTextChars = 4 << 10;
const tooLarge = /(request|prompt|input)( is)?[ _]too[ _](large|long)|long context/i;
const statusInText = /\b(?:HTTP|status|responded with)(?: code| error)?[ :=]+([45]\d\d)\b/i;

const failedConnectCodes = new Set<unknown>([
  "ECONNREFUSED", "ENOTFOUND", "EAI_AGAIN", "EHOSTUNREACH", "EHOSTDOWN", "ENETUNREACH", "ENETDOWN", "UND_ERR_CONNECT_TIMEOUT", "ERR_SOCKET_CONNECTION_TIMEOUT",
]);
const cutCodes = new Set<unknown>([
  "ECONNRESET", "EPIPE", "ENETRESET", "UND_ERR_SOCKET", "UND_ERR_RES_CONTENT_LENGTH_MISMATCH", "ERR_STREAM_PREMATURE_CLOSE", "ERR_HTTP2_GOAWAY_SESSION",
]);
const timeoutCodes = new Set<unknown>(["ETIMEDOUT", "ECONNABORTED", "ESOCKETTIMEDOUT", "UND_ERR_HEADERS_TIMEOUT", "UND_ERR_BODY_TIMEOUT"]);
const oversizedCodes = new Set<unknown>(["context_length_exceeded", "string_above_max_length"]);
const streamErrorTypes = new Set<unknown>(["overloaded_error", "server_error"]); // a provider sends them after status 200

export interface Fault {
  /** A paid timeout is no outage, because each repetition of the model call may be charged. After a stream's first
   * text, a cut counts as one, as does any error that is no outage. */
  readonly kind: "outage" | "paidTimeout";
  /** The delay that the response has asked for, or 0. */
  readonly resetMs: number;
  /** The error with status 429. */
  readonly rateLimit?: unknown;
}

export interface Circumstances {
  /** A timeout is that of a model call. */
  callsModel?: boolean;
  /** Returns whether the error's message may be a copy of an earlier failure's, so that a status in it proves nothing. */
  mayQuote?(): boolean;
  paidErrors?: ReadonlySet<unknown>;
  /** The app's classifier. */
  isOutage?(error: unknown): boolean | undefined;
}

const clientError = "clientError";
type Finding = Fault | typeof clientError | undefined;

const outage: Fault = { kind: "outage", resetMs: 0 };
const paidTimeout: Fault = { kind: "paidTimeout", resetMs: 0 };

/** The errors of the model calls that an adapter has made. */
export const modelErrors = new WeakSet<object>();

/** The AI SDK's RetryError has its cause in `lastError`, the OpenAI Agents SDK's ToolCallError in `error`,
 * and node-redis's ReconnectStrategyError in `socketError`. */
export function wrapped(thrown: unknown): unknown[] {
  const { cause, lastError, error, socketError } = Object(thrown);
  return [cause ?? lastError ?? error ?? socketError, ...(thrown instanceof AggregateError ? thrown.errors : [])];
}

export function faultOf(thrown: unknown, circumstances: Circumstances = {}): Fault | undefined {
  const found = examine(thrown, circumstances);
  return found === clientError ? undefined : found;
}

/** Returns whether the request itself was at fault. The proxy refuses a call for its budget with status 429. */
export function isClientError(thrown: unknown, circumstances: Circumstances): boolean {
  return examine(thrown, circumstances) === clientError;
}

/** Returns whether a provider has rejected the request as too large or invalid, so that it would reject it again. */
export function isRejected(thrown: unknown): boolean {
  try {
    const error = Object(chainOf(thrown).find(statusOf));
    if (statusOf(error) !== 400) return statusOf(error) === 413;
    const body = error.error ?? error.data ?? error.response?.data ?? JSON.parse(error.responseBody ?? "null") ?? error;
    const { code, type } = body.error ?? body;
    return code ? oversizedCodes.has(code) : type === "invalid_request_error";
  } catch { // the body is not JSON
    return false;
  }
}

/** Returns whether a request has timed out or lost its response, so that the service may have worked on it.
 * That is false for an error status, and for a connection that was never made. */
export function isCutOff(thrown: unknown): boolean {
  try {
    const chain = chainOf(thrown);
    for (const error of chain) {
      if (statusOf(error) >= 400 || isFailedConnect(error)) return false;
      if (isCut(error) || isBrokenCall(error)) return true;
    }
    return chain.some(isTimeout);
  } catch { // a getter of the error has thrown
    return true;
  }
}

/** Returns whether the error can be that of a proxied call that was charged or may have run a tool. The proxy marks the
 * response of such a call, but an MCP client drops the headers. A failed connection and a database's error have other causes. */
export function mayBeInterruptedCall(thrown: unknown): boolean {
  try {
    for (const error of chainOf(thrown)) {
      if (statusOf(error) >= 400) return !headersOf(error) || headerReader(error)("quorate-outage") === "false";
      if (isCut(error) || isBrokenCall(error)) return true;
      if (isFailedConnect(error) || isServiceUnavailable(error)) return false;
    }
    return true;
  } catch { // a getter of the error has thrown
    return true;
  }
}

function examine(thrown: unknown, circumstances: Circumstances): Finding {
  try {
    const chain = chainOf(thrown);
    const found = classify(chain, circumstances);
    if (chain.some(isDecided)) return found;
    if ([thrown, ...chain].some((error) => circumstances.paidErrors?.has(error))) return paidTimeout;
    for (const error of chain) {
      const isOwn = !(error instanceof NotDoneError) && (error === thrown || error instanceof Error);
      const answer = isOwn ? circumstances.isOutage?.(error) : undefined;
      if (answer === false) return found === paidTimeout ? found : clientError;
      if (answer) return found !== clientError && found?.kind === "outage" ? found : outage;
    }
    return found;
  } catch { // a getter of the error has thrown
    return undefined;
  }
}

/** Returns the error and its causes, outermost first. */
export function chainOf(thrown: unknown): unknown[] {
  const errors = new Set([thrown]);
  for (const error of errors) {
    if (errors.size >= maxErrors) break;
    const { code, config } = Object(error);
    for (const inner of wrapped(error)) errors.add(inner);
    if (code === "ERR_CANCELED") errors.add(config?.signal?.reason); // axios
  }
  return [...errors].filter(Boolean);
}

function classify(chain: unknown[], { callsModel, mayQuote }: Circumstances): Finding {
  const text = (): string => chain.map(textOf).join("\n");
  for (const error of chain) {
    if (isDecided(error)) return undefined;
    if (error instanceof UnavailableError) return outage;
    const status = statusOf(error);
    if (status <= 400 && isServiceUnavailable(error)) return outage;
    if (status >= 400 && status < 600) return ofResponse(error, status, text);
    if (isFailedConnect(error) || isCut(error)) return outage;
  }
  if (chain.some(isTimeout)) return callsModel || chain.some(isFromModelClient) ? paidTimeout : outage;
  const named = chain.map(statusNamedBy).find(Boolean);
  return named && !mayQuote?.() ? ofResponse(chain[0], named, text) : undefined;
}

/** The program or the cluster has said what the error means. */
function isDecided(error: unknown): boolean {
  if (error instanceof NotDoneError) return !error.retry;
  return [PermanentError, ReleaseError, CancelledError, TaskFailedError].some((kind) => error instanceof kind);
}

/** Reads messages such as "HTTP 503", "status: 503" and "503 Service Unavailable", because fetch leaves the error to its caller. */
function statusNamedBy(error: unknown): number {
  const message = error instanceof Error ? error.message.slice(0, maxTextChars) : "";
  const withPhrase = [...message.matchAll(/\b[45]\d\d\b/g)].find(([status]) => message.includes(`${status} ${STATUS_CODES[status]}`));
  return Number(statusInText.exec(message)?.[1] ?? withPhrase?.[0] ?? 0);
}

/** Returns the message and, if the client has kept it, the response's body. */
function textOf(thrown: unknown): string {
  const { message, responseBody, response } = Object(thrown);
  const body = responseBody ?? response?.data?.error?.message ?? response?.data?.message ?? response?.data ?? response?.body;
  return [message, body].map((part) => (typeof part === "string" ? part.slice(0, maxTextChars) : "")).join("\n");
}

function ofResponse(error: unknown, status: number, text: () => string): Finding {
  const header = headerReader(error);
  const byStatus = status === 429 ? !tooLarge.test(text()) : status === 408 || status === 424 || (status >= 500 && status !== 501);
  const override = header("quorate-outage");
  if (override === "false" || (override !== "true" && !byStatus)) return status < 500 && status !== 429 ? clientError : undefined;
  const reset = header("retry-after");
  const ms = Number(header("retry-after-ms")) || Number(reset) * 1000 || Date.parse(reset) - Date.now();
  return { kind: "outage", resetMs: ms > 0 ? ms : 0, rateLimit: status === 429 ? error : undefined };
}

function headersOf(thrown: unknown): unknown {
  const error = Object(thrown);
  return error.headers ?? error.responseHeaders ?? error.response?.headers ?? error.$response?.headers;
}

function headerReader(thrown: unknown): (name: string) => string {
  const headers = Object(headersOf(thrown));
  if (typeof headers.get === "function") return (name) => String(headers.get(name));
  return (name) => String(Object.entries(headers).find(([key]) => key.toLowerCase() === name)?.[1]);
}

function isFailedConnect(thrown: unknown): boolean {
  const { code, syscall } = Object(thrown);
  return code === "ETIMEDOUT" ? syscall === "connect" : failedConnectCodes.has(code);
}

function isCut(thrown: unknown): boolean {
  const { code, type, message } = Object(thrown);
  if (code === "ERR_BAD_RESPONSE") return message === "stream has been aborted"; // axios
  return cutCodes.has(code) || streamErrorTypes.has(type);
}

function isTimeout(thrown: unknown): boolean {
  const { name, code, syscall, request, constructor } = Object(thrown);
  if (name === "TimeoutError" && (thrown instanceof DOMException || request)) return true; // AbortSignal.timeout, or ky
  if (constructor?.name === "APIConnectionTimeoutError" || isClientTimeout(thrown)) return true;
  return timeoutCodes.has(code) && !String(syscall).startsWith("spawn");
}

function isFromModelClient(thrown: unknown): boolean {
  const error = Object(thrown);
  if (modelErrors.has(error) || /^(APIConnectionTimeoutError|APIUserAbortError|APIConnectionError)$/.test(error.constructor?.name)) return true;
  if (/^AI_/.test(error.name)) return true;
  if (!(thrown instanceof DOMException)) return false;
  return / timeout of \d+ms exceeded$/.test(thrown.message) || isReportedByAiSdk(thrown) || hasModelClientFrame(thrown);
}
