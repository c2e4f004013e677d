"""Holds a connection open. If the process dies, the cluster sees it close and does not wait for the leases to expire.

A silent connection may still work in the other direction, where its close would pass for the worker's exit. It therefore
stays open until its successor has delivered an event.
"""

import asyncio
import secrets
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, suppress
from urllib.parse import quote

from .._core.config import log
from .._transport.cluster import Cluster, Node
from .._transport.dial import NETWORK_ERRORS

SILENCE_SECONDS = 15  # three pings
RETRY_SECONDS = 0.2


class Session:
    def __init__(self, cluster: Cluster, agent_id: str, generated_id: bool, identify_process: bool = False) -> None:
        self._cluster = cluster
        self._id = agent_id
        self._generated_id = generated_id
        self._process_header = {"X-Quorate-Process": secrets.token_hex(16)} if identify_process else {}
        self._silent = AsyncExitStack()

    async def keep(self) -> None:
        cluster = self._cluster
        node = cluster.current
        async with self._silent:
            while True:
                opened = time.monotonic()
                is_fenced = False
                with suppress(*NETWORK_ERRORS):  # the lease requests report them
                    is_fenced = await self._hold(node)
                if is_fenced and not self._generated_id:
                    log.warning("another process uses the agent ID %s; omit agent_id to get a unique one", self._id)
                    await asyncio.sleep(SILENCE_SECONDS)
                elif time.monotonic() - opened < 1:
                    await asyncio.sleep(RETRY_SECONDS)
                node = cluster.current if cluster.current is not node else cluster.after(node)

    async def _hold(self, node: Node) -> bool:
        """Holds one connection until it ends or goes silent, and returns whether another session has replaced it."""
        path = f"/v1/agents/{quote(self._id, safe='')}/session"
        headers = self._cluster.headers | {"X-Quorate-Keepalives": "true"} | self._process_header
        async with AsyncExitStack() as connection:
            response = await connection.enter_async_context(node.request("POST", path, headers, b"{}", names_port=True))
            if response.status != 200:
                self._cluster.rejection(node, headers, response.status, await response.read())  # reloads a refused token
                return False
            try:
                return await self._read(response.chunks())
            except TimeoutError:
                self._silent.push_async_exit(connection.pop_all())
                return False

    async def _read(self, chunks: AsyncIterator[bytes]) -> bool:
        async with asyncio.timeout(None) as silence:  # a buffering proxy passes no pings
            async for chunk in chunks:
                if b"session_fenced" in chunk:
                    return True
                if b'"hello"' in chunk or b'"ping"' in chunk:  # not a proxy's page
                    await self._silent.aclose()
                silence.reschedule(asyncio.get_running_loop().time() + SILENCE_SECONDS)
        return False
