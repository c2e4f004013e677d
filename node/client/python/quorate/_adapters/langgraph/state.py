"""Saves and restores the tool_state of one call of a graph.

A tool call that raises is not saved, so its changes must not stay. Only the handler can create the state without them, and
it therefore runs again from the top before the graph or the handler goes on.
"""

import copy
import functools
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from typing import Any, TypeVar

from ..._core.config import log
from ..._core.frames import Frame
from ..._errors import ReleaseError
from ..._steps.history import BACKOFF
from ..._steps.steps import Steps
from ..._steps.tool_state.option import ToolState
from ..._steps.tool_state.snapshot import Snapshot
from .records import Records, digest

T = TypeVar("T")

OUTSIDE_WARNING = (
    "tool_state has changed outside the calls of a ToolNode, so a replay will lack that change; "
    "run the tools in a ToolNode that is a node of the graph or of a subgraph node, or keep the data in the graph's state"
)


class GraphState:
    def __init__(self, steps: Steps, value: object) -> None:
        self.value = value
        self._steps = steps
        self._state = ToolState(steps, value)
        self._raised: dict[str, tuple[BaseException, object]] = {}  # the calls with unsaved changes: their errors and supersteps
        self._lock = threading.Lock()  # guards the next two fields
        self._running = 0
        self._idle: Snapshot | None = None  # the state since the last tool ended

    async def before_try(self) -> None:
        """Restores the changes of the calls that the graph's checkpoint skips."""
        frame = self._steps.operations.parent()
        assert frame
        if self._raised:
            backoff = f"{frame.name}{BACKOFF}{frame.tries - 1}"
            if backoff not in self._steps._store.known:  # the next run counts the failed tries by their saved waits
                await self._steps.operations.save({"name": backoff, "due_in_seconds": 0})
            await self._restart()
        self._check_idle()
        self._state.restore(frame.name)
        self._note_idle()

    async def after_step(self, name: str) -> None:
        self._check_idle()
        if self._raised:
            await self._restart()
        self._state.restore(name)

    async def before_call(self, name: str, superstep: object, records: Records) -> None:
        """Covers the errors that the graph handles itself."""
        for failed, (error, together) in list(self._raised.items()):
            if failed == name:  # a node's retry policy would repeat the change, so the graph's step tries again instead
                raise error
            marker = f"restart:{digest(failed)}"  # a parallel branch must not restart the handler in every try
            if together is not superstep and not records.names(marker):
                await records.keep(marker, None)
                await self._restart()

    async def record(self, frame: Frame, superstep: object, run: Callable[[], Awaitable[T]], is_threaded: bool) -> tuple[T, bool]:
        """Runs a tool, and queues its changes ahead of its step. Returns its outcome, and whether it has changes."""
        call = None
        try:
            with self._counted(), self._state.tool(frame, is_threaded) as call:
                outcome = await run()
        except BaseException as error:
            if call and call.changes and not call.parent and self._steps._attempt.repeatable:
                self._raised[frame.name] = error, superstep
            raise
        self._state.save(call)
        return outcome, bool(call.changes)

    def watched(self, tools: dict[str, Any]) -> dict[str, Any]:
        """Returns copies of the async tools that tell their changes from those of concurrent tools."""
        return {name: self._watched(tool) if getattr(tool, "coroutine", None) else tool for name, tool in tools.items()}

    def _watched(self, tool: Any) -> Any:
        """It wraps the tool's own function, because LangChain runs that in another asyncio task."""

        @functools.wraps(tool.coroutine)
        async def coroutine(*args: Any, **options: Any) -> Any:
            return await self._state.watch(tool.coroutine(*args, **options))

        duplicate = copy.copy(tool)
        duplicate.coroutine = coroutine
        return duplicate

    @contextmanager
    def _counted(self) -> Iterator[None]:
        with self._lock:
            self._running += 1
            self._check_idle()
        try:
            yield
        finally:
            with self._lock:
                self._running -= 1
                self._note_idle()

    def _note_idle(self) -> None:
        run = self._state.run
        if run.is_direct and not self._running:  # in a branch of the handler, another branch may change the state
            self._idle = Snapshot(self.value, run.journal.packages, {}, run.journal.shared, is_named=True)

    def _check_idle(self) -> None:
        warnings = self._steps._attempt.handler_warnings
        if self._idle and OUTSIDE_WARNING not in warnings and not self._idle.is_current():
            warnings.add(OUTSIDE_WARNING)
            log.warning(OUTSIDE_WARNING)
        self._idle = None

    async def _restart(self) -> None:
        await self._steps.operations.defer(ReleaseError("an unfinished tool call has changed the tool state"))
