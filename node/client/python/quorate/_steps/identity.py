"""Fingerprints of calls. A fingerprint is the same in every process, and anything that is not data counts as a constant.

`py:DIGEST` covers all of a call's data. If a part of the data only tells repeated calls apart, as a captured variable
does, the fingerprint is `py2:DIGEST.CORE`, and CORE covers the rest. Version 0.1 matches that form by position.
"""

import dataclasses
import enum
import functools
import hashlib
import json
import re
import types
from collections import deque
from collections.abc import Hashable, ItemsView, KeysView, Mapping, ValuesView
from contextlib import suppress
from pathlib import PurePath
from typing import Any

from .._core.codec import TEXT_TYPES, as_json, fields_of
from .._introspection import closures
from .._introspection.closures import Variables
from .moves import MAX_ARGUMENTS, encode_sums

TAG = "py:"
_SPLIT_TAG = "py2:"
MAX_CAPTURED_ITEMS = 256  # a larger variable is ignored, or `lambda: rows[i]` would hash all rows for each row
TEXT_PER_ITEM = 256  # characters that count as one item
_SCALARS = (str, int, float, type(None))
_MUTABLE = (dict, list, set, deque)
_API_KEY_NAME = re.compile(r"(api_?key|(access|api|auth|bearer)_?token)$", re.IGNORECASE)
_API_KEY_TEXT = re.compile(r"(sk[-_]|Bearer )\S{20,}$")
_TASK_KEY_SUFFIX = re.compile(r"~(t[0-9a-v]{26}|task-\d+)~\d+~r")  # of t.proxy's token, which differs in each run


@dataclasses.dataclass(slots=True)
class Identity:
    """The digests by which a replay recognizes a call."""

    exact: Hashable = ""
    core: str = ""  # without captured variables and fields that have their defaults; empty if nothing else remains
    former: str = ""  # the fingerprint in version 0.1, if the call has captured variables
    is_explicit: bool = False  # the option identity or a map's item, which counts under any code
    has_api_key: bool = False  # core omits only an API key, which may rotate
    word_sums: str = ""  # see moves.py

    def fingerprint(self) -> str:
        if not isinstance(self.exact, str):
            return ""
        if self.core in ("", self.exact) and self.former in ("", self.exact):
            return self.exact
        return f"{_SPLIT_TAG}{self.exact.removeprefix(TAG)}.{self.core.removeprefix(TAG)}"

    def matches(self, exact: Hashable) -> bool:
        return bool(exact) and exact in (self.exact, self.former)


def split(fingerprint: str) -> tuple[str, str]:
    """Returns the exact digest and the core of a saved fingerprint."""
    if not fingerprint.startswith(_SPLIT_TAG):
        return fingerprint, fingerprint
    exact, _, core = fingerprint.removeprefix(_SPLIT_TAG).partition(".")
    return TAG + exact, core and TAG + core


def of_value(value: object, defaults: bool = True) -> str:
    """Returns "" if the value cannot be read, as when another thread is changing it."""
    try:
        return TAG + hashlib.sha256(_canonical(value, defaults).encode()).hexdigest()[:16]
    except Exception:
        return ""


def of_call(function: object, args: tuple[Any, ...], options: Mapping[str, Any]) -> str:
    return identify(function, args, options, strict=True).fingerprint()


def identify(function: object, args: tuple[Any, ...], options: Mapping[str, Any], strict: bool) -> Identity:
    """A call is identified by the option identity, or else by its arguments and the data that its function has captured."""
    if "identity" in options:
        return Identity() if options["identity"] is None else of_item(options["identity"], {})
    keywords: dict[str, Any] = {}
    while isinstance(function, functools.partial):
        args = (*function.args, *args, *sorted(function.keywords.items()))
        keywords |= function.keywords
        function = function.func
    variables = captured(function, constant=bool(args))
    identity = _combine(args, variables)
    if args:
        with suppress(Exception):  # see of_value
            identity.word_sums = encode_sums(map(_canonical, args[:MAX_ARGUMENTS]))
    if strict or str not in map(type, (*args, *keywords.values(), *variables.values())):
        return identity
    if keys := _api_keys(function, args, keywords | {name: value for (_, name), value in variables.items()}):
        parts = [*args[: len(args) - len(keywords)], *keywords.values(), *variables.values()]
        identity.core = of_value([None if isinstance(part, str) and part in keys else part for part in parts])
        identity.has_api_key = True
    return identity


def of_item(item: object, variables: Variables) -> Identity:
    identity = _combine((item,), variables)
    identity.is_explicit = True
    if not isinstance(item, _SCALARS):
        identity.core = of_value([item], defaults=False)
    return identity


def _combine(args: tuple[Any, ...], variables: Variables) -> Identity:
    core = of_value(args) if args else ""
    if not variables:
        return Identity(core, core)
    former = of_value([*args, *variables.values()])
    if not args and len(variables) == 1:
        return Identity(former, core, former)
    # Python orders the variables by name, so a renaming could turn f(a, b) into the saved f(b, a).
    return Identity(of_value({core: [variables[key] for key in sorted(variables)]}), core, former)


def _api_keys(function: Any, args: tuple[Any, ...], variables: Mapping[str, Any]) -> list[str]:
    named = [*variables.items(), *(("", value) for value in args)]
    named += zip(closures.parameter_names(function), args, strict=False)
    return [
        value for name, value in named if isinstance(value, str) and (_API_KEY_NAME.search(name) or _API_KEY_TEXT.match(value))
    ]


def captured(function: object, constant: bool) -> Variables:
    """Returns a function's small captured data. constant omits the containers that a loop may be filling with its results."""
    if closures.captures_nothing(function):
        return {}
    omitted = _MUTABLE if constant else ()
    try:
        return {
            key: value for key, value in _variables(function).items() if not isinstance(value, omitted) and _is_small_data(value)
        }
    except Exception:  # see of_value
        return {}


def opaque_parts(function: Any, args: tuple[Any, ...]) -> list[Any]:
    """Returns the function and the arguments that a call's fingerprint ignores. A closure may differ in any way."""
    while isinstance(function, functools.partial):
        args = (*function.args, *args, *function.keywords.values())
        function = function.func
    if isinstance(function, types.MethodType):
        args = (function.__self__, *args)
    parts = [None if closures.has_closure(function) else function, *(value for value in args if not is_data(value))]
    return [closures.instructions(part) if isinstance(part, types.FunctionType | types.MethodType) else part for part in parts]


def are_same(parts: list[Any], others: list[Any]) -> bool:
    try:
        return parts == others
    except Exception:  # as for two NumPy arrays
        return False


def is_data(value: object) -> bool:
    return isinstance(value, (*_SCALARS, *_MUTABLE, tuple)) or _data(value) is not None


def _data(value: Any) -> Any:
    """Converts one level of a value that json does not know. Returns None if it is not data."""
    if isinstance(value, set | frozenset | KeysView | ItemsView):
        return sorted(map(_canonical, value))
    if isinstance(value, deque | ValuesView):
        return list(value)
    if isinstance(value, (enum.Enum, *TEXT_TYPES)):
        return as_json(value)
    if isinstance(value, PurePath | range):
        return str(value)
    if isinstance(value, types.MappingProxyType):
        return dict(value)
    fields = fields_of(value)
    if fields is None and _is_record(value):
        fields = vars(value)
    # New code may add an optional field.
    return fields and {name: field for name, field in fields.items() if field is not None}


def _is_record(value: object) -> bool:
    """An object with only public attributes and no methods is data. Any other may be a client, whose state varies."""
    if isinstance(value, types.SimpleNamespace):
        return True
    names = getattr(value, "__dict__", None)
    if not names or callable(value) or any(name.startswith("_") for name in names):
        return False
    return all(name.startswith("__") for name in dir(type(value))) and all(isinstance(x, _SCALARS) for x in names.values())


def _data_without_defaults(value: Any) -> Any:
    data = _data(value)
    declared = getattr(type(value), "__dataclass_fields__", None) or getattr(type(value), "model_fields", None)
    if not (declared and isinstance(data, dict)):
        return data
    return {name: field for name, field in data.items() if not (name in declared and _is_default(declared[name], field))}


def _is_default(declared: Any, value: object) -> bool:
    default = declared.default_factory() if declared.default_factory in _MUTABLE else declared.default
    return are_same([value], [default])


_encoder = json.JSONEncoder(default=_data, sort_keys=True, separators=(",", ":"))
_core_encoder = json.JSONEncoder(default=_data_without_defaults, sort_keys=True, separators=(",", ":"))


def _canonical(value: object, defaults: bool = True) -> str:
    try:
        text = (_encoder if defaults else _core_encoder).encode(value)
    except (TypeError, ValueError):  # keys that json cannot sort or write, or a cycle
        text = _encoder.encode(_flatten(value, {}))
    return _TASK_KEY_SUFFIX.sub("", text) if "~" in text else text


def _flatten(value: Any, seen: dict[int, object]) -> Any:
    if isinstance(value, _SCALARS):
        return value
    if isinstance(value, tuple):
        return [_flatten(item, seen) for item in value]
    if id(value) in seen:
        return None
    seen[id(value)] = value
    if isinstance(value, dict):
        return {_canonical(key): _flatten(value[key], seen) for key in sorted(value, key=_canonical)}
    return _flatten(tuple(value) if isinstance(value, list) else _data(value), seen)


def _variables(function: Any) -> Variables:
    """Omits the variables that the function may change, because a replay skips that change."""
    values, mutates = closures.variables(function)
    return {
        k: value for k, value in values.items() if not mutates or (type(value).__hash__ is not None and not _is_record(value))
    }


def _is_small_data(value: Any) -> bool:
    pending = [value]
    left = MAX_CAPTURED_ITEMS
    while pending and left >= 0:
        item = pending.pop()
        if isinstance(item, str | bytes | bytearray):
            left -= len(item) // TEXT_PER_ITEM
        elif isinstance(item, dict | list | tuple | set | frozenset | deque):
            left -= len(item)
            if left >= 0:
                pending += item.values() if isinstance(item, dict) else item
        elif not isinstance(item, _SCALARS):
            pending.append(_data(item))
            if item is value and pending[-1] is None:
                return False
    return left >= 0
