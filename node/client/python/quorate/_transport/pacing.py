"""Waits that tell a slow node from a worker that is short of CPU time, where more requests would only add load."""

import asyncio
import math
import time
from collections.abc import Collection, Coroutine
from typing import Any, TypeVar

T = TypeVar("T")

TURNS = 10  # of the event loop; enough to read a response that has arrived


async def wait_for_node(futures: Collection[asyncio.Future[Any]], seconds: float, until: float = math.inf) -> None:
    """Waits for all futures, for `seconds` plus the time by which the event loop is late, but not past `until`."""
    for _ in range(TURNS):
        left = until - time.monotonic()
        if left <= 0 or all(future.done() for future in futures):
            return
        await asyncio.wait(futures, timeout=min(seconds / TURNS, left))


class Background:
    """Owns requests that may outlast their waiter. Cancelling a request would close its connection."""

    def __init__(self) -> None:
        self._tasks: set[asyncio.Task[Any]] = set()

    def start(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = asyncio.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    def cancel(self) -> None:
        for task in self._tasks:
            task.cancel()
