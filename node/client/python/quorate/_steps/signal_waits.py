"""Passes the step of an abandoned wait, as after asyncio.wait_for, on to the next wait for that signal.

Several waits then share a step such as reply#1, and a replay must give its value to the same one. The record
!wait:STEP=N:EPOCH says that the first N were abandoned. A replay parks those until the handler abandons them again.
"""

from collections import Counter

from .._core.frames import Frame
from .._tasks.attempt import NOTES_FORMAT, Attempt
from .._tasks.requests import digest_of
from .store import Future, StepStore


class SignalWaits:
    """The caller holds the lock of the StepStore. Names are those of steps."""

    def __init__(self, attempt: Attempt, store: StepStore) -> None:
        self._attempt = attempt
        self._store = store
        self.unreceived: set[str] = set()  # awaited in this run without getting their values
        self.withdrawn: set[str] = set()  # unread again, whatever `known` says
        self.unsaved: set[str] = set()  # abandoned since the last operation began
        self._abandoned: Counter[str] = Counter()  # in this run
        self._recorded: dict[str, int] = {}  # by this run

    def must_park(self, name: str) -> bool:
        """Returns whether an earlier run has abandoned the current wait."""
        saved = self._attempt.requests.values(f"!wait:{digest_of(name)}")
        return bool(saved) and self._abandoned[name] < self._recorded.get(name, int(saved[-1].partition(":")[0]))

    def unpark(self, name: str) -> None:
        """This run keeps waiting where an earlier one gave up, as after a deploy."""
        self._store.save_records([self._record(name, self._abandoned[name])])

    def abandon(self, frame: Frame) -> None:
        if self._attempt.reason() or not self._attempt.knows_outages:
            return
        lease = self._attempt.lease
        if (lease.get("kept_steps") or {}).get("key") and lease.get("ledger_format", 0) < NOTES_FORMAT:
            return
        if not self.must_park(frame.name):
            known = self._store.known
            following = known.get(f"{frame.signal}#{frame.names.signals[frame.signal] + 1}")
            has_timed_out = known.get(frame.name, {}).get("state") == "failed"
            if has_timed_out or (following and not following.get("unread")):  # older SDKs gave each wait a step
                return
            self.unsaved.add(frame.name)
        self._abandoned[frame.name] += 1
        frame.names.signals[frame.signal] -= 1
        frame.names.last_use.pop(frame.written, None)  # it has no value that another branch could get

    def save(self) -> list[Future]:
        """Withdraws the abandoned waits once the handler has gone on. If it fails instead, the next attempt continues them."""
        names = sorted(self.unsaved)
        self.unsaved.clear()
        self.withdrawn.update(names)
        return self._store.save_records([self._record(name, self._abandoned[name]) for name in names], names)

    def withdraw_rest(self) -> None:
        """The handler has returned, so a message that it has not received belongs to its key's next run."""
        names = [name for name in self.unreceived - self.withdrawn if self._store.known.get(name, {}).get("state") != "failed"]
        if names or self.unsaved:
            self._store.withdraw(sorted({*names, *self.unsaved}))

    def failure_records(self) -> list[str]:
        """The handler may have failed for lack of a signal, so any wait of the next attempt may take it."""
        return [self._record(name, 0) for name in self._abandoned if name in self.unreceived]

    def _record(self, name: str, count: int) -> str:
        self._recorded[name] = count
        return f"!wait:{digest_of(name)}={count}:{self._attempt.lease['epoch']}"
