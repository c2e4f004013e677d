"""Checks that the reader of a value will get what its writer had.

Conversions that the annotation asks for are accepted, such as a tuple to a list or a dataclass to a dict. A changed
field, another member of a union and a base class in place of its subclass are not.
"""

import enum
import typing
from typing import Any

from . import _codec

_JSON_SCALARS = (str, int, float, bool, type(None))


class ChangedError(TypeError, ValueError):
    """A value would not survive its round trip through JSON."""


def check(hint: Any, value: object, encoded: Any, path: str, strict: bool = False) -> None:
    """Raises ChangedError, or ValueError if the value does not fit the type at all.

    If strict, a key that becomes text and an excluded Pydantic field count as changes too.
    """
    if hint is not Any or value != encoded:
        _compare(hint, value, _codec.decode(hint, encoded, path), path, strict)


def encode(hint: Any, value: object, path: str) -> Any:
    """Encodes a value for another program. That may have other types, so it is left to reject what does not fit."""
    encoded = _codec.encode(value)
    try:
        check(hint, value, encoded, path)
    except ChangedError:
        raise
    except ValueError:
        pass
    return encoded


def _compare(hint: Any, old: Any, new: Any, path: str, strict: bool) -> None:
    if type(new) in _JSON_SCALARS and isinstance(old, _JSON_SCALARS) and old == new:
        return
    fields = _codec.fields_of(old)
    converted = _class_of(old) is not _class_of(new)
    if converted and _needs_its_class(hint, old, new):
        raise ChangedError(
            f"{path} is a {type(old).__name__}, but would be read as a {type(new).__name__}; name its exact type in the "
            "annotation or in returns=, and give similar members of a union a Literal field that tells them apart"
        )
    if fields is not None:
        others = new if isinstance(new, dict) and not hasattr(old, "model_dump") else _codec.fields_of(new) or {}
        if strict and not converted and hasattr(old, "model_dump"):
            fields, others = dict(old), dict(new)
        for name in filter(others.__contains__, fields):
            if _is_exempt(old, name, others[name]):
                continue
            _compare(hint, fields[name], others[name], f"{path}.{name}", strict)
    elif isinstance(old, dict) and isinstance(new, dict) and len(old) == len(new):
        for key, other in zip(old, new, strict=True):
            if strict and key not in new and isinstance(key, _JSON_SCALARS) and isinstance(other, str):
                raise ChangedError(f"the key {key!r} of {path} would be read as text; annotate its type, as in dict[int, str]")
            if key not in new and not isinstance(key, _JSON_SCALARS):
                _compare(hint, key, other, f"a key of {path}", strict)
            _compare(hint, old[key], new[key if key in new else other], f"{path}.{key}", strict)
    elif isinstance(old, list | tuple) and isinstance(new, list | tuple) and len(old) == len(new):
        for i, item in enumerate(old):
            _compare(hint, item, new[i], f"{path}[{i}]", strict)
    elif (not converted or new is None or old is None) and _class_of(old).__eq__ is not object.__eq__ and old != new:
        raise ChangedError(f"{path} would be read with another value; check its alias, serializer and validator")


def _is_exempt(owner: Any, name: str, new: object) -> bool:
    """Pydantic writes the content of an untyped field as plain JSON, such as a date as text."""
    if not hasattr(owner, "model_dump"):
        return False
    hint = getattr(type(owner).model_fields.get(name), "annotation", Any)
    return _is_untyped(hint) and new == owner.model_dump(mode="json", include={name}, by_alias=False).get(name)


def _is_untyped(hint: Any) -> bool:
    return hint in (Any, dict, list) or any(map(_is_untyped, typing.get_args(hint)))


def _class_of(value: object) -> Any:
    """Returns Page for an instance of the Pydantic model Page[Item]."""
    return getattr(value, "__pydantic_generic_metadata__", {}).get("origin") or type(value)


def _needs_its_class(hint: Any, old: object, new: object) -> bool:
    if isinstance(old, (set, frozenset, *_codec.TEXT_TYPES)):
        return type(new) in _JSON_SCALARS or old != new
    is_named = isinstance(old, enum.Enum) or hasattr(old, "_fields") or _codec.fields_of(old) is not None
    return is_named and _mentions(hint, type(old), [])


def _mentions(hint: Any, cls: type, seen: list[Any]) -> bool:
    """Returns whether the annotation names the class or one of its own bases at any depth."""
    if hint in seen:
        return False
    seen.append(hint)
    origin, arguments = _codec.split(hint)
    if isinstance(origin, type) and origin.__module__ != "builtins":
        if origin in cls.__mro__:
            return True
        arguments += tuple(_codec.field_hints(origin).values())
    return any(_mentions(type(a) if origin is typing.Literal else a, cls, seen) for a in arguments)
