"""Task options, and their translation into the fields of a submission."""

import math
import re
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any, Literal, TypeAlias, TypedDict

if TYPE_CHECKING:
    from .._tasks.task import Task

Duration: TypeAlias = float | str | timedelta
"""Seconds, a timedelta, or text such as "500ms", "1h30m" or "7d"."""

MAX_CUSTOMER_BYTES = 128

_UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400}
_TERM = r"(\d+(?:\.\d+)?)(ms|s|m|h|d)"


def seconds(duration: Duration) -> float:
    value = duration.total_seconds() if isinstance(duration, timedelta) else duration
    if isinstance(value, str) and re.fullmatch(f"(?:{_TERM})+", value):
        return sum(float(number) * _UNITS[unit] for number, unit in re.findall(_TERM, value))
    if not isinstance(value, int | float) or not 0 <= value < math.inf:
        raise ValueError(f"{duration!r} is not a duration: use seconds, a timedelta or text such as '30s' or '7d'")
    return value


def checked_customer(customer: object) -> str:
    with suppress(UnicodeError):  # the cluster would replace a lone surrogate, and so merge two customers
        if isinstance(customer, str) and 0 < len(customer.encode()) <= MAX_CUSTOMER_BYTES:
            return customer
    raise ValueError(f"customer is {customer!r:.200}; use 1 to {MAX_CUSTOMER_BYTES} bytes of text, or omit it")


def options_for(item: object, options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns the options of one item of a batch or a map, whose key and customer may be functions of the item."""
    return {name: value(item) if name in ("key", "customer") and callable(value) else value for name, value in options.items()}


class TaskOptions(TypedDict, total=False):
    """Defaults for the tasks of a capability. Those of a handler apply to every submitter."""

    retries: int
    retry_delay: Duration
    lease: Duration
    attempt_timeout: Duration
    deadline: Duration
    priority: Literal["low", "normal", "high", "critical"]
    data_class: str
    compliance: Mapping[str, object]


class _Placement(TaskOptions, total=False):
    delay: Duration
    after: Sequence[str]
    session: str
    affinity: str
    description: str
    traceparent: str


class SubmitOptions(_Placement, total=False):
    """Options of one submission. The task is listed and charged under its customer, which is by default its creator's."""

    key: str
    parent: str
    customer: str | None


class SubmitManyOptions(_Placement, total=False):
    """Options that all tasks of a batch share. key is a function of the input, and customer may be one."""

    key: Callable[[Any], str]
    parent: str
    customer: str | Callable[[Any], str] | None


class CallOptions(_Placement, total=False):
    """Options of a child task. A detached child continues when its parent ends.

    outage_wait is how long a child without retry options retries an outage before it fails.
    undo is the task that undoes the child, and gets the same input and customer. Unlike with t.undo, it is saved with the call.
    """

    key: str
    customer: str | None
    detached: bool
    outage_wait: Duration
    undo: "Task[Any, Any]"


class MapOptions(_Placement, total=False):
    """With a task, the options of its children; key is a function of the item. With a function, StepOptions and concurrency."""

    key: Callable[[Any], str]
    customer: str | Callable[[Any], str] | None
    detached: bool
    outage_wait: Duration
    concurrency: int
    timeout: Duration
    identity: Callable[[Any], object] | None


class StepOptions(TypedDict, total=False):
    """How often a step's function is tried beyond the first time (default 2), and the first backoff (default 0.2 s).

    Without retries, an uncaught error also uses the task's attempts. timeout limits one try.
    outage_wait is how long the step keeps trying in an outage. A step with retries does not inherit the task's.
    A replay recognizes a call by its arguments. identity replaces them, and None matches by position alone.
    In a map, it is a function of the item.
    """

    identity: object
    outage_wait: Duration
    retries: int
    retry_delay: Duration
    timeout: Duration


def check_options(options: Mapping[str, object], allowed: type) -> None:
    for name in options:
        if name not in allowed.__annotations__:
            raise TypeError(f"unknown option {name!r}; use one of {', '.join(sorted(allowed.__annotations__))}")


def _from_now(duration: Duration) -> str:
    return (datetime.now(UTC) + timedelta(seconds=seconds(duration))).isoformat()


_FIELDS: dict[str, tuple[str, Callable[[Any], object] | None]] = {
    "retries": ("max_retries", None),
    "retry_delay": ("initial_delay_seconds", seconds),
    "lease": ("lease_seconds", seconds),
    "attempt_timeout": ("attempt_timeout_seconds", seconds),
    "deadline": ("deadline", _from_now),
    "priority": ("priority", None),
    "compliance": ("compliance", dict),
    "data_class": ("data_class", None),
    "key": ("idempotency_key", None),
    "delay": ("not_before", _from_now),
    "after": ("after", None),
    "parent": ("parent_task_id", None),
    "session": ("session_id", None),
    "customer": ("customer", lambda customer: None if customer is None else checked_customer(customer)),
    "affinity": ("affinity", None),
    "description": ("description", None),
    "traceparent": ("traceparent", None),
}


def spec_fields(options: Mapping[str, object], allowed: type[TaskOptions]) -> dict[str, Any]:
    """Translates options into API fields. The cluster validates the values."""
    spec: dict[str, Any] = {}
    check_options(options, allowed)
    for name, value in options.items():
        if name == "key" and not value:
            raise ValueError(f"key is {value!r}, which would not prevent a duplicate; pass a non-empty key or omit it")
        field, convert = _FIELDS[name]
        parent = spec.setdefault("retry_policy", {}) if name in ("retries", "retry_delay") else spec
        parent[field] = convert(value) if convert else value
    if data_class := spec.pop("data_class", None):
        spec.setdefault("compliance", {})["data_classification"] = data_class
    return spec
