"""Finds the objects that the tasks of a process share, such as a cache or a pool. Their changes are not a task's state.

They are the globals and enclosing variables that the handler or its functions name, with their attributes. An item of a
container is not among them, and neither is a variable that the handler assigns, because those may belong to one task.
"""

import dis
import functools
import gc
from contextlib import suppress
from types import CodeType, FrameType, FunctionType
from typing import Any

from .closures import closure_of
from .objects import application_packages, is_library

MAX_OBJECTS = 512
_CACHED_FUNCTION = type(functools.cache(id))


@functools.lru_cache(maxsize=1024)
def _stored(code: CodeType) -> set[str]:
    return {i.argval for i in dis.get_instructions(code) if i.opname in ("STORE_GLOBAL", "STORE_ATTR", "STORE_DEREF")}


def shared_objects(frames: list[FrameType], handler: FrameType | None) -> dict[int, object]:
    """Returns them by id. frames are the application's running functions."""
    found: dict[int, object] = {}
    packages = application_packages(None)
    assigned = {name for frame in frames for name in _stored(frame.f_code)}
    pending: list[tuple[dict[str, Any], CodeType]] = [(frame.f_globals, frame.f_code) for frame in frames]
    if handler:
        pending.append(({name: handler.f_locals.get(name) for name in handler.f_code.co_freevars}, handler.f_code))
    for variables, code in pending:
        if is_library(str(variables.get("__name__", "")).partition(".")[0], packages):
            continue
        for name in (*code.co_names, *code.co_freevars, "__init__"):
            value: Any = variables.get(name)
            is_assigned = name in assigned or (code.co_argcount and name in _stored(code))
            if is_assigned or id(value) in found or len(found) >= MAX_OBJECTS:
                continue
            found[id(value)] = value
            if type(value) is FunctionType:
                pending += [(value.__globals__, value.__code__), (closure_of(value), value.__code__)]
            elif type(value) is _CACHED_FUNCTION:
                found |= {id(result): result for result in _singleton(value)}
            else:
                with suppress(AttributeError):
                    pending.append((object.__getattribute__(value, "__dict__"), code))
    return found


def _singleton(function: Any) -> list[object]:
    """Returns the cached result of a call without arguments, if there has been one."""
    return [function()] if any(type(part) is dict and () in part for part in gc.get_referents(function)) else []
