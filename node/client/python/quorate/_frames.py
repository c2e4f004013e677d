"""The step operations in progress, and the names that they use."""

import concurrent.futures
import contextvars
from collections import Counter
from collections.abc import Callable
from typing import Any

from ._lineage import Point


def promise() -> concurrent.futures.Future[Any]:
    """Returns a future that no waiter can cancel."""
    future: concurrent.futures.Future[Any] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()
    return future


class Names:
    """Gives each operation of a handler, or of one try of a step's function, a name of its own.

    A replay skips the function of a finished step. The operations inside it therefore have their own prefix and
    counters, or later operations would get their results.
    """

    def __init__(self, prefix: str = "") -> None:
        self.prefix = prefix
        self.active: set[str] = set()  # names, as the handler wrote them, of the operations in progress
        self.last_use: dict[str, Point] = {}  # by the same names
        self.signals: Counter[str] = Counter()
        self._counts: Counter[str] = Counter()
        self._used: set[str] = set()

    def claim(self, name: str) -> str:
        """Returns the name without the prefix."""
        while True:
            self._counts[name] += 1
            unique = name if self._counts[name] == 1 else f"{name}~{self._counts[name]}"
            if unique not in self._used:
                self._used.add(unique)
                return unique


class Branch:
    """One contender of `first`."""

    def __init__(self, label: str, saved_winner: str) -> None:
        self.label, self.saved_winner = label, saved_winner
        self.frames: list[Frame] = []
        self.started, self.lost, self.outcome = promise(), promise(), promise()
        self.cancel: Callable[[], object] = lambda: None


class Frame:
    """One operation. The lock of the StepStore guards its fields."""

    def __init__(self, parent: "Frame | None", names: Names, name: str, written: str, branch: Branch | None) -> None:
        self.parent, self.names, self.written, self.branch = parent, names, written, branch
        self.name = names.prefix + name
        self.inner = names  # names the operations inside this one
        self.point: Point | None = None  # None for an item of a map
        self.has_inner = False
        self.signal = ""  # the signal whose number it has taken
        self.ended = False
        self.blocked = 0  # unfinished waits in it and in the operations inside it
        self.interrupted = False  # its function has seen the stop signal, so its value may be incomplete


enclosing: contextvars.ContextVar[Frame | None] = contextvars.ContextVar("quorate_frame", default=None)
racing: contextvars.ContextVar[Branch | None] = contextvars.ContextVar("quorate_branch", default=None)
