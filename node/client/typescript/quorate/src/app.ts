import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { resolve } from "./core/config.js";
import { current } from "./core/current.js";
import { milliseconds, requireKnown, typeName } from "./core/options.js";
import type { BulkOptions, BulkResult, BulkVerb, TaskFilter } from "./core/query-types.js";
import type { AppOptions, Context, DeclaredTask, DeclareOptions, EffectFunction, EffectInput, EffectOptions, Handle, Handler, RequestOptions, RunOptions, SharedProxy, TaskStatus, Unambiguous } from "./core/types.js";
import { codeDigest, handlerSource } from "./introspection/source-text.js";
import { sharedProxyOf } from "./proxy/fetch.js";
import { checkedPublicUrl } from "./steps/callbacks.js";
import { checkedMiddleware } from "./steps/middleware.js";
import { step } from "./steps/steps.js";
import type { Extensions } from "./tasks/attempt.js";
import { namedHandle } from "./tasks/handle.js";
import { Query } from "./tasks/query.js";
import { Declaration, splitCapability } from "./tasks/task.js";
import { Cluster } from "./transport/cluster.js";
import { effectPerformer, type Performer, rollbackPerformer, taskPerformer, verifyPerformer } from "./worker/handlers.js";
import { checkedRevision } from "./worker/revision.js";
import { maxHeld, Worker } from "./worker/worker.js";

type NotInferred<T> = [T][T extends unknown ? 0 : never]; // NoInfer needs TypeScript 5.4

const stopSignals = ["SIGTERM", "SIGINT"];

/** Returns the context of the handler that the calling code belongs to, for libraries that cannot be passed one. */
export function currentContext(): Context | undefined {
  const attempt = current.getStore()?.attempt;
  return attempt?.ended.aborted ? undefined : attempt?.context;
}

/** Declares tasks, submits them and runs their handlers. It connects on first use. */
export class App {
  private readonly cluster: Cluster;
  private readonly fleet?: string;
  private readonly outageWaitMs: number;
  private readonly identifyProcess?: boolean;
  private readonly extensions: Extensions;
  private readonly performers = new Map<string, Performer>();
  private readonly declarations: Pick<Declaration<unknown, unknown>, "publish">[] = [];
  /** The options and the source of each handler. */
  private readonly handlers: { declared: Record<string, unknown>; source: string }[] = [];
  private readonly workers = new Set<Worker>();

  constructor(options: AppOptions = {}) {
    requireKnown(options, [
      "api", "token", "ca", "login", "fleet", "patience", "discover", "logger", "strict", "outageWait", "isOutage", "middleware", "publicUrl", "unwindWaits",
      "identifyProcess",
    ]);
    const { isOutage, middleware = [], unwindWaits } = options;
    if (isOutage !== undefined && typeof isOutage !== "function") throw new TypeError(`isOutage must be a function of the error, not ${typeName(isOutage)}`);
    const publicUrl = options.publicUrl ? checkedPublicUrl(options.publicUrl) : process.env.QUORATE_PUBLIC_URL;
    this.extensions = { isOutage, middleware: checkedMiddleware(middleware), publicUrl, unwindWaits };
    const patience = options.patience ?? (process.env.QUORATE_PATIENCE || "30s");
    const patienceMs = (patience !== "0" && milliseconds(patience)) || Infinity;
    this.cluster = new Cluster(resolve(options), patienceMs, options.discover ?? true, options.logger ?? console);
    this.cluster.strict = options.strict ?? process.env.QUORATE_STRICT === "1";
    this.fleet = options.fleet;
    this.identifyProcess = options.identifyProcess;
    this.outageWaitMs = milliseconds(options.outageWait ?? 0);
  }

  /** Declares the handler of "action:target". It may run more than once for a task. */
  task<In = void, Out = unknown>(capability: string, handler: Handler<In, Out>, options: DeclareOptions<NotInferred<In>> = {}): DeclaredTask<In, Out> {
    const { revision = 0 } = options;
    const task = new Declaration<In, Out>(this.cluster, this.fleet, capability, options, {}, step);
    const outageWaitMs = options.outageWait === undefined ? this.outageWaitMs || undefined : milliseconds(options.outageWait);
    return this.add(task, [[capability, taskPerformer(handler, options.parse, outageWaitMs, checkedRevision(revision))]], handler);
  }

  /** Declares a side effect that is never repeated without evidence that it did not happen.
   * Any exception but NotDoneError leaves the outcome unknown. The cluster then calls `verify`, or waits for a person.
   * Both functions are either (t, input) => … or (input) => …, according to their number of parameters. */
  effect<F extends EffectFunction<never, unknown>>(
    capability: string, handler: F & Unambiguous<F>, options?: EffectOptions<EffectInput<F>, Awaited<ReturnType<F>>>,
  ): DeclaredTask<EffectInput<F>, Awaited<ReturnType<F>>>;
  effect(capability: string, handler: EffectFunction<unknown, unknown>, options: EffectOptions<unknown, unknown> = {}): DeclaredTask<unknown, unknown> {
    const { verify, verifyAfter = 0, approvers, ...defaults } = options;
    if (approvers !== undefined && !(approvers >= 1)) {
      throw new RangeError("approvers must be at least 1; to need none, omit it and run `quorate fleet put F --auto-approve`");
    }
    if (options.outageWait !== undefined) throw new TypeError("an effect's steps cannot wait in an outage; pass outageWait to the t.call of the effect, or set it on the calling task");
    const [action, target] = splitCapability(capability);
    const terms = { guarantee: "exactly_once", verify: verify ? { action: `${action}.verify` } : { person: "*" }, approval: approvers && { approvers } };
    const task = new Declaration(this.cluster, this.fleet, capability, defaults, terms, step);
    const rollback = rollbackPerformer((leased, context) => new Declaration(this.cluster, this.fleet, leased, defaults, { ...terms, context }, step));
    const performers: [string, Performer][] = [[capability, effectPerformer(handler, rollback, milliseconds(verifyAfter) / 1000, options.parse, this.outageWaitMs)]];
    if (verify) performers.push([`${action}.verify:${target}`, verifyPerformer(verify, options.parse, this.outageWaitMs)]);
    return this.add(task, performers, handler);
  }

  /** Declares a capability whose handler runs in another program. */
  remote<In = unknown, Out = unknown>(capability: string, options: DeclareOptions<In> = {}): DeclaredTask<In, Out> {
    if (options.outageWait !== undefined) throw new TypeError(`the handler of ${capability} runs elsewhere; set outageWait there, or pass it to t.call`);
    if (options.revision !== undefined) throw new TypeError(`the handler of ${capability} runs elsewhere; set its revision there`);
    const task = new Declaration<In, Out>(this.cluster, this.fleet, capability, options, {}, step);
    return options.cron === undefined ? task as DeclaredTask<In, Out> : this.add(task, []);
  }

  /** Returns the handle of any task, by its ID or its idempotency key. */
  handle<Out = unknown>(id: string): Handle<Out> {
    return namedHandle(this.cluster, id, { fleet: this.fleet ?? current.getStore()?.attempt.lease.fleet_id });
  }

  /** Yields the tasks that a filter selects, such as { key: "order-1234" }. */
  tasks(filter: TaskFilter = {}, options: { newest?: boolean; signal?: AbortSignal } = {}): AsyncIterable<TaskStatus> {
    return new Query(this.cluster, this.fleet, filter).list(options);
  }

  /** Returns the exact number of tasks that a filter selects. */
  async count(filter: TaskFilter = {}, options: { signal?: AbortSignal } = {}): Promise<number> {
    return new Query(this.cluster, this.fleet, filter).count(options);
  }

  /** Cancels, retries, dismisses or purges the tasks that a filter selects, as in bulk("retry", { deadLetters: true, error: "503" }). */
  async bulk(verb: BulkVerb, filter: TaskFilter, options: BulkOptions = {}): Promise<BulkResult> {
    return new Query(this.cluster, this.fleet, filter).bulk(verb, options);
  }

  /** Returns the settings for a model or MCP client that is created outside any task. Prefer `t.proxy`; see SharedProxy. */
  proxy(credential: string): SharedProxy {
    return sharedProxyOf(this.cluster, credential);
  }

  /** Sends a request to the HTTP API, such as ("GET", "/v1/questions"), with the app's TLS, token and failover.
   * It is repeated after a lost response, so it must be idempotent. Throws QuorateError. */
  async request<T = unknown>(method: string, path: string, body?: unknown, options: RequestOptions = {}): Promise<T> {
    requireKnown(options, ["wait", "signal"]);
    if (!/^\/[!-~]*$/.test(path)) throw new TypeError(`${JSON.stringify(path)} is not a path such as "/v1/tasks"; escape its parts with encodeURIComponent`);
    if (!/^[A-Z]+$/.test(method)) throw new TypeError(`${JSON.stringify(method)} is not an HTTP method such as "GET"`);
    return this.cluster.call(method, path, { body, waitMs: milliseconds(options.wait ?? 0), signal: options.signal });
  }

  private add<In, Out>(task: Declaration<In, Out>, performers: [string, Performer][], handler?: unknown): DeclaredTask<In, Out> {
    if (this.workers.size > 0) throw new Error("the app is already running; declare every handler and schedule before run");
    for (const [capability] of performers) if (this.performers.has(capability)) throw new Error(`${capability} already has a handler`);
    for (const [capability, performer] of performers) this.performers.set(capability, performer);
    this.declarations.push(task);
    if (handler) this.handlers.push({ declared: task.declared(), source: handlerSource(handler) });
    return task as DeclaredTask<In, Out>;
  }

  /** Performs tasks until stop(), SIGTERM or Ctrl-C. It throws if the cluster rejects the agent, and
   * HungHandlersError if too many handlers ignore their stop signal. Let that end the process. */
  async run(options: RunOptions = {}): Promise<void> {
    requireKnown(options, ["slots", "agentId", "name", "drain", "signal", "version"]);
    const { slots = 8, agentId, name, drain = "25s", signal, version } = options;
    if (this.performers.size === 0) throw new Error("the app has no handlers; declare one with app.task or app.effect");
    if (!Number.isInteger(slots) || slots < 1 || slots > maxHeld) throw new RangeError(`slots is ${slots}; it must be between 1 and ${maxHeld}`);
    if (agentId && name) throw new TypeError("pass either agentId or name");
    const worker = new Worker(this.cluster, new Map(this.performers), {
      agentId: agentId || `${name || hostname().replace(/[^\w.-]/g, "-")}-${randomBytes(6).toString("hex")}`,
      generatedId: !agentId, fleet: this.fleet, name, version, slots, drainMs: milliseconds(drain), extensions: this.extensions,
      identifyProcess: this.identifyProcess,
      code: codeDigest([version ?? "", ...this.handlers.map(({ source }) => source)], process.argv[1]),
      declarations: this.handlers.map(({ declared }) => declared),
      publish: async (stopped) => { for (const task of this.declarations) await task.publish(stopped); },
    });
    const stop = (): void => worker.stop();
    if (signal?.aborted) return;
    signal?.addEventListener("abort", stop);
    if (!signal) for (const s of stopSignals) process.on(s, stop);
    this.workers.add(worker);
    try {
      await worker.run();
    } finally {
      this.workers.delete(worker);
      signal?.removeEventListener("abort", stop);
      for (const s of stopSignals) process.off(s, stop);
    }
  }

  /** Starts an orderly stop; run() resolves when it is complete. A second call ends the drain. */
  stop(): void {
    for (const worker of this.workers) worker.stop();
  }
}
