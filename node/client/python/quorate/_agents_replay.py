"""Restores the changes that finished tools have made to an agent run's context. _agents_journal records them.

The record of a tool is the step TOOL/!context, which is saved before the tool's outcome and counts only with it:

    changes    the tool's changes, each with an ID
    order      the IDs of all changes that the context received while the tool ran
    later      the IDs of saved changes that the replay had not reached by then
    captured   the first part of the path of each variable that the tool has captured
    variables  for each step around the run, the variables of its function that are part of the context, with their paths

A large record has only its size and the names of its parts, which are the steps TOOL/!part/HASH.
"""

import base64
import functools
import inspect
import json
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Any

from ._agents_patch import Lost, Patch
from ._config import log
from ._history import History, Json
from ._store import StepStore

RECORD = "/!context"
MAX_MEMBERS = 64  # of a variable that is searched for the context


def record_names(history: History, tool: str) -> list[str]:
    """A try that is interrupted after its record leaves that behind, so only the last one counts."""
    names = [name for name in history.below.get(tool, ()) if name.startswith(tool + RECORD)]
    return sorted(names, key=lambda name: history.known[name]["seq"])


def read_record(history: History, name: str) -> Json:
    record: Json = history.known[name]["value"]
    if "parts" in record:
        record = json.loads(b"".join(base64.b64decode(history.known[part]["value"]) for part in record["parts"]))
    return record


class Replay:
    """Applies each saved change once, in the original order even if the tools finished in another."""

    def __init__(self, store: StepStore, changed: Callable[[list[object]], object] = lambda targets: None) -> None:
        self._changed = changed
        self._store = store
        self._roots: dict[str, list[tuple[list[Any], Any]]] = {}
        self._orders: dict[str, list[list[str]]] = {}  # by ID: the orders that have it
        self.changes: dict[str, Json] = {}
        self.unapplied: dict[str, Json] = {}
        self.order: list[str] = []
        self.caches: list[tuple[object, object, object, object]] = []  # see Patch

    def load(self, record: Json, roots: list[tuple[list[Any], Any]]) -> None:
        for change in record["changes"]:
            if change["id"] not in self.changes:
                self.changes[change["id"]] = self.unapplied[change["id"]] = change
                self._roots[change["id"]] = roots
        for change_id in record["order"]:
            self._orders.setdefault(change_id, []).append(record["order"])
        for change_id in record["later"]:
            self._orders.setdefault(change_id, []).append([*record["order"], change_id])

    def apply(self, ids: Iterable[str]) -> None:
        for change_id in list(ids):
            if change := self.unapplied.pop(change_id, None):
                for order in self._orders.get(change_id, ()):
                    self.apply(order[: order.index(change_id)])
                self.patch(change, self._roots[change_id])
                self.order.append(change_id)

    def patch(self, change: Json, roots: list[tuple[list[Any], Any]]) -> None:
        patch = Patch(change, roots, self._lose)
        try:
            patch.apply()
        except LookupError as error:
            raise self._store.differs(
                f"step_differs: a finished tool has changed {error}, which the run's context no longer has; "
                "keep that field until the task ends, or use a new target"
            ) from None
        self.caches += patch.caches
        self._changed(patch.targets)

    def _lose(self, place: str, reason: str) -> Lost:
        message = f"a replay cannot restore a tool's change to {place}: {reason}"
        return Lost(functools.partial(self._store.fatal, message))


def variables_of(function: Any, args: tuple[Any, ...]) -> dict[str, Any]:
    """Returns the arguments and captured variables of a step's function, and their direct members."""
    variables: dict[str, Any] = {}
    while isinstance(function, functools.partial):
        args = (*function.args, *args)
        variables |= function.keywords
        function = function.func
    if inspect.ismethod(function):
        variables["self"] = function.__self__
    elif frame := getattr(function, "ag_frame", None):  # an async generator that was passed to t.stream
        code = frame.f_code
        names = (*code.co_varnames[: code.co_argcount], *code.co_freevars)
        variables |= {name: value for name, value in frame.f_locals.items() if name in names}
    elif inspect.isfunction(function):
        args = (*args, *(function.__defaults__ or ()))
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with suppress(ValueError):  # it has no value yet
                variables[name] = cell.cell_contents
    variables |= {str(position): value for position, value in enumerate(args)}
    for name, value in list(variables.items()):
        members = value if isinstance(value, dict) else getattr(value, "__dict__", {})
        if len(members) <= MAX_MEMBERS:
            variables |= {f"{name}.{key}": member for key, member in members.items()}
    return variables


def restore_inside(store: StepStore, calls: Iterable[tuple[str, Any, tuple[Any, ...]]]) -> None:
    """Restores the contexts of the runs inside finished steps. A call is a step's name, function and arguments."""
    history = store.history
    found = []
    with store.lock:
        for step, function, args in calls:
            inner = history.below.get(step, ()) if step in history.known else ()
            tools = {name.rpartition(RECORD)[0] for name in inner} & history.known.keys()
            found += [(history.known[record_names(history, tool)[-1]], step, variables_of(function, args)) for tool in tools]
    replay = Replay(store)
    for record, step, variables in sorted(found, key=lambda item: item[0]["seq"]):
        value = read_record(history, record["name"])
        paths = value["variables"].get(step, {})
        if missing := paths.keys() - variables.keys():
            log.warning("step %r no longer has the variable %r, so it lacks the changes of finished tools", step, min(missing))
        if roots := [(path, variables[name]) for name, path in paths.items() if name in variables]:
            replay.load(value, roots)
    replay.apply(replay.unapplied)
