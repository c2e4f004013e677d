"""Finds the handler's variables that a tool's function has captured. A replay restores them like the run's context."""

import functools
import inspect
import sys
import traceback
from collections.abc import Callable
from contextlib import suppress
from types import CellType, CodeType, FrameType, FunctionType, ModuleType
from typing import Any

from .agents_shared import shared_objects
from .closures import writes
from .objects import application_packages, is_data_class, is_library, is_library_value, is_resource

MAX_FUNCTIONS = 256  # that are searched for globals

Globals = dict[str, Callable[[], object]]  # by name: a function that returns the current value


class Variables:
    """The variables of the caller's stack and of the handler's asyncio task."""

    def __init__(self, owner: Any) -> None:
        frames, handler = _frames(owner)
        self.shared = shared_objects(frames, handler)
        self._packages = application_packages(None)
        self._globals = _named_globals([(frame.f_globals, frame.f_code) for frame in frames], self._packages)
        # By id: each local value, and for the code of each inner function the variables that it may assign with nonlocal.
        self.local: dict[int, Any] = {}
        for frame in frames:
            code = frame.f_code
            self.local |= {id(inner): code.co_cellvars for inner in code.co_consts if inspect.iscode(inner)}
            self.local |= {id(value): value for name, value in frame.f_locals.items() if name not in code.co_freevars}

    def globals_of(self, tool: Any) -> Globals:
        """Returns the globals that both the tool and the handler name, also in the functions that they call."""
        function = inspect.unwrap(_function(tool))
        if not inspect.isfunction(function):
            return {}
        named = _named_globals([(function.__globals__, function.__code__)], self._packages)
        return {name: read for name, read in named.items() if name in self._globals}


def _named_globals(pending: list[tuple[dict[str, Any], CodeType]], packages: frozenset[str]) -> Globals:
    """Follows the application's functions and modules that the code names."""
    found: Globals = {}
    seen: set[tuple[int, int]] = set()
    for variables, code in pending:
        key = id(variables), id(code)
        if key in seen or len(seen) == MAX_FUNCTIONS or is_library(str(variables.get("__name__")).partition(".")[0], packages):
            continue
        seen.add(key)
        for name in filter(variables.__contains__, code.co_names):
            value = variables[name]
            if type(value) is FunctionType:
                pending.append((value.__globals__, value.__code__))
            elif type(value) is ModuleType:
                pending.append((vars(value), code))
            elif not is_resource(value):
                found.setdefault(name, functools.partial(variables.get, name))
    return found


def _frames(owner: Any) -> tuple[list[FrameType], FrameType | None]:
    """Returns the application's running functions, and the handler among them if it is async."""
    frames: list[FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__") in ("asyncio.events", "quorate._worker.handler"):
            break
        frames.append(frame)
    of_task = []
    coroutine = owner.get_coro() if hasattr(owner, "get_coro") else None
    while inspect.iscoroutine(coroutine) and coroutine.cr_frame:
        of_task.append(coroutine.cr_frame)
        coroutine = coroutine.cr_await
    frames = [frame for frame in (*frames, *of_task) if frame.f_code.co_flags & inspect.CO_OPTIMIZED]
    frames = [frame for frame in frames if str(frame.f_globals.get("__package__")).partition(".")[0] != "quorate"]
    return frames, next((frame for frame in of_task if frame in frames), None)


def captures(tool: Any, local: dict[int, Any], packages: frozenset[str]) -> dict[str, CellType]:
    """Returns the cells by tool and variable name. An agent tool has those of its agent's tools."""
    found = {}
    tools = [tool]
    for member in tools:
        inner = getattr(getattr(member, "_agent_instance", None), "tools", ())
        tools += [other for other in inner if not any(other is seen for seen in tools)]
        function = _function(member)
        for name, cell in _cells(function).items():
            with suppress(ValueError):  # it has no value yet
                value: Any = cell.cell_contents
                code = inspect.unwrap(function).__code__
                is_assigned = id(code) in local and name in writes(code)[0] and name in local[id(code)]
                if is_assigned or (id(value) in local and (is_data_class(value.__class__, packages) or is_library_value(value))):
                    found[f"{member.name}.{name}"] = cell
    return found


def _function(tool: Any) -> Any:
    invoke = getattr(tool, "on_invoke_tool", None)
    decorated = _cells(getattr(invoke, "_invoke_tool_impl", None)).get("the_func")
    return decorated.cell_contents if decorated else invoke


def _cells(function: Any) -> dict[str, CellType]:
    if inspect.ismethod(function):
        return {"self": CellType(function.__self__)}
    function = inspect.unwrap(function)
    if not inspect.isfunction(function):
        return {}
    return dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
