"""Waits for a change in the cluster. It runs on the I/O loop."""

import asyncio
import math
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager, nullcontext
from typing import Any
from urllib.parse import urlencode

from .._core.options import Duration, seconds
from .._transport.cluster import LONG_POLL_SECONDS
from .._transport.link import Link
from .attempt import current

LAST_READ_SECONDS = 1  # past a wait's timeout, for the last response


class LongPoll:
    """Repeats requests through any outage, until a timeout that they all share."""

    def __init__(self, link: Link, timeout: Duration | None) -> None:
        self._link = link
        self._clock = asyncio.get_running_loop().time
        self._until = self._clock() + (math.inf if timeout is None else seconds(timeout))

    def remaining(self) -> float | None:
        return None if self._until == math.inf else max(self._until - self._clock(), 0)

    @asynccontextmanager
    async def limited(self, explain: Callable[[], Exception]) -> AsyncIterator[None]:
        """Frees a calling handler's slot, and raises the result of explain after the timeout."""
        attempt = current.get()
        try:
            with attempt.waiting() if attempt else nullcontext():
                async with asyncio.timeout_at(None if self._until == math.inf else self._until + LAST_READ_SECONDS):
                    yield
        except TimeoutError:
            raise explain() from None

    async def get(self, path: str, query: Mapping[str, object]) -> dict[str, Any]:
        wait = min(max(self._until - self._clock(), 0), LONG_POLL_SECONDS)
        url = f"{path}?{urlencode({**query, 'wait': f'{math.ceil(wait * 1000)}ms'})}"
        return dict(await self._link.cluster.call("GET", url, wait=wait, patience=math.inf))

    def check(self) -> None:
        if self.remaining() == 0:
            raise TimeoutError
