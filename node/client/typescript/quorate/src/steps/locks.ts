// The reservations of a handler. A replay must not act on a value that was read under a lock which it has since lost.
//
// - Each block has a name, under which the cluster keeps its reservation between runs.
// - A block with steps ends with a step of its own. A replay then takes the lock again, unless the cluster finds
//   that it might wait forever.
// - After an error, such a block keeps the lock for the next attempt, until another operation shows that the handler
//   has caught the error.

import { AsyncLocalStorage } from "node:async_hooks";
import { createHash } from "node:crypto";
import { describe } from "../core/error-text.js";
import { QuorateError, WaitTimeoutError } from "../core/errors.js";
import type { Reservation } from "../core/types.js";
import type { Attempt } from "../tasks/attempt.js";
import { release } from "../tasks/outcome.js";
import { longPollMs } from "../transport/cluster.js";
import type { Frame } from "./frame.js";
import { step } from "./steps.js";

const reservationSeconds = 24 * 3600; // the maximum for one that ends with its attempt
const maxWaiters = 256; // in a process; further tasks return to the queue, or they would leave no room for the holder
const requeueMs = 5000;
const replayPollMs = 1000; // how often a replay has the cluster check the holders

export interface LockRequest {
  name?: string;
  repository?: string;
  paths?: readonly string[];
  mode: string;
  block?: string;
}

export interface ReservationState {
  reservation_id: string;
  state: string;
  epoch: number;
  waits_for?: { agent_id: string }[];
}

type Send = (method: string, path: string, body?: object, waitMs?: number) => Promise<ReservationState>;

const enclosing = new AsyncLocalStorage<{ hasSteps: boolean }[]>();
let waiters = 0;

export class Locks {
  private readonly uses = new WeakMap<Frame, Map<string, number>>();
  /** By block. */
  private readonly failed = new Map<string, Reservation>();
  private releases?: Promise<unknown>;

  constructor(private readonly attempt: Attempt, private readonly send: Send) {}

  async hold<T>(frame: Frame, request: LockRequest, timeoutMs: number, use: (held: Reservation) => T | PromiseLike<T>): Promise<T> {
    const { attempt } = this;
    const block = attempt.protocol3 && !attempt.isEffect ? this.claim(frame, request) : undefined;
    const endStep = `!unlock:${block}`;
    // With a checkpoint, the handler may have skipped blocks.
    const finished = attempt.lease.checkpoint ? undefined : attempt.journal?.get(frame.prefix + endStep)?.value as Reservation | undefined;
    const held = finished ?? await this.acquire(frame, { ...request, block }, timeoutMs);
    const retaken = finished && !attempt.cluster.inMemory ? await this.reacquire({ ...request, block }) : undefined;
    const seen = { hasSteps: finished !== undefined };
    let result: T;
    try {
      result = await enclosing.run([...(enclosing.getStore() ?? []), seen], use, held);
    } catch (e) {
      if (block && seen.hasSteps) this.failed.set(block, retaken ?? held);
      else await this.release(held);
      throw e;
    }
    if (retaken || !finished) await this.release(retaken ?? held);
    if (block && seen.hasSteps && !attempt.reason()) await step(frame, endStep, () => held, { identity: null });
    return result;
  }

  /** `goesOn` is set if the operation makes an earlier failure final. */
  noteOperation(goesOn: boolean): void {
    for (const block of enclosing.getStore() ?? []) block.hasSteps = true;
    if (goesOn) this.releaseFailed();
  }

  private claim(frame: Frame, { name, repository, paths = [], mode }: LockRequest): string {
    const identity = JSON.stringify([frame.prefix, name, repository, [...paths].sort(), mode]);
    const digest = createHash("sha256").update(identity).digest("hex").slice(0, 12);
    const uses = this.uses.get(frame) ?? new Map<string, number>();
    uses.set(digest, (uses.get(digest) ?? 0) + 1);
    this.uses.set(frame, uses);
    return `${digest}.${uses.get(digest)}`;
  }

  private releaseFailed(): void {
    const waits = this.attempt.journal?.waits;
    if (this.failed.size === 0 || !waits || waits.ending) return;
    waits.busy(1);
    this.releases = Promise.all([this.releases, ...[...this.failed.values()].map((held) => this.release(held))]).then(() => waits.busy(-1));
    this.failed.clear();
  }

  private async acquire(frame: Frame, request: LockRequest, timeoutMs: number): Promise<Reservation> {
    const { attempt } = this;
    const until = performance.now() + timeoutMs;
    this.failed.delete(request.block ?? ""); // another try of the enclosing step keeps the lock
    this.releaseFailed();
    await this.releases;
    const waits = attempt.journal?.waits;
    waits?.busy(1);
    const state = await this.send("POST", "/v1/reservations", {
      ...request, ttl_seconds: request.block ? undefined : reservationSeconds,
      agent_id: attempt.claim.agent_id, task_id: attempt.lease.task_id, fleet_id: attempt.lease.fleet_id,
    }).finally(() => waits?.busy(-1));
    const held = { id: state.reservation_id, epoch: state.epoch };
    if (state.state === "held") return held;
    const isCrowded = waiters >= maxWaiters && attempt.releasable && timeoutMs === Infinity;
    if (!isCrowded && !attempt.cluster.inMemory) return this.awaitGrant(request, state, until);
    await this.release(held);
    await frame.journal.parked.parkOperation(frame, release("it waits for a reservation", isCrowded ? requeueMs : 0));
    return this.acquire(frame, request, timeoutMs);
  }

  /** Protects the code between the steps of a finished block. */
  private async reacquire(request: LockRequest): Promise<Reservation | undefined> {
    const { attempt } = this;
    const body = { ...request, replay: true, agent_id: attempt.claim.agent_id, task_id: attempt.lease.task_id, fleet_id: attempt.lease.fleet_id };
    const waits = attempt.journal?.waits;
    this.failed.delete(request.block ?? "");
    this.releaseFailed();
    waits?.busy(1);
    try {
      await this.releases;
      let state = await this.send("POST", "/v1/reservations", body);
      while (state.state !== "held") {
        attempt.waits++;
        attempt.slotsChanged();
        state = await this.send("POST", `/v1/reservations?wait=${replayPollMs}ms`, body, replayPollMs).finally(() => attempt.waits--);
      }
      return { id: state.reservation_id, epoch: state.epoch };
    } catch (e) {
      if (e instanceof QuorateError && ["reserved", "circular_wait"].includes(e.code)) return undefined;
      throw e;
    } finally {
      waits?.busy(-1);
    }
  }

  /** Frees the handler's slot, which the holder may need. */
  private async awaitGrant(request: LockRequest, queued: ReservationState, until: number): Promise<Reservation> {
    const id = queued.reservation_id;
    waiters++;
    this.attempt.waits++;
    this.attempt.slotsChanged();
    try {
      let state = queued;
      while (state.state !== "held") {
        const waitMs = Math.ceil(Math.min(until - performance.now(), longPollMs));
        if (waitMs <= 0) {
          await this.release({ id, epoch: 0 });
          throw new WaitTimeoutError(`${request.name ?? request.paths?.join(", ")} is still reserved by ${state.waits_for?.map((h) => h.agent_id).join(", ")}`);
        }
        state = await this.send("GET", `/v1/reservations/${id}?wait=${waitMs}ms`, undefined, waitMs);
      }
      return { id, epoch: state.epoch };
    } finally {
      waiters--;
      this.attempt.waits--;
    }
  }

  private async release({ id, epoch }: Reservation): Promise<void> {
    const { attempt } = this;
    if (attempt.reason()) return; // it stays with the task, or ends with the attempt
    try {
      await attempt.cluster.call("DELETE", `/v1/reservations/${id}${epoch ? `?epoch=${epoch}` : ""}`, { signal: attempt.stopping });
    } catch (e) {
      if (e instanceof QuorateError && e.status !== 404) attempt.cluster.warn(`reservation ${id} lasts until its task ends: ${describe(e)}`);
    }
  }
}
