"""A minimal HTTP/1.1 client on asyncio streams, because http.client can be neither cancelled nor awaited."""

import socket
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager, suppress
from functools import cached_property
from typing import Protocol
from urllib.parse import urlsplit

from .dial import Dialer, Target
from .forward_proxy import ForwardProxy
from .pool import Pool
from .tls import Streams

_READ_BYTES = 64 << 10


class Reader(Protocol):
    async def readuntil(self, separator: bytes, /) -> bytes: ...
    async def readexactly(self, count: int, /) -> bytes: ...
    async def read(self, count: int, /) -> bytes: ...


class Response:
    def __init__(self, head: bytes, reader: Reader) -> None:
        first, *lines = head.decode("latin-1").strip().split("\r\n")
        version, status, *_ = first.split(" ")
        self.status = int(status)
        self.headers = {name.lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)}
        self.reusable = False  # set when the body has been read to a known end
        self._keep_alive = version == "HTTP/1.1" and self.headers.get("connection", "").lower() != "close"
        self._reader = reader

    async def chunks(self) -> AsyncIterator[bytes]:
        reader = self._reader
        if self.headers.get("transfer-encoding", "").lower() == "chunked":
            while size := int((await reader.readuntil(b"\r\n")).partition(b";")[0], 16):
                yield (await reader.readexactly(size + 2))[:-2]
            while await reader.readuntil(b"\r\n") != b"\r\n":  # trailers
                pass
        elif "content-length" in self.headers or self.status == 204:
            for left in range(int(self.headers.get("content-length", 0)), 0, -_READ_BYTES):
                yield await reader.readexactly(min(left, _READ_BYTES))
        else:
            while chunk := await reader.read(_READ_BYTES):
                yield chunk
            return
        self.reusable = self._keep_alive

    async def read(self) -> bytes:
        return b"".join([chunk async for chunk in self.chunks()])


class Endpoint:
    """One address and its connections."""

    def __init__(self, url: str, dialer: Dialer) -> None:
        self.url, self.parts, self._dialer = url, urlsplit(url), dialer
        self._pool = Pool(self._connect)
        self.sockets: list[tuple[float, socket.socket]] = []  # idle ones of _tasks/direct.py; any thread may append and pop

    def close(self) -> None:
        with suppress(IndexError):
            while True:
                self.sockets.pop()[1].close()
        self._pool.close()

    @cached_property
    def target(self) -> Target:
        is_secure = self.parts.scheme == "https"
        return Target(is_secure, self.parts.hostname or "", self.parts.port or (443 if is_secure else 80))

    @cached_property
    def proxy(self) -> ForwardProxy | None:
        return self._dialer.proxy(self.target)

    async def _connect(self) -> Streams:
        return await self._dialer.connect(self.target, self.proxy)

    def head(self, method: str, path: str, headers: Mapping[str, str], length: int) -> bytes:
        lines = [f"{method} {self.parts.path}{path} HTTP/1.1", f"Host: {self.parts.netloc}", f"Content-Length: {length}"]
        lines += [f"{name}: {value}" for name, value in headers.items()]
        return "\r\n".join([*lines, "", ""]).encode()

    @asynccontextmanager
    async def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | bytearray, *, names_port: bool = False
    ) -> AsyncIterator[Response]:
        reader, writer = await self._pool.take(path)
        response = None
        try:
            if names_port and (local := writer.get_extra_info("sockname")):  # so that the node can detect a proxy
                headers = {**headers, "X-Quorate-Source-Port": str(local[1])}
            writer.write(self.head(method, path, headers, len(body)) + body)  # no drain: a rejection may precede the body's end
            response = Response(await reader.readuntil(b"\r\n\r\n"), reader)
            yield response
        finally:
            if response and response.reusable and response.status != 413:
                self._pool.give((reader, writer))
            else:
                writer.transport.abort()
