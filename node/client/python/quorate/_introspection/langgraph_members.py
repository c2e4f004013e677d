"""The parts of LangGraph's private state that the adapter needs."""

import contextvars
import functools
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from langgraph.checkpoint.base import WRITES_IDX_MAP
from langgraph.types import interrupt

from .private_members import Framework

LANGGRAPH = Framework("langgraph", ("1.1",))
RESUME = "__resume__"  # the channel of the answers to interrupts
SCRATCHPAD = "__pregel_scratchpad"
RUNTIME = "__pregel_runtime"
INTERRUPTS = "interrupt_counter"
COUNTERS = (INTERRUPTS, "call_counter", "subgraph_counter")

Taken = dict[str, list[int]]  # by counter: the positions of one tool call

_written: contextvars.ContextVar[list[object] | None] = contextvars.ContextVar("quorate_chunks", default=None)
_caller: contextvars.ContextVar["tuple[Positions, Taken, list[int]] | None"] = contextvars.ContextVar(
    "quorate_positions", default=None
)


def check_resume_channel() -> None:
    if RESUME not in WRITES_IDX_MAP:
        raise LANGGRAPH.missing(f"channel {RESUME}")


def _field(fields: dict[str, Any], name: str) -> Any:
    if name not in fields:
        raise LANGGRAPH.missing(f"configurable.{name}")
    return fields[name]


class Chunks:
    """Notes what a node's calls write to a custom stream, which drops the chunks of a try whose node has failed."""

    def __init__(self, config: dict[str, Any]) -> None:
        runtime = _field(config["configurable"], RUNTIME)
        self.write: Callable[[Any], None] = runtime.stream_writer
        self.config = config | {"configurable": config["configurable"] | {RUNTIME: runtime.override(stream_writer=self._note)}}

    def _note(self, chunk: object) -> None:
        if (written := _written.get()) is not None:
            written.append(chunk)
        self.write(chunk)


@contextmanager
def noting_chunks() -> Iterator[list[object]]:
    """Encloses a tool call, and yields the chunks that it writes."""
    written: list[object] = []
    token = _written.set(written)
    try:
        yield written
    finally:
        _written.reset(token)


class Positions:
    """Keeps the positions of a node's finished tool calls from its other calls.

    LangGraph finds a node's saved answers, tasks and subgraphs by counting their uses in a scratchpad, which lasts for one
    run of the node. If a finished call were simply skipped, the next call would get its answers and results.
    """

    def __init__(self, fields: dict[str, Any], finished: Iterable[Taken]) -> None:
        scratchpad = _field(fields, SCRATCHPAD)
        self._reserved = {(name, position) for taken in finished for name in taken for position in taken[name]}
        for name in COUNTERS:
            counter = functools.partial(self._next, name, LANGGRAPH.member(scratchpad, name))
            object.__setattr__(scratchpad, name, counter)  # a copy would not do, because @task reads the node's own

    def _next(self, name: str, counter: Callable[[], int]) -> int:
        owner, taken, repeated = _caller.get() or (None, {}, [])
        if owner is self and repeated:
            return repeated.pop(0)
        position = counter()
        while (name, position) in self._reserved:
            position = counter()
        if owner is self:
            taken.setdefault(name, []).append(position)
        return position

    @contextmanager
    def track(self, repeated: Iterable[int] = ()) -> Iterator[Taken]:
        """Encloses a tool call, and yields the positions that it takes."""
        taken: Taken = {}
        token = _caller.set((self, taken, list(repeated)))
        try:
            yield taken
        finally:
            _caller.reset(token)

    def repeat_interrupts(self, taken: Taken) -> None:
        """Reads the answers of a finished call again, because LangGraph stores a node's answers only if the node reads them."""
        positions = taken.get(INTERRUPTS, [])
        with self.track(positions):
            for _ in positions:
                interrupt(None)
