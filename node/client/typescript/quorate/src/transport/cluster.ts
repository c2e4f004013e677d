// Requests to a cluster, with discovery, failover and retries. Every request sent here is idempotent.

import http from "node:http";
import type { Duplex } from "node:stream";
import type { Settings } from "../core/config.js";
import { current } from "../core/current.js";
import { parseJSON } from "../core/decode.js";
import { type Problem, QuorateError, UnavailableError } from "../core/errors.js";
import { after, pause, Scope, type Signal } from "../core/timers.js";
import type { Logger } from "../core/types.js";
import type { StepPage } from "../steps/journal.js";
import { Batcher } from "./batch.js";
import { Dialer } from "./dial.js";
import { leaseOperation, nodeFields, outageStatus, requestId, retryOf } from "./foreign.js";
import { withoutBrackets } from "./forward-proxy.js";
import { Pacer } from "./pacer.js";
import { ConnectError, Trust, UntrustedError } from "./tls.js";
import { TokenSource } from "./token-source.js";

export const longPollMs = 20_000; // well below the read timeout of common proxies
const responseMs = 15_000; // in addition to a long poll's wait
const idleMs = 30_000; // shorter than the keep-alive timeouts of nodes and common proxies
const maxIdle = 1024; // each wait for a result or a step has its own connection
const maxNodes = 64;
const skipMs = 10_000; // an unreachable node is tried last for this long
const logMs = 30_000; // between repeated warnings about one node
const maxJitter = 0.25;
const maxWarnings = 256; // of warnOnce, because a step's name may contain an ID
const backoffMs = { min: 50, max: 1000, requested: 10_000 };
const unknownRoute = ["no_such_resource", "method_not_allowed"]; // during an upgrade, from a node of the older release

export interface CallOptions {
  body?: unknown;
  /** An encoded body, in place of `body`. */
  raw?: string | Buffer;
  contentType?: string;
  /** The task whose handler sends the request. */
  creator?: string;
  /** The Idempotency-Key header. */
  key?: string;
  /** Returns a successful response's bytes, not its JSON. */
  bytes?: boolean;
  waitMs?: number;
  patienceMs?: number;
  signal?: Signal;
  /** Called after each failed attempt that may have taken effect. */
  onDoubt?: () => void;
  /** An attempt before this call may have taken effect. */
  inDoubt?: boolean | undefined;
  /** Throws a 429 in place of retrying it. */
  failIfThrottled?: boolean;
}

/** Returns a call's final problem. The last attempt's "later" must not deny the effect of an earlier attempt. */
export function withDoubt(last: Problem, inDoubt: boolean | undefined): Problem {
  return inDoubt ? { ...last, retry: "same_key" } : last;
}

export function isThrottled(e: unknown): e is QuorateError {
  return e instanceof QuorateError && e.status === 429 && e.retry !== "no";
}

/** One address and its idle connections. */
export class Node extends http.Agent {
  skipUntil = 0;
  /** It has rejected a batch of renewals, so until then each lease needs its own request. */
  renewsSinglyUntil = 0;
  readonly singleRenewals = new Pacer();
  warnedAt = -Infinity;
  untrusted = false;
  /** A node's response has arrived with that header. */
  sendsRequestId = false;
  readonly address: URL;

  constructor(readonly url: string, private readonly dialer: Dialer) {
    super({ keepAlive: true, maxFreeSockets: maxIdle, timeout: idleMs });
    this.address = new URL(url);
  }

  override createConnection(_: unknown, done: (error: Error | null, socket: Duplex) => void): undefined {
    const { protocol, hostname, port } = this.address;
    const secure = protocol === "https:";
    this.dialer.connect({ secure, host: withoutBrackets(hostname), port: Number(port) || (secure ? 443 : 80) })
      .then((socket) => done(null, socket), done as (error: Error) => void);
  }

  /** Resolves when the response's headers have arrived. */
  request(method: string, path: string, headers: Record<string, string>, body: string | Buffer, signal: Signal, namesPort = false): Promise<http.IncomingMessage> {
    return new Promise((resolve, reject) => {
      signal.throwIfAborted();
      const { host, pathname } = this.address;
      const request = http.request({
        agent: this, method, path: pathname.replace(/\/$/, "") + path,
        headers: { ...headers, Host: host, "Content-Length": Buffer.byteLength(body) },
      }, resolve);
      const abort = (): void => {
        request.destroy();
        reject(signal.reason);
      };
      signal.addEventListener("abort", abort);
      request.on("error", reject).on("close", () => signal.removeEventListener("abort", abort));
      if (!namesPort) return void request.end(body);
      request.once("socket", ({ localPort }) => {
        if (localPort) request.setHeader("X-Quorate-Source-Port", localPort); // so that the node can detect a proxy
        request.end(body);
      });
    });
  }
}

export class Cluster {
  current: Node;
  strict = false;
  /** It belongs to the test runner. */
  readonly inMemory: boolean = false;
  /** A worker has registered, so the address is right. */
  hasWorker = false;
  readonly token: TokenSource;
  private readonly fixedHeaders: Record<string, string> = { "Content-Type": "application/json", "X-Quorate-Nodes": "?" };
  readonly steps = new Batcher<StepPage>(this, { path: "/v1/steps", body: (items) => `{"tasks":[${items}]}`, field: "tasks" });
  readonly submissions = new Batcher<{ task_id: string }>(this, { path: "/v1/tasks", body: (items) => `[${items}]`, field: "tasks" });
  readonly messages = new Batcher<{ message: string }>(this, { path: "/v1/keyed/sends", body: (items) => `{"messages":[${items}]}`, field: "messages" });
  private readonly dialer: Dialer;
  private readonly configured: Node[];
  private readonly defaultNode: Node | undefined;
  private nodes: Node[];
  private reached = false;
  private learned = "";
  private readonly warned = new Set<string>();

  constructor(private readonly settings: Settings, private readonly patienceMs: number, private readonly discover: boolean, private readonly logger: Logger) {
    this.dialer = new Dialer(new Trust(settings, logger));
    this.nodes = this.configured = settings.urls.map((url) => new Node(url, this.dialer));
    this.current = this.nodes[0];
    this.defaultNode = settings.defaultAddress ? this.current : undefined;
    this.token = new TokenSource(settings);
    const creator = process.env.QUORATE_TASK_ID ?? ""; // set if this program is the command of a task
    if (/^t[0-9a-v]{26}$/.test(creator)) this.fixedHeaders["X-Quorate-Creator"] = creator;
  }

  get headers(): Record<string, string> {
    const token = this.token.current();
    return token ? { ...this.fixedHeaders, Authorization: `Bearer ${token}` } : this.fixedHeaders;
  }

  /** Returns the settings with every known node, starting with the current one. */
  currentSettings(): Settings {
    return { ...this.settings, token: this.token.current(), urls: [...new Set([this.current, ...this.nodes])].map(({ url }) => url) };
  }

  warn(message: string): void {
    this.logger.warn(`quorate: ${message}`);
  }

  /** Warns unless it has done so about this subject. */
  warnOnce(subject: string, message: string): void {
    if (this.warned.has(subject) || this.warned.size >= maxWarnings) return;
    this.warned.add(subject);
    this.warn(message);
  }

  /** Estimates the cluster's time, in milliseconds. */
  clock(): number {
    return Date.now();
  }

  /** Returns the fraction by which a backoff varies, so that tasks which have failed together do not return together. */
  jitter(): number {
    return this.inMemory ? 0 : Math.random() * maxJitter;
  }

  /** Returns the next node, preferring one that has not failed recently. */
  after(node: Node): Node {
    const start = this.nodes.indexOf(node) + 1;
    const order = [...this.nodes.slice(start), ...this.nodes.slice(0, start)];
    return order.find((n) => n.skipUntil <= performance.now() && n !== node) ?? order[0];
  }

  /** Moves on from a node that has failed, unless another request already has. */
  leave(node: Node): void {
    if (this.current === node) this.current = this.after(node);
  }

  /** Retries until a node gives a final response, or throws UnavailableError `patienceMs` after the first failure. */
  call<T>(method: string, path: string, o: CallOptions = {}): Promise<T> {
    return this.retry(o, (node) => this.send<T>(node, method, path, o));
  }

  /** Opens a response that stays open until the signal aborts, through any outage. */
  open(path: string, signal: Signal): Promise<{ node: Node; response: http.IncomingMessage }> {
    if (current.getStore()?.attempt.cluster.inMemory) throw new Error("the test runner does not support reading a stream");
    return this.retry({ signal, patienceMs: Infinity }, async (node) => {
      const token = this.token.current();
      const scope = new Scope(signal);
      const cancel = after(responseMs + this.dialer.lookupMs, () => scope.abort(new Error("timed out")));
      let response: http.IncomingMessage;
      let bytes: Buffer;
      try {
        response = await node.request("GET", path, asHandler({ ...this.headers, Accept: "text/event-stream" }), "", scope);
        const open = response.statusCode === 204 || (response.statusCode === 200 && response.headers["content-type"]?.startsWith("text/event-stream"));
        if (open && !this.lacksRequestId(node, response)) return (this.answered(node, response.headers), { node, response });
        bytes = await bodyOf(response);
      } catch (e) {
        scope.close();
        signal.throwIfAborted();
        throw this.unreachable(node, e as Error);
      } finally {
        cancel();
      }
      scope.close();
      throw this.rejected(node, token, response.statusCode ?? 0, bytes.toString());
    });
  }

  /** Like call, for a request that changes between tries. */
  async retry<T>(o: CallOptions, send: (node: Node) => Promise<T>): Promise<T> {
    let giveUp: number | undefined;
    let upgrading: QuorateError | undefined;
    let inDoubt = o.inDoubt;
    for (let tried = 1, backoff = backoffMs.min; ; tried++) {
      const node = this.current;
      try {
        return await send(node);
      } catch (caught) {
        if (!(caught instanceof QuorateError)) throw caught;
        if (caught.code === "upgrade_not_finished") upgrading = caught;
        const e = upgrading && unknownRoute.includes(caught.code) ? upgrading : caught;
        if (e.retry === "no") throw e;
        if (o.failIfThrottled && isThrottled(e)) throw inDoubt ? new QuorateError(withDoubt(e.problem, inDoubt)) : e;
        inDoubt ||= e.retry === "same_key";
        if (e.retry === "same_key") o.onDoubt?.();
        this.leave(node);
        giveUp ??= performance.now() + (o.patienceMs ?? this.patienceMs);
        if (performance.now() >= giveUp) throw new UnavailableError(withDoubt(e.problem, inDoubt));
        if (tried % this.nodes.length !== 0) continue;
        await pause(Math.max(backoff * (0.5 + Math.random() / 2), Math.min(e.problem.retry_after_ms ?? 0, backoffMs.requested)), o.signal);
        backoff = Math.min(2 * backoff, backoffMs.max);
      }
    }
  }

  /** Sends one request to one node. Every failure is a QuorateError, or the reason of the signal. */
  async send<T>(node: Node, method: string, path: string, o: CallOptions): Promise<T> {
    const caller = current.getStore()?.attempt.cluster;
    if (caller?.inMemory) return caller.send(node, method, path, o); // a handler under test must not reach a real cluster
    const body = o.raw ?? (o.body === undefined ? "" : JSON.stringify(o.body));
    const token = this.token.current();
    let headers = o.contentType ? { ...this.headers, "Content-Type": o.contentType } : this.headers;
    if (o.creator) headers = { ...headers, "X-Quorate-Creator": o.creator };
    if (o.key) headers = { ...headers, "Idempotency-Key": o.key };
    if (method === "GET" || path.endsWith("/signals")) headers = asHandler(headers);
    const scope = new Scope(o.signal);
    const cancel = after((o.waitMs ?? 0) + responseMs + this.dialer.lookupMs, () => scope.abort(new Error("timed out")));
    let response: http.IncomingMessage;
    let bytes: Buffer;
    try {
      response = await node.request(method, path, headers, body, scope);
      bytes = await bodyOf(response);
    } catch (e) {
      o.signal?.throwIfAborted();
      throw this.unreachable(node, e as Error);
    } finally {
      cancel();
      scope.close();
    }
    this.answered(node, response.headers);
    const status = response.statusCode ?? 0;
    const value = status >= 300 ? undefined : o.bytes ? bytes : parse(bytes.toString(), (message) => this.warn(`${method} ${path}: ${message}`));
    if (value && this.isFromNode(node, path, response, value)) return value as T;
    throw this.rejected(node, token, status, bytes.toString());
  }

  private isFromNode(node: Node, path: string, response: http.IncomingMessage, value: object): boolean {
    if (nodeFields.some((field) => field in value)) {
      node.sendsRequestId ||= requestId in response.headers;
      return true;
    }
    const needsFields = path === "/v1/agents/register" || leaseOperation.test(path);
    return !needsFields && !this.lacksRequestId(node, response);
  }

  lacksRequestId(node: Node, response: http.IncomingMessage): boolean {
    return this.hasWorker && node.sendsRequestId && !(requestId in response.headers);
  }

  private answered(node: Node, headers: http.IncomingHttpHeaders): void {
    this.reached = true;
    this.dialer.responded();
    node.skipUntil = 0;
    this.learn(node, headers);
  }

  /** Returns a response's error. It reloads a refused token. */
  rejected(node: Node, token: string, status: number, text: string): QuorateError {
    let error = errorOf(node, status, text, this.hasWorker);
    if (error.code === "token_refused" && this.token.refused(token, this.hasWorker)) error = new QuorateError({ ...error.problem, retry: "later" });
    return error.retry === "no" ? error : this.logged(node, error);
  }

  private unreachable(node: Node, error: Error): QuorateError {
    node.skipUntil = performance.now() + skipMs;
    node.untrusted = error instanceof UntrustedError;
    const problem: Problem = { code: "no_answer", retry: error instanceof ConnectError ? "later" : "same_key", detail: `${node.url}: ${error.message}` };
    if (node === this.defaultNode && error.message.includes("ECONNREFUSED")) {
      problem.hint = "no node is running at this default address; start a local cluster with `quorate dev`, " +
        "or select another cluster with QUORATE_API or `quorate login`";
    }
    if (node.untrusted) {
      problem.code = "untrusted_node";
      problem.hint = "run `quorate login`, or set QUORATE_TLS_CA to the cluster's CA fingerprint or to a PEM file";
      if (!this.reached && this.nodes.every((n) => n.untrusted)) problem.retry = "no"; // a wrong setting, not an outage
    }
    return this.logged(node, new QuorateError(problem));
  }

  private logged(node: Node, error: QuorateError): QuorateError {
    if (performance.now() - node.warnedAt >= logMs) {
      node.warnedAt = performance.now();
      this.warn(`a request to ${node.url} failed: ${error.message}`);
    }
    return error;
  }

  private learn(node: Node, headers: http.IncomingHttpHeaders): void {
    const listed = headers["x-quorate-nodes"];
    const proxied = headers.server ?? headers.via; // a node sets neither
    if (typeof listed !== "string" || proxied || !this.discover || `${node.url} ${listed}` === this.learned) return;
    this.learned = `${node.url} ${listed}`;
    const found = listed.split(",").map((a) => `${node.address.protocol}//${a}`).filter((url) => reachable(url, node.address));
    const urls = [...new Set([...this.configured.map((n) => n.url), ...found])].slice(0, Math.max(maxNodes, this.configured.length));
    this.nodes = urls.map((url) => this.nodes.find((n) => n.url === url) ?? new Node(url, this.dialer));
  }
}

/** Events cost much less than an async iterator. */
function bodyOf(response: http.IncomingMessage): Promise<Buffer> {
  return new Promise((resolve, reject) => {
    const chunks: Buffer[] = [];
    if (response.destroyed) return reject(new Error("aborted"));
    response.on("data", (chunk: Buffer) => chunks.push(chunk)).on("error", reject).on("end", () => resolve(chunks.length === 1 ? chunks[0] : Buffer.concat(chunks)));
  });
}

function parse(text: string, warn?: (message: string) => void): object | undefined {
  try {
    const value = parseJSON(text || "{}", warn);
    return typeof value === "object" && value !== null ? value : undefined;
  } catch { // not from a node
    return undefined;
  }
}

function errorOf(node: Node, received: number, text: string, hasWorker: boolean): QuorateError {
  const problem = parse(text) as Partial<Problem> | undefined;
  if (problem?.code && problem.layer) return new QuorateError(problem as Problem);
  const status = hasWorker ? outageStatus(received) : received;
  return new QuorateError({
    code: "unexpected_answer", status, retry: retryOf(status),
    detail: `${node.url} responded with status ${received}: ${text.slice(0, 200).replace(/\s+/g, " ").trim()}`,
    hint: "check the address, its scheme and any proxy in between",
  });
}

/** A wildcard address and another host's loopback address are not reachable. */
function reachable(url: string, reportedBy: URL): boolean {
  const loopback = (host: string): boolean => /^(localhost|127(\.\d+){3}|\[::1\])$/.test(host);
  const host = URL.canParse(url) ? new URL(url).hostname : "";
  return !["", "0.0.0.0", "[::]"].includes(host) && (!loopback(host) || loopback(reportedBy.hostname));
}

/** Names the calling handler's task. It takes on the data classes of what it reads, and passes its own on with signals. */
function asHandler(headers: Record<string, string>): Record<string, string> {
  const task = current.getStore()?.attempt.lease.task_id;
  return task ? { ...headers, "X-Quorate-Creator": task } : headers;
}
