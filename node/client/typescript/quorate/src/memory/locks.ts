// The test runner's reservations. Paths conflict only if they are equal, and a wait has no timeout.

import type { LockRequest, ReservationState } from "../steps/locks.js";
import type { MemoryTask } from "./cluster.js";

export type TaskLockRequest = LockRequest & { task_id: string };

function conflict(a: TaskLockRequest, b: TaskLockRequest): boolean {
  if (a.task_id === b.task_id || (a.mode === "shared" && b.mode === "shared")) return false;
  if (a.name) return a.name === b.name;
  return a.repository === b.repository && (a.paths ?? []).some((path) => b.paths?.includes(path));
}

interface Lock {
  request: TaskLockRequest;
  /** With their descendants, until the holder gets the lock again. */
  borrowers: Set<string>;
}

export class MemoryLocks {
  private readonly held = new Map<string, Lock>();
  private readonly wanted = new Map<string, TaskLockRequest>();

  constructor(private readonly tasks: () => readonly MemoryTask[]) {}

  reserve(request: TaskLockRequest): ReservationState {
    const id = `${request.task_id}.${request.block}`;
    if (request.block) { // an effect cannot return to the queue
      this.wanted.set(request.task_id, request);
      // The handler withdraws a queued request, which must not release a lock that it has lent.
      if (this.blocks(request.task_id)) return { reservation_id: `${id}.queued`, state: "waiting", epoch: 0 };
      this.wanted.delete(request.task_id);
      this.held.set(id, { request, borrowers: new Set() });
    }
    return { reservation_id: id, state: "held", epoch: 1 };
  }

  blocks(task: string): boolean {
    return this.blockers(task).length > 0;
  }

  isInBlock(task: string): boolean {
    return [...this.held.values()].some(({ request }) => request.task_id === task);
  }

  /** Lends the locks of each task that is deadlocked with its descendants. Returns whether there was one. */
  lend(): boolean {
    const loans = [...this.held.values()].map((lock) => ({ lock, borrowers: this.borrowers(this.find(lock.request.task_id), lock.request.task_id) }));
    for (const { lock, borrowers } of loans) {
      for (const id of borrowers) lock.borrowers.add(id);
    }
    return loans.some(({ borrowers }) => borrowers.length > 0);
  }

  release(id: string): void {
    this.held.delete(id);
  }

  releaseAll(task: string): void {
    for (const [id, { request }] of this.held) if (request.task_id === task) this.held.delete(id);
  }

  private find(id: string): MemoryTask | undefined {
    return this.tasks().find((task) => task.id === id);
  }

  private blockers(id: string): string[] {
    const wanted = this.wanted.get(id);
    if (!wanted) return [];
    const task = this.find(id);
    return [...this.held.values()].filter((lock) => conflict(wanted, lock.request) && !isLentTo(lock, task)).map(({ request }) => request.task_id);
  }

  /** Returns the descendants of a task that wait for the holder, unless one of its calls can finish without them. */
  private borrowers(task: MemoryTask | undefined, holder: string): string[] {
    if (task?.state !== "suspended") return [];
    const children = this.tasks().filter(({ owner, live }) => live && owner?.task === task && !owner.detached);
    const calls = new Map<string, string[]>();
    for (const { name } of task.open.filter((step) => task.outcome.names?.includes(step.name))) {
      const call = name.replace(/\/\d+$/, "/"); // a map is one call
      const child = children.find(({ owner }) => owner?.step === name);
      const found = child && this.blockers(child.id).includes(holder) ? [child.id] : this.borrowers(child, holder);
      calls.set(call, [...(calls.get(call) ?? []), ...found]);
    }
    return [...calls.values()].every((found) => found.length > 0) ? [...calls.values()].flat() : [];
  }
}

function isLentTo(lock: Lock, task: MemoryTask | undefined): boolean {
  return task !== undefined && (lock.borrowers.has(task.id) || (!task.owner?.detached && isLentTo(lock, task.owner?.task)));
}
