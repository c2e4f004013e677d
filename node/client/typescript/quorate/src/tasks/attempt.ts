// One attempt at a leased task: its lease clock and its stop signal.

import { describe } from "../core/error-text.js";
import { CancelledError } from "../core/errors.js";
import { type Skipped, skipped } from "../core/host-clock.js";
import type { Step } from "../core/step-types.js";
import { pause, Scope, type Signal } from "../core/timers.js";
import type { AppOptions, Context } from "../core/types.js";
import type { Journal, StepPage } from "../steps/journal.js";
import type { Locks } from "../steps/locks.js";
import type { Hooks } from "../steps/middleware.js";
import type { Cluster, Node } from "../transport/cluster.js";
import { type Circumstances, type Fault, faultOf, isClientError } from "../transport/outage.js";
import { TaskLog } from "./log.js";
import type { Settlement } from "./outcome.js";

export const outageFormat = 6; // the first ledger format that accepts outages and recorded requests
export const notesFormat = 7; // the first in which the retry of a keyed run takes no note for an effect
const usableLease = 0.9; // the rest is a margin for clock drift
const deadlineSkewMs = 5000; // this close to its deadline by the local clock, a task starts only after the cluster has agreed

export const reasons = {
  stopped: "the agent was stopped",
  timedOut: "attempt_timeout: the attempt exceeded its time limit",
  leaseLost: "no node acknowledged a renewal of the lease",
  hostSuspended: "the host was suspended, and the lease may have ended",
  handedOff: "the task was handed off",
};

/** Returns whether the worker has stopped the handler although its lease may be valid. The task is then released. */
export const isRelease = (reason: string | undefined): boolean => reason === reasons.stopped || reason === reasons.hostSuspended;

const endedError = new CancelledError("the attempt has ended"); // shared, because a stack trace is expensive

export interface Lease {
  task_id: string;
  epoch: number;
  action: string;
  target: string;
  attempt: number;
  lease_seconds: number;
  guarantee?: string;
  input?: unknown;
  context?: unknown;
  idempotency_key?: string;
  fleet_id?: string;
  session_id?: string;
  customer?: string;
  parent_task_id?: string;
  affinity?: string;
  traceparent?: string;
  tracestate?: string;
  attempt_timeout_seconds?: number;
  pitfalls?: Record<string, unknown>[];
  checkpoint?: { version: number; state: unknown };
  handoff?: { written_by: string; context?: Record<string, unknown> };
  kept_steps?: StepPage;
  step_protocol?: number;
  ledger_format?: number;
  deadline?: string;
}

/** The app's functions and settings that take part in every attempt. */
export type Extensions = Pick<AppOptions, "isOutage" | "middleware" | "publicUrl" | "unwindWaits">;

export class Attempt {
  /** Of the run and of its handler; see worker/revision.ts. */
  revision: number;
  declaredRevision = 0;
  readonly claim: { agent_id: string; epoch: number };
  readonly path: string;
  readonly isEffect: boolean;
  readonly log: TaskLog;
  /** Aborts when the handler must stop. */
  readonly stopping = new Scope();
  /** Aborts when the attempt's requests are no longer needed. */
  readonly ended: Scope;
  /** Aborts when the lease is lost or the attempt has ended. Until then, finished steps are saved. */
  readonly held: Scope;
  /** The cluster has acknowledged the start report. */
  started = false;
  /** The handler has had access to the stop signal, or was interrupted, so it may have skipped work. */
  watching = false;
  /** The handler has the stop signal itself, so a step's function may have returned early too. */
  signalRead = false;
  /** The handler only waits for steps, and needs no slot. */
  idle = false;
  /** The worker is stopping, so the handler starts no further step. */
  draining = false;
  /** The cluster accepts the fields and routes of step protocol 2. */
  protocol2: boolean;
  /** It also accepts those of step protocol 3. */
  protocol3: boolean;
  /** It accepts outages and recorded requests. */
  format6: boolean;
  /** The outageWait of the task or its app. */
  outageWaitMs?: number;
  /** The worker's code version. */
  version?: string;
  /** The digest of the worker's code. */
  code?: string;
  /** The node of the handler's last proxy call. */
  proxyNode?: Node;
  /** The prefixes of the frames that have called `t.proxy`. */
  readonly proxyCallers = new Set<string>();
  /** Identifies the state of the latest checkpoint. */
  checkpointDigest = "";
  /** The errors of streams that had already sent text. */
  readonly paidErrors = new Set<unknown>();
  extensions?: Extensions;
  hooks?: Hooks;
  /** The handler's function. */
  handler?: object;
  /** The error that has ended the attempt. */
  thrown?: unknown;
  /** The functions of t.defer that have yet to run. */
  cleanups?: (() => unknown)[];
  isCleanedUp = false;
  context?: Context;
  journal?: Journal;
  locks?: Locks;
  /** For each streamed step, how often it has run. */
  streamRuns?: Map<string, number>;
  /** Ends the attempt while its handler is still waiting. */
  suspend: (settlement: Settlement) => void = () => {};
  /** A handoff is open; its acceptance looks like a lost lease. */
  offering = false;
  /** The handler ignored the stop signal and lost its slot. */
  abandoned = false;
  /** Open waits for other tasks, during which the handler needs no slot. */
  waits = 0;
  timeLimit = Infinity;
  /** Brings the next renewal forward. */
  renewNow?: () => void;
  /** Renews the lease or stops the attempt before it returns. The test runner has no lease to lose. */
  renewBlocking?: (attempt: Attempt) => void;
  /** The task's deadline may have passed. */
  readonly mayBeLate: boolean;
  private readonly startBy: number;
  /** Aborts at the next acknowledged renewal. It exists only while the handler waits for one. */
  private nextRenewal?: Scope;

  /** `renewed` is the earliest time at which the lease can have been granted, and `skippedBefore` is from that time. */
  constructor(
    readonly cluster: Cluster, agentId: string, readonly lease: Lease, private renewed: number,
    readonly slotsChanged: () => void, workerEnded: Signal, private skippedBefore = skipped(),
  ) {
    this.claim = { agent_id: agentId, epoch: lease.epoch };
    this.path = `/v1/tasks/${lease.task_id}`;
    this.isEffect = lease.guarantee === "exactly_once" || lease.guarantee === "atp-3";
    this.protocol2 = (lease.step_protocol ?? 0) >= 2;
    this.protocol3 = (lease.step_protocol ?? 0) >= 3;
    this.revision = lease.kept_steps?.revision ?? 0;
    this.format6 = (lease.ledger_format ?? 0) >= outageFormat;
    this.ended = new Scope(workerEnded);
    this.held = new Scope(this.ended);
    this.log = new TaskLog(this);
    const deadline = lease.deadline ? Date.parse(lease.deadline) : Infinity;
    const leftMs = deadline - cluster.clock();
    this.mayBeLate = leftMs < deadlineSkewMs;
    this.startBy = leftMs > 0 ? deadline : Infinity; // otherwise the local clock may be ahead, so the confirmation alone decides
  }

  /** Returns why the handler must not start. Another one may have blocked the event loop since the lease arrived. */
  obstacle(): string | undefined {
    return this.reason() ?? (this.cluster.clock() >= this.startBy ? "its deadline has passed" : undefined);
  }

  /** The first reason counts. */
  stop(reason: string): void {
    if (!this.stopping.aborted) this.stopping.abort(new CancelledError(reason));
    if (!isRelease(reason) && reason !== reasons.timedOut) this.held.abort(this.stopping.reason);
  }

  /** Ends everything that the handler has left running. */
  end(): void {
    this.stopping.abort(endedError);
    this.ended.close();
  }

  /** Reads the clock itself, because no timer fires while synchronous code runs. */
  reason(): string | undefined {
    if (performance.now() >= this.timeLimit) this.stop(reasons.timedOut);
    else if (this.leftMs() <= 0) this.stop(reasons.leaseLost);
    return (this.stopping.reason as Error | undefined)?.message;
  }

  /** Like reason, for a synchronous check by user code. It gives up a lease that a suspend has outlasted,
   * and asks the cluster if only the system clock has jumped. */
  reasonAfterSuspend(): string | undefined {
    const reason = this.reason();
    if (reason || !this.isInDoubt()) return reason;
    if (this.isUsedUpBy("certainMs")) this.stop(reasons.hostSuspended);
    else if (!this.offering) this.renewBlocking?.(this);
    return this.reason();
  }

  /** Returns whether the lease or the time limit has run out, if the time that the monotonic clock has skipped counts.
   * The lease may still be valid, because the node may have been suspended too, or the system clock may only have been set. */
  isInDoubt(): boolean {
    return this.isUsedUpBy("possibleMs");
  }

  /** Waits while the lease is in doubt: until a renewal is acknowledged, or the handler must stop. */
  async confirmAfterSuspend(): Promise<void> {
    while (this.isInDoubt() && !this.reason()) {
      this.renewNow?.();
      await pause(this.leftMs(), (this.nextRenewal ??= new Scope(this.stopping)));
    }
  }

  private isUsedUpBy(part: keyof Skipped): boolean {
    const ms = skipped()[part] - this.skippedBefore[part];
    return ms > 0 && ms >= Math.min(this.leftMs(), this.timeLimit - performance.now());
  }

  /** Returns whether so much of the lease may have passed that it must be renewed before the handler starts. */
  stale(): boolean {
    return this.leftMs() < this.lease.lease_seconds * 500;
  }

  /** Returns how long the lease is certain to last. */
  leftMs(): number {
    return this.renewed + usableLease * this.lease.lease_seconds * 1000 - performance.now();
  }

  /** Restarts the lease clock at the time when an acknowledged request was sent. */
  renewedAt(sent: number, skippedBefore = this.skippedBefore): void {
    this.renewed = Math.max(this.renewed, sent);
    this.skippedBefore = skippedBefore;
    this.nextRenewal?.close();
    this.nextRenewal = undefined;
  }

  /** Whether a rate limit in a step defers the task before the handler can catch it. */
  get defersAtOnce(): boolean {
    return this.cluster.strict || this.proxyNode !== undefined || !this.protocol3;
  }

  /** Classifies an error of the handler, or of the function of `step`. */
  faultOf(thrown: unknown, step?: string): Fault | undefined {
    return faultOf(thrown, circumstancesOf(this, step));
  }

  isClientError(thrown: unknown, step: string): boolean {
    return isClientError(thrown, circumstancesOf(this, step));
  }

  /** Whether the SDK may release the task in order to run its handler again. */
  get releasable(): boolean {
    return !this.isEffect && this.lease.guarantee !== "best_effort";
  }
}

/** Returns the facts that classify an error of the handler, or of the function of `step`. */
export function circumstancesOf(attempt: Attempt, step?: string): Circumstances {
  const history = attempt.journal?.history;
  const steps = (): Step[] => (step ? history?.inside(step) : history && [...history.steps.values()]) ?? [];
  return {
    callsModel: attempt.proxyNode !== undefined,
    mayQuote: () => steps().some(({ state }) => state === "failed"),
    paidErrors: attempt.paidErrors,
    isOutage: (error) => askClassifier(attempt, error),
  };
}

function askClassifier(attempt: Attempt, error: unknown): boolean | undefined {
  try {
    const answer: unknown = attempt.extensions?.isOutage?.(error) ?? undefined;
    if (answer === undefined || typeof answer === "boolean") return answer;
    if (answer instanceof Promise) answer.catch(() => {});
    throw new TypeError(`it has returned ${describe(answer)}; return true, false or undefined`);
  } catch (e) {
    attempt.cluster.warnOnce("isOutage", `isOutage has failed, so the built-in rules apply: ${describe(e)}`);
    return undefined;
  }
}
