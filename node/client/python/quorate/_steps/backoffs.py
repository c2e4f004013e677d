"""The waits between the tries of a step: ordinary backoffs, the reset of a Retry-After, and outage_wait.

A wait is saved as the sleep STEP/!tryN, so that the task holds no slot. The last two kinds use none of the step's
retries. Their fingerprint holds the kind, the delay and the total of the outage so far, which a replay needs.

The items of a map share that total. While one of them sleeps for outage_wait, the others wait for the same sleep.
"""

import math
import random
import re
import time
from dataclasses import dataclass
from datetime import datetime

from .._core.frames import Frame, promise
from .._outages import Outage
from .._tasks.attempt import Attempt
from .._transport.outages import MAX_RESET_SECONDS
from .history import BACKOFF, Json, scope_of
from .operations import MAX_NAME_BYTES, MAX_STEPS, Operations
from .runners import AsyncRunner, BlockingRunner
from .store import IDLE_SECONDS, Future, StepStore

MAX_RETRY_SECONDS = 30
MIN_OUTAGE_SECONDS = 1  # the first backoff of outage_wait
JITTER = 0.25
DEADLINE_MARGIN_SECONDS = 1  # for the handler to react to the step's error


@dataclass(frozen=True)
class Wait:
    """A wait that uses no retry.

    Its kind is "reset" for a Retry-After that any step waits for, "until" for one that only outage_wait covers, and
    "outage" for a backoff of outage_wait.
    """

    kind: str
    delay: float
    total: float  # how long the call has waited in this outage when the wait ends

    def fingerprint(self) -> str:
        return f"{self.kind}:{self.delay:.3f}:{self.total:.3f}"

    @staticmethod
    def of_step(step: Json) -> "Wait | None":
        match = re.fullmatch(r"(reset|until|outage):(\d+\.\d+):(\d+\.\d+)", step.get("fingerprint", ""))
        return Wait(match[1], float(match[2]), float(match[3])) if match else None


class Backoffs:
    """The waits of one step, or of all items of a map. The lock of the StepStore guards its fields."""

    def __init__(
        self, attempt: Attempt, store: StepStore, runner: BlockingRunner | AsyncRunner, operations: Operations, call: Frame
    ) -> None:
        self._attempt = attempt
        self._store = store
        self._runner = runner
        self._operations = operations
        self._call = call
        self._is_map = call.steps != [call.name]
        self._total = 0.0  # see Wait
        self._last_wait = time.monotonic()
        self._last_success = 0  # the latest successful step when that wait ended
        self._stalled: dict[str, float] = {}  # by step: the seconds of its resets since that success
        self._shared: Future | None = None  # done when the sleep that other items may join has ended
        self._unfinished: dict[str, Wait] = {}  # by name: the waits that an earlier run has left open
        self._load()

    def _load(self) -> None:
        history = self._store.history
        self._last_success = history.last_success
        steps = [history.known[name] for name in history.below.get(self._call.name, ())]
        owners = set(self._call.steps)
        for step in sorted(steps, key=lambda step: step["seq"]):
            name = step["name"]
            owner = name.rpartition(BACKOFF)[0]
            wait = Wait.of_step(step) if owner in owners else None
            if name in owners and name in history.tries and step["state"] == "done":
                self._total = 0
            elif wait and step["state"] == "open":
                self._unfinished[name] = wait
            elif wait:
                self._total = wait.total
                if wait.kind == "reset" and step["seq"] > history.last_success:
                    self._stalled[owner] = self._stalled.get(owner, 0) + wait.delay

    def saved_waits(self, frame: Frame) -> int:
        """Returns the number of the step's saved waits that have used no retry."""
        with self._store.lock:
            history = self._store.history
            names = [name for name in history.below.get(frame.name, ()) if name.startswith(frame.name + BACKOFF)]
            return sum(Wait.of_step(history.known[name]) is not None for name in names)

    def note_recovery(self) -> None:
        """An item that had to wait has succeeded, so the next outage is a new one."""
        with self._store.lock:
            self._total = 0

    def plan_reset(self, outage: Outage) -> Wait | None:
        """Resets are awaited until a minute has passed without a successful step."""
        if not 0 < outage.reset <= min(MAX_RESET_SECONDS, self._until_deadline()):
            return None
        with self._store.lock:
            last_success = self._store.history.last_success
            stalled = max(self._stalled.values(), default=0) if last_success == self._last_success else 0
            has_siblings = self._is_map or len(self._operations.latest) > 1
            allowance = outage.reset if last_success and has_siblings else 0  # one may succeed just after this try
            return Wait("reset", outage.reset, self._total + outage.reset) if stalled < MAX_RESET_SECONDS + allowance else None

    def plan_outage(self, outage: Outage, limit: float, took: float, has_retries: bool) -> Wait | None:
        """Returns the next wait within outage_wait, or None. took is the duration of the failed try."""
        with self._store.lock:
            has_succeeded_since = self._is_map and self._store.history.last_success > self._last_success
            if self._total >= limit and has_succeeded_since and time.monotonic() - self._last_wait > limit:
                self._total = 0  # a long map has gone past the items that never recovered
            if has_retries and not (self._total or outage.reset):
                return None
            total = self._total + took
        left = limit - total
        if left <= 0 or outage.reset > max(left, MAX_RESET_SECONDS):
            return None
        backoff = min(max(total, MIN_OUTAGE_SECONDS), MAX_RETRY_SECONDS) * random.uniform(1 - JITTER, 1)
        delay = math.ceil(1000 * max(min(backoff, left), outage.reset)) / 1000
        return Wait("until" if outage.reset else "outage", delay, total + delay) if delay <= self._until_deadline() else None

    def _until_deadline(self) -> float:
        deadline = self._attempt.lease.get("deadline")
        if not deadline:
            return math.inf
        return datetime.fromisoformat(deadline).timestamp() - self._attempt.cluster.time() - DEADLINE_MARGIN_SECONDS

    async def resume(self, frame: Frame, tries: int) -> None:
        """Waits for the end of a backoff that an earlier run has saved."""
        name = f"{frame.name}{BACKOFF}{tries}"
        if wait := self._unfinished.get(name):
            await self.wait(frame, "", wait, name)
        else:
            await self._operations.sleep(frame, name)

    async def back_off(self, frame: Frame, error: str, delay: float) -> None:
        if delay > IDLE_SECONDS and self._can_save(frame):
            await self._sleep(frame, {"error": error, "due_in_seconds": delay})
        else:
            await self._pause(delay)

    async def wait(self, frame: Frame, error: str, wait: Wait, saved: str = "") -> None:
        """saved names the wait's sleep, if an earlier run has opened it."""
        own = promise()
        with self._store.lock:
            shared = self._shared if wait.kind == "outage" else None
            if wait.kind == "outage" and not shared:
                self._shared = own
                saved, wait = next((item for item in self._unfinished.items() if item[1].kind == "outage"), (saved, wait))
        if shared:
            with self._store.blocked(frame):
                await self._runner.wait(shared)
            return
        try:
            if saved:
                await self._operations.sleep(frame, saved)
            elif self._can_save(frame):
                await self._sleep(frame, {"error": error, "due_in_seconds": wait.delay, "fingerprint": wait.fingerprint()})
            else:
                with self._attempt.waiting():
                    await self._pause(wait.delay)
            self._note_end(frame, wait)
        finally:
            with self._store.lock:
                self._unfinished.pop(saved, None)
                if self._shared is own:
                    self._shared = None
            own.set_result(None)

    def _note_end(self, frame: Frame, wait: Wait) -> None:
        with self._store.lock:
            self._total = max(self._total, wait.total)
            self._last_wait = time.monotonic()
            if self._last_success != self._store.history.last_success:
                self._last_success = self._store.history.last_success
                self._stalled.clear()
            if wait.kind == "reset":
                self._stalled[frame.name] = self._stalled.get(frame.name, 0) + wait.delay

    def _can_save(self, frame: Frame) -> bool:
        """Half of the step limit is the handler's. A larger map may use half of the room that its items leave."""
        if self._attempt.protocol < 3 or self._attempt.is_effect:
            return False
        if len(f"{frame.name}{BACKOFF}{frame.tries}".encode()) > MAX_NAME_BYTES:
            return False
        with self._store.lock:
            history = self._store.history
            planned = len(history.known) + sum(name not in history.known for name in self._call.steps)
            if planned <= MAX_STEPS // 2 or not self._is_map:
                return planned <= MAX_STEPS // 2
            return sum(BACKOFF in name for name in history.below.get(self._call.name, ())) < MAX_STEPS - planned

    async def _sleep(self, frame: Frame, fields: Json) -> None:
        name = f"{frame.name}{BACKOFF}{frame.tries}"
        await self._operations.save({"name": name, "scope": scope_of((*frame.names.enclosing, frame.fingerprint)), **fields})
        await self._operations.sleep(frame, name)

    async def _pause(self, delay: float) -> None:
        await self._runner.wait(timeout=0 if self._attempt.cluster.in_memory else delay)
