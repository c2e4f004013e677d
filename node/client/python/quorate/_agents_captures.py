"""Finds the handler's variables that a tool's function has captured. A replay restores them like the run's context."""

import inspect
import sys
import traceback
from contextlib import suppress
from types import CellType, FrameType
from typing import Any

from ._agents_snapshot import is_data_class
from ._identity import _writes


def handler_locals(owner: Any) -> dict[int, Any]:
    """Returns the values of the local variables of the caller's stack and of the handler's asyncio task, by their id.

    The code of each function that they define maps to the variables that it may assign with nonlocal.
    """
    frames: list[FrameType] = []
    for frame, _ in traceback.walk_stack(sys._getframe()):
        if frame.f_globals.get("__name__") in ("asyncio.events", "quorate._handler"):
            break
        frames.append(frame)
    coroutine = owner.get_coro() if hasattr(owner, "get_coro") else None
    while inspect.iscoroutine(coroutine) and coroutine.cr_frame:
        frames.append(coroutine.cr_frame)
        coroutine = coroutine.cr_await
    frames = [frame for frame in frames if frame.f_code.co_flags & inspect.CO_OPTIMIZED]
    frames = [frame for frame in frames if frame.f_globals.get("__package__") != __package__]
    inner = {id(code): f.f_code.co_cellvars for f in frames for code in f.f_code.co_consts if inspect.iscode(code)}
    return inner | {id(value): value for f in frames for name, value in f.f_locals.items() if name not in f.f_code.co_freevars}


def captures(tool: Any, local: dict[int, Any], packages: frozenset[str]) -> dict[str, CellType]:
    """Returns the cells by tool and variable name. An agent tool has those of its agent's tools."""
    found = {}
    tools = [tool]
    for member in tools:
        inner = getattr(getattr(member, "_agent_instance", None), "tools", ())
        tools += [other for other in inner if not any(other is seen for seen in tools)]
        invoke = getattr(member, "on_invoke_tool", None)
        decorated = _cells(getattr(invoke, "_invoke_tool_impl", None)).get("the_func")
        function: Any = decorated.cell_contents if decorated else invoke
        for name, cell in _cells(function).items():
            with suppress(ValueError):  # it has no value yet
                value: Any = cell.cell_contents
                code = inspect.unwrap(function).__code__
                is_assigned = id(code) in local and name in _writes(code)[0] and name in local[id(code)]
                if is_assigned or (id(value) in local and is_data_class(value.__class__, packages)):
                    found[f"{member.name}.{name}"] = cell
    return found


def _cells(function: Any) -> dict[str, CellType]:
    if inspect.ismethod(function):
        return {"self": CellType(function.__self__)}
    function = inspect.unwrap(function)
    if not inspect.isfunction(function):
        return {}
    return dict(zip(function.__code__.co_freevars, function.__closure__ or (), strict=True))
