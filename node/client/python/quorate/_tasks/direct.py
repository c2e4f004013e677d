"""Makes the first try of a blocking request on the caller's thread.

Passing a request to the I/O thread and back costs more than the request itself. That thread still makes the first
contact with a node, opens tunnels through a proxy, and handles every failure.
"""

import asyncio
import socket
import time
from contextlib import suppress
from typing import Any

from .._core import codec as _codec
from .._core.blocking import drive
from .._introspection.tracebacks import is_from_signal_handler
from .._transport import cluster as _cluster
from .._transport import idempotency_keys as _keys
from .._transport.cluster import Cluster, Node
from .._transport.dial import CONNECT_SECONDS, NETWORK_ERRORS
from .._transport.http import Response
from .._transport.pool import IDLE_SECONDS, MAX_IDLE
from .attempt import block

MAX_HEAD_BYTES = 64 << 10  # as in asyncio
MAX_BODY_BYTES = 64 << 10  # the rejection of a larger request may arrive before the write has ended
_READ_BYTES = 16 << 10

_Exchanged = tuple[dict[str, str], Response, bytes]  # the request's headers, the response and its body


def post(cluster: Cluster, path: str, body: dict[str, Any]) -> Any:
    """Submits a task, and blocks. No stop signal interrupts it, so it is not for handlers."""
    node = cluster.current
    data = _codec.dump(body)
    if not node.is_responding or len(data) > MAX_BODY_BYTES or not cluster.dialer.is_direct(node.proxy):
        return block(_continue(cluster, node, path, body, None))
    headers = cluster.headers
    try:
        response, text = _exchange(cluster, node, node.head("POST", path, headers, len(data)) + data)
    except NETWORK_ERRORS as error:
        if is_from_signal_handler(error):
            raise
        _keys.keep(body)
        is_timeout = isinstance(error, TimeoutError)  # otherwise, the node may only have closed an idle connection
        return block(_continue(cluster, node, path, body, error if is_timeout else None, in_doubt=True))
    if not cluster.has_news(node, response) and (value := cluster.decode(node, path, response, text)) is not None:
        return value
    return block(_continue(cluster, node, path, body, (headers, response, text)))


async def _continue(
    cluster: Cluster, tried: Node, path: str, body: dict[str, Any], first: _Exchanged | Exception | None, in_doubt: bool = False
) -> Any:
    """Counts the outcome of the first try as if the I/O thread had made it."""
    in_doubt = in_doubt or (first is not None and cluster.current is not tried)  # that outcome is then not examined

    async def request(node: Node) -> Any:
        nonlocal first
        outcome = first
        first = None
        if outcome is not None and node is not tried:  # the first try may have stored the task
            _keys.keep(body)
        if outcome is None or node is not tried:
            return await cluster.send(node, "POST", path, body)
        if isinstance(outcome, Exception):
            raise cluster.unreachable(node, outcome)
        return cluster.accept(node, path, *outcome)

    return await _keys.retry(cluster, body, request, in_doubt)


def _exchange(cluster: Cluster, node: Node, request: bytes) -> tuple[Response, bytes]:
    connection = None
    try:
        connection = _idle_socket(node) or _connect(cluster, node)
        reader = _Reader(connection)
        connection.settimeout(_cluster.RESPONSE_SECONDS)
        connection.sendall(request)
        response = Response(drive(reader.readuntil(b"\r\n\r\n")), reader)
        text = drive(response.read())
        if response.reusable and response.status != 413 and len(node.sockets) < MAX_IDLE:
            idle = time.monotonic(), connection
            connection = None
            node.sockets.append(idle)
        return response, text
    finally:
        if connection:
            connection.close()


def _idle_socket(node: Node) -> socket.socket | None:
    with suppress(IndexError):
        while True:
            since, connection = node.sockets.pop()
            if time.monotonic() - since < IDLE_SECONDS:
                return connection
            connection.close()
    return None


def _connect(cluster: Cluster, node: Node) -> socket.socket:
    is_secure, host, port = node.target
    connection = socket.create_connection((host, port), CONNECT_SECONDS)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return cluster.trust.wrap(connection, host) if is_secure else connection


class _Reader:
    """Reads one response. Its coroutines block instead of yielding."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._buffer = b""
        self._deadline = time.monotonic() + _cluster.RESPONSE_SECONDS

    async def readuntil(self, separator: bytes, /) -> bytes:
        while (at := self._buffer.find(separator)) < 0:
            if len(self._buffer) > MAX_HEAD_BYTES:
                raise asyncio.LimitOverrunError("the response's header is too long", 0)
            if not self._receive():
                raise EOFError
        return self._take(at + len(separator))

    async def readexactly(self, count: int, /) -> bytes:
        while len(self._buffer) < count:
            if not self._receive():
                raise EOFError
        return self._take(count)

    async def read(self, count: int, /) -> bytes:
        if not self._buffer:
            self._receive()
        return self._take(count)

    def _receive(self) -> bool:
        if time.monotonic() >= self._deadline:
            raise TimeoutError
        data = self._connection.recv(_READ_BYTES)
        self._buffer += data
        return bool(data)

    def _take(self, count: int) -> bytes:
        data = self._buffer[:count]
        self._buffer = self._buffer[count:]
        return data
