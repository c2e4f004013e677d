"""Saves LangGraph's values, which need not be JSON and may be larger than a step."""

import base64
import hashlib
import zlib
from typing import Any

from langgraph import types

from ..._steps.steps import Steps

PART_CHARS = 512 << 10  # a step holds at most 1 MiB
DIGEST_CHARS = 16
PRIVATE_PART = "part/"  # a stream ticket reads neither these nor the steps !part:HASH of earlier versions
PUBLIC_PART = "rest:"
PART_SUFFIX_BYTES = len(f"/!{PRIVATE_PART}") + DIGEST_CHARS  # that a part adds to the name of its step
_RECORDS = ("StateSnapshot", "PregelTask", "GraphOutput")  # of langgraph.types
_TYPE = "__quorate_type__"


class Records:
    """Values that are saved inside the running step. Unlike a new step, one is saved even while the worker drains."""

    def __init__(self, steps: Steps, serde: Any) -> None:
        self._operations = steps.operations
        self._store = steps._store
        self._serde = serde

    async def keep(self, name: str, value: object) -> str:
        """Returns the record's full name. Its first value stays."""
        return await self._save(name, await self.dump(value))

    def read(self, name: str) -> Any:
        return self.load(self._store.known[name]["value"])

    def names(self, prefix: str) -> list[str]:
        prefix = self._full_name(prefix)
        with self._store.lock:
            return sorted(name for name in self._store.known if name.startswith(prefix))

    async def dump(self, value: object) -> list[str]:
        return await self.split(*self.encode(value), PUBLIC_PART)

    def encode(self, value: object) -> tuple[str, str]:
        """Returns the serializer's format and the text."""
        kind, data = self._serde.dumps_typed(_pack(value))
        return kind, base64.b64encode(zlib.compress(data)).decode()

    async def split(self, kind: str, text: str, prefix: str) -> list[str]:
        """Saves all parts of the text but the first, and returns the argument for load."""
        first, *rest = (text[at : at + PART_CHARS] for at in range(0, len(text), PART_CHARS))
        return [kind, first, *[await self._save(prefix + digest(part), part) for part in rest]]

    def load(self, saved: list[str]) -> Any:
        kind, first, *rest = saved
        text = first + "".join(self._store.known[name]["value"] for name in rest)
        return _unpack(self._serde.loads_typed((kind, zlib.decompress(base64.b64decode(text)))))

    def _full_name(self, name: str) -> str:
        frame = self._operations.parent()
        assert frame
        return f"{frame.name}/!{name}"

    async def _save(self, name: str, value: object) -> str:
        name = self._full_name(name)
        if name not in self._store.known:
            await self._operations.save({"name": name, "value": value})
        return name


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_CHARS]


def _pack(value: Any) -> Any:
    """Tags tuples and LangGraph's result types, which its serializer does not restore."""
    kind = type(value)
    if kind.__module__ == types.__name__ and kind.__name__ in _RECORDS:
        return {_TYPE: kind.__name__, "items": [_pack(getattr(value, name)) for name in kind.__match_args__]}
    if kind is tuple:
        return {_TYPE: "tuple", "items": _pack(list(value))}
    if kind is dict:
        return {key: _pack(item) for key, item in value.items()}
    return [_pack(item) for item in value] if kind is list else value


def _unpack(value: Any) -> Any:
    if type(value) is not dict:
        return [_unpack(item) for item in value] if type(value) is list else value
    if _TYPE not in value:
        return {key: _unpack(item) for key, item in value.items()}
    items = _unpack(value["items"])
    return getattr(types, value[_TYPE])(*items) if value[_TYPE] in _RECORDS else tuple(items)
