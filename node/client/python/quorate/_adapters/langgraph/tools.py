"""Makes each call of a ToolNode a step inside the step of its graph. LangGraph itself saves only a whole node.

- The step is `tool/CALL_ID@NODECALL`. NODE is a digest of the node's task, which differs in every turn, and CALL is a digest of
  the tool, its arguments and the number of equal calls before it.
- Only a result is saved. An error or an interrupt leaves the node unchanged, so LangGraph's own policies see it. The graph's
  step then waits or tries again, and the node's finished calls return their saved results.
- A graph may make more calls than a task has steps, and a checkpoint supersedes their results. Beyond a budget, results are
  therefore saved only if a concurrent call raises.
"""

import asyncio
import contextvars
import dataclasses
import functools
import json
import re
import time
import weakref
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from langgraph.errors import ParentCommand
from langgraph.types import Command

from ..._core.config import log
from ..._core.frames import Frame
from ..._errors import Cancelled
from ..._introspection.langgraph_members import Chunks, Positions, noting_chunks
from ..._steps.history import Json, Names
from ..._steps.middleware import around_step
from ..._steps.operations import MAX_NAME_BYTES, MAX_STEPS
from ..._steps.steps import Steps
from .records import PART_SUFFIX_BYTES, PRIVATE_PART, Records, digest
from .state import GraphState

MAX_EAGER_STEPS = 1000  # of a task's tool calls
MAX_EAGER_BYTES = 4 << 20
MAX_SAVED_BYTES = 16 << 20  # with the results that are saved after an error
MAX_ID_CHARS = 32  # of a call's ID in its step's name
_STEP = re.compile(r"(?P<graph>.*)/(?P<call>tool/[\w-]*@(?P<node>[0-9a-f]{12})[0-9a-f]{8})")
LOSS_WARNING = (
    "step %r of task %s is replayed without tool_state, so any change that the tool has made outside the graph's state is lost; "
    "pass that data as in durable(graph, tool_state=cart), or pass tool_state={} if the tools change nothing"
)

# The calls that one run of a handler or of a step's function has made itself. It still has their changes.
_performed: weakref.WeakKeyDictionary[Names, set[str]] = weakref.WeakKeyDictionary()

running_tools: contextvars.ContextVar["Tools | None"] = contextvars.ContextVar("quorate_graph_tools", default=None)
running_node: contextvars.ContextVar["NodeRun | None"] = contextvars.ContextVar("quorate_tool_node", default=None)


@dataclasses.dataclass(eq=False)
class _Result:
    frame: Frame
    began: float
    kind: str
    text: str
    fields: Json  # the other members of the step's value


@dataclasses.dataclass(eq=False)
class _Superstep:
    """The calls that LangGraph runs together in one graph or subgraph."""

    number: object
    unsaved: list[_Result] = dataclasses.field(default_factory=list)
    has_raised: bool = False


class Tools:
    """The tool calls of one try of a graph's step. The lock of the StepStore guards its fields.

    Args:
        continues: The try continues the thread's latest run, so the calls of the task's earlier graph steps count too.
        has_scopes: The operations inside a tool are named below its step. Without tool_state, they are named below the
            graph's step, because a worker of version 0.4 may take the task over, and would repeat them under another name.
            For the same reason, the tool then uses the checkpoint of the graph's step.
        has_chunks: The caller streams the chunks that tools write.
    """

    def __init__(
        self,
        steps: Steps,
        records: Records,
        state: GraphState | None,
        thread_id: str,
        continues: bool,
        has_scopes: bool,
        has_chunks: bool,
    ) -> None:
        frame = steps.operations.parent()
        assert frame
        self.steps = steps
        self.records = records
        self.state = state
        self.thread_id = thread_id
        self.frame = frame
        self.has_scopes = has_scopes
        self.has_chunks = has_chunks
        self.running: set[Frame] = set()  # the async calls
        self.has_progress = asyncio.Event()  # one of them has ended, or has begun to wait
        self._store = steps._store
        self._continues = continues
        self._supersteps: dict[str, _Superstep] = {}  # the latest one, by the namespace of its graph
        self._finished: dict[str, dict[str, str]] | None = None  # full names, by the node's digest and the call's name
        self._count = 0
        self._bytes = 0
        self._performed = _performed.setdefault(frame.names, set())

    def pass_finished_calls(self) -> None:
        """Covers the calls that the graph's checkpoint skips."""
        with self._store.lock:
            for name in filter(_STEP.fullmatch, self._store.history.below.get(self.frame.name, ())):
                self.pass_call(name)

    def pass_call(self, name: str) -> None:
        """A finished call's inner steps are not requested again, and other calls must not get their names or effects."""
        history = self._store.history
        with self._store.lock:
            for step in name, *history.known[name]["value"]["claimed"]:
                self.steps.operations.current_names()._take(step)
                history.pass_by(step, *history.below.get(step, ()))

    def warn_about_lost_changes(self, replayed: str) -> None:
        warnings = self.steps._attempt.handler_warnings
        with self._store.lock:
            if self.state or replayed in self._performed or LOSS_WARNING in warnings:
                return
            warnings.add(LOSS_WARNING)
        log.warning(LOSS_WARNING, replayed, self.steps._attempt.id)

    def finished(self, node: str) -> dict[str, str]:
        with self._store.lock:
            if self._finished is None:
                self._finished = {}
                for name, step in self._store.known.items():
                    if "/tool/" in name and (match := _STEP.fullmatch(name)) and step["state"] == "done":
                        self._count += 1
                        self._bytes += step["value"]["size"]
                        if self._continues or match["graph"] == self.frame.name:
                            self._finished.setdefault(match["node"], {})[match["call"]] = name
            return self._finished.setdefault(node, {})

    def superstep(self, namespace: str, number: object) -> _Superstep:
        with self._store.lock:
            latest = self._supersteps.get(namespace)
            if latest is None or latest.number != number:
                latest = self._supersteps[namespace] = _Superstep(number)
            return latest

    async def offer(self, result: _Result, superstep: _Superstep, is_required: bool) -> None:
        """Saves a result now if it is required or within the budget, and otherwise once a concurrent call has raised."""
        size = len(result.text)
        with self._store.lock:
            has_room = len(self._store.known) < MAX_STEPS // 2 and self._bytes + size <= MAX_SAVED_BYTES
            is_eager = has_room and self._count < MAX_EAGER_STEPS and self._bytes + size <= MAX_EAGER_BYTES
            if not (is_required or is_eager or superstep.has_raised):
                superstep.unsaved.append(result)
                return
            if not (is_required or has_room):
                message = "step %r of task %s may run again, because the task is too large to save it; use t.continue_with"
                log.warning(message, result.frame.name, self.steps._attempt.id)
                return
            self._count += 1
            self._bytes += size
        value = {"result": await self.records.split(result.kind, result.text, PRIVATE_PART), "size": size, **result.fields}
        value["!private"] = list(value)  # from a stream ticket, because the graph may leave the result out of its output
        operations = self.steps.operations
        request = operations.request(result.frame, value=value, took_seconds=time.monotonic() - result.began)
        await operations.join(self._store.save([request])[0])
        match = _STEP.fullmatch(result.frame.name)
        assert match
        with self._store.lock:
            self.finished(match["node"])[match["call"]] = result.frame.name
            self._performed.add(result.frame.name)

    async def note_error(self, superstep: _Superstep) -> None:
        with self._store.lock:
            superstep.has_raised = True
            unsaved = superstep.unsaved
            superstep.unsaved = []
        for result in unsaved:
            await self.offer(result, superstep, is_required=False)


class NodeRun:
    """One run of a ToolNode. In a plain handler, the coroutines never suspend."""

    def __init__(self, tools: Tools, config: Json) -> None:
        fields = config.get("configurable", {})
        namespace = fields.get("checkpoint_ns", "")  # it ends with the ID of the node's task
        self.state = tools.state
        self._tools = tools
        self._steps = tools.steps
        self._store = tools.steps._store
        self._caller = tools.steps.operations.parent()
        self._node = digest(namespace)[:12]
        self._superstep = tools.superstep(namespace.rpartition("|")[0], config.get("metadata", {}).get("langgraph_step"))
        self._finished = dict(tools.finished(self._node))
        self._positions = Positions(fields, (self._store.known[name]["value"]["positions"] for name in self._finished.values()))
        self._uses: Counter[str] = Counter()
        self._chunks = Chunks(config) if tools.has_chunks else None
        self.config = self._chunks.config if self._chunks else config

    @staticmethod
    @contextmanager
    def enter(config: Json | None, is_async: bool) -> Iterator["NodeRun | None"]:
        """Yields None outside a handler, and if the handler's kind cannot save the node's calls.

        It also yields None in an inner graph with its own thread, which the next try starts again with other node IDs.
        """
        tools = running_tools.get()
        if tools and config and str(config.get("configurable", {}).get("thread_id")) != tools.thread_id:
            tools = None
        run = NodeRun(tools, config) if tools and config and tools.steps.is_blocking != is_async else None
        token = running_node.set(run)
        try:
            yield run
        finally:
            running_node.reset(token)

    async def await_other_calls(self, error: Exception) -> None:
        """Delays a node's error, with which LangGraph would abandon the running async calls and later repeat them.

        A call's durable wait may last for days. It delays only an outage that the handler would not see anyway, and a run
        with tool_state, which an abandoned call could change.
        """
        tools = self._tools
        is_waited_out = self._steps._attempt.outage_of(error) and self._steps._outage_wait(tools.frame.written, {})
        awaits_blocked = bool(self.state or is_waited_out)
        while any(call.parent is self._caller and (awaits_blocked or not call.blocked) for call in tools.running):
            tools.has_progress.clear()
            await tools.has_progress.wait()

    async def call(self, call: Json, work: Callable[[], Any], is_threaded: bool) -> Any:
        """Returns the saved result of a tool call, or that of work."""
        name = self._name(call)
        if saved := self._finished.get(name):
            return self._replay(saved)
        full_name = f"{self._tools.frame.name}/{name}"
        if not self.state and len(full_name.encode()) + PART_SUFFIX_BYTES > MAX_NAME_BYTES:
            message = "step %r of task %s may run again, because its name is too long to save it; shorten the enclosing names"
            log.warning(message, full_name, self._steps._attempt.id)
            return work() if self._steps.is_blocking else await work()
        frame = self._new_frame(full_name)
        with self._running(frame):
            try:
                output, leaves_graph = await self._perform(frame, work, is_threaded)
            except Exception:
                await self._tools.note_error(self._superstep)
                raise
        return _deliver(output, leaves_graph)

    def _name(self, call: Json) -> str:
        text = json.dumps([call["id"], call["name"], call["args"]], skipkeys=True, default=lambda value: type(value).__name__)
        with self._store.lock:
            self._uses[text] += 1
            use = self._uses[text]
        label = re.sub(r"[^\w-]", "", str(call["id"]), flags=re.ASCII)[:MAX_ID_CHARS]
        return f"tool/{label}@{self._node}{digest(f'{text} {use}')[:8]}"

    def _replay(self, name: str) -> Any:
        value = self._store.known[name]["value"]
        self._tools.pass_call(name)
        self._tools.warn_about_lost_changes(name)
        with around_step(self._steps._attempt, name, "value", 1, replayed=True):
            self._positions.repeat_interrupts(value["positions"])
            output, chunks = self._tools.records.load(value["result"])
            if self._chunks:
                for chunk in chunks:
                    self._chunks.write(chunk)
        if isinstance(output, Command) and output.graph == Command.PARENT:  # the node compares it by identity
            output = dataclasses.replace(output, graph=Command.PARENT)
        return _deliver(output, value["leaves_graph"])

    @contextmanager
    def _running(self, frame: Frame) -> Iterator[None]:
        if self._steps.is_blocking:  # LangGraph awaits its threads
            yield
            return
        frame.on_block = functools.partial(asyncio.get_running_loop().call_soon_threadsafe, self._tools.has_progress.set)
        self._tools.running.add(frame)
        try:
            yield
        finally:
            frame.on_block = None
            self._tools.running.remove(frame)
            self._tools.has_progress.set()

    async def _perform(self, frame: Frame, work: Callable[[], Any], is_threaded: bool) -> tuple[Any, bool]:
        name = frame.name
        tools = self._tools
        operations = self._steps.operations
        if self.state:
            await self.state.before_call(name, self._superstep, tools.records)
        began = time.monotonic()
        with operations.inside(frame), noting_chunks() as chunks:
            with operations.running(frame), around_step(self._steps._attempt, name, "value", 1), self._positions.track() as taken:
                if not tools.has_scopes:
                    frame.inner = frame.names
                async with operations.may_unwind(frame):
                    outcome, has_changes = await self._try(frame, work, is_threaded)
            output, leaves_graph = outcome
            try:
                kind, text = tools.records.encode([output, chunks])
            except Exception:
                if has_changes:
                    raise
                return outcome  # the graph may drop the part that its serializer rejects
            fields = {"positions": taken, "leaves_graph": leaves_graph, "claimed": frame.claimed}
            await tools.offer(_Result(frame, began, kind, text, fields), self._superstep, is_required=has_changes)
        return outcome

    def _new_frame(self, name: str) -> Frame:
        """Like an item of a map, the step has a fixed name and takes no turn."""
        names = self._steps.operations.current_names()
        frame = Frame(self._caller, names, self._steps.operations.valid(name), "", self._tools.frame.branch)
        frame.tries = 1
        frame.claimed = []
        if self._caller and not self._tools.has_scopes:
            frame.checkpoint_owner = self._caller.checkpoint_owner or self._caller.name
        self._tools.frame.has_inner = True
        return frame

    async def _try(self, frame: Frame, work: Callable[[], Any], is_threaded: bool) -> tuple[tuple[Any, bool], bool]:
        """Returns the outcome, and whether the call has changed the tool state."""

        async def run() -> tuple[Any, bool]:
            try:
                outcome = (work() if self._steps.is_blocking else await work()), False
            except ParentCommand as command:  # a graph inside the tool has ended with a command for this one
                outcome = command.args[0], True
            attempt = self._steps._attempt
            if frame.interrupted or attempt.noticed_outside_steps or frame.has_expired():
                raise Cancelled(attempt.reason())  # its result may be incomplete
            if attempt.fatal:  # handle_tool_errors may have caught that error
                self._steps.operations.check()
            return outcome

        if self.state:
            return await self.state.record(frame, self._superstep, run, is_threaded)
        return await run(), False


def _deliver(output: Any, leaves_graph: bool) -> Any:
    if leaves_graph:
        raise ParentCommand(output)
    return output
