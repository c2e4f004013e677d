"""A LangGraph checkpointer that stores threads in a Quorate cluster. `quorate help langgraph` is the manual.

    graph = durable(builder.compile(checkpointer=QuorateSaver(app)))

This module needs the package langgraph. In `quorate.testing`, each Run has its own threads, in memory.
"""

import base64
import math
import re
import weakref
from collections.abc import AsyncGenerator, AsyncIterator, Coroutine, Iterator, Sequence
from typing import Any, TypeVar
from uuid import UUID

from langchain_core.runnables import RunnableConfig
from langgraph.checkpoint.base import (
    WRITES_IDX_MAP,
    BaseCheckpointSaver,
    ChannelVersions,
    Checkpoint,
    CheckpointMetadata,
    CheckpointTuple,
    get_checkpoint_metadata,
)
from langgraph.checkpoint.serde.base import SerializerProtocol

from ._adapters.langgraph.calls import CALL_LABEL, DurableGraph, context_of, running_call
from ._adapters.langgraph.interrupts import INTERRUPT, note_interrupt
from ._adapters.langgraph.nodes import copy_as, durable_nodes
from ._adapters.langgraph.retries import latest_change, require_changes
from ._adapters.langgraph.segment import Store
from ._adapters.langgraph.thread import INLINE_BYTES, THREAD_ACTION, Blob, Draft, Entry, MemoryThread, Query, Thread
from ._app import App
from ._introspection.langgraph_members import RESUME
from ._steps.history import Json
from ._steps.tool_state.option import check_tool_state
from ._tasks.attempt import bridge, current
from ._transport.cluster import Cluster
from ._transport.link import start

__all__ = ["QuorateSaver", "durable"]

_T = TypeVar("_T")

_CACHED_THREADS = 1000
_CACHED_BYTES = 64 << 20
_INPUT_TASK = str(UUID(int=0))  # LangGraph stores a Command as the writes of this task
_BASE64 = "base64:"  # before the type of a small binary value, which would otherwise need a step of its own


def durable(graph: _T, *, tool_state: object = None) -> _T:
    """Returns a copy of a compiled graph or an entrypoint, whose checkpointer must be a QuorateSaver.

    In a handler, invoke, stream, get_state, update_state and their async forms are steps, and an unfinished run continues
    from its checkpoint. A stream yields its chunks when the run has ended. Elsewhere, the copy behaves like the original.

    Each call of a ToolNode is a step too, also in a subgraph that is a node. A replay restores its changes to tool_state, and to
    nothing else. Pass that object in the handler that owns it, as in `durable(graph, tool_state=cart).invoke(input, config)`.
    """
    if not isinstance(getattr(graph, "checkpointer", None), QuorateSaver):
        raise TypeError("the graph has no QuorateSaver; pass builder.compile(checkpointer=QuorateSaver(app))")
    if tool_state is not None:
        check_tool_state(tool_state)
    elif isinstance(graph, DurableGraph):
        return graph
    copy: _T = copy_as(DurableGraph, graph, _quorate_tool_state=tool_state)
    vars(copy)["nodes"] = durable_nodes(graph)
    return copy


class QuorateSaver(BaseCheckpointSaver[int]):
    """Stores checkpoints on a quorum, for sync and async graphs. It needs no worker, and processes may share threads.

    Args:
        app: Provides the connection and the fleet. Default: those of `App()`.
        name: Separates the threads of different applications in one fleet. It is the target of their tasks.
        agent_id: The agent ID that all processes with this name share, for a token that is restricted to agent names.
        serde: The serializer. Default: LangGraph's.
    """

    def __init__(
        self,
        app: App | None = None,
        *,
        name: str = "default",
        agent_id: str = "langgraph",
        serde: SerializerProtocol | None = None,
    ) -> None:
        super().__init__(serde=serde)
        if not isinstance(app, App | None):
            raise TypeError(f"app is a {type(app).__name__}; pass a quorate.App, or omit it")
        if not re.fullmatch(r"[\w.-]{1,128}", name, re.ASCII):
            raise ValueError(f'the name {name!r} is invalid; use up to 128 letters, digits, "_", "." and "-"')
        self._threads = _Threads(Store((app or App())._link, name, agent_id))

    def get_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        return next(self.list(_with_namespace(config)), None)

    async def aget_tuple(self, config: RunnableConfig) -> CheckpointTuple | None:
        found = [saved async for saved in self.alist(_with_namespace(config), limit=1)]
        return found[0] if found else None

    def list(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> Iterator[CheckpointTuple]:
        """Yields each thread's checkpoints, newest first."""
        checkpoints = self._threads.read(_fields(config), _fields(before).get("checkpoint_id"))
        left = math.inf if limit is None else limit
        while left > 0 and (found := _wait(_next(checkpoints))):
            if saved := _load_checkpoint(self.serde, *found, filter or {}):
                left -= 1
                yield saved

    async def alist(
        self,
        config: RunnableConfig | None,
        *,
        filter: dict[str, Any] | None = None,
        before: RunnableConfig | None = None,
        limit: int | None = None,
    ) -> AsyncIterator[CheckpointTuple]:
        checkpoints = self._threads.read(_fields(config), _fields(before).get("checkpoint_id"))
        left = math.inf if limit is None else limit
        while left > 0 and (found := await bridge(_next(checkpoints))):
            if saved := _load_checkpoint(self.serde, *found, filter or {}):
                left -= 1
                yield saved

    def threads(self) -> Iterator[str]:
        """Yields the IDs of all threads."""
        ids = self._threads.ids()
        while thread_id := _wait(_next(ids)):
            yield thread_id

    async def athreads(self) -> AsyncIterator[str]:
        ids = self._threads.ids()
        while thread_id := await bridge(_next(ids)):
            yield thread_id

    def put(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, new_versions: ChannelVersions
    ) -> RunnableConfig:
        _wait(self._threads.append(config, _dump_checkpoint(self.serde, config, checkpoint, metadata)))
        if attempt := current.get():
            attempt.check()  # nothing else keeps the graph of a cancelled task from starting its next node
        return _config(_fields(config)["thread_id"], _namespace(config), checkpoint["id"])

    async def aput(
        self, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, new_versions: ChannelVersions
    ) -> RunnableConfig:
        await bridge(self._threads.append(config, _dump_checkpoint(self.serde, config, checkpoint, metadata)))
        return _config(_fields(config)["thread_id"], _namespace(config), checkpoint["id"])

    def put_writes(self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = "") -> None:
        context = context_of(_fields(config))
        steps = context.run(_dump_writes, self.serde, config, writes, task_id, task_path)
        context.run(_wait, self._threads.append(config, steps))

    async def aput_writes(
        self, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task_id: str, task_path: str = ""
    ) -> None:
        await bridge(self._threads.append(config, _dump_writes(self.serde, config, writes, task_id, task_path)))

    def delete_thread(self, thread_id: str) -> None:
        """Cancels the thread's tasks. The ID can be used again at once, and retention deletes the data."""
        _wait(self._threads.delete(thread_id))

    async def adelete_thread(self, thread_id: str) -> None:
        await bridge(self._threads.delete(thread_id))


class _Threads:
    """A checkpointer's threads. It runs on the I/O loop, and leaves serialization to its callers, so that it delays no lease."""

    def __init__(self, store: Store) -> None:
        self._store = store
        # A forked process and a test run each have their own cluster. The least recently used thread is first.
        self._caches: weakref.WeakKeyDictionary[Cluster, dict[str, Thread | MemoryThread]] = weakref.WeakKeyDictionary()

    def _get(self, thread_id: object) -> Thread | MemoryThread:
        if not isinstance(thread_id, str | int | UUID) or thread_id == "":
            raise ValueError(f'the thread ID is {thread_id!r}; pass {{"configurable": {{"thread_id": "ID"}}}}')
        name = str(thread_id)
        cluster = self._store.link.cluster
        cache = self._caches.setdefault(cluster, {})
        if cluster.in_memory:
            return cache.setdefault(name, MemoryThread())
        thread = cache.pop(name, None) or Thread(self._store, name)
        size = sum(other.cached_bytes() for other in cache.values())
        while size > _CACHED_BYTES or len(cache) >= _CACHED_THREADS:
            size -= cache.pop(next(iter(cache))).cached_bytes()
        cache[name] = thread
        return thread

    async def ids(self) -> AsyncGenerator[str, None]:
        cluster = self._store.link.cluster
        if cluster.in_memory:
            for name in [name for name, thread in self._caches.get(cluster, {}).items() if thread.cached_bytes()]:
                yield name
            return
        cursor = ""
        while True:
            tasks, cursor = await self._store.find_tasks(cursor, action=THREAD_ACTION, state="submitted,ready,running")
            for task in tasks:
                yield task["input"]["thread_id"]
            if not cursor:
                return

    async def read(self, fields: Json, before: str | None) -> AsyncGenerator[tuple[str, list[Entry]], None]:
        query = Query(fields.get("checkpoint_ns"), fields.get("checkpoint_id") or None, before)
        for thread_id in [fields["thread_id"]] if "thread_id" in fields else [name async for name in self.ids()]:
            async for entries in self._get(thread_id).read(query):
                yield str(thread_id), entries

    async def append(self, config: RunnableConfig, steps: list[Json]) -> None:
        await self._get(_fields(config).get("thread_id")).append(steps)

    async def delete(self, thread_id: str) -> None:
        await self._get(thread_id).delete()


def _wait(coroutine: Coroutine[Any, Any, _T]) -> _T:
    """Unlike block, it ignores a handler's stop signal, so that a finished node's writes are still stored."""
    return start(coroutine).result()


async def _next(items: AsyncIterator[_T]) -> _T | None:
    return await anext(items, None)


def _fields(config: RunnableConfig | None) -> Json:
    return dict(config.get("configurable") or {}) if config else {}


def _namespace(config: RunnableConfig) -> str:
    return _fields(config).get("checkpoint_ns") or ""


def _with_namespace(config: RunnableConfig) -> RunnableConfig:
    return _config(_fields(config).get("thread_id"), _namespace(config), _fields(config).get("checkpoint_id"))


def _config(thread_id: object, namespace: str, checkpoint_id: str | None) -> RunnableConfig:
    return {"configurable": {"thread_id": thread_id, "checkpoint_ns": namespace, "checkpoint_id": checkpoint_id}}


def _dump(serde: SerializerProtocol, draft: Draft, value: object) -> tuple[str, Blob]:
    kind, data = serde.dumps_typed(value)
    if kind != "json" and len(data) <= INLINE_BYTES:
        return _BASE64 + kind, base64.b64encode(data).decode()
    return kind, draft.store(data)


def _load(serde: SerializerProtocol, entry: Entry, kind: str, blob: Blob) -> Any:
    data = entry.load(blob)
    return serde.loads_typed((kind.removeprefix(_BASE64), base64.b64decode(data) if kind.startswith(_BASE64) else data))


def _dump_checkpoint(
    serde: SerializerProtocol, config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata
) -> list[Json]:
    """Every checkpoint lists all its values, so that forks with equal version numbers cannot share one."""
    draft = Draft()
    label = {CALL_LABEL: running_call.get()} if running_call.get() else {}
    body = {
        "checkpoint": _dump(serde, draft, {name: value for name, value in checkpoint.items() if name != "channel_values"}),
        "metadata": _dump(serde, draft, {**get_checkpoint_metadata(config, metadata), **label}),
        "channels": [(name, _dump(serde, draft, value)) for name, value in checkpoint["channel_values"].items()],
        **latest_change(running_call.get()),
    }
    if parent := _fields(config).get("checkpoint_id"):
        body["parent"] = parent
    return draft.finish("checkpoint", _namespace(config), checkpoint["id"], body)


def _dump_writes(
    serde: SerializerProtocol, config: RunnableConfig, writes: Sequence[tuple[str, Any]], task: str, path: str
) -> list[Json]:
    if not (checkpoint_id := _fields(config).get("checkpoint_id")):
        raise ValueError("configurable.checkpoint_id is missing; writes belong to a checkpoint")
    if any(channel == INTERRUPT for channel, _ in writes):
        note_interrupt(task)
    draft = Draft()
    stored = [(WRITES_IDX_MAP.get(channel, i), channel, _dump(serde, draft, value)) for i, (channel, value) in enumerate(writes)]
    body = {"task": task, "path": path, "writes": stored, "call": running_call.get(), **latest_change(running_call.get())}
    return draft.finish("writes", _namespace(config), checkpoint_id, body)


def _load_checkpoint(serde: SerializerProtocol, thread_id: str, entries: list[Entry], filter: Json) -> CheckpointTuple | None:
    """Returns None unless the metadata matches the filter."""
    entry = next(entry for entry in reversed(entries) if entry.fields["kind"] == "checkpoint")
    body = entry.body()
    metadata = _load(serde, entry, *body["metadata"])
    if any(metadata.get(name) != value for name, value in filter.items()):
        return None
    require_changes(body, running_call.get())
    checkpoint = _load(serde, entry, *body["checkpoint"])
    checkpoint["channel_values"] = {name: _load(serde, entry, *value) for name, value in body["channels"]}
    config = _config(thread_id, entry.fields["ns"], entry.fields["id"])
    parent = _config(thread_id, entry.fields["ns"], body["parent"]) if body.get("parent") else None
    return CheckpointTuple(config, checkpoint, metadata, parent, _load_writes(serde, entries))


def _load_writes(serde: SerializerProtocol, entries: list[Entry]) -> list[tuple[str, str, Any]]:
    """The first write at an index stays, except for errors, interrupts and resume values, whose indexes are negative."""
    kept: dict[tuple[str, int], tuple[str, str, int, str, Any]] = {}
    for entry in entries:
        if entry.fields["kind"] == "writes":
            body = entry.body()
            require_changes(body, running_call.get())
            is_own = running_call.get() and body.get("call") == running_call.get()
            for index, channel, value in body["writes"]:
                if is_own and (channel == RESUME or body["task"] == _INPUT_TASK):
                    continue  # the call passes its Command again
                if index < 0 or (body["task"], index) not in kept:
                    kept[body["task"], index] = body["path"], body["task"], index, channel, _load(serde, entry, *value)
    return [(task, channel, value) for _, task, _, channel, value in sorted(kept.values())]
