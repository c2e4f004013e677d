"""The bridge from user code to the I/O thread.

All requests and lease renewals run on one event loop in a daemon thread, so a handler that blocks cannot delay
them. The blocking and the async API submit the same coroutines to that loop.
"""

import asyncio
import concurrent.futures
import contextvars
import os
import threading
import weakref
from collections.abc import Coroutine
from typing import Any, TypeVar

from .._core.config import Settings
from .cluster import Cluster
from .tls import Trust

T = TypeVar("T")

_loops: dict[int, asyncio.AbstractEventLoop] = {}  # by process ID: a forked child has no I/O thread
# Keeps the requests of a handler under test away from the app's real cluster.
test_cluster: contextvars.ContextVar[Cluster | None] = contextvars.ContextVar("quorate_test_cluster", default=None)


def io_loop() -> asyncio.AbstractEventLoop:
    if (loop := _loops.get(os.getpid())) is None:
        created = asyncio.new_event_loop()
        if (loop := _loops.setdefault(os.getpid(), created)) is created:
            threading.Thread(target=loop.run_forever, name="quorate-io", daemon=True).start()
        else:
            created.close()
    return loop


def start(coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
    return asyncio.run_coroutine_threadsafe(coroutine, io_loop())


class Link:
    """An app's connection settings, and its Cluster in each process."""

    def __init__(self, settings: Settings, fleet: str | None, patience: float, discover: bool, strict: bool) -> None:
        self.fleet = fleet
        self._strict = strict
        self._arguments = settings, Trust(settings), patience, discover
        self._clusters: dict[int, Cluster] = {}

    @property
    def strict(self) -> bool:
        return self._strict or test_cluster.get() is not None

    @property
    def cluster(self) -> Cluster:
        if (cluster := test_cluster.get() or self._clusters.get(os.getpid())) is None:
            cluster = self._clusters.setdefault(os.getpid(), Cluster(*self._arguments))
            weakref.finalize(self, io_loop().call_soon_threadsafe, cluster.close)
        return cluster
