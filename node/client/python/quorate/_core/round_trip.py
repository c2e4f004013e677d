"""Checks that the reader of a value will get what its writer had.

Conversions that the annotation asks for are accepted, such as a tuple to a list or a dataclass to a dict. A changed
field, another member of a union and a base class in place of its subclass are changes. Strict mode rejects them all.
Otherwise a change is only logged, unless the reader would get a wrong value: another member of a union, text in place
of a date, or a masked secret.
"""

import enum
import types
import typing
from dataclasses import dataclass
from typing import Any

from . import codec as _codec
from .config import log

STEP_VALUE = "its value"  # the path of a step's whole value
_JSON_SCALARS = (str, int, float, bool, type(None))


class ChangedError(TypeError, ValueError):
    """A value would not survive its round trip through JSON."""


def check(hint: Any, value: object, encoded: Any, path: str, strict: bool, exact: bool = False) -> None:
    """Raises ChangedError, or ValueError if the value does not fit the type at all.

    If exact, a key that becomes text and an excluded Pydantic field count as changes too.
    """
    _Comparison(hint, strict, exact=exact).run(value, encoded, path)


def encode(hint: Any, value: object, path: str, strict: bool, may_mask: bool = False) -> Any:
    """Encodes a value for another program. That may have other types, so it is left to reject what does not fit."""
    encoded = _codec.encode(value)
    try:
        _Comparison(hint, strict, may_mask=may_mask).run(value, encoded, path)
    except Exception as error:  # a constructor or a validator may raise anything
        if isinstance(error, ChangedError) or (strict and not isinstance(error, ValueError)):
            raise
    return encoded


@dataclass
class _Comparison:
    hint: Any
    strict: bool
    exact: bool = False
    may_mask: bool = False  # the reader is not meant to get secrets
    warned: bool = False

    def run(self, value: object, encoded: Any, path: str) -> None:
        if self.hint is not Any or _differ(value, encoded):
            self._compare(value, _codec.read(self.hint, encoded, path, self.strict), path, False)

    def _report(self, message: str, wrong: bool) -> None:
        if self.strict or wrong:
            raise ChangedError(message)
        if not self.warned:
            self.warned = True
            log.warning("a value changes in JSON, which strict mode would reject: %s", message)

    def _remedy(self, value: object, path: str) -> str:
        """Returns the advice for a value that would lose its class."""
        name_it = "name its exact type in the annotation or in returns="
        if self.hint is Any:
            return f"pass returns={type(value).__name__}" if path == STEP_VALUE else name_it
        return f"{name_it}, and give similar members of a union a Literal field that tells them apart"

    def _compare(self, old: Any, new: Any, path: str, in_model: bool) -> None:
        """in_model is set inside a Pydantic model, whose author has chosen how it is written."""
        if type(new) in _JSON_SCALARS and isinstance(old, _JSON_SCALARS) and old == new:
            return
        fields = _codec.fields_of(old)
        converted = _class_of(old) is not _class_of(new)
        if converted and _needs_its_class(self.hint, old, new):
            lost_type = isinstance(old, (set, frozenset, *_codec.TEXT_TYPES)) and not in_model and new is not None
            self._report(
                f"{path} is a {type(old).__name__}, but would be read as a {type(new).__name__}; {self._remedy(old, path)}",
                wrong=lost_type or (_is_named(new) and _are_alternatives(self.hint, {_class_of(old), _class_of(new)}, [])),
            )
        if fields is not None:
            is_model = hasattr(old, "model_dump")
            others = new if isinstance(new, dict) and not is_model else _codec.fields_of(new) or {}
            if self.exact and not converted and is_model:
                fields, others = dict(old), dict(new)
            for name in filter(others.__contains__, fields):
                if not _is_exempt(old, name, others[name]):
                    self._compare(fields[name], others[name], f"{path}.{name}", in_model or is_model)
        elif isinstance(old, dict) and isinstance(new, dict) and len(old) == len(new):
            self._compare_entries(old, new, path, in_model)
        elif isinstance(old, list | tuple) and isinstance(new, list | tuple) and len(old) == len(new):
            for i, item in enumerate(old):
                self._compare(item, new[i], f"{path}[{i}]", in_model)
        elif (not converted or new is None or old is None) and _class_of(old).__eq__ is not object.__eq__ and _differ(old, new):
            masked = hasattr(old, "get_secret_value") and not self.may_mask
            self._report(f"{path} would be read with another value; check its alias, serializer and validator", wrong=masked)

    def _compare_entries(self, old: dict[Any, Any], new: dict[Any, Any], path: str, in_model: bool) -> None:
        for key, other in zip(old, new, strict=True):
            if self.exact and key not in new and isinstance(key, _JSON_SCALARS) and isinstance(other, str):
                raise ChangedError(f"the key {key!r} of {path} would be read as text; annotate its type, as in dict[int, str]")
            if key not in new and not isinstance(key, _JSON_SCALARS):
                self._compare(key, other, f"a key of {path}", in_model)
            self._compare(old[key], new[key if key in new else other], f"{path}.{key}", in_model)


def _differ(old: object, new: object) -> bool:
    try:
        return bool(old != new)
    except Exception:  # as for two NumPy arrays
        return True


def _is_named(value: object) -> bool:
    return isinstance(value, enum.Enum) or hasattr(value, "_fields") or _codec.fields_of(value) is not None


def _are_alternatives(hint: Any, classes: set[Any], seen: list[Any]) -> bool:
    """Returns whether a union at any depth of the annotation has all the classes as members."""
    if hint in seen:
        return False
    seen.append(hint)
    origin, arguments = _codec.split(hint)
    if origin in (typing.Union, types.UnionType) and all(_mentions_exactly(hint, cls) for cls in classes):
        return True
    if isinstance(origin, type) and origin.__module__ != "builtins":
        arguments += tuple(_codec.field_hints(origin).values())
    return any(_are_alternatives(argument, classes, seen) for argument in arguments)


def _mentions_exactly(hint: Any, cls: type) -> bool:
    origin, arguments = _codec.split(hint)
    return origin is cls or any(_mentions_exactly(argument, cls) for argument in arguments)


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
    return _is_named(old) and _mentions(hint, type(old), [])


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
