"""The content of streamed steps and of files: reading it from user code, and uploading it."""

import asyncio
import functools
import inspect
import io
import math
import os
import threading
from collections.abc import Callable
from typing import Any
from urllib.parse import quote, urlencode

from .._core.blocking import on_thread
from .._core.config import log
from .._core.frames import promise
from .._errors import PermanentError, QuorateError
from .._tasks.attempt import Attempt
from .._transport.cluster import Raw
from .history import Json
from .runners import resolve
from .store import Future, StepStore

MAX_STEP_BYTES = 1 << 20
MAX_FILE_BYTES = 64 << 20
MAX_PIECE_BYTES = 64 << 10
LAST_TEXT_SECONDS = 2  # the longest that unsent text delays the step's value
SLOWEST_UPLOAD = 64 << 10  # bytes per second


def feed(source: Any, write: Callable[[Any], None]) -> Any:
    """Passes each piece of the source to write. For an async source, it returns an awaitable that does so."""
    if inspect.isawaitable(source) or hasattr(source, "__aiter__"):
        return _feed_async(source, write)
    if isinstance(source, os.PathLike):
        with open(source, "rb") as file:
            return feed(file, write)
    if isinstance(source, str | bytes | bytearray | memoryview):
        source = [source]
    elif isinstance(source, io.BufferedIOBase | io.RawIOBase):
        source = iter(functools.partial(source.read, MAX_PIECE_BYTES), b"")
    elif not hasattr(source, "__iter__"):
        raise PermanentError(f"the content is a {type(source).__name__}; use text, bytes or an iterator of them")
    try:
        for piece in source:
            write(piece)
    finally:
        if inspect.isgenerator(source):
            source.close()
    return None


async def _feed_async(source: Any, write: Callable[[Any], None]) -> None:
    source = await resolve(source)
    if not hasattr(source, "__aiter__"):
        await asyncio.wrap_future(on_thread(lambda: feed(source, write)))
        return
    try:
        async for piece in source:
            write(piece)
    finally:
        if inspect.isasyncgen(source):
            await source.aclose()


class TextStream:
    """One run of a streamed step. It sends text at once if no request is in flight, and coalesces it otherwise."""

    def __init__(self, attempt: Attempt, store: StepStore, step: str, run: int) -> None:
        self._attempt, self._store, self._lock = attempt, store, threading.Lock()
        self._fields = {**attempt.claim, "step": step, "run": run}
        self._text, self._sent = bytearray(), 0
        self._uploader: Future | None = None
        self._last = self._abandoned = False

    def write(self, piece: object) -> None:
        self._attempt.check()
        if not isinstance(piece, str):
            raise PermanentError(f"a stream consists of str, not {type(piece).__name__}")
        data = piece.encode(errors="replace")
        if len(self._text) + len(data) > MAX_STEP_BYTES:
            raise PermanentError(f"the text is too large: it exceeds {MAX_STEP_BYTES} bytes; store it with t.file")
        with self._lock:
            self._text += data
            if data and not self._abandoned:
                self._uploader = self._uploader or self._store.background(self._upload())

    def text(self) -> str:
        return self._text.decode()

    def abandon(self) -> None:
        with self._lock:
            self._abandoned = True
            if self._uploader:
                self._uploader.cancel()

    def finish(self, request: Json) -> Future:
        """Sends the rest of the text, so that live readers get it before the step, and then saves the step."""
        with self._lock:
            self._last = True
            uploader = self._uploader
        saved = self._store.track_write(promise())
        self._store.background(self._finish(uploader, request, saved))
        return saved

    async def _finish(self, uploader: Future | None, request: Json, saved: Future) -> None:
        if uploader:
            await asyncio.wait([asyncio.wrap_future(uploader)], timeout=LAST_TEXT_SECONDS)
        self.abandon()
        try:
            saved.set_result(await asyncio.wrap_future(self._store.save([request])[0]))
        except PermanentError as error:
            saved.set_exception(error)

    async def _upload(self) -> None:
        while True:
            with self._lock:
                offset, end = self._sent, min(self._sent + MAX_PIECE_BYTES, len(self._text))
                while end < len(self._text) and self._text[end] & 0xC0 == 0x80:  # inside a character
                    end -= 1
                if offset == end:
                    self._uploader = None
                    return
                piece = {"offset": offset, "text": self._text[offset:end].decode(), "last": self._last and end == len(self._text)}
            try:
                kept = await self._attempt.cluster.call(
                    "POST", f"/v1/tasks/{self._attempt.id}/logs", self._fields | piece, patience=math.inf
                )
            except QuorateError as error:
                if error.status != 409:
                    log.warning("cannot stream step %r of task %s: %s", self._fields["step"], self._attempt.id, error)
                return  # the uploader stays set, so no other one starts; readers get the text with the step
            self._sent = min(kept["next"], end)


class FileContent:
    """Collects a file, so that an upload can be repeated without evaluating the content again."""

    def __init__(self, attempt: Attempt, store: StepStore, name: str, content_type: str) -> None:
        self._attempt, self._store, self._name, self._content_type = attempt, store, name, content_type
        self._data = bytearray()

    def write(self, piece: object) -> None:
        self._attempt.check()
        if not isinstance(piece, str | bytes | bytearray | memoryview):
            raise PermanentError(f"a file consists of str or bytes, not {type(piece).__name__}")
        data = piece.encode() if isinstance(piece, str) else piece
        if len(self._data) + len(data) > MAX_FILE_BYTES:
            raise PermanentError(f"the file is too large: it exceeds {MAX_FILE_BYTES} bytes; split it")
        self._data += data

    def finish(self) -> Future:
        saved = self._store.track_write(promise())
        self._store.background(self._upload(saved))
        return saved

    async def _upload(self, saved: Future) -> None:
        path = f"/v1/tasks/{self._attempt.id}/files/{quote(self._name, safe='')}?{urlencode(self._attempt.claim)}"
        body = Raw(self._data, self._content_type)
        try:
            file = await self._attempt.cluster.call("PUT", path, body, wait=len(self._data) / SLOWEST_UPLOAD, patience=math.inf)
        except QuorateError as error:
            self._store.reject(saved, self._name, error)
            return
        self._store.learn([{"seq": 0, "name": self._name, "kind": "file", "state": "done", "value": file}])
        saved.set_result(None)
