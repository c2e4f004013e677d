"""Applies the edits of snapshot.py in a replay. It imports no module, and calls no constructor of a plain class."""

import enum
import functools
import re
import sys
import threading
from collections import defaultdict, deque
from collections.abc import Callable, Generator, Iterable, Iterator
from contextlib import suppress
from datetime import datetime
from typing import Any, NoReturn

from ..._core import codec as _codec
from ..._core.config import log
from ..._introspection.objects import SEQUENCES, SETS, is_data_class, package_of
from ..history import Json
from .baseline import Baseline
from .snapshot import ABSENT, CAPTURED, create_error, declared_fields, digest_of, fields_of, is_number, is_parsed, losses

MAX_MARKED_OBJECTS = 4096
MAX_MARKS = 10_000  # of one object


class _Closed:
    def __await__(self) -> Iterator[None]:
        return iter(())


class Lost:
    """Replaces a value that a replay cannot restore. Any use fails the task, so a program that ignores it still completes."""

    def __init__(self, error: Callable[[], Exception]) -> None:
        self.__error = error

    def close(self) -> _Closed:
        """A client of an earlier run has nothing to close. The result may be awaited."""
        return _Closed()

    aclose = close

    def __deepcopy__(self, memo: object) -> "Lost":
        return self

    def __hash__(self) -> int:
        return id(self)

    def __repr__(self) -> str:
        """A handler may log its context."""
        return "<a value that the replay has not restored>"

    def __getattr__(self, name: str) -> NoReturn:
        raise self.__error()


_OPERATORS = "add sub mul truediv floordiv mod and or"
_USES = "bool str format len iter next contains getitem setitem call eq lt le gt ge int float index round neg abs"
for _name in f"{_USES} {_OPERATORS} r{_OPERATORS.replace(' ', ' r')}".split():
    setattr(Lost, f"__{_name}__", lambda self, *_, **__: self.value)


class _LostFuture:
    """A tool's background task, which the handler may await or cancel without using its result."""

    def __init__(self, result: Lost) -> None:
        self._result = result

    def __await__(self) -> Generator[None, None, Lost]:
        yield from ()
        return self._result

    def done(self) -> bool:
        return True

    def cancel(self, msg: object = None) -> bool:
        return False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._result, name)


class Marks:
    """Remembers the changes that objects already have. One that outlives its handler, as a global does, must get each once."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._objects: dict[int, tuple[object, deque[str]]] = {}  # least recently changed first
        self._sweep_at = 0

    def has(self, target: object, change: str) -> bool:
        with self._lock:
            return change in self._objects.get(id(target), (None, ()))[1]

    def is_changed(self, target: object) -> bool:
        with self._lock:
            return id(target) in self._objects

    def add(self, targets: Iterable[object], change: str) -> None:
        with self._lock:
            for target in targets:
                entry = self._objects[id(target)] = self._objects.pop(id(target), (target, deque(maxlen=MAX_MARKS)))
                entry[1].append(change)
            if len(self._objects) > self._sweep_at:  # lists and dicts have no weak references
                used = [item for item in self._objects.items() if sys.getrefcount(item[1][0]) > 2]
                self._objects = dict(used[-MAX_MARKED_OBJECTS:])
                self._sweep_at = 2 * len(self._objects)


marks = Marks()


def read(target: Any, key: Any) -> Any:
    if isinstance(target, dict):
        return target.get(key, ABSENT)
    if isinstance(target, SEQUENCES):
        return target[key] if isinstance(key, int) and key < len(target) else ABSENT
    return getattr(target, key, ABSENT) if isinstance(key, str) else ABSENT


def write(target: Any, key: Any, value: object) -> None:
    """Bypasses validators and frozen classes, because the value is their result."""
    if value is not ABSENT:
        (type(target).__setitem__ if isinstance(target, dict | list) else object.__setattr__)(target, key, value)
    elif isinstance(target, dict):
        target.pop(key, None)
    else:
        with suppress(AttributeError):
            object.__delattr__(target, key)


class StartDiffersError(Exception):
    """A field of tool_state starts a replay with another value. The argument names the field."""


def describe(edit: Json, is_named: bool = False) -> str:
    path = [*edit["path"], *([edit["key"]] if "key" in edit else [])]
    root = "tool_state" if is_named else "context"
    return ".".join(map(str, [root, *path] if _contains([], path) else [path[0].rpartition(".")[2], *path[2:]]))


def is_captured(edit: Json) -> bool:
    return not _contains([], edit["path"])


def _contains(prefix: list[Any], path: list[Any]) -> bool:
    return path[: len(prefix)] == prefix if prefix or not path else not str(path[0]).startswith(CAPTURED)


def _is_cached(target: object, key: Any) -> bool:
    return isinstance(key, str) and isinstance(getattr(type(target), key, None), functools.cached_property)


def _is_reloaded(edit: Json, target: Any, values: list[Any]) -> bool:
    """Recognizes a list that the handler has loaded with the tool's items, if no saved digest tells, as in version 0.4."""
    if edit["op"] != "splice" or not isinstance(target, list) or len(target) == edit["length"]:
        return False
    present = target[edit["at"] : edit["at"] + len(values)]
    is_comparable = bool(values) and not (marks.is_changed(target) or any(losses(edit["values"])))
    return is_comparable and digest_of(present) == digest_of(values)


class Patch:
    """Applies one change. roots has objects with their paths, and edits outside them are skipped."""

    def __init__(
        self, change: Json, roots: list[tuple[list[Any], Any]], lose: Callable[[str, str], Lost], baseline: Baseline
    ) -> None:
        self._change = change
        self._is_named: bool = change.get("is_named", False)
        self._baseline = baseline
        self._roots = roots
        self._lose = lose
        self._place = ""
        self._created: dict[int, object] = {}
        self.targets: list[object] = []  # the objects that it has changed
        self.caches: list[tuple[object, object, object, object]] = []  # object, key, empty value and its replacement

    def apply(self) -> None:
        """Raises LookupError if the context has another shape. Paths refer to the state before the first edit."""
        prepared = []
        for edit in self._change["edits"]:
            self._place = describe(edit, self._is_named)
            values = [self._decode(value) for value in edit["values"]]
            is_rooted = any(_contains(path, edit["path"]) for path, _ in self._roots)
            if is_rooted and not (self._is_in_kept_field(edit) or self._is_dropped(edit)):
                prepared.append((edit, self._target(edit), values))
        prepared = [item for item in prepared if type(item[1]) is not Lost and self._is_due(*item)]
        for edit, target, values in prepared:
            try:
                self._edit(edit, target, values)
            except (AttributeError, TypeError) as error:
                raise LookupError(describe(edit, self._is_named)) from error
        self.targets = list({id(target): target for _, target, _ in prepared}.values())
        marks.add(self.targets, self._change["id"])

    def _is_due(self, edit: Json, target: Any, values: list[Any]) -> bool:
        """Returns whether the target needs the edit. Raises StartDiffersError if the handler has reloaded a named state."""
        key = self._decode(edit["key"]) if "key" in edit else ABSENT
        if marks.has(target, self._change["id"]):
            self._baseline.accept(target, key)
            return False
        has_warned = self._baseline.has_differed(target, key)
        is_same = None if type(key) is Lost else self._baseline.compare(target, key, edit.get("start"), self._is_named)
        if is_same is None:
            return self._is_named or not _is_reloaded(edit, target, values)
        if not is_same and self._is_named:
            raise StartDiffersError(describe(edit, is_named=True))
        if not (is_same or has_warned):
            log.warning(
                "a replay keeps %s and skips a tool's change to it, because it starts with another value than in the first run; "
                "load that data in a step, and pass it as tool_state",
                describe(edit),
            )
        return is_same

    def _is_in_kept_field(self, edit: Json) -> bool:
        """Returns whether the edit is to an object that a skipped edit would have added, or that the new data lacks."""
        path = edit["path"]
        if "start" in edit and id(self._resolve(path)) in self._baseline:
            return False
        for length, key in enumerate(path):
            owner = self._resolve(path[:length])
            if self._baseline.has_differed(owner, ABSENT) or self._baseline.has_differed(owner, self._decode(key)):
                return True
        return False

    def _is_dropped(self, edit: Json) -> bool:
        """Returns whether a deploy has removed the edited field. Raises LookupError if a new field may have replaced it."""
        path = [*edit["path"], *([edit["key"]] if "key" in edit else [])]
        for length, name in enumerate(path):
            saved = self._change.get("fields", {}).get(str(path[:length]), ())
            owner = self._resolve(path[:length]) if name in saved else None
            if owner is None or owner is ABSENT or type(owner) is Lost:
                continue
            fields = fields_of(owner)
            if isinstance(owner, dict) or name in fields or hasattr(type(owner), name):
                continue
            if not declared_fields(owner) and (length == len(edit["path"]) or self._change["is_parallel"]):
                return False  # a tool that runs again may have created the attribute
            if set(fields).difference(saved):
                raise LookupError(self._place)
            log.warning("a replay skips a tool's change to %s, because that field no longer exists", self._place)
            return True
        return False

    def _edit(self, edit: Json, target: Any, values: list[Any]) -> None:
        if edit["op"] == "splice":
            self._splice(edit, target, values)
        elif edit["op"] == "update":
            target.difference_update(map(self._decode, edit["remove"]))
            target.update(values)
        elif edit["op"] == "set":
            self._set(edit, target, values[0])
        else:
            write(target, self._decode(edit["key"]), ABSENT)

    def _resolve(self, path: list[Any]) -> Any:
        for prefix, value in self._roots:
            if _contains(prefix, path):
                for key in map(self._decode, path[len(prefix) :]):
                    if type(value) is not Lost:
                        value = key if type(key) is Lost else read(value, key)
                return value
        return ABSENT

    def _target(self, edit: Json) -> Any:
        target = self._resolve(edit["path"])
        if target is not ABSENT and target is not None:
            return target
        parent = self._resolve(edit["path"][:-1])  # an unfinished tool may have created the container
        empty = {"list": list, "dict": dict, "set": set}.get(edit["type"])
        if not (empty and edit["path"]) or not (target is None or isinstance(parent, dict)):
            raise LookupError(self._place)
        write(parent, self._decode(edit["path"][-1]), target := empty())
        return target

    def _set(self, edit: Json, target: Any, value: Any) -> None:
        key = self._decode(edit["key"])
        current = ABSENT if _is_cached(target, key) else read(target, key)
        if type(value) is Lost and edit["values"][0][0] == "client":  # the code that needs it connects again
            return
        if (current is None or current is ABSENT) and any(losses(edit["values"])):
            if (isinstance(key, str) and key.startswith("_")) or _is_cached(target, key):  # its class fills it on demand
                return
            self.caches.append((target, key, current, value))
        is_sum = "old" in edit and is_number(current) and is_number(value)
        if is_sum and self._change["is_parallel"]:  # it may include the part of a tool that runs again
            old = self._decode(edit["old"])
            if current != old and (self._change["is_exact"] or current != value):
                value = current + (value - old)
        write(target, key, value)

    def _splice(self, edit: Json, target: Any, values: list[Any]) -> None:
        items = list(target)
        at = edit["at"]
        if len(items) == edit["length"]:
            del items[at : at + len(edit["remove"])]
        elif edit["remove"]:
            digests = list(map(digest_of, items))
            for digest in filter(digests.__contains__, edit["remove"]):
                at = digests.index(digest)
                del items[at], digests[at]
        elif not self._change["is_exact"] and digest_of(items[at : at + len(values)]) == digest_of(values):
            return  # another branch of the handler has made this change, and has made it again
        elif at == edit["length"] and not self._change["is_parallel"]:
            at = len(items)
        items[at:at] = values
        target.clear()
        target.extend(items)

    def _decode(self, value: Any) -> Any:
        try:
            return self._decode_tagged(*value) if isinstance(value, list) else value
        except (LookupError, ValueError, TypeError, AttributeError) as error:
            return self._lose(self._place, f"{error}; deploy code that has the same classes and fields")

    def _decode_tagged(self, tag: str, first: Any, *rest: Any) -> Any:
        if tag in ("lost", "client"):
            return self._lose(self._place, first)
        if tag == "future":
            return _LostFuture(self._lose(self._place, first))
        if tag == "path":
            if (found := self._resolve(first)) is ABSENT:
                raise LookupError(f"{describe({'path': first}, self._is_named)} is missing")
            return found
        if tag == "same":
            return self._created[first]
        if tag == "text":
            return first.encode().decode("unicode_escape")
        if tag == "zoned":
            from zoneinfo import ZoneInfo  # slow to load, and rarely needed

            return datetime.fromisoformat(first).astimezone(ZoneInfo(rest[0]))
        if tag == "pattern":
            return re.compile(self._decode(first), rest[0])
        cls = _find_class(first)
        if tag == "error" and issubclass(cls, Exception):
            return create_error(cls, *map(self._decode, rest))
        if tag == "class":
            return cls
        if tag == "json" and issubclass(cls, _codec.TEXT_TYPES):
            return _codec.decode(cls, rest[0], self._place)
        if tag == "parse" and (issubclass(cls, enum.Enum | float) or is_parsed(cls)):
            return cls(self._decode(rest[0]))
        if not is_data_class(cls, frozenset([package_of(cls)])):
            raise TypeError(f"{first} is not a class of data")
        return self._create(cls, *rest)

    def _create(self, cls: Any, number: int, content: Json) -> Any:
        members = content["values"]
        option = content.get("option")
        base: Any = next(base for base in (*SEQUENCES, *SETS, object) if issubclass(cls, base))
        if base in (tuple, frozenset):
            return base.__new__(cls, map(self._decode, members))
        value: Any = cls.__new__(cls)
        self._created[number] = value
        if base is not object:
            base.__init__(value, map(self._decode, members), *([option] if base is deque else []))
            return value
        for key, member in zip(content["keys"], members, strict=True):
            write(value, self._decode(key), self._decode(member))
        if isinstance(value, defaultdict):
            value.default_factory = self._decode(option)
        _add_defaults(value)
        return value


def _add_defaults(value: Any) -> None:
    """Sets the fields that a deploy has added."""
    for name, field in getattr(type(value), "__dataclass_fields__", {}).items():
        if not hasattr(value, name) and callable(field.default_factory):
            write(value, name, field.default_factory())
    for name, field in getattr(type(value), "model_fields", {}).items():
        if name not in vars(value) and not field.is_required():
            write(value, name, field.get_default(call_default_factory=True))


def _find_class(name: str) -> Any:
    """Also finds a class that a function defines, or that a deploy has moved to another module."""
    module, _, qualified = name.partition(":")
    found: Any = sys.modules.get(module)
    for part in qualified.split("."):
        found = getattr(found, "__dict__", {}).get(part)
    if isinstance(found, type):
        return found
    by_module: dict[str, type] = {}
    pending: list[type] = [object]
    for cls in pending:
        pending += (child for child in type.__subclasses__(cls) if child.__base__ is cls)
        if cls.__qualname__ == qualified:
            by_module[cls.__module__] = cls
    if module not in by_module and len(by_module) != 1:
        raise LookupError(f"the class {name} is not imported")
    return by_module.get(module) or by_module.popitem()[1]
