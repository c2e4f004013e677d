"""Finds a handler's pending asyncio timeouts, which a suspension would lose.

asyncio has no public API for this, so it reads the timers of the standard event loop. On another loop it finds none,
and warns.
"""

import asyncio
import functools
from typing import TYPE_CHECKING, Any

from .._core.caller import current
from .._core.config import log

if TYPE_CHECKING:
    from .._tasks.attempt import Attempt

# The timer callbacks of asyncio.timeout, and of asyncio.wait. wait_for uses the second in Python 3.11, later the first.
_CALLBACKS = ("Timeout._on_timeout", "_release_waiter")
_LOOP_MEMBERS = ("_scheduled", "_ready")


def check_loop(loop: asyncio.AbstractEventLoop) -> None:
    """Warns if the loop of an async handler lacks the private members that the SDK reads."""
    if missing := [name for name in _LOOP_MEMBERS if not hasattr(loop, name)]:
        _warn(f"{type(loop).__module__}.{type(loop).__name__}", " and ".join(missing))


@functools.cache  # once in a process
def _warn(loop_class: str, members: str) -> None:
    loss = "a suspension loses a pending asyncio.timeout, wait_for or wait"
    log.warning("the event loop %s lacks %s, so %s; limit a wait with timeout= or t.first", loop_class, members, loss)


def may_be_busy(loop: asyncio.AbstractEventLoop) -> bool:
    """Only asyncio's own loop shows when it is idle."""
    return bool(getattr(loop, "_ready", True))


def has_pending_timeout(attempt: "Attempt", loop: asyncio.AbstractEventLoop) -> bool:
    """Must be called on the loop."""
    return bool(_timers(attempt, loop))


def expire_own_timeout(attempt: "Attempt", loop: asyncio.AbstractEventLoop, task: asyncio.Task[Any]) -> None:
    """Ends the handler's only timeout now, if it limits the task. Must be called on the loop."""
    timer, *others = _timers(attempt, loop) or [None]
    if timer is None or others:
        return
    cancels_task = getattr(getattr(timer._callback, "__self__", None), "_task", None) is task
    callbacks = getattr(task, "_callbacks", None) or ()
    awaits_task = timer._args and any(getattr(callback, "args", ()) == timer._args for callback, _ in callbacks)
    if cancels_task or awaits_task:
        timer._callback(*timer._args)
        timer.cancel()


def _timers(attempt: "Attempt", loop: asyncio.AbstractEventLoop) -> list[Any]:
    return [
        timer
        for timer in getattr(loop, "_scheduled", ())  # a cancelled timer has no callback
        if getattr(timer._callback, "__qualname__", "") in _CALLBACKS and timer._context.get(current) is attempt
    ]
