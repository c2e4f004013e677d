"""Converts between JSON and annotated Python values: dataclasses, enums, Pydantic models and containers of them."""

import base64
import contextvars
import dataclasses
import enum
import functools
import inspect
import json
import types
import typing
from collections.abc import Mapping, Sequence, Set
from contextlib import suppress
from datetime import date, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

from .config import log

MAX_VALUE_BYTES = 4 << 20  # the largest --max-payload
TEXT_TYPES = (date, time, timedelta, Decimal, UUID, bytes, bytearray)  # only an annotation restores them
_lenient = contextvars.ContextVar("quorate_lenient", default=False)  # see read
_UNIONS = (typing.Union, types.UnionType)
_COLLECTIONS: dict[Any, Any] = {list: list, Sequence: list, tuple: tuple, set: set, Set: set, frozenset: frozenset}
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
    try:
        return _encoder.encode(value).encode()
    except TypeError:  # json does not pass keys to as_json
        return _encoder.encode(_with_plain_keys(value)).encode()


def _with_plain_keys(value: Any) -> Any:
    if isinstance(value, dict):
        return {_with_plain_keys(key): _with_plain_keys(item) for key, item in value.items()}
    if isinstance(value, list | tuple):
        return tuple(map(_with_plain_keys, value))
    return value if isinstance(value, str | int | float | None) else _with_plain_keys(as_json(value))


def encode(value: object) -> Any:
    """Returns a copy of the value that consists of JSON types only."""
    text = dump(value)
    if len(text) > MAX_VALUE_BYTES:
        raise TooLargeError(f"the value has {len(text)} bytes; no cluster accepts more than {MAX_VALUE_BYTES}")
    return json.loads(text)


class UnfinishedError(TypeError):
    """The value contains work that has not run."""


def as_json(value: Any) -> object:
    """Converts one level of a value that json does not know."""
    if dataclasses.is_dataclass(value) and not isinstance(value, type):
        return {f.name: getattr(value, f.name) for f in dataclasses.fields(value) if f.init}
    if isinstance(value, enum.Enum):
        return value.value
    if hasattr(value, "model_dump"):
        return value.model_dump(mode="json", by_alias=True)
    if isinstance(value, date | time):
        return value.isoformat()
    if isinstance(value, timedelta):
        return value.total_seconds()
    if isinstance(value, Decimal | UUID):
        return str(value)
    if isinstance(value, bytes | bytearray):
        return base64.b64encode(value).decode()
    if isinstance(value, set | frozenset):
        return sorted(value, key=dump)
    lazy = inspect.isawaitable(value) or any(
        hasattr(value, a) for a in ("__call__", "__next__", "__anext__", "add_done_callback")
    )
    if lazy or isinstance(value, BaseException):
        raise UnfinishedError(f"it contains a {type(value).__name__}; run, await or raise it in the handler")
    raise TypeError(f"a value of type {type(value).__name__} is not JSON")


_encoder = json.JSONEncoder(default=as_json, allow_nan=False, ensure_ascii=False, separators=(",", ":"))


def fields_of(value: Any) -> dict[str, Any] | None:
    """Returns the significant fields of a dataclass or a Pydantic model, and None for any other value."""
    cls: Any = type(value)
    if hasattr(cls, "model_fields"):
        return {name: field for name, field in value if not getattr(cls.model_fields.get(name), "exclude", False)}
    if dataclasses.is_dataclass(cls):
        return {f.name: getattr(value, f.name, None) for f in dataclasses.fields(cls) if f.init or f.compare}
    return None


def split(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Returns a type's origin and arguments, looking through Annotated, NewType and aliases."""
    if type(hint) is type:
        return hint, ()
    origin, arguments = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin is typing.Annotated:
        return split(arguments[0])
    if isinstance(origin, typing.NewType):
        return split(origin.__supertype__)
    if type(origin).__name__ == "TypeAliasType":
        return split(_bind(origin.__value__, origin, arguments))
    return type(None) if origin is None else origin, arguments


def _bind(hint: Any, generic: Any, arguments: tuple[Any, ...]) -> Any:
    """Replaces the type variables of a generic class or alias in one of its annotations."""
    bound = dict(zip(getattr(generic, "__parameters__", ()), arguments, strict=False))
    if isinstance(hint, typing.TypeVar):
        return bound.get(hint, hint)
    variables = getattr(hint, "__parameters__", ()) if bound and typing.get_origin(hint) else ()
    return hint[tuple(bound.get(variable, variable) for variable in variables)] if variables else hint


def schema(hint: Any, outer: tuple[Any, ...] = ()) -> dict[str, Any]:
    """Returns a JSON Schema for the values that decode accepts. An unknown or recursive type allows any value."""
    origin, arguments = split(hint)
    if hint in outer:
        return {}
    if origin in _UNIONS:
        return {"anyOf": [schema(member, (*outer, hint)) for member in arguments]}
    if origin is typing.Literal:
        return {"enum": encode(arguments)}
    if origin in (list, Sequence, set, Set, frozenset):
        return {"type": "array", "items": schema(arguments[0], (*outer, hint)) if arguments else {}}
    if not isinstance(origin, type) or origin in outer:
        return {}
    if hasattr(origin, "model_json_schema"):
        return {} if outer else dict(origin.model_json_schema())  # its references are relative to the root
    if issubclass(origin, enum.Enum):
        return {"enum": encode(list(origin))}
    if dataclasses.is_dataclass(origin):
        hints, fields = field_hints(origin, arguments), [f for f in dataclasses.fields(origin) if f.init]
        required = [f.name for f in fields if f.default is f.default_factory is dataclasses.MISSING]
        properties = {f.name: schema(hints.get(f.name, Any), (*outer, origin)) for f in fields}
        return {"type": "object", "properties": properties, "required": required}
    return {"type": _SCHEMA_TYPES[origin]} if origin in _SCHEMA_TYPES else {}


@functools.lru_cache(maxsize=1024)
def _declared_hints(cls: Any) -> dict[str, Any]:
    if hasattr(cls, "model_fields"):
        return {name: field.annotation for name, field in cls.model_fields.items()}
    hints = typing.get_type_hints(cls)
    for base in vars(cls).get("__orig_bases__", cls.__bases__):  # as in `class Items(Page[Item])`
        if dataclasses.is_dataclass(split(base)[0]):
            hints |= {name: h for name, h in field_hints(*split(base)).items() if name not in inspect.get_annotations(cls)}
    return hints


def field_hints(cls: Any, arguments: tuple[Any, ...] = ()) -> dict[str, Any]:
    try:
        hints = _declared_hints(cls)
    except NameError:
        return {}
    return {name: _bind(hint, cls, arguments) for name, hint in hints.items()} if arguments else hints


def read(hint: Any, value: Any, path: str, strict: bool) -> Any:
    """Like decode. Outside strict mode, a part that does not fit a date, a set, an alias or the like stays plain JSON."""
    try:
        return decode(hint, value, path)
    except ValueError as error:
        if strict:
            raise
        reason = str(error)
    token = _lenient.set(True)
    try:
        decoded = decode(hint, value, path)
    finally:
        _lenient.reset(token)
    log.warning("%s does not fit its annotation, which strict mode would reject: %s", path, reason)
    return decoded


def _is_always_checked(hint: Any) -> bool:
    origin = typing.get_origin(hint) or hint
    if origin in (*_SCHEMA_TYPES, *_UNIONS, typing.Literal, list, Sequence, tuple, dict, Mapping):
        return True
    return dataclasses.is_dataclass(origin) or hasattr(origin, "model_validate") or isinstance(origin, enum.EnumType)


def decode(hint: Any, value: Any, path: str) -> Any:
    """Builds a value of the annotated type, or raises ValueError. Types that it does not know pass unchecked."""
    if hint is Any:
        return value
    try:
        return _decode(hint, value, path)
    except ValueError:
        if not _lenient.get() or _is_always_checked(hint):
            raise
        return value


def _decode(hint: Any, value: Any, path: str) -> Any:
    origin, arguments = split(hint)
    if origin in (str, int, float, bool, type(None)):
        _require(type(value) is origin or (origin is float and type(value) is int), hint, value, path)
    elif origin in _UNIONS:
        return _decode_union(arguments, value, path)
    elif origin is typing.Literal:
        choices = [choice.value if isinstance(choice, enum.Enum) else choice for choice in arguments]
        _require(value in choices, hint, value, path)
        return arguments[choices.index(value)]
    elif origin in (dict, Mapping):
        _require(isinstance(value, dict), hint, value, path)
        key_hint, item_hint = arguments or (Any, Any)
        return {_decode_key(key_hint, key): decode(item_hint, item, f"{path}.{key}") for key, item in value.items()}
    elif isinstance(origin, type):
        try:
            return _decode_class(origin, arguments, value, path)
        except (TypeError, ArithmeticError, AssertionError, LookupError) as error:  # from a constructor
            raise ValueError(f"{path}: {error}") from None
    return value


def _decode_key(hint: Any, key: str) -> Any:
    if hint is int:
        return int(key)
    for parse in (str, json.loads):
        with suppress(ValueError):
            return decode(hint, parse(key), "")
    return key


def _decode_union(members: tuple[Any, ...], value: Any, path: str) -> Any:
    """Takes the first member that reproduces the JSON, or else the one that drops the least of it."""
    fitting, reasons = [], []
    for member in sorted(members, key=lambda member: isinstance(member, type) and issubclass(member, TEXT_TYPES)):
        try:
            fitting.append(decode(member, value, path))
        except ValueError as error:
            reasons.append(str(error))
    if not fitting:
        raise ValueError("; ".join(reasons))

    def loss(candidate: object) -> tuple[int, bool]:
        encoded = None
        with suppress(TypeError, ValueError):
            encoded = encode(candidate)
        return _dropped(value, encoded), encoded != value

    # A catch-all such as dict drops nothing, but must not displace an earlier class.
    fitting[1:] = [candidate for candidate in fitting[1:] if candidate != value]
    return min(fitting, key=loss) if len(fitting) > 1 else fitting[0]


def _dropped(value: Any, kept: Any) -> int:
    if isinstance(value, dict):
        return sum(_dropped(item, kept[key]) if isinstance(kept, dict) and key in kept else 1 for key, item in value.items())
    return sum(map(_dropped, value, kept)) if isinstance(value, list) and isinstance(kept, list) else 0


def _decode_class(cls: Any, arguments: tuple[Any, ...], value: Any, path: str) -> Any:
    if cls in _COLLECTIONS:
        _require(isinstance(value, list), cls, value, path)
        fixed = cls is tuple and arguments and ... not in arguments
        members = arguments if fixed else (arguments or (Any,))[:1] * len(value)
        if len(members) != len(value):
            raise ValueError(f"{path} must have {len(members)} items, not {len(value)}")
        return _COLLECTIONS[cls](decode(members[i], item, f"{path}[{i}]") for i, item in enumerate(value))
    if hasattr(cls, "model_validate"):
        return _decode_model(cls, _model_input(cls, value))
    if issubclass(cls, enum.Enum):
        return cls(value)
    if issubclass(cls, TEXT_TYPES):
        return _decode_text(cls, value)
    if dataclasses.is_dataclass(cls) and isinstance(cls, type):
        _require(isinstance(value, dict), cls, value, path)
        hints = field_hints(cls, () if _lenient.get() else arguments)
        names = [f.name for f in dataclasses.fields(cls) if f.init and f.name in value]  # a newer submitter may send more
        return cls(**{name: decode(hints.get(name, Any), value[name], f"{path}.{name}") for name in names})
    if hasattr(cls, "_fields") and isinstance(value, list):  # a NamedTuple
        return cls(*_convert_fields(field_hints(cls, arguments), dict(zip(cls._fields, value, strict=False))).values())
    if hasattr(cls, "__required_keys__") and isinstance(value, dict):  # a TypedDict
        return _convert_fields(field_hints(cls, arguments), dict(value))
    return value


def _convert_fields(hints: dict[str, Any], fields: dict[str, Any]) -> dict[str, Any]:
    """A field that does not fit stays as it is, because stored values of these types were never checked."""
    for name in hints.keys() & fields.keys():
        with suppress(ValueError):
            fields[name] = decode(hints[name], fields[name], "")
    return fields


def _decode_text(cls: Any, value: Any) -> Any:
    if issubclass(cls, date | time):
        return cls.fromisoformat(value)
    if issubclass(cls, timedelta):
        return cls(seconds=value)
    return cls(base64.b64decode(value, validate=True)) if issubclass(cls, bytes | bytearray) else cls(str(value))


def _decode_model(cls: Any, value: Any) -> Any:
    try:
        return cls.model_validate(value)
    except ValueError:
        if not hasattr(cls, "model_validate_json"):
            raise
    return cls.model_validate_json(dump(value))  # a strict model accepts a date as text only here


def _model_input(hint: Any, value: Any) -> Any:
    """Translates what Pydantic models write into what they read: it renames aliases and drops computed fields."""
    if not isinstance(value, dict | list):
        return value
    origin, arguments = split(hint)
    if origin in _UNIONS:
        members = [member for member in arguments if member is not type(None)]
        keys = set(value) if isinstance(value, dict) else set()
        return _model_input(min(members, key=lambda member: len(keys ^ _written_names(member).keys())), value)
    if getattr(origin, "__pydantic_root_model__", False):
        return _model_input(field_hints(origin)["root"], value)
    if isinstance(value, list):
        return [_model_input(arguments[0], item) for item in value] if arguments and arguments[1:] in ((), (...,)) else value
    if not hasattr(origin, "model_fields"):
        return {key: _model_input(arguments[-1], item) for key, item in value.items()} if arguments else value
    computed = {field.alias or name for name, field in getattr(origin, "model_computed_fields", {}).items()}
    renamed = {key: item for key, item in value.items() if key not in computed}
    for written, name in _written_names(origin).items():
        field = origin.model_fields[name]
        choices = [c for c in getattr(field.validation_alias, "choices", [field.validation_alias or name]) if isinstance(c, str)]
        read = next((choice for choice in choices if choice in value), choices[0] if choices else written)
        if written in renamed and (read == written or read not in value):
            renamed[read] = _model_input(field.annotation, renamed.pop(written))
    return renamed


def _written_names(model: Any) -> dict[str, str]:
    return {field.serialization_alias or name: name for name, field in getattr(model, "model_fields", {}).items()}


def _require(ok: bool, hint: Any, value: Any, path: str) -> None:
    if not ok:
        raise ValueError(f"{path} must be {hint.__name__ if isinstance(hint, type) else hint}, not {type(value).__name__}")
