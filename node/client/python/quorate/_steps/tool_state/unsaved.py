"""Warns if a tool changes a global or a library's object, which a replay does not restore."""

import functools
import hashlib
import pickle
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from ..._core.config import log
from ..._introspection.objects import is_resource, members_of

MAX_WATCHED = 16  # objects of one tool call
MAX_STAMP_BYTES = 1 << 18  # of one object
SHARED = "all tasks of the process share it; if it is the task's own state, create it in the handler"
PRIVATE = "a client's private attributes are not saved; if the handler needs one, remove its leading underscore"

Watched = tuple[str, str, Callable[[], object]]  # the name, the reason, and a function that returns the value


class _Digest:
    def __init__(self) -> None:
        self.hash = hashlib.sha256()
        self._left = MAX_STAMP_BYTES

    def write(self, data: Any) -> None:
        part = pickle.PickleBuffer(data).raw()[: self._left]
        self.hash.update(part)
        self._left -= len(part)
        if not self._left:
            raise OverflowError


def _stamp(value: Any) -> object:
    digest = _Digest()
    with suppress(Exception):  # many objects cannot be pickled
        if hasattr(type(value), "qsize"):
            return value.qsize()
        pickler = pickle.Pickler(digest, protocol=5)
        pickler.fast = True  # the memo depends on reference counts
        pickler.dump(value)
    return digest.hash.digest()


def private_data(client: object) -> list[object]:
    """Stamps each attribute alone, because one that cannot be pickled would hide the later ones."""
    members = members_of(client)
    private = [value for name, value in members.items() if str(name).startswith("_")] if isinstance(members, dict) else []
    return [_stamp(value) for value in private if not is_resource(value)]


@functools.lru_cache(maxsize=1024)
def _warn_once(tool: str, name: str, reason: str) -> None:
    log.warning("a replay cannot restore the change of the tool %s to %s: %s", tool, name, reason)


@contextmanager
def warning_of_changes(tool: str, watched: list[Watched]) -> Iterator[None]:
    stamps = [_stamp(read()) for _, _, read in watched[:MAX_WATCHED]]
    yield
    for (name, reason, read), stamp in zip(watched, stamps, strict=False):
        if _stamp(read()) != stamp:
            _warn_once(tool, name, reason)
