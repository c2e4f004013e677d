"""Reads a function's closure, defaults and bytecode."""

import dis
import functools
import inspect
import types
from collections.abc import Callable
from contextlib import suppress
from typing import Any

_MUTATORS = {"add", "append", "clear", "discard", "extend", "insert", "pop", "popleft", "remove", "setdefault", "update"}

Variables = dict[tuple[int, str], Any]  # by the position of their first use, and their name


def is_async(function: Callable[..., Any]) -> bool:
    if inspect.isfunction(function) and not vars(function):  # the general case costs a tenth of a step
        return bool(function.__code__.co_flags & (inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR))
    candidates = function, inspect.unwrap(function), type(function).__call__
    return any(inspect.iscoroutinefunction(f) or inspect.isasyncgenfunction(f) for f in candidates)


def has_closure(function: object) -> bool:
    return bool(getattr(function, "__closure__", None))


def captures_nothing(function: object) -> bool:
    """Recognizes a function that a module defines. The defaults of a local function may be captured values."""
    return type(function) is types.FunctionType and not function.__closure__ and "<locals>" not in function.__qualname__


def parameter_names(function: object) -> tuple[str, ...]:
    """Returns the names of the positional parameters, without a method's self."""
    code = getattr(function, "__code__", None)
    return code.co_varnames[isinstance(function, types.MethodType) : code.co_argcount] if code else ()


def instructions(function: object) -> object:
    code = getattr(function, "__code__", None)  # a cached method has none
    return (code.co_code, code.co_consts, code.co_names) if code else function


def variables(function: Any) -> tuple[Variables, bool]:
    """Returns the captured variables that the function does not assign, and whether it appears to modify any object."""
    values: Variables = {}
    if isinstance(function, types.MethodType):
        values[-1, ""] = function.__self__
        function = function.__func__
    if not isinstance(function, types.FunctionType) or hasattr(function, "__wrapped__"):
        return {}, False
    code = function.__code__
    assigned, mutates = writes(code)
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        if name not in assigned:
            with suppress(ValueError):  # it has no value yet
                values[_first_uses(code).get(name, 0), name] = cell.cell_contents
    if "<locals>" in function.__qualname__:  # as in `lambda who=who:`
        defaults = *(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()
        values |= {(len(code.co_freevars) + i, ""): value for i, value in enumerate(defaults)}
    return values, mutates


@functools.lru_cache(maxsize=1024)
def _first_uses(code: types.CodeType) -> dict[str, int]:
    names = [i.argval for i in dis.get_instructions(code) if i.opname == "LOAD_DEREF"]
    names += [name for inner in code.co_consts if isinstance(inner, types.CodeType) for name in _first_uses(inner)]
    return {name: position for position, name in enumerate(dict.fromkeys(n for n in names if n in code.co_freevars))}


@functools.lru_cache(maxsize=1024)
def writes(code: types.CodeType) -> tuple[set[str], bool]:
    """Returns the captured variables that the code assigns, and whether it appears to modify any object."""
    instructions = list(dis.get_instructions(code))
    stores = any(i.opname in ("STORE_SUBSCR", "DELETE_SUBSCR", "STORE_ATTR") for i in instructions)
    return {i.argval for i in instructions if i.opname == "STORE_DEREF"}, stores or not _MUTATORS.isdisjoint(code.co_names)


def reachable_values(function: object) -> tuple[dict[str, Any], tuple[Any, ...]]:
    """Returns all captured variables by name, and the defaults. An async generator's arguments count as its variables."""
    if frame := getattr(function, "ag_frame", None):  # an async generator that was passed to t.stream
        code = frame.f_code
        names = (*code.co_varnames[: code.co_argcount], *code.co_freevars)
        return {name: value for name, value in frame.f_locals.items() if name in names}, ()
    if not inspect.isfunction(function):
        return {}, ()
    return closure_of(function), function.__defaults__ or ()


def closure_of(function: types.FunctionType) -> dict[str, Any]:
    variables = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # it has no value yet
            variables[name] = cell.cell_contents
    return variables
