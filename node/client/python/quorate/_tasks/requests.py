"""The submissions and signals that a handler has made outside its steps, so that a replay does not repeat them.

They are saved when the handler begins its next step operation. They are not steps: they have no order, are no progress
and make no failure final. Those after the last operation are made again by the next attempt, like all other code there.

After a failed attempt, a recorded task that has not succeeded is submitted again. Further records decide that:

    !failed=EPOCH   the handler has raised an error after the earlier records
    !keep=ID        it has seen the task fail and begun another operation, so a replay must see the same
    !drop=ID        cancels that, because the handler has then raised the task's error, or has cancelled the task itself
    !new:OLD=NEW    a task has replaced another

Older SDKs ignore the keys that start with "!". _signal_waits has more of them.
"""

import hashlib
import json
import threading
from collections import defaultdict, deque
from collections.abc import Iterable, Sequence

UNSUCCESSFUL_STATES = ("failed", "cancelled", "timed_out", "rolled_back")


def digest_of(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()[:16]


class Requests:
    """Any thread may call its methods."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._saved: dict[str, deque[str]] = defaultdict(deque)  # outcomes by digest
        self.unsaved: list[str] = []
        self._checkpoint: tuple[str, ...] = ()
        self._outcomes: set[str] = set()  # of all requests, saved or not
        self._recent: set[str] = set()  # those that were saved after the last failure
        self._kept: set[str] = set()
        self._cancelled: set[str] = set()  # by this run, outside its steps

    def note_checkpoint(self, state: object) -> None:
        """A request matches only records with the same checkpoint, because a handler skips the code before its checkpoint."""
        self._checkpoint = () if state is None else (digest_of(state),)

    def load(self, records: Iterable[str]) -> None:
        with self._lock:
            for record in records:
                key, _, value = record.partition("=")
                self._saved[key].append(value)
                self._apply(record)

    def _apply(self, record: str) -> None:
        key, _, value = record.partition("=")
        if key == "!failed":
            self._recent.clear()
        elif key == "!keep":
            self._kept.add(value)
        elif key == "!drop":
            self._kept.discard(value)
        elif key.startswith("!new:") or not key.startswith("!"):
            self._outcomes.add(value)
            self._recent.add(value)

    def values(self, key: str) -> Sequence[str]:
        """Returns the values that earlier runs have recorded under a key, oldest first."""
        return self._saved.get(key, ())

    def identify(self, *content: object, customer: str = "") -> "Request":
        """The request takes the outcome of an equal one of an earlier run. Each outcome is taken once.

        A record without a customer also matches, so that a deploy which adds the customer repeats no submission.
        """
        plain = digest_of(content + self._checkpoint)
        digest = digest_of((plain, customer)) if customer else plain
        with self._lock:
            if not (outcomes := self._saved.get(digest) or self._saved.get(plain)):
                return Request(self, digest)
            outcome = outcomes.popleft()
            while replacements := self.values(f"!new:{outcome}"):
                outcome = replacements[-1]
            return Request(self, f"!new:{outcome}", outcome, outcome not in self._recent and outcome not in self._kept)

    def add(self, key: str, outcome: str) -> None:
        with self._lock:
            self._outcomes.add(outcome)
            self.unsaved.append(f"{key}={outcome}")

    def note_unsuccessful(self, task_id: str, is_own_cancellation: bool) -> None:
        """The handler has seen that a task has not succeeded."""
        with self._lock:
            if task_id in self._outcomes and is_own_cancellation:
                self._cancelled.add(task_id)
            if task_id in self._outcomes and task_id not in self._kept:
                self._kept.add(task_id)
                self.unsaved.append(f"!keep={task_id}")

    def take_unsaved(self) -> list[str]:
        with self._lock:
            unsaved = self.unsaved
            self.unsaved = []
            for record in unsaved:
                self._apply(record)
        return unsaved

    def failure_records(self, epoch: int, raised: Iterable[str]) -> list[str]:
        """raised has the tasks whose errors have ended the handler."""
        with self._lock:
            unsaved = set(self.unsaved)
            dropped = sorted(self._kept & {*raised, *self._cancelled})
            drops = [f"!drop={task_id}" for task_id in dropped if f"!keep={task_id}" not in unsaved]
            return [*drops, f"!failed={epoch}"] if drops or self._recent else []


class Request:
    """One submission or signal. Its outcome is a task ID, or a signal's generated key."""

    def __init__(self, requests: Requests | None = None, key: str = "", outcome: str = "", is_replaceable: bool = False) -> None:
        self._requests = requests
        self._key = key
        self.outcome = outcome  # empty unless an earlier run has made it
        self.is_replaceable = is_replaceable  # if its task has not succeeded

    def record(self, outcome: str) -> None:
        if self._requests:
            self._requests.add(self._key, outcome)


UNRECORDED = Request()
