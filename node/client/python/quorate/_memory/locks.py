"""The test runner's reservations. Paths conflict only if they are equal, and a wait has no timeout."""

import re
from dataclasses import dataclass, field

from .._steps.history import Json
from .._steps.store import FINAL_STATES
from .record import Record


def _conflict(a: Json, b: Json) -> bool:
    if (a["name"], a["repository"]) != (b["name"], b["repository"]) or a["mode"] == b["mode"] == "shared":
        return False
    return bool(a["name"] or set(a["paths"]) & set(b["paths"]))


@dataclass
class _Lock:
    holder: Record
    request: Json
    borrowers: list[Record] = field(default_factory=list)  # until the holder gets the lock again

    def is_lent_to(self, task: Record | None) -> bool:
        return task is not None and (task in self.borrowers or (not task.detached and self.is_lent_to(task.parent)))


class MemoryLocks:
    def __init__(self) -> None:
        self._held: dict[str, _Lock] = {}
        self._wanted: dict[Record, Json] = {}

    def reserve(self, task: Record, request: Json) -> Json:
        reservation_id = f"{task.id}.{request.get('block')}"
        if "block" in request:  # an effect cannot return to the queue
            self._wanted[task] = request
            if self.blocks(task):
                return {"reservation_id": reservation_id, "state": "waiting"}
            self._held[reservation_id] = _Lock(task, self._wanted.pop(task))
        return {"reservation_id": reservation_id, "state": "held", "epoch": 1}

    def blocks(self, task: Record) -> bool:
        return bool(self._blockers(task))

    def _blockers(self, task: Record) -> list[Record]:
        if task not in self._wanted or task.state in FINAL_STATES:
            return []
        others = [lock for lock in self._held.values() if lock.holder is not task and lock.holder.state not in FINAL_STATES]
        return [lock.holder for lock in others if _conflict(lock.request, self._wanted[task]) and not lock.is_lent_to(task)]

    def is_in_block(self, task: Record) -> bool:
        return any(lock.holder is task for lock in self._held.values())

    def lend(self) -> bool:
        """Lends the locks of each task that is deadlocked with its descendants. Returns whether there was one."""
        loans = [(lock, self._borrowers(lock.holder, lock.holder)) for lock in self._held.values()]
        for lock, borrowers in loans:
            lock.borrowers += borrowers
        return any(borrowers for _, borrowers in loans)

    def _borrowers(self, task: Record, holder: Record) -> list[Record]:
        """Returns the descendants of task that wait for holder, unless one of its calls can finish without them."""
        if task.state != "suspended":
            return []
        calls: dict[str, list[Record]] = {}  # a map is one call
        children = {child.step: child for child in self._waiting_tasks() if child.parent is task and not child.detached}
        for name in (name for name in task.suspension["names"] if task.steps[name]["state"] == "open"):
            found = calls.setdefault(re.sub(r"/\d+$", "/", name), [])
            if child := children.get(name):
                found += [child] if holder in self._blockers(child) else self._borrowers(child, holder)
        return [child for found in calls.values() for child in found] if all(calls.values()) else []

    def _waiting_tasks(self) -> list[Record]:
        """Returns the tasks that wait for a lock, and their ancestors."""
        tasks = [task for task in self._wanted if task.state not in FINAL_STATES]
        for task in tasks:
            if task.parent and task.parent not in tasks:
                tasks.append(task.parent)
        return tasks

    def release(self, reservation_id: str) -> Json:
        self._held.pop(reservation_id, None)
        return {}

    def release_all(self, task: Record) -> None:
        self._held = {key: lock for key, lock in self._held.items() if lock.holder is not task}
