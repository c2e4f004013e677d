"""Restores the changes that finished tools have made to an agent run's context. journal.py records them.

The record of a tool is the step TOOL/!context, which is saved before the tool's outcome and counts only with it:

    changes    the tool's changes, each with an ID
    order      the IDs of all changes that the context received while the tool ran
    later      the IDs of saved changes that the replay had not reached by then
    captured   the first part of the path of each variable that the tool has captured
    variables  for each step around the run, the variables of its function that are part of the context, with their paths
    packages   the application's packages, whose plain classes are data
    tool_state only with that option: the step around the run (scope), and whether the state is the run's context (is_context)

With tool_state, the paths start at that object instead of the context, and the variables are only a step's arguments.
A large record has only its size and the names of its parts, which are the steps TOOL/!part/HASH.
"""

import base64
import functools
import inspect
import json
import re
from collections.abc import Callable, Container, Iterable
from typing import Any

from ..._core.config import log
from ..._introspection.closures import reachable_values
from .. import identity as _identity
from ..history import History, Json, _paths
from ..store import StepStore
from .patch import Lost, Patch, StartDiffersError
from .snapshot import Snapshot, losses

RECORD = "/!context"
MAX_MEMBERS = 64  # of a variable that is searched for the context
OPTION_REMOVED = (
    "step_differs: step {!r} has saved changes to tool_state, but the run no longer names that object; "
    "pass tool_state as before until the task ends, or use a new target"
)
# Version 0.4 would apply the changes of any record to the run's context. It stops with step_differs at this change.
OLD_SDK_GUARD: Json = {
    "id": "!tool_state",
    "edits": [{"op": "set", "path": ["tool_state (a newer SDK saved it)"], "key": "", "type": "", "values": [None]}],
    "owners": [],
    "beside": [],
}


def record_names(history: History, tool: str) -> list[str]:
    """A try that is interrupted after its record leaves that behind, so only the last one counts."""
    names = [name for name in history.below.get(tool, ()) if name.startswith(tool + RECORD)]
    return sorted(names, key=lambda name: history.known[name]["seq"])


def read_record(history: History, name: str) -> Json:
    record: Json = history.known[name]["value"]
    if "parts" in record:
        record = json.loads(b"".join(base64.b64decode(history.known[part]["value"]) for part in record["parts"]))
    return record | {"changes": [change for change in record["changes"] if change["id"] != OLD_SDK_GUARD["id"]]}


def _finished_records(history: History, step: str) -> list[Json]:
    """Returns the steps that are the records of the finished tools at or below a step, in the order of their saving."""
    tools = {name.rpartition(RECORD)[0] for name in history.below.get(step, ())} & history.known.keys()
    return sorted((history.known[record_names(history, tool)[-1]] for tool in tools), key=lambda record: record["seq"])


def named_records(store: StepStore, step: str) -> list[Json]:
    """Returns the records at or below a step whose tool_state was named outside it. A tool's own run may name another."""
    with store.lock:
        records = [read_record(store.history, record["name"]) for record in _finished_records(store.history, step)]
    return [record for record in records if "tool_state" in record and not _is_within(record["tool_state"]["scope"], step)]


def _is_within(name: str, step: str) -> bool:
    return f"{name}/".startswith(f"{step}/")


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
        baseline = self._store.baseline
        patch = Patch(change, roots, self._lose, baseline)
        try:
            patch.apply()
        except StartDiffersError as error:
            raise self._store.differs(
                f"step_differs: a finished tool has changed {error}, which starts this replay with another value "
                f"than in the first run; load that data in a step, and {_remedy(change['owners'][0])}"
            ) from None
        except LookupError as error:
            owner = "tool_state" if change.get("is_named") else "the run's context"
            raise self._store.differs(
                f"step_differs: a finished tool has changed {error}, which {owner} no longer has; "
                "keep that field until the task ends, or use a new target"
            ) from None
        baseline.changes += 1
        baseline.is_repeatable &= not any(any(losses(edit["values"])) for edit in change["edits"])
        self.caches += patch.caches
        self._changed(patch.targets)

    def _lose(self, place: str, reason: str) -> Lost:
        message = f"a replay cannot restore a tool's change to {place}: {reason}"
        return Lost(functools.partial(self._store.fatal, message))


def is_in_graph(step: str) -> bool:
    return bool(re.search(r"(^|/)graph\.(invoke|stream):", step))


def _remedy(tool: str) -> str:
    if is_in_graph(tool):
        return "submit a new task, because a retry does not rewind a graph's thread"
    return f"retry the task with --from-step {tool!r}"


def variables_of(function: Any, args: tuple[Any, ...], is_named: bool) -> dict[str, Any]:
    """Returns the arguments of a step's function and their direct members. Without tool_state, captured variables count too."""
    variables: dict[str, Any] = {}
    while isinstance(function, functools.partial):
        args = (*function.args, *args)
        variables |= function.keywords
        function = function.func
    if inspect.ismethod(function):
        variables["self"] = function.__self__
    elif not is_named:
        captured, defaults = reachable_values(function)
        variables |= captured
        args = (*args, *defaults)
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
    steps = set()
    with store.lock:
        for step, function, args in calls:
            if step in history.known:
                steps.add(step)
                found += [(record, step, function, args) for record in _finished_records(history, step)]
    replay = Replay(store)
    for record, step, function, args in sorted(found, key=lambda item: item[0]["seq"]):
        value = read_record(history, record["name"])
        paths = value["variables"].get(step, {})
        variables = variables_of(function, args, "tool_state" in value) if paths else {}
        if missing := paths.keys() - variables.keys():
            if "tool_state" in value:
                raise store.differs(OPTION_REMOVED.format(step))
            log.warning("step %r no longer has the variable %r, so it lacks the changes of finished tools", step, min(missing))
        if roots := [(path, variables[name]) for name, path in paths.items() if name in variables]:
            unchanged = () if "tool_state" in value else _unchanged_arguments(history.known[step], args, value)
            _note_start(store, value, [root for root in roots if id(root[1]) not in unchanged], steps)
            replay.load(value, roots)
    replay.apply(replay.unapplied)


def _unchanged_arguments(step: Json, args: tuple[Any, ...], record: Json) -> Container[int]:
    """Returns the IDs of the arguments' objects if the step's fingerprint proves that the handler has not reloaded them.

    Their digests would not do, because those include the changes that the step's function has made before the run.
    """
    digests = {_identity.of_value(args), _identity.of_value(args, defaults=False)} - {""}
    if digests.isdisjoint(_identity.split(step.get("fingerprint", ""))):
        return ()
    objects = Snapshot(args, frozenset(record.get("packages", ())), {}).objects
    return objects if all(_identity.is_data(value) for value, _ in objects.values()) else ()


def _note_start(store: StepStore, record: Json, roots: list[tuple[list[Any], Any]], steps: set[str]) -> None:
    """Notes the starting values in place of a run that has noted them inside one of the skipped steps."""
    moments = (edit["start"][0] for change in record["changes"] for edit in change["edits"] if "start" in edit)
    for place in dict.fromkeys(moment.rpartition("@")[0] for moment in moments):
        if any(path in steps for path in _paths(place.partition(":")[2])):
            for _, root in roots:
                store.baseline.note(
                    Snapshot(root, frozenset(record["packages"]), {}, store.baseline, "tool_state" in record), place
                )
