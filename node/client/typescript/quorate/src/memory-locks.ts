// The test runner's reservations. Paths conflict only if they are equal, and a wait has no timeout.

import type { LockRequest, ReservationState } from "./locks.js";

export type TaskLockRequest = LockRequest & { task_id: string };

function conflict(a: TaskLockRequest, b: TaskLockRequest): boolean {
  if (a.task_id === b.task_id || (a.mode === "shared" && b.mode === "shared")) return false;
  if (a.name) return a.name === b.name;
  return a.repository === b.repository && (a.paths ?? []).some((path) => b.paths?.includes(path));
}

export class MemoryLocks {
  private readonly held = new Map<string, TaskLockRequest>();
  private readonly wanted = new Map<string, TaskLockRequest>();

  reserve(request: TaskLockRequest): ReservationState {
    const id = `${request.task_id}.${request.block}`;
    if (request.block) { // an effect cannot return to the queue
      this.wanted.set(request.task_id, request);
      if (this.blocks(request.task_id)) return { reservation_id: id, state: "waiting", epoch: 0 };
      this.wanted.delete(request.task_id);
      this.held.set(id, request);
    }
    return { reservation_id: id, state: "held", epoch: 1 };
  }

  blocks(task: string): boolean {
    const request = this.wanted.get(task);
    return request !== undefined && [...this.held.values()].some((other) => conflict(request, other));
  }

  release(id: string): void {
    this.held.delete(id);
  }

  releaseAll(task: string): void {
    for (const [id, request] of this.held) if (request.task_id === task) this.held.delete(id);
  }
}
