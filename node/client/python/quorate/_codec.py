"""Converts between JSON and annotated Python values: dataclasses, enums, Pydantic models and containers of them."""

import dataclasses
import enum
import functools
import inspect
import json
import types
import typing
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Any

MAX_VALUE_BYTES = 4 << 20  # the largest --max-payload
_SCHEMA_TYPES: dict[type, str] = {
    str: "string",
    int: "integer",
    float: "number",
    bool: "boolean",
    type(None): "null",
    dict: "object",
    tuple: "array",
}


class TooLargeError(ValueError):
    pass


def dump(value: object) -> bytes:
    return json.dumps(value, default=_plain, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()


def encode(value: object) -> Any:
    """Returns a copy of the value that consists of JSON types only."""
    text = dump(value)
    if len(text) > MAX_VALUE_BYTES:
        raise TooLargeError(f"the value has {len(text)} bytes; no cluster accepts more than {MAX_VALUE_BYTES}")
    return json.loads(text)


class UnfinishedError(TypeError):
    """The value contains work that has not run."""


def _plain(value: Any) -> object:
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {f.name: getattr(value, f.name) for f in dataclasses.fields(value) if f.init}
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    lazy = inspect.isawaitable(value) or any(
        hasattr(value, a) for a in ("__call__", "__next__", "__anext__", "add_done_callback")
    )
    if lazy or isinstance(value, BaseException):
        raise UnfinishedError(f"it contains a {type(value).__name__}; run, await or raise it in the handler")
    raise TypeError(f"a value of type {type(value).__name__} is not JSON")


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
    try:
        hint = annotation(function, "return")
    except (TypeError, ValueError):  # a built-in function has no signature
        return Any
    return typing.get_args(hint)[-1] if typing.get_origin(hint) in (Awaitable, Coroutine) else hint


def schema(hint: Any, outer: tuple[Any, ...] = ()) -> dict[str, Any]:
    """Returns a JSON Schema for the values that decode accepts. An unknown or recursive type allows any value."""
    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin in (typing.Union, types.UnionType):
        return {"anyOf": [schema(member, (*outer, hint)) for member in arguments]}
    if origin is typing.Literal:
        return {"enum": encode(arguments)}
    if origin in (list, Sequence):
        return {"type": "array", "items": schema(arguments[0], (*outer, hint)) if arguments else {}}
    if not isinstance(origin, type) or origin in outer:
        return {}
    if hasattr(origin, "model_json_schema"):
        return {} if outer else dict(origin.model_json_schema())  # its references are relative to the root
    if issubclass(origin, enum.Enum):
        return {"enum": encode(list(origin))}
    if dataclasses.is_dataclass(origin):
        hints, fields = _field_hints(origin), [f for f in dataclasses.fields(origin) if f.init]
        required = [f.name for f in fields if f.default is f.default_factory is dataclasses.MISSING]
        properties = {f.name: schema(hints.get(f.name, Any), (*outer, origin)) for f in fields}
        return {"type": "object", "properties": properties, "required": required}
    return {"type": _SCHEMA_TYPES[origin]} if origin in _SCHEMA_TYPES else {}


def _field_hints(cls: Any) -> dict[str, Any]:
    try:
        return typing.get_type_hints(cls)
    except NameError:
        return {}


def decode(hint: Any, value: Any, path: str) -> Any:
    """Builds a value of the annotated type, or raises ValueError. Types that it does not know pass unchecked."""
    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin in (typing.Union, types.UnionType):
        return _decode_union(hint, value, path)
    if origin is typing.Literal:
        _require(value in arguments, hint, value, path)
    elif origin in (list, Sequence, tuple):
        _require(isinstance(value, list), hint, value, path)
        fixed = origin is tuple and arguments and ... not in arguments
        hints = arguments if fixed else (arguments or (Any,))[:1] * len(value)
        _require(len(hints) == len(value), hint, value, path)
        items = [decode(h, item, f"{path}[{i}]") for i, (h, item) in enumerate(zip(hints, value, strict=True))]
        return tuple(items) if origin is tuple else items
    elif origin in (dict, Mapping):
        _require(isinstance(value, dict), hint, value, path)
        key_hint, item_hint = arguments or (Any, Any)
        return {int(k) if key_hint is int else k: decode(item_hint, item, f"{path}.{k}") for k, item in value.items()}
    elif origin in (str, int, float, bool, type(None)):
        _require(type(value) is origin or (origin is float and type(value) is int), hint, value, path)
    elif isinstance(origin, type):
        return _decode_class(origin, value, path)
    return value


def _decode_union(hint: Any, value: Any, path: str) -> Any:
    reasons = []
    for member in typing.get_args(hint):
        try:
            return decode(member, value, path)
        except ValueError as error:
            reasons.append(str(error))
    raise ValueError("; ".join(reasons))


def _decode_class(cls: Any, value: Any, path: str) -> Any:
    if hasattr(cls, "model_validate"):
        return cls.model_validate(value)
    if issubclass(cls, enum.Enum):
        return cls(value)
    return _decode_dataclass(cls, value, path) if dataclasses.is_dataclass(cls) else value


def _decode_dataclass(cls: Any, value: Any, path: str) -> Any:
    _require(isinstance(value, dict), cls, value, path)
    hints = _field_hints(cls)
    names = [f.name for f in dataclasses.fields(cls) if f.init and f.name in value]  # a newer submitter may send more
    try:
        return cls(**{name: decode(hints.get(name, Any), value[name], f"{path}.{name}") for name in names})
    except TypeError as error:
        raise ValueError(f"{path}: {error}") from None


def _require(ok: bool, hint: Any, value: Any, path: str) -> None:
    if not ok:
        raise ValueError(f"{path} must be {hint.__name__ if isinstance(hint, type) else hint}, not {type(value).__name__}")
