"""Finds a handler's pending asyncio timeouts, which a suspension would lose.

asyncio has no public API for this, so it reads the timers of the standard event loop. On another loop it finds none.
"""

import asyncio

from ._attempt import Attempt, current

# The timer callbacks of asyncio.timeout, and of asyncio.wait. wait_for uses the second in Python 3.11, later the first.
_CALLBACKS = ("Timeout._on_timeout", "_release_waiter")


def has_pending_timeout(attempt: Attempt, loop: asyncio.AbstractEventLoop) -> bool:
    """Must be called on the loop."""
    return any(
        getattr(timer._callback, "__qualname__", "") in _CALLBACKS and timer._context.get(current) is attempt
        for timer in getattr(loop, "_scheduled", ())  # a cancelled timer has no callback
    )
