"""The test runner's copy of the cluster's decision after a failed attempt. Its delays have no jitter."""

import itertools
import re

from .._steps.history import Json
from .._steps.tries import MAX_DOUBLINGS
from .record import Record

RETRIES = 3
UNDO_RETRIES = 20
VERIFIER_RETRIES = 10
OUTAGE_RETRIES = 35  # 30 minutes
MAX_BACKOFF_SECONDS = 60


def _backoff(initial: float, failures: int) -> float:
    return float(max(initial, min(initial * 2 ** min(failures, MAX_DOUBLINGS), MAX_BACKOFF_SECONDS)))


def count_failure(task: Record, is_outage: bool, loses_work: bool) -> float | None:
    """Returns the delay before the next attempt, or None if the task has no retry left."""
    policy = task.spec["retry_policy"]
    retries = UNDO_RETRIES if task.is_undo else VERIFIER_RETRIES if task.verifies else RETRIES
    kinds = _repeated_kinds(task)
    task.resumes_child |= "child" in kinds
    if is_outage and not policy:
        task.outages += 1
        task.has_outage_in_step = bool(kinds) and "child" not in kinds
        limit, passes_on = _outage_limit(task, loses_work)
        task.outlasts_outage = limit > RETRIES
        task.is_resumable = passes_on and task.outages > limit
        return _backoff(1, task.outages - 1) if task.outages <= limit else None
    task.failures += 1
    if task.failures > policy.get("max_retries", retries):
        return None
    return _backoff(policy.get("initial_delay_seconds", 1), task.failures - 1)


def _repeated_kinds(task: Record) -> set[str]:
    """Returns the kinds of the uncaught failures that the next attempt runs again, and of those inside them."""
    prefixes = tuple(f"{name}/" for name in task.uncaught)
    return {step["kind"] for name, step in task.steps.items() if step.get("retryable") and f"{name}/".startswith(prefixes)}


def is_resumed_call(child: Record, name: str, spec: Json) -> bool:
    """Returns whether a call resumes a child after an outage, whatever its input is."""
    is_positional = re.search(r"[/~]\d+(/|$)", name)
    is_same = child.step == name and all(
        child.spec.get(part) == spec.get(part) for part in ("action", "target", "idempotency_key")
    )
    return child.is_resumable and is_same and not (child.is_effect or is_positional)


def _outage_limit(task: Record, loses_work: bool) -> tuple[int, bool]:
    """Returns the task's retries in an outage, and whether its parent can then resume it.

    An awaited child gives up early, because its parent may have a fallback, unless it has undo steps or holds a lock.
    """
    if not task.parent or task.detached or task.is_undo or task.verifies:
        return OUTAGE_RETRIES, False
    totals = itertools.accumulate((_backoff(1, failures) for failures in itertools.count()), initial=0)
    waits = next(count for count, total in enumerate(totals) if total >= task.outage_wait)
    if loses_work:
        return max(_inherited_retries(task.parent), waits), False
    if task.is_resumed:
        return 0, True
    return waits if "child" in _repeated_kinds(task) else max(RETRIES, waits), True


def _inherited_retries(parent: Record) -> int:
    if policy := parent.spec["retry_policy"]:
        return max(int(policy.get("max_retries", RETRIES)), RETRIES)
    return _inherited_retries(parent.parent) if parent.parent else OUTAGE_RETRIES


def note_progress(task: Record) -> None:
    """A new step resets the counts of a task, and of the ancestors that have resumed it."""
    if task.is_resumed and task.parent:
        note_progress(task.parent)
    task.failures = task.outages = 0
    task.is_resumed = task.outlasts_outage = False
    task.has_outage_in_step = task.resumes_child = False
