"""Explains that a step's value has lost its class, which happens if neither an annotation nor returns= names it.

The value itself stays a plain dict. A subclass with a better AttributeError would break `type(value) is dict` and
serializers such as yaml.safe_dump.
"""

import dataclasses
import enum
import functools
import itertools
from collections.abc import Mapping
from typing import Any

from .._core.config import log
from .history import Json

MAX_DEPTH = 4  # of the containers that are searched for an object
MAX_ITEMS = 8  # of each container
_REMEDY = "pass returns=CLASS, or annotate the result of the step's function"


def warn_about_lost_class(step: str, value: object) -> None:
    if kind := _first_class(value, MAX_DEPTH):
        _warn(step, kind.__name__)


@functools.lru_cache(maxsize=1024)  # once in a process
def _warn(step: str, kind: str) -> None:
    log.warning("the %s in the value of step %r becomes plain JSON; to keep its class, %s", kind, step, _REMEDY)


def _first_class(value: object, depth: int) -> type | None:
    if value is None or type(value) in (str, int, float, bool):
        return None
    kind = type(value)
    if dataclasses.is_dataclass(kind) or issubclass(kind, enum.Enum) or hasattr(kind, "model_dump") or hasattr(kind, "_fields"):
        return kind
    if not depth or not isinstance(value, dict | list | tuple):
        return None
    items = itertools.islice(value.values() if isinstance(value, dict) else value, MAX_ITEMS)
    return next(filter(None, (_first_class(item, depth - 1) for item in items)), None)


def explain_missing_attribute(error: BaseException, known: Mapping[str, Json]) -> None:
    """Adds the remedy to an AttributeError of a dict that a step has returned."""
    if not isinstance(error, AttributeError) or type(error.obj) is not dict or _REMEDY in str(error):
        return
    for name, step in reversed(list(known.items())):
        if step["kind"] == "value" and _contains(step.get("value"), error.obj):
            error.args = (f"{error}; the value of step {name!r} is plain JSON, so {_REMEDY}",)
            return


def _contains(value: Any, part: dict[Any, Any]) -> bool:
    pending = [value]
    while pending:
        value = pending.pop()
        if isinstance(value, dict) and value.keys() == part.keys():  # an inner step's value is a copy
            return True
        if isinstance(value, dict | list):
            pending += value.values() if isinstance(value, dict) else value
    return False
