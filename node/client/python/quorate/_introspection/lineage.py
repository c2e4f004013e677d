"""Decides whether a name's second use is ordered after its first, so that every run gives out `name~2` alike.

A branch is an asyncio task, a thread or a job of a thread pool. Its lineage lists its operations and, before them, its
creation and the lineage of its creator. Python does not report joins, so a branch counts as joined by another one only
if all of the other's lineage that they do not share began after the first use had ended.
"""

import asyncio
import contextvars
import functools
import inspect
import itertools
import math
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from . import mcp_errors as _mcp_transport

clock = itertools.count()


class Point:
    """The start of an operation or of an asyncio task. scope identifies the attempt."""

    def __init__(self, previous: "Point | None", scope: object, branch: object = None) -> None:
        self.previous, self.scope, self.branch = previous, scope, branch
        self.thread = threading.current_thread()
        self.began = next(clock)
        self.ended: float = math.inf

    def follows(self, earlier: "Point") -> bool:
        if self.branch is earlier.branch:
            return True
        last = self._last_before(earlier.ended)
        return last is None or earlier._last_before(last.began) is last

    def _last_before(self, time: float) -> "Point | None":
        point: Point | None = self
        while point and point.began > time:
            point = point.previous
        return point


latest: contextvars.ContextVar[Point | None] = contextvars.ContextVar("quorate_lineage", default=None)


def advance(scope: object) -> Point:
    """Appends an operation to the caller's lineage."""
    previous, branch = latest.get(), _branch()
    if previous and previous.scope is not scope:
        previous = None
    if previous and inspect.isframe(branch) and previous.thread is threading.current_thread() and previous.branch is not branch:
        previous = None  # a pool's thread keeps the context of its last job
    point = Point(previous, scope, branch)
    latest.set(point)
    return point


def _branch() -> object:
    with suppress(RuntimeError):  # no event loop
        if task := asyncio.current_task():
            return task
    frame = inspect.currentframe()
    while frame:
        if frame.f_code.co_name == "run" and frame.f_globals.get("__name__") == "concurrent.futures.thread":
            return frame
        frame = frame.f_back
    return threading.current_thread()


def track_tasks(scope: object) -> None:
    """Records the creation of each asyncio task that descends from the caller."""
    loop = asyncio.get_running_loop()
    if not isinstance(factory := loop.get_task_factory(), _TaskFactory):
        loop.set_task_factory(_TaskFactory(factory))
    latest.set(Point(None, scope))


class _TaskFactory:
    def __init__(self, inner: Callable[..., Any] | None) -> None:
        self._inner = inner

    def __call__(self, loop: asyncio.AbstractEventLoop, coroutine: Any, /, **options: Any) -> Any:
        creator = latest.get()
        token = latest.set(Point(creator, creator.scope)) if creator else None  # the task copies the context
        try:
            task = self._inner(loop, coroutine, **options) if self._inner else asyncio.Task(coroutine, loop=loop, **options)
            if creator and "mcp" in sys.modules:
                task.add_done_callback(functools.partial(_mcp_transport.note_end, creator.scope))
            return task
        finally:
            if token:
                latest.reset(token)
