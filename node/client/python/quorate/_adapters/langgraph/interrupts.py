"""Warns about an operation that precedes an interrupt in its node.

The call that resumes the graph is a new step, so the node's operations get new names and run again. Reusing their values by
name would break loops. Instead, a try notes which of LangGraph's tasks has started each operation, and QuorateSaver reports
the tasks that end with an interrupt.
"""

import contextvars
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from langgraph.config import get_config

from ..._core.config import log
from ..._core.frames import Frame
from ..._steps.steps import Steps

INTERRUPT = "__interrupt__"  # the channel to which an interrupted task writes
REPEAT_WARNING = (
    "step %r of task %s runs again when the graph resumes, because it precedes interrupt() in its node; "
    "move it to an earlier node, or use t.ask instead of interrupt()"
)

_watched: contextvars.ContextVar["_Operations | None"] = contextvars.ContextVar("quorate_graph_operations", default=None)


class _Operations:
    """The operations of one try of a graph's step. The lock of the StepStore guards them."""

    def __init__(self, steps: Steps) -> None:
        self._attempt = steps._attempt
        self._store = steps._store
        self._by_task: dict[str, list[Frame]] = {}

    def add(self, frame: Frame) -> None:
        with suppress(RuntimeError):  # it runs outside a node
            namespace = get_config().get("configurable", {}).get("checkpoint_ns", "")  # it ends with the ID of the task
            self._by_task.setdefault(namespace.rpartition(":")[2], []).append(frame)

    def warn(self, task_id: str) -> None:
        with self._store.lock:
            repeated = next(filter(self._is_repeated, self._by_task.get(task_id, ())), None)
        if repeated and REPEAT_WARNING not in self._attempt.handler_warnings:
            self._attempt.handler_warnings.add(REPEAT_WARNING)
            log.warning(REPEAT_WARNING, repeated.name, self._attempt.id)

    def _is_repeated(self, frame: Frame) -> bool:
        is_work = frame.kind not in ("undo", "first") and not frame.written.startswith("!")
        is_saved = any(step in self._store.known for step in frame.steps)
        return is_work and is_saved and not frame.has_keys and not self._is_in_saved_tool_call(frame)

    def _is_in_saved_tool_call(self, frame: Frame) -> bool:
        outer = frame.parent
        while outer and outer.claimed is None:  # only a ToolNode's calls have that list
            outer = outer.parent
        return outer is not None and outer.name in self._store.known


@contextmanager
def watching_operations(steps: Steps) -> Iterator[None]:
    """Encloses one try of a graph's step."""
    frame = steps.operations.parent()
    assert frame
    operations = _Operations(steps)
    frame.on_operation = operations.add
    token = _watched.set(operations)
    try:
        yield
    finally:
        _watched.reset(token)


def note_interrupt(task_id: str) -> None:
    if operations := _watched.get():
        operations.warn(task_id)
