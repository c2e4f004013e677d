"""Finds the attempt or the step for which the calling code works. _introspection/threads.py records this for threads."""

from __future__ import annotations

import asyncio
import contextvars
import enum
import threading
from typing import TYPE_CHECKING, Any

from .frames import Frame, enclosing

if TYPE_CHECKING:
    from .._tasks.attempt import Attempt

current: contextvars.ContextVar[Attempt | None] = contextvars.ContextVar("quorate_attempt", default=None)
_submitter: contextvars.ContextVar[Frame | Attempt | None] = contextvars.ContextVar("quorate_submitter", default=None)


class Source(enum.Enum):
    """Only SDK is certain, because a thread or asyncio task that a program has started may run other tasks' jobs."""

    SDK = enum.auto()  # the SDK runs the handler or a step's function on this thread or asyncio task
    CONTEXT = enum.auto()  # inherited by an asyncio task or by a job of a thread pool
    THREAD = enum.auto()  # the starter of the thread, if it is known


def origin() -> Frame | Attempt | None:
    """Returns the operation that encloses the caller, its attempt if there is none, or None if that is unknown."""
    if found := enclosing.get() or current.get() or _submitter.get():
        return found
    reference = getattr(threading.current_thread(), "_quorate_starter", None)
    starter: Frame | Attempt | None = reference() if reference else None
    return None if isinstance(starter, Frame) and starter.ended and not starter.has_expired() else starter


def calling_attempt() -> Attempt | None:
    caller = origin()
    return caller.attempt if isinstance(caller, Frame) else caller


def _current_task() -> asyncio.Task[Any] | None:
    try:
        return asyncio.current_task()
    except RuntimeError:  # no event loop runs
        return None


def note_executor(attempt: Attempt) -> None:
    """Records that the SDK runs the handler or a step's function on the current asyncio task or thread."""
    attempt.executors.add(_current_task() or threading.current_thread())


def origin_source() -> Source:
    """Returns where `origin` has its result from."""
    attempt = calling_attempt()
    if attempt and (threading.current_thread() in attempt.executors or _current_task() in attempt.executors):
        return Source.SDK
    return Source.CONTEXT if enclosing.get() or current.get() or _submitter.get() else Source.THREAD


def run_job(submitter: Frame | Attempt, function: Any, /, *args: Any, **options: Any) -> Any:
    token = _submitter.set(submitter)
    try:
        return function(*args, **options)
    finally:
        _submitter.reset(token)
