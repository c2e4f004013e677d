"""Reads the annotations of a program's functions. An annotation that is a string is evaluated in the function's globals."""

import functools
import inspect
import types
import typing
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import suppress
from typing import Any


def annotation(function: Callable[..., object], name: str) -> Any:
    """Returns the type of one parameter or of "return", or Any if it is missing or exists only for type checkers."""
    signature = inspect.signature(function)
    hint = signature.return_annotation if name == "return" else signature.parameters[name].annotation
    if hint is inspect.Signature.empty:
        return Any
    while isinstance(function, functools.partial):
        function = function.func
    scope = getattr(inspect.unwrap(function), "__globals__", None) or getattr(type(function).__call__, "__globals__", {})
    try:
        return typing.get_type_hints(types.SimpleNamespace(__annotations__={name: hint}), scope)[name]
    except NameError:
        return Any


def returned(function: Callable[..., object]) -> Any:
    """Returns the type of a function's result after it has been awaited."""
    if isinstance(function, type):
        return function
    if isinstance(function, types.FunctionType) and not vars(function):  # the usual case needs no signature, which is slow
        with suppress(NameError):
            if isinstance(declared := function.__annotations__.get("return", Any), type):
                return declared
    try:
        hint = annotation(function, "return")
    except (TypeError, ValueError):  # a built-in function has no signature
        return Any
    return typing.get_args(hint)[-1] if typing.get_origin(hint) in (Awaitable, Coroutine) else hint
