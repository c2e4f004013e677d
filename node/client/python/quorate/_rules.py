"""Limit. The requests that store it in the cluster are in _tasks/rules.py.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._core.options import seconds


@dataclass(frozen=True, kw_only=True)
class Limit:
    """A concurrency and rate limit for the tasks of a capability, across all workers."""

    key: str | Callable[[Any], object] | None = None
    """A field of the input, or a function of the input. `each` and `rate` apply to each of its values."""
    running: int | None = None
    """How many tasks run at once in total."""
    each: int | None = None
    """How many tasks run at once for one key."""
    rate: str | None = None
    """How many tasks start in a period, such as "10/m" or "5/30s": for one key, or in total if there is no key."""
    total_rate: str | None = None
    """How many tasks start in total. Its period must be that of `rate`."""
    unfinished: bool = False
    """A started task counts towards `running` and `each` until it finishes, also while it waits."""

    def __post_init__(self) -> None:
        for name, value in ("running", self.running), ("each", self.each):
            if value is not None and (type(value) is not int or value < 1):
                raise ValueError(f"{name} is {value!r}; it must be an integer of at least 1")
        if self.key is not None and not (callable(self.key) or (isinstance(self.key, str) and self.key)):
            raise ValueError(f"key is {self.key!r}; use the name of a field of the input, or a function of the input")
        if self.each and self.key is None:
            raise ValueError("each needs a key; for a total, use running")
        if self.rate and self.total_rate and self.key is None:
            raise ValueError("without a key, rate is the total; omit total_rate")
        if self.unfinished and not (self.running or self.each):
            raise ValueError("unfinished needs running or each")
        if not self._fields():
            raise ValueError("the limit has no effect; set running, each, rate or total_rate")

    def _fields(self) -> dict[str, Any]:
        fields: dict[str, Any] = {"running": self.running, "running_each": self.each, "unfinished": self.unfinished or None}
        for name, rate in ("starts" if self.key is None else "starts_each", self.rate), ("starts", self.total_rate):
            if rate is not None:
                fields[name], period = _parse_rate(rate)
                if fields.setdefault("per_seconds", period) != period:
                    raise ValueError(f"rate {self.rate!r} and total_rate {self.total_rate!r} must have the same period")
        return {name: value for name, value in fields.items() if value is not None}

    def _key_of(self, input: object, encoded: Any) -> str:
        if self.key is None:
            return ""
        value = self.key(input) if callable(self.key) else encoded.get(self.key) if isinstance(encoded, dict) else None
        if not isinstance(value, str | int | float) or value == "":
            source = "the limit's key" if callable(self.key) else f"the input's field {self.key!r}, which is the limit's key,"
            raise ValueError(f"{source} is {value!r:.100}; it must be non-empty text or a number")
        return value if isinstance(value, str) else json.dumps(value)


def _parse_rate(rate: str) -> tuple[int, float]:
    match = re.fullmatch(r"([1-9][0-9]*)/([0-9.]*)(ms|s|m|h|d)", rate) if isinstance(rate, str) else None
    if not match or not (period := seconds(f"{match[2] or 1}{match[3]}")):
        raise ValueError(f"{rate!r} is not a rate; use text such as '10/m', '100/h' or '5/30s'")
    return int(match[1]), period
