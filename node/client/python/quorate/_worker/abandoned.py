"""Bounds and reports the handlers that ignore their stop signal.

A handler cannot be killed. One that outlasts its stop signal loses its slot, but keeps its thread. A slow handler looks like
a hung one for a while, so the bound has two stages. With SPARE more abandoned handlers than slots, the worker takes no tasks.
If none of them returns for HUNG_SECONDS, it stops with HungHandlersError. The other SDKs have the same rules.
"""

import asyncio
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from .._core.config import log
from .._errors import HungHandlersError, QuorateError
from .._transport.cluster import Cluster

SPARE = 32
HUNG_SECONDS = 60
CHECK_SECONDS = 1
REPORT_SECONDS = 10  # between reports of an unchanged count
REPORT_TIMEOUT_SECONDS = 2


class Abandoned:
    """Counts one worker's abandoned handlers. It runs on the I/O loop."""

    def __init__(self, cluster: Cluster, agent_id: str, slots: int, slots_changed: Callable[[], None]) -> None:
        self._cluster = cluster
        self._agent_id = agent_id
        self._limit = slots + SPARE
        self._slots_changed = slots_changed
        self._count = 0
        self._full_since = 0.0  # when the limit was reached, or a handler last returned
        self._added = asyncio.Event()

    def add(self, outcome: asyncio.Future[Any]) -> None:
        """Counts a handler until its outcome is done."""
        self._count += 1
        if self._count == self._limit:
            self._full_since = time.monotonic()
            log.warning("%d handlers are abandoned; taking no tasks until one returns", self._count)
        outcome.add_done_callback(self._remove)
        self._added.set()

    def _remove(self, _: object) -> None:
        self._count -= 1
        self._full_since = time.monotonic()
        self._slots_changed()

    def is_full(self) -> bool:
        return self._count >= self._limit

    async def monitor(self, stop: Callable[[HungHandlersError], None]) -> None:
        """Reports the count to the cluster, until the handlers are hung. It then calls `stop`."""
        reported, reported_at = 0, time.monotonic()
        while not self.is_full() or time.monotonic() - self._full_since < HUNG_SECONDS:
            if self._count == reported == 0:
                self._added.clear()
                await self._added.wait()
                reported_at = time.monotonic()
            await asyncio.sleep(CHECK_SECONDS)
            if self._count != reported or time.monotonic() - reported_at >= REPORT_SECONDS:
                reported, reported_at = self._count, time.monotonic()
                await self._report(reported)
        stop(
            HungHandlersError(
                f"hung handlers: {self._count} handlers of agent {self._agent_id} ignore their stop signal, and none has "
                f"returned for {HUNG_SECONDS} s; the limit is {self._limit}. Restart the process, and give every call that "
                "can block a timeout"
            )
        )

    async def _report(self, count: int) -> None:
        body = {"heartbeats": [], "abandoned_handlers": {"agent_id": self._agent_id, "count": count, "limit": self._limit}}
        with suppress(QuorateError, TimeoutError):  # an older node rejects it; a lost report is repeated or expires
            await asyncio.wait_for(self._cluster.call("POST", "/v1/agents/heartbeats", body), REPORT_TIMEOUT_SECONDS)
