"""Reads a task's server-sent events, and resumes at any node after an interruption."""

import asyncio
import json
import math
from collections.abc import AsyncGenerator
from typing import Any, cast

from .._errors import QuorateError
from .._records import Event
from .._transport.cluster import Cluster, NoContent, Node

_TYPES = ("text", "reset", "step", "question", "end")


class EventParser:
    """Parses one response. Lines end with LF or CRLF. Comments and unknown event types are skipped."""

    def __init__(self, last_id: str) -> None:
        self._id, self._type = last_id, ""
        self._data: list[str] = []
        self._partial = bytearray()

    def parse(self, chunk: bytes) -> list[Event]:
        """Returns the events that the chunk completes. Raises ValueError for malformed data."""
        self._partial += chunk
        if b"\n" not in chunk:
            return []
        *lines, self._partial = self._partial.split(b"\n")
        return [event for line in lines if (event := self._line(line.removesuffix(b"\r").decode()))]

    def _line(self, line: str) -> Event | None:
        field, _, value = line.partition(":")
        value = value.removeprefix(" ")
        if field == "id":
            self._id = value
        elif field == "event":
            self._type = value
        elif field == "data":
            self._data.append(value)
        if line:
            return None
        kind, lines, self._type, self._data = self._type, self._data, "", []
        if kind not in _TYPES or not lines:
            return None
        if not isinstance(data := json.loads("\n".join(lines)), dict):
            raise ValueError(f"the data of a {kind} event is not an object")
        return Event(cast(Any, kind), self._id, data.get("step") or data.get("name", ""), data.get("text", ""), data)


class EventReader:
    """Runs on the I/O loop, and reads only as fast as its consumer."""

    def __init__(self, cluster: Cluster, path: str, after: str) -> None:
        if not (after.isascii() and after.isprintable()):
            raise ValueError(f"{after!r} is not the ID of an event")
        self._cluster, self._path, self._after = cluster, path, after
        self._chunks: AsyncGenerator[bytes, None] | None = None
        self._parser, self._ended, self._reading = EventParser(after), False, asyncio.Lock()

    async def read(self) -> list[Event]:
        """Waits for events. Returns none after the end."""
        if self._ended:
            return []
        try:
            async with self._reading:
                events = await self._cluster.retry(self._read_at, patience=math.inf)
        except NoContent:  # it resumed after the end
            return []
        self._after, self._ended = events[-1].id, events[-1].type == "end"
        return events

    async def _read_at(self, node: Node) -> list[Event]:
        if self._chunks is None:
            headers = {"Accept": "text/event-stream"} | ({"Last-Event-ID": self._after} if self._after else {})
            self._chunks, self._parser = self._cluster.download(node, self._path, headers), EventParser(self._after)
        try:
            async for chunk in self._chunks:
                if events := self._parser.parse(chunk):
                    return events
        except QuorateError:
            self._chunks = None
            raise
        self._chunks = None
        raise QuorateError({"code": "no_answer", "retry": "later", "detail": f"{node.url} closed the stream"})

    async def close(self) -> None:
        async with self._reading:  # a cancelled read must unwind first
            if self._chunks:
                await self._chunks.aclose()
