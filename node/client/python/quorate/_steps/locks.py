"""The reservations of a handler. A replay must not act on a value that was read under a lock which it has since lost.

- Each `with` block has a name, under which the cluster keeps its reservation between runs.
- A block with steps ends with a step of its own. A replay then takes the lock again, unless the cluster finds
  that it might wait forever.
- After an exception, such a block keeps the lock for the next attempt, until another operation shows that the
  handler has caught the exception.
- Any block of a function that unwinds keeps the lock. The step's next try takes it over, because it repeats the block's name.
"""

import asyncio
import concurrent.futures
import contextvars
import hashlib
import json
import math
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from .._core.config import log
from .._core.frames import is_unwinding
from .._errors import QuorateError, WaitTimeoutError
from .._tasks.attempt import Attempt
from .._transport.cluster import LONG_POLL_SECONDS
from .._transport.link import start
from .history import Json, Names

RESERVATION_SECONDS = 24 * 3600  # the maximum for one that ends with its attempt
MAX_WAITERS = 256  # in a process; further tasks return to the queue, or they would leave no room for the holder
REQUEUE_SECONDS = 5
REPLAY_POLL_SECONDS = 1  # how often a replay has the cluster check the holders


@dataclass(eq=False)
class Block:
    request: Json
    end_step: str  # empty if the reservation ends with the attempt
    id: str = ""
    epoch: int = 0
    is_finished: bool = False  # in an earlier run
    has_steps: bool = False
    retaken: "Block | None" = None  # the reservation with which a replay passes a finished block

    def outcome(self) -> Json:
        return {"id": self.id, "epoch": self.epoch}


_enclosing: contextvars.ContextVar[tuple[Block, ...]] = contextvars.ContextVar("quorate_blocks", default=())
_waiters: set[Block] = set()  # used only on the I/O loop


@contextmanager
def inside(block: Block) -> Iterator[None]:
    _enclosing.set((*_enclosing.get(), block))
    try:
        yield
    finally:
        _enclosing.set(tuple(other for other in _enclosing.get() if other is not block))


class Locks:
    """Coroutines run on the I/O loop. Other methods may be called from any thread."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt = attempt
        self.waiting = 0
        self._lock = threading.Lock()  # guards the fields below
        self._uses: Counter[tuple[Names | None, str]] = Counter()
        self._failed: list[Block] = []
        self._releases: list[concurrent.futures.Future[None]] = []

    def claim(self, resource: Json, names: Names | None) -> Block:
        """Names the next block. names is None if the task has no steps yet."""
        attempt = self._attempt
        request = resource | {"agent_id": attempt.claim["agent_id"], "task_id": attempt.id}
        request["fleet_id"] = attempt.lease.get("fleet_id", "")
        if attempt.protocol < 3 or attempt.is_effect:
            return Block(request | {"ttl_seconds": RESERVATION_SECONDS}, "")
        prefix = names.prefix if names else ""
        identity = [prefix, resource["name"], resource["repository"], sorted(resource["paths"]), resource["mode"]]
        digest = hashlib.sha256(json.dumps(identity).encode()).hexdigest()[:12]
        use = names if prefix else None, digest
        with self._lock:
            self._uses[use] += 1
            name = f"{digest}.{self._uses[use]}"
        block = Block(request | {"block": name}, f"!unlock:{name}")
        saved = names.history.known.get(prefix + block.end_step, {}).get("value") if names else None
        if saved and not attempt.lease.get("checkpoint"):  # with a checkpoint, the handler may have skipped blocks
            block.id = saved["id"]
            block.epoch = saved["epoch"]
            block.is_finished = True
        return block

    def note_operation(self, goes_on: bool) -> list[concurrent.futures.Future[None]]:
        """Returns the releases that the operation has caused. goes_on is set if it makes an earlier failure final."""
        for block in _enclosing.get():
            block.has_steps = True
        return self._release_failed() if goes_on else []

    def _release_failed(self, retried: str = "") -> list[concurrent.futures.Future[None]]:
        if self._attempt.ending or self._attempt.uncaught:
            return []
        with self._lock:
            started = [start(self._release(block)) for block in self._failed if block.end_step != retried]
            self._failed = []
            self._releases = [release for release in self._releases if not release.done()] + started
        return started

    async def acquire(self, block: Block, timeout: float) -> bool:
        """Returns False if the task must return to the queue."""
        attempt = self._attempt
        if block.is_finished and attempt.cluster.in_memory:
            return True
        until = time.monotonic() + timeout
        self.waiting += 1
        try:
            self._release_failed(block.end_step)
            for release in self._releases:
                await asyncio.shield(asyncio.wrap_future(release))
            if block.is_finished:
                await self._reacquire(block)
                return True
            state = await attempt.cluster.call("POST", "/v1/reservations", block.request, patience=math.inf)
            block.id = state["reservation_id"]
            if state["state"] != "held":
                if attempt.cluster.in_memory:  # the test runner resumes the task when the lock is free
                    return False
                if len(_waiters) >= MAX_WAITERS and attempt.repeatable and timeout == math.inf:
                    await self._release(block)
                    return False
                state = await self._await_grant(block, state, until)
            block.epoch = state["epoch"]
            return True
        finally:
            self.waiting -= 1

    async def _reacquire(self, block: Block) -> None:
        """Protects the code between the steps of a finished block."""
        cluster = self._attempt.cluster
        retaken = Block(block.request | {"replay": True}, "")
        try:
            state = await cluster.call("POST", "/v1/reservations", retaken.request, patience=math.inf)
            retaken.id = state["reservation_id"]
            while state["state"] != "held":
                with self._attempt.waiting():
                    path = f"/v1/reservations?wait={REPLAY_POLL_SECONDS}s"
                    state = await cluster.call("POST", path, retaken.request, wait=REPLAY_POLL_SECONDS, patience=math.inf)
            retaken.id = state["reservation_id"]
            block.retaken = retaken
        except QuorateError as error:
            if error.code not in ("reserved", "circular_wait"):
                raise
        except asyncio.CancelledError:
            if retaken.id:
                with self._lock:
                    self._releases.append(start(self._release(retaken)))
            raise

    async def _await_grant(self, block: Block, state: Any, until: float) -> Any:
        _waiters.add(block)
        try:
            with self._attempt.waiting():  # the holder may need the slot
                while state["state"] != "held":
                    if (wait := min(until - time.monotonic(), LONG_POLL_SECONDS)) <= 0:
                        holders = ", ".join(holder["agent_id"] for holder in state.get("waits_for", []))
                        resource = block.request["name"] or ", ".join(block.request["paths"])
                        raise WaitTimeoutError(f"{resource} is still reserved by {holders}")
                    path = f"/v1/reservations/{block.id}?wait={math.ceil(wait * 1000)}ms"
                    state = await self._attempt.cluster.call("GET", path, wait=wait, patience=math.inf)
            return state
        except WaitTimeoutError:
            await self._release(block)
            raise
        except asyncio.CancelledError:
            with self._lock:  # another try of the enclosing step repeats the block's name, so it waits for this
                self._releases.append(start(self._release(block)))
            raise
        finally:
            _waiters.discard(block)

    async def leave(self, block: Block, has_failed: bool, caller: object) -> bool:
        """Returns whether the caller must run the block's end step."""
        if is_unwinding(caller):
            return block.is_finished
        if block.retaken:
            await self._release(block.retaken)
        if block.is_finished:
            return True
        is_durable = block.has_steps and bool(block.end_step)
        if has_failed and is_durable:
            with self._lock:
                self._failed.append(block)
        else:
            await self._release(block)
        return is_durable and not self._attempt.reason()

    async def _release(self, block: Block) -> None:
        if self._attempt.reason():  # it stays with the task, or ends with the attempt
            return
        try:
            await self._attempt.cluster.call(
                "DELETE", f"/v1/reservations/{block.id}" + (f"?epoch={block.epoch}" if block.epoch else "")
            )
        except QuorateError as error:
            if error.status != 404:
                log.warning("reservation %s lasts until task %s ends: %s", block.id, self._attempt.id, error)


_creating = threading.Lock()


def locks_of(attempt: Attempt) -> Locks:
    with _creating:  # on first use, so that other tasks pay nothing
        attempt.locks = attempt.locks or Locks(attempt)
        return attempt.locks
