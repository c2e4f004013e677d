"""Snapshots of the objects that an agent run's context reaches, and the JSON edits between two snapshots.

An edit addresses its object by a path of attribute names, keys and indexes. A value is a JSON scalar or [TAG, ...].
A value that the earlier snapshot contains is a reference to its path, so aliases and clients keep their identity.
"""

import asyncio
import enum
import math
import operator
import re
import types
from collections import defaultdict, deque
from collections.abc import Callable, Container, Iterator
from contextlib import suppress
from datetime import datetime
from pathlib import PurePath
from typing import Any

from ..._core import codec as _codec
from ..._introspection.objects import (
    CONTAINERS,
    SCALARS,
    is_application_client,
    is_client_object,
    is_data_class,
    is_library_client,
    members_of,
    package_of,
)
from .. import identity as _identity
from ..history import Json

MAX_DEPTH = 64  # of a saved value
MAX_FIELDS = 256  # of an object whose field names are saved
MAX_DESCRIBED = 16  # objects of one change whose field names are saved, outermost first

Path = tuple[Any, ...]
ABSENT = object()
CAPTURED = "!captured:"  # starts the path of a captured variable
FIELDS_SET = "__pydantic_fields_set__"  # a model's list of its assigned fields, which is not the application's data


def is_parsed(cls: type) -> bool:
    """Returns whether cls(str(value)) restores a value."""
    return issubclass(cls, PurePath) or cls.__module__ in ("fractions", "ipaddress", "pydantic.networks")


def fields_of(value: object) -> list[str]:
    """Returns the names of an object's fields, and those of its dataclasses and Pydantic models as OUTER.INNER."""
    names = []
    declared = declared_fields(value)
    for name, member in ({} if isinstance(value, CONTAINERS) else members_of(value)).items():
        if not declared or name in declared:
            names += [name, *(f"{name}.{inner}" for inner in declared_fields(member))]
    return names


def declared_fields(value: object) -> Any:
    return getattr(type(value), "__dataclass_fields__", None) or getattr(type(value), "model_fields", ())


def create_error(cls: type[BaseException], args: tuple[Any, ...], attributes: dict[str, Any]) -> BaseException:
    error = cls.__new__(cls, *args)
    vars(error).update(attributes)
    return error


def _is_plain_error(value: object) -> bool:
    """Some exceptions have state outside their arguments and attributes."""
    with suppress(Exception):
        return isinstance(value, Exception) and str(create_error(type(value), value.args, vars(value))) == str(value)
    return False


def digest_of(value: object) -> str:
    return _identity.of_value(value)[-8:]


class Snapshot:
    def __init__(
        self,
        root: Any,
        packages: frozenset[str],
        cells: dict[str, types.CellType],
        shared: Container[int] = (),
        is_named: bool = False,
    ) -> None:
        """In a tool_state (is_named), the public attributes of the application's own clients are data too."""
        self._is_named = is_named
        self.clients: dict[int, dict[str, Any]] = {}  # the private attributes of each, which are not saved
        self._shared = shared
        self.opaque: list[object] = []  # the objects that are not data
        self.packages = packages
        self.paths: dict[int, Path] = {id(root): ()}
        self.objects: dict[int, tuple[Any, Any]] = {}  # the data, each with its members
        self.size = 0
        pending = deque([root] if is_data_class(root.__class__, packages) or self._is_own_client(root) else [])
        if id(root) not in shared:
            self._walk(pending)
        self.paths |= {id(cell): (key,) for key, cell in cells.items()}
        self._walk(deque(cells.values()))

    def _walk(self, pending: deque[Any]) -> None:
        while pending:
            value = pending.popleft()
            members = self.members_of(value)
            self.objects[id(value)] = value, members
            self.size += len(members)
            if isinstance(members, list) and SCALARS.issuperset(map(type, members)):  # much faster for an embedding
                continue
            keyed = members.items() if isinstance(members, dict) else enumerate(members) if isinstance(members, list) else ()
            for key, member in keyed:
                cls: Any = type(member)
                if cls not in SCALARS and id(member) not in self.paths:
                    self.paths[id(member)] = (*self.paths[id(value)], key)
                    if id(member) not in self._shared:
                        is_entered = is_data_class(cls, self.packages) or self._note_client(member)
                        (pending if is_entered else self.opaque).append(member)

    def _note_client(self, value: object) -> bool:
        cls: Any = type(value)
        if not self._is_named or not is_application_client(cls, self.packages):
            return False
        self.clients[id(value)] = {} if isinstance(value, CONTAINERS) else _attributes(value, is_private=True)
        return True

    def members_of(self, value: object) -> Any:
        is_client = id(value) in self.clients and not isinstance(value, CONTAINERS)
        return _attributes(value, is_private=False) if is_client else members_of(value)

    def _is_own_client(self, root: object) -> bool:
        return package_of(type(root)) in self.packages and hasattr(root, "__dict__")

    def is_current(self) -> bool:
        return all(_have_same_members(members, self.members_of(value)) for value, members in self.objects.values())


def _attributes(value: object, is_private: bool) -> dict[str, Any]:
    return {name: member for name, member in members_of(value).items() if name.startswith("_") == is_private}


def _have_same_members(old: Any, new: Any) -> bool:
    if len(old) != len(new) or isinstance(old, set):
        return len(old) == len(new) and bool(old == new)
    return all(map(operator.is_, old, new)) and (isinstance(old, list) or all(map(operator.is_, old.values(), new.values())))


def _is_same(old: object, new: object) -> bool:
    return old is new or (type(old) is type(new) and type(old) in SCALARS and old == new)


class Difference:
    def __init__(self, old: Snapshot, new: Snapshot, start_of: Callable[[object, Any], object]) -> None:
        """start_of gets an edited object and its key, and returns the member start of the edit; see baseline.py."""
        self._start_of = start_of
        self._old = old
        self._new = new
        self._created: dict[int, int] = {}  # numbers the new objects, which several edits may share
        self.targets: list[object] = []
        self.edits: list[Json] = []
        for key, (value, members) in old.objects.items():
            if key in new.objects and not _have_same_members(members, new.objects[key][1]):
                self.targets.append(value)
                place = {"path": [self._encode(part, by_value=True) for part in old.paths[key]], "type": type(value).__name__}
                self.edits += [place | edit for edit in self._compare(value, members, new.objects[key][1])]

    def fields(self) -> dict[str, list[str]]:
        """Returns the field names of the edited objects and of those that contain them, by str(path)."""
        paths = [self._old.paths[id(target)] for target in self.targets]
        prefixes = {path[:length] for path in paths for length in range(len(path) + 1)}
        found: dict[str, list[str]] = {}
        for key, (value, members) in self._old.objects.items():
            if self._old.paths[key] in prefixes and not isinstance(value, types.CellType):
                names = [name for name in fields_of(value) if name.partition(".")[0] in members]
                if 0 < len(names) <= MAX_FIELDS and len(found) < MAX_DESCRIBED:
                    found[str(list(self._old.paths[key]))] = names
        return found

    def _compare(self, value: object, old: Any, new: Any) -> Iterator[Json]:
        if isinstance(old, set):
            removed = [self._encode(item, by_value=True) for item in old - new]
            edit: Json = {"op": "update", "remove": removed, "values": [self._encode(item) for item in new - old]}
            yield edit if self._old.paths[id(value)][-1:] == (FIELDS_SET,) else edit | self._start(value, ABSENT)
        elif isinstance(old, list):
            start = _common_length(old, new)
            end = _common_length(old[start:][::-1], new[start:][::-1])
            removed = [digest_of(item) for item in old[start : len(old) - end]]
            values = [self._encode(item) for item in new[start : len(new) - end]]
            edit = {"op": "splice", "at": start, "length": len(old), "remove": removed, "values": values}
            yield edit | self._start(value, ABSENT)
        else:
            yield from self._compare_keys(value, old, new)

    def _start(self, target: object, key: Any) -> Json:
        start = self._start_of(target, key)
        return {"start": start} if start else {}

    def _compare_keys(self, target: object, old: dict[Any, Any], new: dict[Any, Any]) -> Iterator[Json]:
        kept = set(new)
        if isinstance(target, dict):  # a key that has moved is deleted and set again
            remaining = iter(old)
            kept = {key for key in new if key in remaining}
        is_connection = self._is_connection(target)
        for key in old:
            if key not in kept:
                yield {"op": "delete", "key": self._encode(key, by_value=True), "values": []} | self._start(target, key)
        for key, value in new.items():
            before = old.get(key, ABSENT) if key in kept else ABSENT
            if is_connection and not _is_same(before, value):
                yield {"op": "set", "key": key, "values": [_unsaved("client", target)]}
            elif not _is_same(before, value):
                is_client = (before is None or before is ABSENT) and self._wraps_client(value)
                encoded = _unsaved("client", value) if is_client else self._encode(value)
                edit = {"op": "set", "key": self._encode(key, by_value=True), "values": [encoded]} | self._start(target, key)
                yield edit | ({"old": self._encode(before)} if is_number(before) and is_number(value) else {})

    def _is_connection(self, target: object) -> bool:
        """Returns whether the client extends a library's, or has just connected. Its attributes may then be flags and tokens."""
        if id(target) not in self._old.clients or isinstance(target, CONTAINERS):
            return False
        if any(is_library_client(base, self._new.packages) for base in type(target).__mro__):
            return True
        known = set(map(id, self._old.clients[id(target)].values()))
        acquired = (each for each in members_of(target).values() if id(each) not in known and id(each) not in self._old.paths)
        return any(map(is_client_object, acquired))

    def _encode(self, value: Any, depth: int = 0, by_value: bool = False) -> Any:
        cls: Any = type(value)
        name = f"{cls.__module__}:{cls.__qualname__}"
        if cls is str and not value.isascii() and re.search("[\ud800-\udfff]", value):
            return ["text", value.encode("unicode_escape").decode()]
        if cls in SCALARS:
            return ["parse", name, repr(value)] if cls is float and not math.isfinite(value) else value
        if is_parsed(cls):
            return ["parse", name, str(value)]
        if issubclass(cls, enum.Enum):
            return ["parse", name, self._encode(value.value, by_value=True)]
        if cls is datetime and (zone := getattr(value.tzinfo, "key", None)):
            return ["zoned", value.isoformat(), zone]
        if issubclass(cls, _codec.TEXT_TYPES) and cls is not bytearray:
            return ["json", name, _codec.as_json(value)]
        if id(value) in self._old.paths and not by_value:
            return ["path", [self._encode(part, by_value=True) for part in self._old.paths[id(value)]]]
        if id(value) in self._created and not by_value:
            return ["same", self._created[id(value)]]
        if issubclass(cls, type):
            return ["class", f"{value.__module__}:{value.__qualname__}"]
        if cls is re.Pattern:
            return ["pattern", self._encode(value.pattern), value.flags]
        if depth < MAX_DEPTH and _is_plain_error(value):
            return ["error", name, self._encode(value.args, depth + 1, by_value), self._encode(vars(value), depth + 1, by_value)]
        if depth < MAX_DEPTH and is_data_class(cls, self._new.packages):
            return ["new", name, *self._encode_members(value, depth + 1, by_value)]
        if issubclass(cls, asyncio.Future):
            return _unsaved("future", value)
        return _unsaved("client" if is_client_object(value) else "lost", value)

    def _wraps_client(self, value: object) -> bool:
        """An object that has opened a client is one too, and its other attributes may be credentials."""
        if isinstance(value, CONTAINERS) or id(value) not in self._new.objects:
            return False
        new = [member for member in members_of(value).values() if id(member) not in self._old.paths]
        return any(is_client_object(member) and not is_data_class(member.__class__, self._new.packages) for member in new)

    def _encode_members(self, value: Any, depth: int, by_value: bool) -> list[Any]:
        is_shared = not (by_value or isinstance(value, tuple | frozenset))
        number = self._created.setdefault(id(value), len(self._created)) if is_shared else -1
        members = self._new.objects[id(value)][1] if id(value) in self._new.objects else members_of(value)
        content: Json = {}
        if isinstance(members, dict):
            content["keys"] = [self._encode(key, depth, by_value=True) for key in members]
            members = members.values()
        content["values"] = [self._encode(item, depth, by_value) for item in members]
        if isinstance(value, deque | defaultdict):
            content["option"] = self._encode(value.maxlen if isinstance(value, deque) else value.default_factory)
        return [number, content]


def _unsaved(tag: str, value: object) -> list[str]:
    return [tag, f"{type(value).__name__} is not data; store a dataclass, a dict or an ID instead"]


def losses(values: list[Any]) -> Iterator[str]:
    """Yields the reason for each part of the encoded values that a replay cannot restore."""
    for value in values:
        if isinstance(value, list) and value[0] in ("lost", "client", "future"):
            yield value[1]
        elif isinstance(value, list) and value[0] == "new":
            yield from losses([*value[3].get("keys", ()), *value[3]["values"]])


def is_number(value: object) -> bool:
    return type(value).__name__ in ("int", "float", "Decimal")


def _common_length(old: list[Any], new: list[Any]) -> int:
    return next((i for i, same in enumerate(map(_is_same, old, new)) if not same), min(len(old), len(new)))
