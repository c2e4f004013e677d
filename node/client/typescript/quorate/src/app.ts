import { randomBytes } from "node:crypto";
import { hostname } from "node:os";
import { Cluster } from "./cluster.js";
import { resolve } from "./config.js";
import { effectPerformer, type Performer, taskPerformer, verifyPerformer } from "./handlers.js";
import { milliseconds, requireKnown } from "./options.js";
import { declare, handleOf, splitCapability } from "./task.js";
import type { AppOptions, EffectOptions, Handle, Handler, RunOptions, Task, TaskOptions } from "./types.js";
import { maxHeld, Worker } from "./worker.js";

const stopSignals = ["SIGTERM", "SIGINT"];

/** Declares tasks, submits them and runs their handlers. It connects on first use. */
export class App {
  private readonly cluster: Cluster;
  private readonly fleet?: string;
  private readonly performers = new Map<string, Performer>();
  private readonly workers = new Set<Worker>();

  constructor(options: AppOptions = {}) {
    requireKnown(options, ["api", "token", "ca", "login", "fleet", "patience", "discover", "logger"]);
    const patience = options.patience ?? (process.env.QUORATE_PATIENCE || "30s");
    const patienceMs = (patience !== "0" && milliseconds(patience)) || Infinity;
    this.cluster = new Cluster(resolve(options), patienceMs, options.discover ?? true, options.logger ?? console);
    this.fleet = options.fleet;
  }

  /** Declares the handler of "action:target". It may run more than once for a task. */
  task<In = void, Out = unknown>(capability: string, handler: Handler<In, Out>, defaults: TaskOptions = {}): Task<In, Out> {
    const task = this.remote<In, Out>(capability, defaults);
    this.add([[capability, taskPerformer(handler)]]);
    return task;
  }

  /** Declares a side effect that is never repeated without evidence that it did not happen.
   * Any exception but NotDoneError leaves the outcome unknown. The cluster then calls `verify`, or waits for a person. */
  effect<In = void, Out = unknown>(capability: string, handler: Handler<In, Out>, options: EffectOptions<In, Out> = {}): Task<In, Out> {
    const { verify, verifyAfter = 0, approvers, ...defaults } = options;
    if (approvers !== undefined && !(approvers >= 1)) {
      throw new RangeError("approvers must be at least 1; to need none, omit it and run `quorate fleet put F --auto-approve`");
    }
    const [action, target] = splitCapability(capability);
    const terms = { guarantee: "exactly_once", verify: verify ? { action: `${action}.verify` } : { person: "*" }, approval: approvers && { approvers } };
    const task = declare<In, Out>(this.cluster, this.fleet, capability, defaults, terms);
    const performers: [string, Performer][] = [[capability, effectPerformer(handler, milliseconds(verifyAfter) / 1000)]];
    if (verify) performers.push([`${action}.verify:${target}`, verifyPerformer(verify)]);
    this.add(performers);
    return task;
  }

  /** Declares a capability whose handler runs in another program. */
  remote<In = unknown, Out = unknown>(capability: string, defaults: TaskOptions = {}): Task<In, Out> {
    return declare(this.cluster, this.fleet, capability, defaults, {});
  }

  /** Returns the handle of any task. */
  handle<Out = unknown>(id: string): Handle<Out> {
    return handleOf(this.cluster, id);
  }

  private add(performers: [string, Performer][]): void {
    if (this.workers.size > 0) throw new Error("the app is already running; declare every handler before run");
    for (const [capability] of performers) if (this.performers.has(capability)) throw new Error(`${capability} already has a handler`);
    for (const [capability, performer] of performers) this.performers.set(capability, performer);
  }

  /** Performs tasks until stop(), SIGTERM or Ctrl-C. It throws if the cluster rejects the agent. */
  async run(options: RunOptions = {}): Promise<void> {
    requireKnown(options, ["slots", "agentId", "name", "drain", "signal"]);
    const { slots = 8, agentId, name, drain = "5s", signal } = options;
    if (this.performers.size === 0) throw new Error("the app has no handlers; declare one with app.task or app.effect");
    if (!Number.isInteger(slots) || slots < 1 || slots > maxHeld) throw new RangeError(`slots is ${slots}; it must be between 1 and ${maxHeld}`);
    if (agentId && name) throw new TypeError("pass either agentId or name");
    const worker = new Worker(this.cluster, new Map(this.performers), {
      agentId: agentId || `${name || hostname().replace(/[^\w.-]/g, "-")}-${randomBytes(6).toString("hex")}`,
      generatedId: !agentId, fleet: this.fleet, slots, drainMs: milliseconds(drain),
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
