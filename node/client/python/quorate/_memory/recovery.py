"""The test runner's copy of the cluster's rules for the steps that run again, the undo tasks, and changed calls."""

import math
import re
from collections import defaultdict
from typing import Any

from .._steps.history import BACKOFF, UNDO, Json
from .record import Record

RELEASED = "its parent no longer needs it"


def _call_of(step: str) -> str:
    """Returns the name of a step, or of its map."""
    return re.sub(r"/\d+$", "", step)


def _family_of(name: str) -> str:
    return re.sub(r"~\d+$", "", name)


def undone_name(undo: Json) -> str:
    return _family_of(undo["name"]).removesuffix(UNDO)


def steps_of(task: Record, call: str) -> list[Json]:
    return [step for name, step in task.steps.items() if name == call or name.startswith(f"{call}/")]


def _is_work(step: Json) -> bool:
    is_passive = step.get("unread") or step.get("publish") or step.get("error_code") == "withdrawn"
    return not is_passive and step["kind"] != "undo" and BACKOFF not in step["name"]


class Rewind:
    """The steps that the next attempt, or a requested retry, runs again."""

    def __init__(self, task: Record, is_requested: bool, start: float = math.inf) -> None:
        self._task = task
        self._is_requested = is_requested
        self._inner: dict[str, list[Json]] = defaultdict(list)  # by the finished step around them
        for name, step in task.steps.items():
            outer = name.rpartition("/")[0]
            while outer and outer not in task.steps:
                outer = outer.rpartition("/")[0]
            self._inner[outer].append(step)
        self.later: list[str] = []  # the work that began after a failure
        self.dropped: set[str] = set()
        self._sweep("", start)

    def _sweep(self, function: str, start: float) -> None:
        steps = self._inner[function]
        work = [step for step in steps if _is_work(step)]
        if not self._task.uncaught:  # the handler's own error may stand for several failures
            work = [step for step in work if step["state"] != "failed" or step["kind"] == "child"]
        progress = max((step["began"] for step in work), default=-1)
        failures = [step for step in steps if self._repeats(step, function, progress)]
        cut = min((step["changed"] for step in failures), default=math.inf)
        after = {step["name"] for step in steps if step["began"] > cut}.difference(self._task.uncaught)
        self.later += [step["name"] for step in work if step["name"] in after and not step.get("undone")]
        for step in steps:
            if step["name"] in after or step["changed"] >= start or step["name"].startswith(function + BACKOFF):
                self.dropped.update(inner["name"] for inner in steps_of(self._task, step["name"]))
        for step in failures:
            self.dropped.add(step["name"])
            self._sweep(step["name"], start)

    def _repeats(self, step: Json, function: str, progress: int) -> bool:
        if step["state"] != "failed" or not _is_work(step) or not (self._is_requested or step.get("retryable")):
            return False
        if _call_of(step["name"]) in map(_call_of, self._task.uncaught) or (function and repr(step["name"]) in self._task.error):
            return True
        if self._task.was_interrupted:  # the handler may have been handling its last failure
            return step.get("error") == RELEASED
        return bool(function or self._is_requested) and step["changed"] > progress

    def apply(self) -> None:
        task = self._task
        for name, step in list(task.steps.items()):
            if name not in self.dropped or (step["kind"] == "undo" and not step.get("undone")):
                continue
            if (step["kind"], step["state"]) == ("signal", "done"):
                step["unread"] = True
                continue
            if "task_id" in step:
                task.rewound.append(step["task_id"])
            del task.steps[name]
            task.due.pop(name, None)
        task.uncaught = []


def bind_undos(task: Record) -> list[tuple[Json, str]]:
    """Returns the undo steps and children from the oldest on, each with the call that it undoes, or ""."""
    steps = sorted([*task.steps.values(), *task.replaced_undos], key=lambda step: step["began"])
    targets = [""] * len(steps)
    free: dict[str, list[str]] = defaultdict(list)
    waiting: dict[str, list[int]] = defaultdict(list)
    seen: set[str] = set()
    for i, step in enumerate(steps):
        call = _call_of(step["name"])
        if step["kind"] == "undo" and free[undone_name(step)]:
            targets[i] = free[undone_name(step)].pop()
        elif step["kind"] == "undo":
            waiting[undone_name(step)].append(i)
        elif call not in seen and waiting[_family_of(call)]:
            targets[waiting[_family_of(call)].pop(0)] = call
        elif call not in seen and step["state"] != "failed":
            free[_family_of(call)].append(call)
        seen.add(call)
    for i in [i for name, indexes in waiting.items() if name not in seen for i in indexes if i > 0]:
        previous = _call_of(steps[i - 1]["name"])  # an undo that names no call belongs to the one before it
        is_sibling = previous.rpartition("/")[0] == steps[i]["name"].rpartition("/")[0]
        went_on = i + 1 < len(steps) and steps[i + 1]["kind"] != "undo"
        if is_sibling and went_on and previous in free[_family_of(previous)]:
            targets[i] = previous
    return [(step, target) for step, target in zip(steps, targets, strict=True) if step["kind"] in ("undo", "child")]


def is_same_call(name: str, saved: Json, asked: Json, other_code: bool) -> bool:
    """Compares the specs of a saved and a requested child."""
    if (saved["action"], saved["target"]) != (asked["action"], asked["target"]):
        return False
    old, new = (re.sub(r"~\d+", "", spec.get("idempotency_key", "")) for spec in (saved, asked))
    if old and new:
        return old == new
    if other_code and _call_of(name) == name and "guarantee" not in saved:
        return True
    return old == new and (_extends(saved.get("input"), asked.get("input")) or _extends(asked.get("input"), saved.get("input")))


def _extends(more: Any, less: Any) -> bool:
    if isinstance(more, dict) and isinstance(less, dict):
        return all(name in more and _extends(more[name], value) for name, value in less.items())
    if isinstance(more, list) and isinstance(less, list):
        return len(more) == len(less) and all(map(_extends, more, less))
    return bool(more == less)
