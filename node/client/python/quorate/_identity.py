"""Fingerprints of calls. A fingerprint is the same in every process, and anything that is not data counts as a constant."""

import dis
import enum
import functools
import hashlib
import json
import re
import types
from collections import deque
from collections.abc import ItemsView, KeysView, Mapping, ValuesView
from contextlib import suppress
from pathlib import PurePath
from typing import Any

from ._codec import TEXT_TYPES, as_json, fields_of

TAG = "py:"
MAX_CAPTURED_ITEMS = 256  # a larger variable is ignored, or `lambda: rows[i]` would hash all rows for each row
TEXT_PER_ITEM = 256  # characters that count as one item
_SCALARS = (str, int, float, type(None))
_MUTABLE = (dict, list, set, deque)
_CREDENTIAL_NAME = re.compile(r"(api_?key|(access|api|auth|bearer)_?token|secret|password|credentials?)$", re.IGNORECASE)
_CREDENTIAL_TEXT = re.compile(r"sk[-_]|Bearer ")
_MUTATORS = {"add", "append", "clear", "discard", "extend", "insert", "pop", "popleft", "remove", "setdefault", "update"}


def of_value(value: object) -> str:
    """Returns "" if the value cannot be read, as when another thread is changing it."""
    try:
        return TAG + hashlib.sha256(_canonical(value).encode()).hexdigest()[:16]
    except Exception:
        return ""


def of_call(function: object, args: tuple[Any, ...], options: Mapping[str, Any]) -> str:
    """A call is identified by the option identity, or else by its arguments and the data that its function has captured."""
    if "identity" in options:
        return "" if options["identity"] is None else of_value([options["identity"]])
    parts = parts_of(function, args)
    return of_value(parts) if parts else ""


def parts_of(function: object, args: tuple[Any, ...]) -> tuple[Any, ...]:
    while isinstance(function, functools.partial):
        args = (*function.args, *args, *sorted(function.keywords.items()))
        function = function.func
    if type(function) is not types.FunctionType or function.__closure__ or "<locals>" in function.__qualname__:
        with suppress(Exception):  # see of_value
            args = (*args, *constants(function)) if args else tuple(filter(_is_small_data, _captured(function)))
    return args


def credentials(function: Any, args: tuple[Any, ...]) -> list[str]:
    """Returns the arguments and captured variables that are API keys or the like, by their names or prefixes."""
    named = [("", value) for value in args]
    if code := getattr(function, "__code__", None):
        named += zip(code.co_varnames[isinstance(function, types.MethodType) : code.co_argcount], args, strict=False)
        with suppress(ValueError, AttributeError):  # a variable has no value yet
            named += zip(code.co_freevars, (cell.cell_contents for cell in function.__closure__ or ()), strict=True)
    return [value for name, value in named if isinstance(value, str) and _is_credential(name, value)]


def _is_credential(name: str, value: str) -> bool:
    if name in ("key", "token") and re.match("key|tok|secret|api", value, re.IGNORECASE):  # not just the key of a dict
        return True
    return bool(_CREDENTIAL_NAME.search(name) or _CREDENTIAL_TEXT.match(value))


def words(value: object) -> set[str]:
    """Returns the words and numbers in a value's JSON."""
    try:
        return set(re.findall(r"\w+", _canonical(value)))
    except Exception:  # see of_value
        return set()


def constants(function: object) -> list[Any]:
    """Returns a function's captured data, without the containers that a loop may be filling with its results."""
    try:
        return [value for value in _captured(function) if not isinstance(value, _MUTABLE) and _is_small_data(value)]
    except Exception:  # see of_value
        return []


def opaque_parts(function: Any, args: tuple[Any, ...]) -> list[Any]:
    """Returns the parts of a call that its fingerprint ignores."""
    while isinstance(function, functools.partial):
        args = (*function.args, *args, *function.keywords.values())
        function = function.func
    parts = [function, *(value for value in args if not is_data(value))]
    with suppress(Exception):  # see of_value
        parts += [value for value in _captured(function) if not _is_small_data(value) or (args and isinstance(value, _MUTABLE))]
    return [_instructions(part) if isinstance(part, types.FunctionType | types.MethodType) else part for part in parts]


def _instructions(function: object) -> object:
    code = getattr(function, "__code__", None)  # a cached method has none
    return (code.co_code, code.co_consts, code.co_names) if code else function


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


_encoder = json.JSONEncoder(default=_data, sort_keys=True, separators=(",", ":"))


def _canonical(value: object) -> str:
    try:
        return _encoder.encode(value)
    except (TypeError, ValueError):  # keys that json cannot sort or write, or a cycle
        return _encoder.encode(_flatten(value, {}))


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


def _captured(function: Any) -> list[Any]:
    """Omits the variables that the function may change, because a replay skips that change."""
    values = []
    if isinstance(function, types.MethodType):
        values.append(function.__self__)
        function = function.__func__
    if not isinstance(function, types.FunctionType) or hasattr(function, "__wrapped__"):
        return []
    assigned, mutates = _writes(function.__code__)
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        if name not in assigned:
            with suppress(ValueError):  # it has no value yet
                values.append(cell.cell_contents)
    if "<locals>" in function.__qualname__:  # as in `lambda who=who:`
        values += [*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values()]
    return [value for value in values if not mutates or (type(value).__hash__ is not None and not _is_record(value))]


@functools.lru_cache(maxsize=1024)
def _writes(code: types.CodeType) -> tuple[set[str], bool]:
    """Returns the captured variables that the code assigns, and whether it appears to modify any object."""
    instructions = list(dis.get_instructions(code))
    stores = any(i.opname in ("STORE_SUBSCR", "DELETE_SUBSCR", "STORE_ATTR") for i in instructions)
    return {i.argval for i in instructions if i.opname == "STORE_DEREF"}, stores or not _MUTATORS.isdisjoint(code.co_names)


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
