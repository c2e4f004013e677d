"""Opens connections to nodes, through a forward proxy or directly. node/client/internal/netdial explains the rules."""

import asyncio
import os
import re
import socket
import ssl
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import cached_property
from typing import NamedTuple

from .forward_proxy import ForwardProxy, ip_address, proxy_for
from .tls import Streams, Trust

CONNECT_SECONDS = 5
MAX_LOOKUP_SECONDS = 30
HEAD_START_SECONDS = 1  # of the tunnel, and the pause between direct tries while it is pending
DIRECT_GRACE_SECONDS = 10  # how long direct connections fail before the proxy is tried again
CHECK_ID = "quorate-route-check"  # the request ID of the health check; a node returns it, unlike a proxy's own page

NETWORK_ERRORS = (OSError, EOFError, ValueError, asyncio.LimitOverrunError)


class ConnectError(OSError):
    """No connection was made, so no request was sent. __cause__ is the reason."""


class _CredentialsError(OSError):
    """The proxy requires other credentials."""


class Target(NamedTuple):
    is_secure: bool
    host: str
    port: int


class Dialer:
    """Opens the connections of one cluster. Only `is_direct` and `responded` may be called outside its event loop."""

    def __init__(self, trust: Trust) -> None:
        self.lookup_seconds = 0.0  # the timeout of a lookup or a tunnel once one was slow; requests get that much longer
        self._trust = trust
        self._environment = dict(os.environ)
        self._direct_won = False
        self._failing_since: float | None = None  # the first failure of the direct route since a node last responded
        self._checked: set[Target] = set()  # those whose last tunnel led to a node

    def proxy(self, target: Target) -> ForwardProxy | None:
        return proxy_for(self._environment, *target)

    def is_direct(self, proxy: ForwardProxy | None) -> bool:
        """Returns whether the next connection ignores the proxy."""
        if proxy is None or not proxy.host:
            return True
        since = self._failing_since
        return self._direct_won and (since is None or time.monotonic() - since < DIRECT_GRACE_SECONDS)

    def responded(self) -> None:
        self._failing_since = None

    async def connect(self, target: Target, proxy: ForwardProxy | None) -> Streams:
        if proxy and not self.is_direct(proxy):
            return await self._choose(target, proxy)
        try:
            streams = await self._direct(target)
        except NETWORK_ERRORS as error:
            self._failing_since = self._failing_since or time.monotonic()
            message = describe(error)
            if proxy and not proxy.host:
                message += (
                    f"; {proxy.variable} was ignored, because it does not have the form http[s]://[USER:PASSWORD@]HOST:PORT"
                )
            raise ConnectError(message) from error
        self.responded()
        return streams

    async def _choose(self, target: Target, proxy: ForwardProxy) -> Streams:
        if target.is_secure or target in self._checked:
            return await self._race(target, proxy, [])
        try:
            streams = await self._direct(target)  # first, because the proxy could read the token
        except NETWORK_ERRORS as error:
            return await self._race(target, proxy, [error])
        self._direct_won = True
        self.responded()
        return streams

    async def _race(self, target: Target, proxy: ForwardProxy, direct_errors: list[BaseException]) -> Streams:
        tunnel = asyncio.create_task(self._tunnel(target, proxy))

        async def repeat_direct() -> Streams:
            while True:
                await asyncio.wait([tunnel], timeout=HEAD_START_SECONDS)
                if tunnel.done() and (direct_errors or not tunnel.exception()):
                    raise asyncio.CancelledError
                try:
                    return await self._direct(target)
                except NETWORK_ERRORS as error:
                    direct_errors.append(error)
                    if tunnel.done():
                        raise

        direct = asyncio.create_task(repeat_direct())
        winner = None
        try:
            await asyncio.wait([tunnel, direct], return_when=asyncio.FIRST_COMPLETED)
            if not _succeeded(tunnel) and not direct_errors:
                await asyncio.wait([direct])
            winner = next(filter(_succeeded, [tunnel, direct]), None)
        finally:
            for loser in {tunnel, direct} - {winner}:
                loser.cancel()
                loser.add_done_callback(_discard)
        if winner:
            self._direct_won = winner is direct
            self.responded()
            return winner.result()
        cause = direct_errors[-1] if direct_errors else direct.exception()
        remedy = (
            f"if the node is running, let the proxy allow CONNECT to {_address(target.host, target.port)} "
            "without TLS inspection, or list the host in NO_PROXY"
        )
        if isinstance(tunnel.exception(), _CredentialsError):
            remedy = f"the proxy requires valid credentials: check USER:PASSWORD in {proxy.variable}"
        raise ConnectError(
            f"proxy {_address(proxy.host, proxy.port)} ({proxy.variable}): {describe(tunnel.exception())}; "
            f"direct connection: {describe(cause)}; {remedy}"
        ) from cause

    async def _direct(self, target: Target) -> Streams:
        timeout = self.lookup_seconds
        is_name = ip_address(target.host) is None
        began = time.monotonic()
        hosts = [target.host]
        if timeout and is_name:
            try:
                async with asyncio.timeout(timeout):
                    hosts = await _look_up(target.host)
            except TimeoutError:
                self._extend(timeout)
                raise
        needed = time.monotonic() - began
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                streams = await self._secure(target, lambda context: _open(hosts, target.port, context, target.host))
        except TimeoutError:
            if is_name and not timeout:  # the next try shows whether it was the lookup
                self._extend(CONNECT_SECONDS)
            raise
        self._fit(needed)
        return streams

    async def _secure(self, target: Target, open_with: Callable[[ssl.SSLContext | None], Awaitable[Streams]]) -> Streams:
        return await (self._trust.connect(open_with) if target.is_secure else open_with(None))

    def _extend(self, expired: float) -> None:
        self.lookup_seconds = max(self.lookup_seconds, min(2 * expired, MAX_LOOKUP_SECONDS))

    def _fit(self, needed: float) -> None:
        self.lookup_seconds = min(2 * needed, MAX_LOOKUP_SECONDS) if 2 * needed > CONNECT_SECONDS else 0

    async def _tunnel(self, target: Target, proxy: ForwardProxy) -> Streams:
        timeout = self.lookup_seconds or CONNECT_SECONDS
        began = time.monotonic()
        try:
            async with asyncio.timeout(timeout):
                hosts = await _look_up(proxy.host)  # once, since a pinned CA needs two connections

                def open_with(context: ssl.SSLContext | None) -> Awaitable[Streams]:
                    return self._open_tunnel(target, proxy, hosts, context)

                streams = await self._secure(target, open_with)
                if target not in self._checked and not await _check(streams, target):
                    streams = await self._secure(target, open_with)
        except NETWORK_ERRORS as error:
            self._checked.discard(target)
            if isinstance(error, TimeoutError):
                self._extend(timeout)
            raise
        self._checked.add(target)
        self._fit(time.monotonic() - began)
        return streams

    @cached_property
    def _proxy_context(self) -> ssl.SSLContext:
        return ssl.create_default_context()

    async def _open_tunnel(
        self, target: Target, proxy: ForwardProxy, hosts: list[str], context: ssl.SSLContext | None
    ) -> Streams:
        streams = await _open(hosts, proxy.port, self._proxy_context if proxy.is_secure else None, proxy.host)
        address = _address(target.host.encode("idna").decode(), target.port)
        head = f"CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n"
        if proxy.authorization:
            head += f"Proxy-Authorization: {proxy.authorization}\r\n"
        try:
            status, _ = await _exchange(streams, head)
            if status // 100 != 2:
                kind = _CredentialsError if status in (401, 407) else OSError
                raise kind(f"CONNECT returned status {status}")
            if context:
                await streams[1].start_tls(context, server_hostname=target.host)
        except BaseException:
            streams[1].transport.abort()
            raise
        return streams


async def _check(streams: Streams, target: Target) -> bool:
    """Raises an error unless a tunnel leads to a node, or over TLS to a reverse proxy that may hide its health check.

    Returns whether the connection is still open.
    """
    is_open = False
    try:
        address = _address(target.host, target.port)
        status, head = await _exchange(streams, f"HEAD /healthz HTTP/1.1\r\nHost: {address}\r\nX-Request-Id: {CHECK_ID}\r\n")
        from_node = f"\nx-request-id: {CHECK_ID}\r".encode() in head.lower() or b"application/problem+json" in head
        if not from_node and not (target.is_secure and status in (200, 401, 404)):
            raise OSError(f"/healthz returned status {status}, but not from a node")
        is_open = not re.search(rb"(?i)^HTTP/1\.0|\nconnection: *close", head)
        return is_open
    finally:
        if not is_open:
            streams[1].transport.abort()


async def _exchange(streams: Streams, head: str) -> tuple[int, bytes]:
    """Sends a request without a body, and returns the status and the header of the response."""
    reader, writer = streams
    writer.write(f"{head}\r\n".encode())
    with suppress(EOFError, asyncio.LimitOverrunError):
        response = await reader.readuntil(b"\r\n\r\n")
        if match := re.match(rb"HTTP/1\.\d (\d{3})", response):
            return int(match[1]), response
    raise OSError("no HTTP response")


async def _look_up(host: str) -> list[str]:
    if ip_address(host):
        return [host]
    found = await asyncio.get_running_loop().getaddrinfo(host, None, type=socket.SOCK_STREAM)
    return [str(entry[4][0]) for entry in found]


async def _open(hosts: list[str], port: int, context: ssl.SSLContext | None, name: str) -> Streams:
    """Connects to the first host that accepts."""
    server_hostname = name if context else None
    for host in hosts[:-1]:
        with suppress(OSError):
            return await asyncio.open_connection(host, port, ssl=context, server_hostname=server_hostname)
    return await asyncio.open_connection(hosts[-1], port, ssl=context, server_hostname=server_hostname)


def _succeeded(route: asyncio.Task[Streams]) -> bool:
    return route.done() and not route.cancelled() and route.exception() is None


def _discard(route: asyncio.Task[Streams]) -> None:
    if _succeeded(route):
        route.result()[1].transport.abort()


def _address(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def describe(error: BaseException | None) -> str:
    if isinstance(error, EOFError):
        return "the connection was closed before the response was complete"
    if isinstance(error, TimeoutError):
        return "timed out"
    return str(error) or type(error).__name__
