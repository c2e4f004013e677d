"""Remembers the values with which the fields of tools' data start, so that a replay notices data that was loaded again.

An edit has the member start, which is [MOMENT, DIGEST]: the digest of the field that it changes, and the moment at which
the attempt noted that value. A replay compares digests only if it has noted the field at the same moment. It may not have,
because it skips finished steps, and because concurrent runs may start in another order.
"""

import hashlib
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from ..._introspection.objects import SCALARS, package_of
from .. import identity as _identity
from .snapshot import ABSENT, FIELDS_SET, MAX_DEPTH, Snapshot, declared_fields

DIGEST_CHARS = 12


@dataclass
class _Noted:
    """One object. Its dicts are by key, and ABSENT stands for the whole of a list or a set."""

    value: object  # keeps the object's id unique
    members: Any
    moment: str
    digests: dict[Any, str] = field(default_factory=dict)
    verdicts: dict[Any, bool] = field(default_factory=dict)  # whether the field starts as it did in the first run


class Baseline:
    """Serves all runs of an attempt, because their data may overlap."""

    def __init__(self) -> None:
        self._noted: dict[int, _Noted] = {}
        self.changes = 0  # that tools have made, or that a replay has restored
        self.direct_runs = 0  # that the handler itself has started, outside any step
        self.is_repeatable = True  # a replay has the same data at the start of each direct run

    def __contains__(self, object_id: object) -> bool:
        return object_id in self._noted

    def note(self, snapshot: Snapshot, place: str, renew: bool = False) -> None:
        """Notes the snapshot's objects. Without renew, an object keeps the values that it was first seen with."""
        moment = f"{place}@{self.changes}"
        for object_id, (value, members) in snapshot.objects.items():
            if renew or object_id not in self._noted:
                self._noted[object_id] = _Noted(value, members, moment)

    def start_of(self, target: object, key: Any, is_named: bool) -> list[str] | None:
        """Returns the member start of an edit. Unless the program has named its state, only the length of a list counts."""
        noted = self._noted.get(id(target))
        if not noted:
            return None
        value = target if key is ABSENT else noted.members.get(key)
        if isinstance(value, list | deque) and id(value) in self._noted and not is_named:
            return [noted.moment, f"length {len(self._noted[id(value)].members)}"]
        if key not in noted.digests:
            seen = {} if key is ABSENT else {id(target): "owner"}  # a back reference must not include the other fields
            noted.digests[key] = _hash(self._describe(value, seen, 0))
        return [noted.moment, noted.digests[key]]

    def compare(self, target: object, key: Any, start: list[str] | None, is_named: bool) -> bool | None:
        """Returns whether the field starts as it did when the edit was saved, or None if that is unknown."""
        noted = self._noted.get(id(target))
        if not (noted and start and start[0] == noted.moment):
            return None
        if not noted.verdicts.get(key):
            noted.verdicts[key] = start == self.start_of(target, key, is_named)
        return noted.verdicts[key]

    def accept(self, target: object, key: Any) -> None:
        """An object that outlives its handler starts a replay with the changes of the earlier attempts."""
        if noted := self._noted.get(id(target)):
            noted.verdicts[key] = True

    def has_differed(self, target: object, key: Any) -> bool:
        noted = self._noted.get(id(target))
        return noted is not None and noted.verdicts.get(key) is False

    def _describe(self, value: object, seen: dict[int, str], depth: int) -> str:
        """Returns a text for the noted value that is the same in every process."""
        if type(value) in SCALARS:
            return repr(value)
        if id(value) not in self._noted:
            return "" if package_of(type(value)) == "quorate" else _identity.of_value(value, defaults=False)
        if id(value) not in seen and depth < MAX_DEPTH:
            seen[id(value)] = "cycle"
            seen[id(value)] = _hash(self._describe_members(self._noted[id(value)], seen, depth + 1))
        return seen.get(id(value), "")

    def _describe_members(self, noted: _Noted, seen: dict[int, str], depth: int) -> str:
        members = noted.members
        if isinstance(members, set):
            return repr(sorted(self._describe(item, {}, depth) for item in members))
        if isinstance(members, list):
            return repr([self._describe(item, seen, depth) for item in members])
        declared = declared_fields(noted.value)
        named = {
            self._describe(key, {}, depth): member
            for key, member in members.items()
            if not (key in declared and self._is_default(declared[key], member))
        }
        named.pop(repr(FIELDS_SET), None)
        return repr([(key, self._describe(named[key], seen, depth)) for key in sorted(named)])

    def _is_default(self, declared: Any, value: object) -> bool:
        """A field that has its default does not count, because a deploy may have added it."""
        if noted := self._noted.get(id(value)):
            return not noted.members
        return value is declared.default or (
            type(value) in SCALARS and type(declared.default) in SCALARS and value == declared.default
        )


def _hash(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:DIGEST_CHARS]
