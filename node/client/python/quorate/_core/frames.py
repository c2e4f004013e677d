"""The step operations in progress."""

import concurrent.futures
import contextvars
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from .._errors import ReleaseError
    from .._introspection.lineage import Point
    from .._steps.history import Names
    from .._tasks.attempt import Attempt


def promise() -> concurrent.futures.Future[Any]:
    """Returns a future that no waiter can cancel."""
    future: concurrent.futures.Future[Any] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()
    return future


class Branch:
    """One contender of `first`."""

    def __init__(self, label: str, saved_winner: str, outer: "Branch | None", has_thread: bool) -> None:
        self.label, self.saved_winner = label, saved_winner
        self.frames: list[Frame] = []
        self.has_thread = has_thread
        self.outer = outer  # the branch that contains its race
        self.inner: list[Branch] = []  # the branches of the races in it
        if outer:
            outer.inner.append(self)
        self.signal_due: dict[str, object] | None = None  # the fields of the timeout, if it begins with a signal
        self.started, self.lost, self.outcome = promise(), promise(), promise()
        self.cancel: Callable[[], object] = lambda: None

    def has_lost(self) -> bool:
        return self.lost.done() or (self.outer is not None and self.outer.has_lost())

    def is_between_operations(self) -> bool:
        """Returns whether its thread, or the race's, has work to do that no operation shows."""
        return self.has_thread and not self.lost.done() and all(frame.ended for frame in self.frames)

    def steps(self) -> list[str]:
        """Returns the names of its operations, including those of the races in it."""
        return [frame.name for frame in self.frames] + [name for branch in self.inner for name in branch.steps()]


class Frame:
    """One operation. The lock of the StepStore guards its fields."""

    def __init__(self, parent: "Frame | None", names: "Names", name: str, written: str, branch: Branch | None) -> None:
        self.parent, self.names, self.written, self.branch = parent, names, written, branch
        self.name = name
        self.attempt: Attempt | None = parent.attempt if parent else None
        self.steps = [name]  # for a map, its items
        self.kind = self.fingerprint = self.word_sums = ""
        self.inner: Names | None = names  # names the operations inside this one; None until a function starts one
        self.point: Point | None = None  # None for an item of a map
        self.is_ordered = False
        self.is_stray: bool = bool(parent and parent.is_stray)  # it runs on a thread of unknown origin
        self.outage_wait: float | None = parent.outage_wait if parent else None  # of the nearest step that has the option
        self.rename_question: Callable[[Frame], str] | None = parent.rename_question if parent else None
        # Called under the lock with each operation inside this one.
        self.on_operation: Callable[[Frame], object] | None = parent.on_operation if parent else None
        self.has_keys = False  # all its children have idempotency keys
        self.has_inner = False
        self.claimed: list[str] | None = None  # if set, collects the names of the inner operations that share its Names
        self.checkpoint_owner = ""  # if set, the step whose checkpoint it uses instead of its own
        self.call: tuple[Any, tuple[Any, ...]] | None = None  # its function and arguments
        self.thread: concurrent.futures.Future[Any] | None = None  # runs its plain function for an async handler
        self.tries = 0  # calls of its function
        self.signal = ""  # the signal whose number it has taken
        self.has_returned = False  # its function has returned a value
        self.ended = False
        self.blocked = 0  # unfinished waits in it and in the operations inside it
        self.on_block: Callable[[], object] | None = None  # called under the lock when such a wait begins
        self.awaits_tool = False  # a tool call of its own function has ended the attempt
        self.blocks_consumer = False  # its held call was abandoned on a consumer, which only its unwinding can free
        self.interrupted = False  # its function has seen the stop signal, so its value may be incomplete
        # Exists while its function runs, and is done if that must end early; see _steps/unwinding.py.
        self.unwinding: concurrent.futures.Future[None] | None = None
        self.has_unwound = False  # its function has ended, and it waits for the end of the attempt
        # One for each enclosing try that has a timeout.
        self.expiries: tuple[concurrent.futures.Future[Any], ...] = parent.expiries if parent else ()

    def outward(self) -> Iterator["Frame"]:
        """Yields the frame and those around it."""
        frame: Frame | None = self
        while frame:
            yield frame
            frame = frame.parent

    def has_expired(self) -> bool:
        return bool(self.expiries) and any(expiry.done() for expiry in self.expiries)


class HeldCall:
    """A refused tool call that is sent again when its wait is over; see _proxy/tool_waits.py."""

    def __init__(self, release: "ReleaseError") -> None:
        self.release = release  # ends the attempt, unless the call passes first
        self.frame: Frame | None = None  # its step, or the step that has started its thread
        self.pause: concurrent.futures.Future[None] | None = None  # exists between two requests, and is done to end that wait
        self.blocks_consumer = False  # it runs on a consumer, and its wait has no check
        self.ended = promise()


enclosing: contextvars.ContextVar[Frame | None] = contextvars.ContextVar("quorate_frame", default=None)
racing: contextvars.ContextVar[Branch | None] = contextvars.ContextVar("quorate_branch", default=None)


def expiries() -> tuple[concurrent.futures.Future[Any], ...]:
    """Returns the futures that are done when a try that encloses the caller has timed out."""
    frame = enclosing.get()
    return frame.expiries if frame else ()


def unwindings(caller: object) -> list[concurrent.futures.Future[None]]:
    """Returns the futures that are done when the function of a frame, or of a step around it, must end early."""
    futures = []
    while isinstance(caller, Frame):
        if future := caller.unwinding:
            futures.append(future)
        caller = caller.parent
    return futures


def is_unwinding(caller: object) -> bool:
    return any(future.done() for future in unwindings(caller))
