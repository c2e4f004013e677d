"""A LangGraph thread: an append-only log of checkpoints and writes, stored as steps. The TypeScript SDK has the same layout.

The log starts in the thread's head task, which its idempotency key identifies, and continues in segment tasks.
All are actions that stay open until the thread is deleted, so retention does not apply to them. Their steps are:

    thread     head only: the incarnation, a random ID that is new after the thread was deleted and its ID reused
    entry/ID   one call of put or put_writes
    chunk/SHA  part of a large value, stored before its entry and in the same task
    sealed     ends the task's part of the log; entries after it do not count, and their writers repeat them
    segment/N  head only: the task that follows a sealed one, and a summary of the sealed one

The summaries let a reader skip segments, so reading the latest checkpoint does not read the history.
Coroutines run on the I/O loop.
"""

import asyncio
import base64
import hashlib
import json
import math
import uuid
from collections.abc import AsyncGenerator
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from ..._core import codec as _codec
from ..._errors import QuorateError
from ..._steps.history import Json
from .segment import Segment, Store, size_of

THREAD_ACTION = "langgraph.thread"
SEGMENT_ACTION = "langgraph.segment"

CHUNK_BYTES = 16 << 10  # a list that grows at its end shares most chunks with its previous version
INLINE_BYTES = 2 << 10
MAX_ENTRY_BYTES = 32 << 20
HEAD_BYTES = 256 << 10  # every first read loads the head
HEAD_STEPS = 500
SEGMENT_BYTES = 4 << 20
MAX_SEGMENT_BYTES = 48 << 20  # leaves room for other writers below the limits of a task
SEGMENT_STEPS = 4000
BATCH_BYTES = 64 << 10  # of the entries of concurrent calls that are written together
MAX_CACHED_SEGMENTS = 3
MAX_CONFLICTS = 100

Blob = str | list[str]  # UTF-8 text, or the names of chunks


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()[:40]


def _namespace_tag(namespace: str) -> str:
    return _digest(namespace.encode())[:8]


class Draft:
    """Builds the steps of one entry."""

    def __init__(self) -> None:
        self._chunks: list[Json] = []
        self._bytes = 0

    def store(self, data: bytes) -> Blob:
        if len(data) <= INLINE_BYTES:
            with suppress(UnicodeDecodeError):
                return data.decode()
        self._bytes += max(len(data), CHUNK_BYTES)  # which also bounds the number of steps
        if self._bytes > MAX_ENTRY_BYTES:
            raise ValueError(
                f"a LangGraph checkpoint or write exceeds {MAX_ENTRY_BYTES >> 20} MiB; keep large data outside the graph's state"
            )
        names = []
        for at in range(0, len(data), CHUNK_BYTES):
            chunk = data[at : at + CHUNK_BYTES]
            names.append(_digest(chunk))
            self._chunks.append({"name": f"chunk/{names[-1]}", "value": base64.b64encode(chunk).decode()})
        return names

    def finish(self, kind: str, namespace: str, checkpoint_id: str, body: Json) -> list[Json]:
        value = {"kind": kind, "ns": namespace, "id": checkpoint_id, "body": self.store(_codec.dump(body))}
        return [*self._chunks, {"name": f"entry/{uuid.uuid4()}", "value": value}]


@dataclass(frozen=True)
class Entry:
    """A stored entry, and the steps that hold its chunks."""

    fields: Json
    steps: dict[str, Json]

    def body(self) -> Any:
        return json.loads(self.load(self.fields["body"]))

    def load(self, blob: Blob) -> bytes:
        if isinstance(blob, str):
            return blob.encode()
        return b"".join(base64.b64decode(self.steps[f"chunk/{name}"]["value"]) for name in blob)


@dataclass(frozen=True)
class Query:
    """Selects checkpoints. None matches all."""

    namespace: str | None
    id: str | None
    before: str | None

    def matches(self, entry: Json) -> bool:
        is_selected = self.namespace in (None, entry["ns"]) and self.id in (None, entry["id"])
        return is_selected and entry["kind"] == "checkpoint" and (self.before is None or entry["id"] < self.before)

    def may_match(self, summary: Json) -> bool:
        has_namespace = self.namespace is None or _namespace_tag(self.namespace) in summary["namespaces"]
        has_id = self.id is None or summary["first"] <= self.id <= summary["last"]
        return has_namespace and has_id and (self.before is None or summary["first"] < self.before)


class Thread:
    """The lock guards the segments."""

    def __init__(self, store: Store, thread_id: str) -> None:
        self._store = store
        self._id = thread_id
        key = f"langgraph/{store.name}/{_digest(_codec.dump(thread_id))}"
        self._head = Segment(store, THREAD_ACTION, key, {"thread_id": thread_id})
        self._segments: dict[str, Segment] = {}  # by task ID, least recently used first
        self._unwritten: dict[int, list[Json]] = {}
        self._lock = asyncio.Lock()

    def cached_bytes(self) -> int:
        return self._head.bytes + sum(segment.bytes for segment in self._segments.values())

    def _head_value(self, name: str) -> Any:
        return self._head.steps.get(name, {}).get("value")

    def _incarnation(self) -> str | None:
        return self._head_value("thread") if self._head.is_open() else None

    def _tail(self) -> int:
        """Returns the number of the last segment; the head is 0."""
        number = 0
        while f"segment/{number + 1}" in self._head.steps:
            number += 1
        return number

    def _new_segment(self, number: int, task_id: str = "") -> Segment:
        key = f"langgraph/{self._head_value('thread')}/{number}"
        return Segment(self._store, SEGMENT_ACTION, key, {"thread": self._head.id, "segment": number}, task_id)

    def _segment(self, number: int) -> Segment:
        if number == 0:
            return self._head
        task_id = self._head_value(f"segment/{number}")["task_id"]
        cached = self._segments.pop(task_id, None)
        segment = self._segments[task_id] = cached or self._new_segment(number, task_id)
        for old in list(self._segments)[:-MAX_CACHED_SEGMENTS]:
            del self._segments[old]
        return segment

    def _damaged(self, segment: Segment) -> RuntimeError:
        remedy = f"run `quorate task retry {segment.id}`, or delete the thread" if segment.state else "delete the thread"
        return RuntimeError(f"a task of the LangGraph thread {self._id!r} is {segment.state or 'missing'}; {remedy}")

    def _check_head(self) -> None:
        if self._head.state not in ("", "cancelled") and not self._head.is_open():
            raise self._damaged(self._head)

    async def _read_segment(self, number: int) -> Segment | None:
        """Returns None if the thread was deleted meanwhile."""
        incarnation = self._incarnation()
        segment = self._segment(number)
        await segment.read()
        if segment.is_open():
            return segment
        await self._head.read()
        if self._incarnation() == incarnation:
            raise self._damaged(segment)
        return None

    async def _view(self, incarnation: str, number: int) -> Segment | None:
        """Returns a segment as of the start of the read, or later."""
        async with self._lock:
            if self._incarnation() != incarnation:
                return None
            segment = self._segment(number)
            is_complete = number in (0, self._tail()) or "sealed" in segment.steps
            return segment if is_complete and segment.is_open() else await self._read_segment(number)

    def _candidates(self, query: Query) -> list[tuple[str, int]]:
        """Returns the highest ID and the number of each segment that may match. The last one has no known highest ID."""
        summaries = [self._head_value(f"segment/{number + 1}")["previous"] for number in range(self._tail())]
        return [*((summary["last"], n) for n, summary in enumerate(summaries) if query.may_match(summary)), ("", len(summaries))]

    async def read(self, query: Query) -> AsyncGenerator[list[Entry], None]:
        """Yields the entries of each checkpoint, newest checkpoint first. It reads an older segment only when it must."""
        async with self._lock:
            await self._head.read()
            self._check_head()
            if self._incarnation() and self._tail():
                await self._read_segment(self._tail())
            if not (incarnation := self._incarnation()):
                return
            *sealed, tail = self._candidates(query)
        unread = [*sorted(sealed), tail]
        found: list[tuple[str, str]] = []
        while unread and (segment := await self._view(incarnation, unread.pop()[1])):
            matches = {(e["id"], e["ns"]) for entries in segment.entries.values() for e in entries if query.matches(e)}
            found = sorted(matches.union(found))
            while found and (not unread or found[-1][0] > unread[-1][0]):
                if entries := await self._entries(incarnation, *found.pop()):
                    yield entries

    async def _entries(self, incarnation: str, checkpoint_id: str, namespace: str) -> list[Entry]:
        found: list[Entry] = []
        for _, number in self._candidates(Query(namespace, checkpoint_id, None)):
            if not (segment := await self._view(incarnation, number)):
                return []
            found += [Entry(e, segment.steps) for e in segment.entries.get(checkpoint_id, ()) if e["ns"] == namespace]
        return found

    async def append(self, steps: list[Json]) -> None:
        """Returns when a quorum has stored the steps of a Draft. It also writes those of the calls that wait for the lock."""
        self._unwritten[id(steps)] = steps
        try:
            async with self._lock:
                while id(steps) in self._unwritten:
                    batch = self._next_batch()
                    await self._write([step for draft in batch for step in draft])
                    for draft in batch:
                        self._unwritten.pop(id(draft), None)
        finally:
            self._unwritten.pop(id(steps), None)

    def _next_batch(self) -> list[list[Json]]:
        batch: list[list[Json]] = []
        size = 0
        for draft in self._unwritten.values():
            size += size_of(draft)
            if batch and size > BATCH_BYTES:
                break
            batch.append(draft)
        return batch

    async def _write(self, steps: list[Json]) -> None:
        for _ in range(MAX_CONFLICTS):
            if not (self._incarnation() or await self._create()):
                continue
            number = self._tail()
            segment = self._segment(number)
            if not segment.is_leased():
                if number and not await self._read_segment(number):  # a lease would create a task that retention has deleted
                    continue
                await segment.lease()
            if not (segment.is_leased() and self._incarnation()):
                continue
            if "sealed" in segment.steps:
                await self._extend(number, segment)
            elif self._is_full(segment, steps):
                await segment.write([{"name": "sealed", "value": True}])
            elif await self._write_before_seal(segment, steps):
                return
        raise RuntimeError(
            f"cannot write the LangGraph thread {self._id!r} in {MAX_CONFLICTS} tries; see `quorate task why {self._head.id}`"
        )

    def _is_full(self, segment: Segment, steps: list[Json]) -> bool:
        added = [step for step in steps if step["name"] not in segment.steps]
        size = segment.bytes + size_of(added)
        count = len(segment.steps) + len(added)
        if segment is self._head:
            return size > HEAD_BYTES or count > HEAD_STEPS
        # The next segment stores every chunk again, so the limit grows with the state.
        limit = min(max(SEGMENT_BYTES, 4 * size_of(steps)), MAX_SEGMENT_BYTES)
        return bool(segment.steps) and (size > limit or count > SEGMENT_STEPS)

    async def _write_before_seal(self, segment: Segment, steps: list[Json]) -> bool:
        try:
            if not await segment.write(steps):
                return False
        except QuorateError as error:
            if error.code == "too_many_steps" and segment is not self._head:  # other writers have filled it
                return False
            raise
        seal = segment.steps.get("sealed", {}).get("seq", math.inf)
        return all(segment.steps.get(step["name"], {}).get("seq", math.inf) < seal for step in steps)

    async def _create(self) -> bool:
        """Creates the head, or reuses that of a deleted thread. Returns False after a conflict."""
        await self._head.lease()
        self._check_head()
        if self._head.state == "cancelled":
            await self._cancel_segments()  # in case the deletion was interrupted
            await self._head.reuse()
        return await self._head.write([{"name": "thread", "value": str(uuid.uuid4())}])

    async def _extend(self, number: int, sealed: Segment) -> None:
        """Adds the segment that follows a sealed one. Any number of writers may do so at once."""
        incarnation = self._incarnation()
        await self._head.lease()
        if not self._head.is_leased() or self._incarnation() != incarnation or self._tail() != number:
            return
        following = self._new_segment(number + 1)
        await following.lease()
        self._segments[following.id] = following
        namespaces = sorted({_namespace_tag(entry["ns"]) for entries in sealed.entries.values() for entry in entries})
        summary = {"first": min(sealed.entries, default=""), "last": max(sealed.entries, default=""), "namespaces": namespaces}
        if await self._head.write([{"name": f"segment/{number + 1}", "value": {"task_id": following.id, "previous": summary}}]):
            return
        await self._head.read()
        if self._incarnation() != incarnation:  # the deletion did not know it
            await following.cancel()

    async def delete(self) -> None:
        """Cancelling the head deletes the thread. Retention then deletes the data."""
        async with self._lock:
            await self._head.read()
            if not self._head.state:
                return
            await self._head.cancel()
            await self._head.read()
            if not self._head.is_open():  # otherwise the writer that reused the ID has cancelled them
                await self._cancel_segments()

    async def _cancel_segments(self) -> None:
        for number in range(self._tail(), 0, -1):
            await self._segment(number).cancel()
        self._segments.clear()


class MemoryThread:
    """Replaces Thread in quorate.testing."""

    def __init__(self) -> None:
        self._steps: dict[str, Json] = {}

    def cached_bytes(self) -> int:
        return size_of(self._steps.values())

    async def read(self, query: Query) -> AsyncGenerator[list[Entry], None]:
        steps = self._steps
        entries = [step["value"] for name, step in steps.items() if name.startswith("entry/")]
        for key in sorted({(entry["id"], entry["ns"]) for entry in entries if query.matches(entry)}, reverse=True):
            yield [Entry(entry, steps) for entry in entries if (entry["id"], entry["ns"]) == key]

    async def append(self, steps: list[Json]) -> None:
        self._steps |= {step["name"]: step for step in steps}

    async def delete(self) -> None:
        self._steps = {}
