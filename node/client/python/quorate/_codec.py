"""Converts between JSON and annotated Python values: dataclasses, enums, Pydantic models and containers of them."""

import dataclasses
import enum
import inspect
import json
import types
import typing
from collections.abc import Callable, Mapping, Sequence
from typing import Any

MAX_VALUE_BYTES = 4 << 20  # the largest --max-payload


class TooLargeError(ValueError):
    pass


def encode(value: object) -> Any:
    """Returns a copy of the value that consists of JSON types only."""
    text = json.dumps(value, default=_plain, allow_nan=False, ensure_ascii=False, separators=(",", ":")).encode()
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
    scope = getattr(inspect.unwrap(function), "__globals__", {})
    try:
        return typing.get_type_hints(types.SimpleNamespace(__annotations__={name: hint}), scope)[name]
    except NameError:
        return Any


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
    try:
        hints = typing.get_type_hints(cls)
    except NameError:
        hints = {}
    names = [f.name for f in dataclasses.fields(cls) if f.init and f.name in value]  # a newer submitter may send more
    try:
        return cls(**{name: decode(hints.get(name, Any), value[name], f"{path}.{name}") for name in names})
    except TypeError as error:
        raise ValueError(f"{path}: {error}") from None


def _require(ok: bool, hint: Any, value: Any, path: str) -> None:
    if not ok:
        raise ValueError(f"{path} must be {hint.__name__ if isinstance(hint, type) else hint}, not {type(value).__name__}")
