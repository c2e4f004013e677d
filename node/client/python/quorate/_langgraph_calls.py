"""Runs the calls of a graph as steps.

A thread outlives a run of the handler, so a replay would give the graph its input again. Therefore:

- A finished call is the step `graph.METHOD:HASH`, and its replay does not touch the thread.
- A call first saves a random ID, with which QuorateSaver labels its checkpoints and writes. If the thread's latest checkpoint
  has that ID, the next try passes no input.
- An answer is bound to the interrupt that was open at the first try. QuorateSaver hides the answers that the same call has
  stored, so that passing one again cannot answer the next interrupt.
- A stream's chunks are saved under the checkpoint that follows them. A try that continues from it adds no duplicates.
"""

import base64
import contextvars
import dataclasses
import hashlib
import re
import uuid
import zlib
from collections.abc import AsyncIterator, Iterator
from typing import Any

from langgraph import types
from langgraph.errors import GraphRecursionError

from ._attempt import current
from ._errors import PermanentError
from ._history import Json
from ._runners import drive
from ._steps import Steps

CALL_LABEL = "quorate_call"
PART_CHARS = 512 << 10  # a step holds at most 1 MiB
_RECORDS = ("StateSnapshot", "PregelTask", "GraphOutput")  # of langgraph.types
_TRY_FIELD = "__quorate_try"
_TYPE = "__quorate_type__"

running_call: contextvars.ContextVar[str | None] = contextvars.ContextVar("quorate_graph_call", default=None)
_contexts: dict[str, contextvars.Context] = {}  # of the running tries


def context_of(fields: Json) -> contextvars.Context:
    """Returns the context of the try with these configurable fields. LangGraph stores parallel nodes' writes outside it."""
    return _contexts.get(fields.get(_TRY_FIELD, ""), contextvars.copy_context()).copy()


class DurableGraph:
    """Precedes a graph's own class, so that copies such as those of with_config are durable too."""

    def invoke(self, input: Any, config: Any = None, **options: Any) -> Any:
        return drive(_call(self, "invoke", input=input, config=config, **options))

    async def ainvoke(self, input: Any, config: Any = None, **options: Any) -> Any:
        return await _call(self, "ainvoke", input=input, config=config, **options)

    def stream(self, input: Any, config: Any = None, **options: Any) -> Iterator[Any]:
        yield from drive(_call(self, "stream", input=input, config=config, **options))

    async def astream(self, input: Any, config: Any = None, **options: Any) -> AsyncIterator[Any]:
        async for chunk in _iterate(await _call(self, "astream", input=input, config=config, **options)):
            yield chunk

    def get_state(self, config: Any, **options: Any) -> Any:
        return drive(_call(self, "get_state", config=config, **options))

    async def aget_state(self, config: Any, **options: Any) -> Any:
        return await _call(self, "aget_state", config=config, **options)

    def update_state(self, config: Any, values: Any, as_node: str | None = None, task_id: str | None = None) -> Any:
        return drive(_call(self, "update_state", config=config, values=values, as_node=as_node, task_id=task_id))

    async def aupdate_state(self, config: Any, values: Any, as_node: str | None = None, task_id: str | None = None) -> Any:
        return await _call(self, "aupdate_state", config=config, values=values, as_node=as_node, task_id=task_id)


async def _call(graph: Any, method: str, /, **arguments: Any) -> Any:
    call = _Call(graph, method, arguments)
    attempt = current.get()
    if not attempt or running_call.get():
        return await call.original(call.method, **arguments)
    return await call.as_step(attempt.open_steps())


async def _iterate(chunks: Any) -> AsyncIterator[Any]:
    if isinstance(chunks, AsyncIterator):
        async for chunk in chunks:
            yield chunk
    else:
        for chunk in chunks:
            yield chunk


class _Call:
    """For a sync method, the coroutines never suspend."""

    def __init__(self, graph: Any, method: str, arguments: Json) -> None:
        self.method = method.removeprefix("a")
        self._is_async = method != self.method
        self._graph = graph
        self._arguments = arguments
        self._config = arguments["config"] or {}
        self._fields = {**(graph.config or {}).get("configurable", {}), **self._config, **self._config.get("configurable", {})}

    async def original(self, method: str, /, **arguments: Any) -> Any:
        result = getattr(super(DurableGraph, self._graph), "a" + method if self._is_async else method)(**arguments)
        return await result if self._is_async and method != "stream" else result

    async def as_step(self, steps: Steps) -> Any:
        if steps.is_blocking == self._is_async:
            raise PermanentError(f"call graph.{self.method} in a plain handler, and graph.a{self.method} in an async handler")
        if "thread_id" not in self._fields:
            raise PermanentError('the graph has no thread ID; pass {"configurable": {"thread_id": t.key}}')
        records = _Records(steps, self._graph.checkpointer.serde)

        async def run() -> Any:
            try:
                return {"result": await records.dump(await self._try(records))}
            except GraphRecursionError as error:  # another try would get a new recursion limit
                return {"recursion": str(error)}

        name = f"graph.{self.method}:{_digest(str(self._fields['thread_id']))}"
        saved = await steps.step(name, run if self._is_async else lambda: drive(run()), (), Any, {"identity": None})
        if "recursion" in saved:
            raise GraphRecursionError(saved["recursion"])
        result = records.load(saved["result"])
        return [chunk for batch in result for chunk in records.read(batch)] if self.method == "stream" else result

    async def _try(self, records: "_Records") -> Any:
        if self.method == "get_state":
            return await self.original(self.method, **self._arguments)
        thread = {"thread_id": self._fields["thread_id"], "checkpoint_ns": self._fields.get("checkpoint_ns", "")}
        state = await self.original("get_state", config={"configurable": thread})
        interrupts = [] if self._fields.get("checkpoint_id") else [each.id for each in state.interrupts]
        call_id, interrupts = records.read(await records.keep("start", [uuid.uuid4().hex, interrupts]))
        has_started = (state.metadata or {}).get(CALL_LABEL) == call_id
        token = running_call.set(call_id)
        try_id = uuid.uuid4().hex
        _contexts[try_id] = contextvars.copy_context()
        try:
            if self.method == "update_state":
                return state.config if has_started else await self.original(self.method, **self._arguments)
            arguments = {"durability": "sync", **self._arguments, "input": _bind_answer(self._arguments["input"], interrupts)}
            fields = {**self._config.get("configurable", {}), _TRY_FIELD: try_id}
            arguments["config"] = {**self._config, "configurable": fields}
            if has_started:
                if await self._is_at_breakpoint(state):
                    return records.names("chunks:") if self.method == "stream" else state.values
                fields.pop("checkpoint_id", None)
                arguments["input"] = None
            return await (self._stream(records, arguments) if self.method == "stream" else self.original("invoke", **arguments))
        finally:
            del _contexts[try_id]
            running_call.reset(token)

    async def _is_at_breakpoint(self, state: Any) -> bool:
        """A run without input would go past it."""
        before = self._arguments.get("interrupt_before") or self._graph.interrupt_before_nodes
        after = self._arguments.get("interrupt_after") or self._graph.interrupt_after_nodes
        has_previous = after and state.metadata["source"] == "loop"
        previous = (await self.original("get_state", config=state.parent_config)).next if has_previous else ()
        pairs = (before, state.next), (after, previous)
        return any(listed == "*" or node in listed for listed, nodes in pairs for node in nodes if node != "__start__")

    async def _stream(self, records: "_Records", arguments: Json) -> list[str]:
        """Returns the names of the batches of chunks."""
        wanted = arguments.get("stream_mode") or self._graph.stream_mode
        modes = [wanted] if isinstance(wanted, str) else list(wanted)
        batch = []
        name = "chunks:"
        nodes = {"__interrupt__"}
        async for chunk in _iterate(await self.original("stream", **arguments | {"stream_mode": [*modes, "checkpoints"]})):
            *namespace, mode, data = (chunk["type"], chunk["data"]) if isinstance(chunk, dict) else chunk
            if mode == "updates":
                data.pop("__metadata__", None)  # it marks the result of an earlier try
            if mode in modes:
                unlabelled = (*namespace, data) if namespace else data
                batch.append(chunk if isinstance(chunk, dict) or isinstance(wanted, list) else unlabelled)
            if mode == "checkpoints":
                name = f"chunks:{data['config']['configurable']['checkpoint_id']}"
                nodes.update(data["next"])
                await records.keep(name, batch)
                batch = []
            elif mode == "updates" and nodes.isdisjoint(data):  # the next try does not report a finished @task again
                await records.keep(f"{name}:{len(records.names(name)):06}", batch)
                batch = []
        await records.keep("chunks:last", batch)
        return records.names("chunks:")


class _Records:
    """Values that are saved inside the running step. Unlike a new step, one is saved even while the worker drains."""

    def __init__(self, steps: Steps, serde: Any) -> None:
        self._operations = steps.operations
        self._store = steps._store
        self._serde = serde

    async def keep(self, name: str, value: object) -> str:
        """Returns the record's full name. Its first value stays."""
        return await self._save(name, await self.dump(value))

    def read(self, name: str) -> Any:
        return self.load(self._store.known[name]["value"])

    def names(self, prefix: str) -> list[str]:
        prefix = self._full_name(prefix)
        with self._store.lock:
            return sorted(name for name in self._store.known if name.startswith(prefix))

    async def dump(self, value: object) -> list[str]:
        kind, data = self._serde.dumps_typed(_pack(value))
        text = base64.b64encode(zlib.compress(data)).decode()
        first, *rest = (text[at : at + PART_CHARS] for at in range(0, len(text), PART_CHARS))
        return [kind, first, *[await self._save(f"part:{_digest(part)}", part) for part in rest]]

    def load(self, saved: list[str]) -> Any:
        kind, first, *rest = saved
        text = first + "".join(self._store.known[name]["value"] for name in rest)
        return _unpack(self._serde.loads_typed((kind, zlib.decompress(base64.b64decode(text)))))

    def _full_name(self, name: str) -> str:
        frame = self._operations.parent()
        assert frame
        return f"{frame.name}/!{name}"

    async def _save(self, name: str, value: object) -> str:
        name = self._full_name(name)
        if name not in self._store.known:
            await self._operations.save({"name": name, "value": value})
        return name


def _digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]


def _bind_answer(input: Any, interrupts: list[str]) -> Any:
    if not isinstance(input, types.Command) or input.resume is None or len(interrupts) != 1:
        return input
    has_ids = isinstance(input.resume, dict) and any(re.fullmatch("[0-9a-f]{32}", str(key)) for key in input.resume)
    return input if has_ids else dataclasses.replace(input, resume={interrupts[0]: input.resume})


def _pack(value: Any) -> Any:
    """Tags tuples and LangGraph's result types, which its serializer does not restore."""
    kind = type(value)
    if kind.__module__ == types.__name__ and kind.__name__ in _RECORDS:
        return {_TYPE: kind.__name__, "items": [_pack(getattr(value, name)) for name in kind.__match_args__]}
    if kind is tuple:
        return {_TYPE: "tuple", "items": _pack(list(value))}
    if kind is dict:
        return {key: _pack(item) for key, item in value.items()}
    return [_pack(item) for item in value] if kind is list else value


def _unpack(value: Any) -> Any:
    if type(value) is not dict:
        return [_unpack(item) for item in value] if type(value) is list else value
    if _TYPE not in value:
        return {key: _unpack(item) for key, item in value.items()}
    items = _unpack(value["items"])
    return getattr(types, value[_TYPE])(*items) if value[_TYPE] in _RECORDS else tuple(items)
