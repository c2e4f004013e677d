"""A minimal HTTP/1.1 client on asyncio streams, because http.client can be neither cancelled nor awaited."""

import asyncio
import time
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager
from urllib.parse import urlsplit

from ._tls import Streams, Trust

CONNECT_SECONDS = 5
IDLE_SECONDS = 30  # shorter than the keep-alive timeouts of nodes and common proxies
MAX_IDLE = 32
_READ_BYTES = 64 << 10

NETWORK_ERRORS = (OSError, EOFError, ValueError, asyncio.LimitOverrunError)


class ConnectError(OSError):
    """No connection was made, so no request was sent. __cause__ is the reason."""


class Response:
    def __init__(self, head: bytes, reader: asyncio.StreamReader) -> None:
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
    """One address and its idle connections."""

    def __init__(self, url: str, trust: Trust) -> None:
        self.url, self.parts, self._trust = url, urlsplit(url), trust
        self._idle: list[tuple[float, Streams]] = []

    def close(self) -> None:
        while self._idle:
            _, (_, writer) = self._idle.pop()
            writer.transport.abort()

    async def _connect(self) -> Streams:
        while self._idle:
            since, (reader, writer) = self._idle.pop()
            if time.monotonic() - since < IDLE_SECONDS and not reader.at_eof() and not writer.is_closing():
                return reader, writer
            writer.transport.abort()
        host = self.parts.hostname or ""
        try:
            async with asyncio.timeout(CONNECT_SECONDS):
                if self.parts.scheme == "https":
                    return await self._trust.connect(host, self.parts.port or 443)
                return await asyncio.open_connection(host, self.parts.port or 80)
        except NETWORK_ERRORS as error:
            raise ConnectError(describe(error)) from error

    @asynccontextmanager
    async def request(
        self, method: str, path: str, headers: Mapping[str, str], body: bytes | bytearray
    ) -> AsyncIterator[Response]:
        reader, writer = await self._connect()
        response = None
        try:
            lines = [f"{method} {self.parts.path}{path} HTTP/1.1", f"Host: {self.parts.netloc}", f"Content-Length: {len(body)}"]
            lines += [f"{name}: {value}" for name, value in headers.items()]
            writer.write(
                "\r\n".join([*lines, "", ""]).encode() + body
            )  # no drain: a rejection may arrive before the body is read
            response = Response(await reader.readuntil(b"\r\n\r\n"), reader)
            yield response
        finally:
            if response and response.reusable and response.status != 413 and len(self._idle) < MAX_IDLE:
                self._idle.append((time.monotonic(), (reader, writer)))
            else:
                writer.transport.abort()


def describe(error: BaseException) -> str:
    if isinstance(error, EOFError):
        return "the connection was closed before the response was complete"
    if isinstance(error, TimeoutError):
        return "timed out"
    return str(error) or type(error).__name__
