"""The option tool_state, for any framework: saves the changes of tools to one object, and restores them in a replay.

The program names the object, so nothing here reads a closure, a frame or source text.
"""

import enum
import sys
from collections.abc import Awaitable, Iterator
from contextlib import contextmanager
from typing import Any

from ..._core.frames import Frame
from ..._introspection.objects import is_data_class, package_of
from ..steps import Steps
from .journal import Call, Journal, Run
from .replay import OPTION_REMOVED, named_records
from .unsaved import warning_of_changes

_IMMUTABLE = (enum.Enum, type, str, bytes, int, float)


def check_tool_state(value: object) -> None:
    """Raises TypeError unless a replay can restore the value in place."""
    cls: Any = type(value)
    packages = _application_packages(package_of(cls))
    is_instance = bool(packages) and hasattr(value, "__dict__") and not isinstance(value, _IMMUTABLE)
    if isinstance(value, frozenset) or not (is_instance or is_data_class(cls, packages)):
        raise TypeError(
            f"tool_state has the type {cls.__name__}, which a replay cannot restore in place; "
            "put the data in a dict, a list or a dataclass, or pass {} if the tools change nothing"
        )


def _application_packages(*packages: str) -> frozenset[str]:
    return frozenset(packages) - sys.stdlib_module_names - {"", "quorate", "agents"}


class ToolState:
    """The named state of one run. Create it before the run's first step, because it notes the fields' starting values."""

    def __init__(self, steps: Steps, value: object, context: object = None) -> None:
        """context is the framework's own, which a run without the option saves."""
        try:
            check_tool_state(value)
        except TypeError as error:  # another attempt would pass the value again
            raise steps._store.fatal(str(error)) from None
        key = ~id(value)  # a run without the option may have the same object as its context
        packages = _application_packages(package_of(type(value)), steps._attempt.handler_module.partition(".")[0])
        self._journal: Journal = steps.journals.get(key) or steps.journals.setdefault(key, Journal(steps, value, packages, True))
        self.run: Run = self._journal.begin(context)

    @contextmanager
    def tool(self, frame: Frame, is_threaded: bool) -> Iterator[Call]:
        """Encloses one try of the tool whose step is frame, and collects its changes."""
        self._journal.open(frame.name, self.run, {})
        try:
            with self._journal.call(frame, is_threaded) as call, warning_of_changes("in a ToolNode", self._journal.unsaved()):
                yield call
        finally:
            self._journal.close(frame.name)

    def watch(self, awaitable: Awaitable[Any]) -> Awaitable[Any]:
        """Awaits a tool's coroutine, and tells its changes from those of concurrent tools."""
        return self._journal.watch(awaitable)

    def save(self, call: Call) -> None:
        """Queues the changes of a try that has ended. They count once the tool's step is saved too."""
        self._journal.save(call)

    def restore(self, step: str) -> None:
        """Applies, once, the changes of the finished tools at or below the step with this full name."""
        self._journal.restore(step)


def require_no_tool_state(steps: Steps, step: str) -> None:
    """Stops a run without the option if its tools have saved changes, which it would lose."""
    if any(record["changes"] for record in named_records(steps._store, step)):
        raise steps._store.differs(OPTION_REMOVED.format(step))
