"""Delivers outcomes in the order in which the cluster saved them, so that a race has the same winner in every run.

A replay knows all outcomes at once. Each operation therefore takes a turn among those of the same function, and waits:

- for operations in progress whose outcomes are earlier, or may be earlier and have not been downloaded;
- for the previous receiver to act on its outcome;
- for earlier saved steps that another branch has yet to request. New code may never request them, so each such wait
  that expires halves the next one.
"""

import asyncio
import concurrent.futures
import heapq
import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from .._core.frames import Frame, promise
from .._introspection.event_loop import may_be_busy
from .._tasks.attempt import running_loop
from .._transport.link import io_loop
from .history import Json, Names

PATIENCE_SECONDS = 0.25  # the first wait for an unrequested step
HEAD_START_SECONDS = 0.05  # for a thread to act on a replayed outcome; it shrinks with each use
MIN_SECONDS = 0.001
HEAD_START_ITERATIONS = 12  # of the event loop, for an asyncio task


@dataclass(eq=False)
class _Turn:
    frame: Frame
    in_handler: bool
    open: set[str]
    seq: int = 0
    granted: concurrent.futures.Future[Any] | None = None  # exists once the operation waits for its turn
    stalled: bool = False

    def __lt__(self, other: "_Turn") -> bool:
        return self.seq < other.seq


@dataclass
class _Queue:
    turns: dict[Frame, _Turn] = field(default_factory=dict)
    finished: list[_Turn] = field(default_factory=list)  # a heap, which may still hold turns that have ended
    holder: _Turn | None = None
    receiver: object = None  # the holder's asyncio task or thread, during its head start


def _caller() -> object:
    return asyncio.current_task() if running_loop() else threading.current_thread()


class Order:
    """The caller holds the lock. is_behind returns whether an outcome before a sequence number may still arrive."""

    def __init__(self, lock: threading.RLock, known: dict[str, Json], is_behind: Callable[[int], bool]) -> None:
        self._lock, self._known, self._is_behind = lock, known, is_behind
        self.replayed = 0  # the last sequence number of earlier runs
        self._queues: dict[Names, _Queue] = {}
        self._awaited: dict[str, _Turn] = {}
        self._behind: set[Names] = set()
        self._patience, self._head_start = PATIENCE_SECONDS, HEAD_START_SECONDS

    def enter(self, frame: Frame, in_handler: bool) -> None:
        """Gives an operation a turn, or a new one. Its outcome has the position of its last step."""
        queue = self._queues.setdefault(frame.names, _Queue())
        turn = queue.turns[frame] = _Turn(frame, in_handler, set(frame.steps))
        for name in frame.steps:
            self._awaited[name] = turn
            self.learn(name)
        if queue.receiver and (in_handler or queue.receiver is _caller()):
            queue.holder = queue.receiver = None
        self._advance(frame.names)

    def learn(self, name: str) -> None:
        step = self._known.get(name)
        if step and step["state"] != "open" and (turn := self._awaited.pop(name, None)):
            turn.open.remove(name)
            turn.seq = max(turn.seq, step["seq"])
            if not turn.open and (queue := self._queues.get(turn.frame.names)):
                heapq.heappush(queue.finished, turn)

    def catch_up(self) -> None:
        behind, self._behind = self._behind, set()
        for names in behind:
            self._advance(names)

    def request(self, frame: Frame) -> concurrent.futures.Future[Any] | None:
        """Returns a future if the operation, whose steps have finished, must wait."""
        queue = self._queues.get(frame.names)
        if not queue or not (turn := queue.turns.get(frame)) or (turn.in_handler and len(queue.turns) == 1):
            return None
        turn.granted = promise()
        self._advance(frame.names)
        return None if turn.granted.done() else turn.granted

    def leave(self, frame: Frame, handler_loop: asyncio.AbstractEventLoop | None) -> None:
        queue = self._queues.get(frame.names)
        if not queue or not (turn := queue.turns.pop(frame, None)):
            return
        if queue.holder is turn:
            queue.receiver = _caller()
            if (loop := running_loop()) and loop is handler_loop:  # another loop may close before the count ends
                loop.call_soon(self._count_down, loop, queue, turn, HEAD_START_ITERATIONS)
            elif turn.seq <= self.replayed:
                _after(self._head_start, lambda: self._end_head_start(queue, turn))
            else:
                queue.holder = queue.receiver = None
        self._advance(frame.names)

    def _count_down(self, loop: asyncio.AbstractEventLoop, queue: _Queue, turn: _Turn, left: int) -> None:
        if left and queue.holder is turn and may_be_busy(loop):
            loop.call_soon(self._count_down, loop, queue, turn, left - 1)
        else:
            self._end_head_start(queue, turn)

    def _end_head_start(self, queue: _Queue, turn: _Turn) -> None:
        with self._lock:
            if queue.holder is turn:
                queue.holder = queue.receiver = None
                self._head_start = max(0.9 * self._head_start, MIN_SECONDS)
                self._advance(turn.frame.names)

    def _advance(self, names: Names) -> None:
        queue = self._queues.get(names)
        if not queue or queue.holder:
            return
        while queue.finished and queue.turns.get(queue.finished[0].frame) is not queue.finished[0]:
            heapq.heappop(queue.finished)
        if not queue.turns:
            del self._queues[names]
        if not queue.finished or not (turn := queue.finished[0]).granted:
            return
        if len(queue.turns) > 1 and self._is_behind(turn.seq):
            self._behind.add(names)
        elif not self._overtakes(turn):
            queue.holder = turn
            turn.granted.set_result(None)
        elif not turn.stalled:
            turn.stalled = True
            _after(self._patience, lambda: self._give_up(turn))

    def _overtakes(self, turn: _Turn) -> bool:
        step = None if turn.in_handler or self._patience < MIN_SECONDS else turn.frame.names.next_saved()
        return step is not None and step["state"] != "open" and step["seq"] < turn.seq

    def _give_up(self, turn: _Turn) -> None:
        with self._lock:
            turn.stalled = False
            queue = self._queues.get(turn.frame.names)
            if queue and not queue.holder and queue.finished[:1] == [turn] and self._overtakes(turn):
                self._patience /= 2
                turn.frame.names.next_saved(skip_before=turn.seq)
            self._advance(turn.frame.names)


def _after(delay: float, callback: Callable[[], None]) -> None:
    io_loop().call_soon_threadsafe(io_loop().call_later, delay, callback)
