"""Runs the calls of a graph as steps.

A thread outlives a run of the handler, so a replay would give the graph its input again. Therefore:

- A finished call is the step `graph.METHOD:HASH`, and its replay does not touch the thread.
- A call first saves a random ID, with which QuorateSaver labels its checkpoints and writes. If the thread's latest checkpoint
  has that ID, the next try passes no input.
- An answer is bound to the interrupt that was open at the first try. QuorateSaver hides the answers that the same call has
  stored, so that passing one again cannot answer the next interrupt.
- A stream's chunks are saved under the checkpoint that follows them. A try that continues from it adds no duplicates.
- The calls of a ToolNode are steps inside that step; see _langgraph_tools.
"""

import contextvars
import dataclasses
import functools
import re
import uuid
from collections.abc import AsyncIterator, Callable, Iterator
from typing import Any

from langgraph import types
from langgraph.errors import GraphRecursionError

from ..._core.blocking import drive
from ..._errors import PermanentError, StepError
from ..._introspection.langgraph_members import check_resume_channel
from ..._steps.history import Json
from ..._steps.identity import Identity
from ..._steps.steps import Steps
from ..._steps.tool_state.option import require_no_tool_state
from ..._tasks.attempt import current
from .interrupts import watching_operations
from .records import PART_CHARS as PART_CHARS
from .records import Records, digest
from .retries import identify_task, watching_thread
from .state import GraphState
from .tools import Tools, running_tools

CALL_LABEL = "quorate_call"
_TRY_FIELD = "__quorate_try"
_SCOPED = "s"  # starts the ID of a call that has begun with tool_state; other IDs are hexadecimal

running_call: contextvars.ContextVar[str | None] = contextvars.ContextVar("quorate_graph_call", default=None)
_contexts: dict[str, contextvars.Context] = {}  # of the running tries


def context_of(fields: Json) -> contextvars.Context:
    """Returns the context of the try with these configurable fields. LangGraph stores parallel nodes' writes outside it."""
    return _contexts.get(fields.get(_TRY_FIELD, ""), contextvars.copy_context()).copy()


class DurableGraph:
    """Precedes a graph's own class, so that copies such as those of with_config are durable too."""

    _quorate_tool_state: object = None  # a class attribute, because with_config keeps only the class and LangGraph's fields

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
    if attempt and not running_call.get():
        return await call.as_step(attempt.open_steps())
    if attempt and graph._quorate_tool_state is not None:
        outer = (tools := running_tools.get()) and tools.state
        if not outer or outer.value is not graph._quorate_tool_state:
            raise PermanentError("a graph inside another graph has its own tool_state; pass it to the outermost durable instead")
    return await call.original(call.method, **arguments)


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
        check_resume_channel()
        records = Records(steps, self._graph.checkpointer.serde)
        has_state = self._graph._quorate_tool_state is not None and self.method in ("invoke", "stream")
        tool_state = GraphState(steps, self._graph._quorate_tool_state) if has_state else None

        async def run() -> Any:
            if self._graph._quorate_tool_state is not None:
                await identify_task(steps)
            try:
                with (
                    watching_thread(steps, digest(str(self._fields["thread_id"])), self._graph._quorate_tool_state is not None),
                    watching_operations(steps),
                ):
                    return {"result": await records.dump(await self._try(steps, records, tool_state))}
            except GraphRecursionError as error:  # another try would get a new recursion limit
                return {"recursion": str(error)}

        saved = await self._step(steps, run if self._is_async else lambda: drive(run()), tool_state)
        if "recursion" in saved:
            raise GraphRecursionError(saved["recursion"])
        result = records.load(saved["result"])
        return [chunk for batch in result for chunk in records.read(batch)] if self.method == "stream" else result

    async def _step(self, steps: Steps, function: Callable[[], Any], tool_state: GraphState | None) -> Any:
        name = f"graph.{self.method}:{digest(str(self._fields['thread_id']))}"
        if not tool_state:
            return await steps.framework_step(name, function, Identity(), True, functools.partial(require_no_tool_state, steps))
        opened: list[str] = []
        try:
            saved = await steps.framework_step(name, function, Identity(), True, opened.append)
        except StepError:  # the handler may go on with the changes of the tools that have finished
            await tool_state.after_step(opened[0])
            raise
        await tool_state.after_step(opened[0])
        return saved

    async def _try(self, steps: Steps, records: Records, tool_state: GraphState | None) -> Any:
        if self.method == "get_state":
            return await self.original(self.method, **self._arguments)
        if tool_state:
            await tool_state.before_try()
        thread = {"thread_id": self._fields["thread_id"], "checkpoint_ns": self._fields.get("checkpoint_ns", "")}
        state = await self.original("get_state", config={"configurable": thread})
        interrupts = [] if self._fields.get("checkpoint_id") else [each.id for each in state.interrupts]
        new_id = (_SCOPED if tool_state else "") + uuid.uuid4().hex
        call_id, interrupts = records.read(await records.keep("start", [new_id, interrupts]))
        has_started = (state.metadata or {}).get(CALL_LABEL) == call_id
        input = self._arguments.get("input")
        continues = (input is None or isinstance(input, types.Command)) and not self._fields.get("checkpoint_id")
        has_chunks = self.method == "stream" and "custom" in (self._arguments.get("stream_mode") or self._graph.stream_mode)
        tools = Tools(steps, records, tool_state, str(thread["thread_id"]), continues, call_id.startswith(_SCOPED), has_chunks)
        if tools.has_scopes or self._arguments.get("durability", "sync") == "sync":  # otherwise a finished node may run again
            tools.pass_finished_calls()
        tools_token = running_tools.set(tools)
        token = running_call.set(call_id)
        try_id = uuid.uuid4().hex
        _contexts[try_id] = contextvars.copy_context()
        try:
            if self.method == "update_state":
                return state.config if has_started else await self.original(self.method, **self._arguments)
            arguments = {"durability": "sync", **self._arguments, "input": _bind_answer(input, interrupts)}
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
            running_tools.reset(tools_token)

    async def _is_at_breakpoint(self, state: Any) -> bool:
        """A run without input would go past it."""
        before = self._arguments.get("interrupt_before") or self._graph.interrupt_before_nodes
        after = self._arguments.get("interrupt_after") or self._graph.interrupt_after_nodes
        has_previous = after and state.metadata["source"] == "loop"
        previous = (await self.original("get_state", config=state.parent_config)).next if has_previous else ()
        pairs = (before, state.next), (after, previous)
        return any(listed == "*" or node in listed for listed, nodes in pairs for node in nodes if node != "__start__")

    async def _stream(self, records: Records, arguments: Json) -> list[str]:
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


def _bind_answer(input: Any, interrupts: list[str]) -> Any:
    if not isinstance(input, types.Command) or input.resume is None or len(interrupts) != 1:
        return input
    has_ids = isinstance(input.resume, dict) and any(re.fullmatch("[0-9a-f]{32}", str(key)) for key in input.resume)
    return input if has_ids else dataclasses.replace(input, resume={interrupts[0]: input.resume})
