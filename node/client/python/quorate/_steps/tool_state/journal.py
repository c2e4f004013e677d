"""Records which tool has made which change to an agent run's context. replay.py describes the records.

Parallel tools share the context, and an unfinished one runs again from its start, so its changes must not be saved with
a sibling. The journal therefore compares snapshots whenever a tool's coroutine resumes or pauses. A change between those
moments comes from a thread or a subtask, and belongs to all running tools that have read the context. If one of several
such owners runs again and may have repeated the change, the value becomes Lost.

With the option tool_state, the journal's context is that object, and a tool has no captured variables.
"""

import base64
import contextvars
import functools
import hashlib
import itertools
import secrets
import threading
import time
import types
from collections.abc import Awaitable, Container, Generator, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

from ..._core import codec as _codec
from ..._core.config import log
from ..._core.frames import Frame
from ..._introspection.objects import is_library_value
from ..history import Json, scope_of
from ..steps import Steps
from .patch import describe, is_captured, marks, read, write
from .replay import (
    OLD_SDK_GUARD,
    OPTION_REMOVED,
    RECORD,
    Replay,
    is_in_graph,
    named_records,
    read_record,
    record_names,
    variables_of,
)
from .snapshot import CAPTURED, Difference, Snapshot, losses
from .unsaved import MAX_WATCHED, PRIVATE, SHARED, Watched, private_data

MAX_WATCHED_MEMBERS = 20_000  # a larger context is compared only when a tool starts, first reads it, or ends
MAX_WATCHED_ALONE = 256  # the same limit for a tool_state while only one tool runs
MAX_LATER = 256  # IDs in a record
REPEATED = "parallel tools have changed it on threads, and one of them ran again; declare them with async def"
REPEATED_IN_GRAPH = "parallel tools have changed it on threads, and one of them ran again; add max_concurrency=1 to the config"
MAX_SAVED_BYTES = 16 << 20  # of all records of a task, so that they leave room for its other steps
SMALL_BYTES = 16 << 10  # a smaller change is always saved
PART_BYTES = 384 << 10
TOO_LARGE = f"the changes of the task's tools exceed {MAX_SAVED_BYTES >> 20} MiB; store large content with t.file"
OPTION_ADDED = (
    "step_differs: step {!r} has saved a change to the captured variable {}, which a run with tool_state does not search for; "
    "leave out tool_state until the task ends, or use a new target"
)
CAPTURED_WARNING = (
    "a tool has changed the captured variable %(name)s, so the task stores it; to name the data that a replay restores, "
    "pass tool_state=%(name)s (or a dict that holds it), under a new target if tasks are waiting"
)
SKIPPED_WARNING = (
    "a tool has changed tool_state inside step %r, which a replay skips; if the handler uses that object after the step, "
    "pass it as an argument, as in t.step(name, function, state), or with functools.partial in t.map"
)


@dataclass(eq=False)
class Run:
    """One call of an adapter."""

    journal: "Journal"
    context: object  # the framework's
    scope: Frame | None  # the step around it
    place: str  # identifies its start in every replay; see baseline.py
    is_direct: bool  # the handler itself has started it, outside any step
    has_tool: bool = False


@dataclass(eq=False)
class Call:
    """One try of a tool."""

    frame: Frame
    parent: "Call | None"  # the tool that has started this one's run
    is_threaded: bool
    first: int  # its position in Replay.order
    began: float = field(default_factory=time.monotonic)
    has_read: bool = False
    snapshot: Snapshot | None = None  # as of its end
    changes: dict[str, Json] = field(default_factory=dict)

    def add(self, change: Json) -> None:
        self.changes[change["id"]] = change
        if self.parent:
            self.parent.add(change)


_callers: contextvars.ContextVar[tuple[Call, ...]] = contextvars.ContextVar("quorate_tool_calls", default=())


class Journal:
    """Serves all runs of an attempt that share a context. Tools read it on threads, so one lock guards all its journals."""

    def __init__(self, steps: Steps, context: object, packages: frozenset[str], is_named: bool = False) -> None:
        self._steps = steps
        self._is_named = is_named
        self._baseline = steps._store.baseline
        self._context = context
        self.packages = packages
        self.shared: dict[int, object] = {}  # see _introspection/agents_shared.py
        other: Journal | None = next(iter(steps.journals.values()), None)
        self._lock: threading.RLock = other._lock if other else threading.RLock()
        self._replay = Replay(steps._store, self._claim)
        self._snapshot = Snapshot(None, packages, {})  # current only while a tool runs
        self._covered: object = None  # the captured variables that it includes, and the shared objects that it omits
        self._open: dict[str, bool] = {}  # by step: whether it has overlapped with another tool
        self._captures: dict[str, dict[str, types.CellType]] = {}  # by step, and then by variable
        self._runs: dict[str, Run] = {}  # by step
        self._keys: dict[int, tuple[str, types.CellType]] = {}  # by the id of a cell: the first part of its paths
        self._roots: list[tuple[list[Any], Any]] = [([], context)]
        self._saved: dict[str, list[str]] = {}  # by the prefix of their tools: the IDs of the latest changes of earlier runs
        self._running: list[Call] = []
        self._resumed: list[Call | None] = []  # the coroutines that are executing; None is a callback outside any tool

    def _take_snapshot(self) -> Snapshot:
        cells = self._running_cells()
        self._covered = frozenset(cells), frozenset(self.shared)
        return Snapshot(self._context, self.packages, cells, self.shared, self._is_named)

    def _running_cells(self) -> dict[str, types.CellType]:
        cells = [cell for call in self._running for cell in self._captures.get(call.frame.name, {}).values()]
        return dict(self._keys[id(cell)] for cell in cells)

    def unsaved(self) -> list[Watched]:
        """Returns the objects of the running tools whose changes are not recorded."""
        snapshot = self._snapshot
        watched: list[Watched] = []
        if id(self._context) in self.shared:
            watched.append(("context", SHARED, lambda: self._context))
        for value in itertools.islice(filter(is_library_value, snapshot.opaque), MAX_WATCHED):
            reason = f"{type(value).__name__} is not data; if the handler needs it, use a list, a dict or a dataclass"
            place = describe({"path": snapshot.paths[id(value)]}, self._is_named)
            watched.append((place, reason, functools.partial(lambda v: v, value)))
        for client in snapshot.clients:
            place = describe({"path": snapshot.paths[client]}, self._is_named)
            watched.append((place, PRIVATE, functools.partial(private_data, snapshot.objects[client][0])))
        return watched

    def _caller(self) -> Call | None:
        return next((call for call in reversed(_callers.get()) if call in self._running), None)

    def begin(self, context: object) -> Run:
        """Precedes a run, and notes the values with which it starts."""
        baseline = self._baseline
        scope = self._steps.operations.parent()
        in_handler = self._steps._runner.in_handler()
        is_direct = in_handler and not scope
        with self._lock:
            baseline.direct_runs += is_direct
            baseline.is_repeatable &= in_handler or bool(scope)  # a branch may be at another point in a replay
            kind = "named" if self._is_named else "found"
            place = f"{kind}{baseline.direct_runs if is_direct else ''}:{scope.name if scope else ''}"
            run = Run(self, context, scope, place, is_direct)
            if self._is_named or not is_direct:  # in a replay, a branch's first tool may follow more of the other branches
                self._note_start(run, {})
        return run

    def _note_start(self, run: Run, cells: dict[str, types.CellType]) -> None:
        """Looks inside known objects only at the start of a direct run, because the handler may have reloaded their parts."""
        is_fresh = run.is_direct and self._baseline.is_repeatable and not run.has_tool
        skipped = self.shared if is_fresh else _Union(self.shared, self._baseline)
        snapshot = Snapshot(self._context, self.packages, cells, skipped, self._is_named)
        self._baseline.note(snapshot, run.place, is_fresh and self._is_named)

    def open(self, tool: str, run: Run, captures: dict[str, types.CellType]) -> None:
        """Precedes a tool's step, whether that runs or is saved."""
        with self._lock:
            if not self._is_named:
                self._note_start(run, captures)
            run.has_tool = True
            self._runs[tool] = run
            self._captures[tool] = captures
            for name, cell in captures.items():
                if id(cell) not in self._keys:
                    self._keys[id(cell)] = f"{CAPTURED}{secrets.token_hex(4)}.{name}", cell
                    self._roots.append(([self._keys[id(cell)][0]], cell))
            siblings = [other for other in self._open if not tool.startswith(f"{other}/")]
            self._open |= dict.fromkeys(siblings, True) | {tool: bool(siblings)}
        self._load(tool)

    def _load(self, tool: str) -> list[Json]:
        """Returns the changes of a finished tool."""
        store = self._steps._store
        with store.lock:
            names = record_names(store.history, tool) if tool in store.known else []
        if not names:
            return []
        record = read_record(store.history, names[-1])
        with self._lock:
            self._replay.load(record, self._roots_of(tool, record))
        return list(record["changes"])

    def _roots_of(self, tool: str, record: Json) -> list[tuple[list[Any], Any]]:
        """Returns the objects that get a record's changes. A deploy may have added or removed tool_state since."""
        store = self._steps._store
        edits = [edit for change in record["changes"] for edit in change["edits"]]
        if "tool_state" in record:
            if edits and not (self._is_named or record["tool_state"]["is_context"]):
                raise store.differs(OPTION_REMOVED.format(tool))
            return self._roots
        if self._is_named:
            if captured := next(filter(is_captured, edits), None):
                raise store.differs(OPTION_ADDED.format(tool, _variable_of(captured)))
            return [([], self._runs[tool].context)]
        for name, key in record["captured"]:
            if name not in self._captures[tool]:
                log.warning("a replay cannot restore the changes of step %r to the variable %s", tool, name)
            elif not any(path == [key] for path, _ in self._roots):
                self._roots.append(([key], self._captures[tool][name]))
        return self._roots

    def close(self, tool: str) -> None:
        """Follows a tool's step, and restores its changes if it has not run."""
        with self._lock:
            self._open.pop(tool, None)
        self._apply(self._load(tool))

    def restore(self, step: str) -> None:
        """Restores the changes of the finished tools at or below a step, which a replay does not enter."""
        records = named_records(self._steps._store, step)
        with self._lock:
            for record in records:
                self._replay.load(record, self._roots)
        self._apply([change for record in records for change in record["changes"]])

    def _apply(self, changes: list[Json]) -> None:
        if changes:
            with self._unobserved():
                self._replay.apply(change["id"] for change in changes)
                if caller := self._caller():
                    for change in changes:
                        caller.add(change)

    @contextmanager
    def _unobserved(self) -> Iterator[None]:
        """Encloses the journal's own changes. Tools see an empty place instead of Lost, so that they can fill a cache again.

        A new snapshot would hide what a tool's thread has changed meanwhile, so it is taken only if the old one cannot serve.
        """
        with self._lock:
            self._observe()
            was_running = bool(self._running)
            changes = self._baseline.changes
            caches = self._replay.caches
            caches[:] = [cache for cache in caches if read(*cache[:2]) is cache[2 if self._running else 3]]
            for target, key, _, incomplete in caches:
                write(target, key, incomplete)
            yield
            if self._running:
                for target, key, empty, incomplete in caches:
                    if read(target, key) is incomplete:
                        write(target, key, empty)
                is_untouched = was_running and not caches and changes == self._baseline.changes
                if not (is_untouched and self._covered == (frozenset(self._running_cells()), frozenset(self.shared))):
                    self._snapshot = self._take_snapshot()

    @contextmanager
    def call(self, frame: Frame, is_threaded: bool) -> Iterator[Call]:
        with self._unobserved():
            call = Call(frame, self._caller(), is_threaded, len(self._replay.order))
            self._replay.apply(key for key, change in self._replay.unapplied.items() if frame.name not in change["beside"])
            call.has_read = self._is_named or bool(self._captures[frame.name])
            self._running.append(call)
        callers = _callers.get()
        _callers.set((*callers, call))
        try:
            yield call
        finally:
            _callers.set(callers)
            with self._unobserved():
                call.snapshot = self._snapshot
                self._running.remove(call)

    def note_read(self, call: Call) -> None:
        with self._lock:
            if not call.has_read and len(self._running) > 1:
                self._observe()
            call.has_read = True

    @types.coroutine
    def watch(self, awaitable: Awaitable[Any]) -> Generator[Any, Any, Any]:
        """Awaits a tool, or a callback that every replay runs again, and attributes the changes of its own code."""
        caller = self._caller()
        generator = awaitable.__await__()
        resume: Any = generator.send
        value = None
        while True:
            try:
                with self._executing(caller):
                    awaited = resume(value)
            except StopIteration as stop:
                return stop.value
            try:
                value = yield awaited
                resume = generator.send
            except BaseException as error:
                value = error
                resume = generator.throw

    @contextmanager
    def _executing(self, caller: Call | None) -> Iterator[None]:
        with self._lock:
            if self._must_compare(caller):
                self._observe()
            self._resumed.append(caller)
        try:
            yield
        finally:
            with self._lock:
                if self._must_compare(caller):
                    self._observe()
                self._resumed.pop()

    def _must_compare(self, caller: Call | None) -> bool:
        is_alone = self._is_named and len(self._innermost()) == 1
        return caller is None or self._snapshot.size <= (MAX_WATCHED_ALONE if is_alone else MAX_WATCHED_MEMBERS)

    def _innermost(self) -> list[Call]:
        parents = {call.parent for call in self._running}
        return [call for call in self._running if call not in parents]

    def _owners(self) -> tuple[list[Call], bool]:
        """Returns the tools that may have made the latest change, and whether no other code can have."""
        innermost = self._innermost()
        readers = [call for call in innermost if call.has_read]
        if not (self._resumed and self._must_compare(self._resumed[-1])):
            return readers or innermost, False
        caller = self._resumed[-1]
        threads = [call for call in readers if call.is_threaded and call is not caller]
        return [caller, *threads] if caller else threads, not threads

    def _observe(self) -> None:
        if not self._running or self._snapshot.is_current():
            return
        old = self._snapshot
        self._snapshot = self._take_snapshot()
        owners, is_exact = self._owners()
        start_of = functools.partial(self._baseline.start_of, is_named=self._is_named)
        if owners and (difference := Difference(old, self._snapshot, start_of)).edits:
            self._baseline.changes += 1
            change = self._add(difference.edits, owners, is_exact)
            change["fields"] = difference.fields()
            change["is_parallel"] |= self._claim(difference.targets, self._snapshot)
            marks.add(difference.targets, change["id"])
            self._skip_new_clients(old)

    def _skip_new_clients(self, old: Snapshot) -> None:
        """A replay lacks a client that a tool has created, so later changes to it must not be saved either."""
        if created := [client for client in self._snapshot.clients if client not in old.paths]:
            self.shared |= {client: self._snapshot.objects[client][0] for client in created}
            self._snapshot = self._take_snapshot()

    def _claim(self, targets: list[object], seen: Snapshot | None = None) -> bool:
        """Hides a change from concurrent runs whose contexts share the changed objects. Returns whether there are any."""
        is_shared = False
        for other in list(self._steps.journals.values()):
            if other is not self and other._running and not other._caller():
                for target in targets:
                    if id(target) in other._snapshot.objects:
                        is_alike = seen and (id(target) in seen.clients) == (id(target) in other._snapshot.clients)
                        members = seen.objects[id(target)][1] if seen and is_alike else other._snapshot.members_of(target)
                        other._snapshot.objects[id(target)] = target, members
                        other._covered = None  # its snapshot lacks the objects that the change has added
                        is_shared = True
        return is_shared

    def _add(self, edits: list[Json], owners: list[Call], is_exact: bool) -> Json:
        change: Json = {"id": secrets.token_hex(6), "edits": edits, "is_exact": is_exact, "is_named": self._is_named}
        change["owners"] = [call.frame.name for call in owners]
        change["beside"] = [call.frame.name for call in self._running]
        change["is_parallel"] = any(map(self._open.get, change["owners"]))
        self._replay.changes[change["id"]] = change
        self._replay.order.append(change["id"])
        for call in owners:
            call.add(change)
        return change

    def _check_repeats(self, call: Call) -> None:
        """A sibling may have saved a change of this tool's earlier try. Without any added items, nothing shows whether it has."""
        shared = [c for key, c in self._replay.changes.items() if call.frame.name in c["owners"] and key not in call.changes]
        earlier = [edit for change in shared if len(change["owners"]) > 1 for edit in change["edits"]]
        own = [edit for change in call.changes.values() for edit in change["edits"]]
        pairs = [(old, new) for old in earlier for new in own if describe(old) == describe(new)]
        sums = [new for _, new in pairs if "old" in new]
        lists = [new for old, new in pairs if new["op"] == "splice" and any(value in old["values"] for value in new["values"])]
        reason = REPEATED_IN_GRAPH if self._steps.is_blocking and is_in_graph(call.frame.name) else REPEATED
        if lists or (sums and not any(edit["op"] == "splice" for edit in own)):
            self._replay.apply(change["id"] for change in shared)
            change = self._add([_lost(edit, reason) for edit in (*lists, *sums)], [call], is_exact=True)
            self._replay.patch(change, self._roots)
        elif sums:
            place = describe(sums[0], self._is_named)
            log.warning("%s of task %s may count a change twice: %s", place, self._steps._attempt.id, reason)

    def save(self, call: Call) -> None:
        """Queues the record of a try that has ended. The tool's outcome follows it."""
        store = self._steps._store
        frame = call.frame
        with store.lock:
            earlier = record_names(store.history, frame.name)
        if not (call.changes or earlier):
            return
        with self._unobserved():
            self._check_repeats(call)
            order = self._replay.order[call.first :]
            record = {"changes": [*call.changes.values()], "order": order, "later": self._later(frame.names.prefix)}
            cells = self._captures[frame.name].items()
            captured = [[name, path[0]] for name, cell in cells for path, root in self._roots if root is cell]
            value: Json = record | {"variables": self._variables(call), "captured": captured, "packages": sorted(self.packages)}
        run = self._runs[frame.name]
        if self._is_named:
            value["tool_state"] = {"scope": run.scope.name if run.scope else "", "is_context": run.context is self._context}
        if len(_codec.dump(value)) > SMALL_BYTES:
            with store.lock:
                used = sum(step["value"]["size"] for name, step in store.known.items() if RECORD in name)
            value = _within_limit(value, MAX_SAVED_BYTES - used)
        self._warn_about(frame.name, value)
        if self._is_named and call.changes and run.context is not self._context:
            value["changes"] = [OLD_SDK_GUARD, *value["changes"]]
        names = (f"{frame.name}{RECORD}~{number}".removesuffix("~1") for number in range(1, len(earlier) + 2))
        data = _codec.dump(value)
        values: Json = {}
        if len(data) > PART_BYTES:
            parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)]
            value = {"parts": [f"{frame.name}/!part/{hashlib.sha256(part).hexdigest()[:24]}" for part in parts]}
            values = {name: base64.b64encode(part).decode() for name, part in zip(value["parts"], parts, strict=True)}
        values[next(name for name in names if name not in earlier)] = value | {"size": len(data)}
        request = self._steps.operations.request(frame, took_seconds=time.monotonic() - call.began)
        if request.pop("fingerprint", None):
            request["scope"] = scope_of((*frame.names.enclosing, frame.fingerprint))
        store.save([request | {"name": name, "value": value} for name, value in values.items() if name not in store.known])

    def _warn_about(self, tool: str, record: Json) -> None:
        edits = [edit for change in record["changes"] for edit in change["edits"]]
        for edit in edits:
            for reason in set(losses([edit.get("key"), *edit["values"]])):
                log.warning(
                    "a replay cannot restore the change of step %r to %s: %s", tool, describe(edit, self._is_named), reason
                )
        if captured := next(filter(is_captured, edits), None):
            self._warn_once(CAPTURED_WARNING, {"name": _variable_of(captured)})
        frame = self._runs[tool].scope if self._is_named else None
        while frame:
            paths = [list(path) for path in record["variables"].get(frame.name, {}).values()]
            if frame.call and not all(any(edit["path"][: len(path)] == path for path in paths) for edit in edits):
                self._warn_once(SKIPPED_WARNING, frame.name)
            frame = frame.parent

    def _warn_once(self, message: str, argument: object) -> None:
        warnings = self._steps._attempt.handler_warnings
        if message not in warnings:
            warnings.add(message)
            log.warning(message, argument)

    def _later(self, prefix: str) -> list[str]:
        store = self._steps._store
        if prefix not in self._saved:
            with store.lock:
                names = store.history.below.get(f"{prefix}tool", ())
                names = [name for name in names if RECORD in name and store.known[name]["seq"] <= store.order.replayed]
            records = [read_record(store.history, name) for name in names]
            self._saved[prefix] = [change["id"] for record in records for change in record["changes"]][-MAX_LATER:]
        return [key for key in self._saved[prefix] if key in self._replay.unapplied or key not in self._replay.changes]

    def _variables(self, call: Call) -> Json:
        found = {}
        frame = call.frame.parent
        snapshot = call.snapshot or self._snapshot
        while frame:
            variables = variables_of(*frame.call, self._is_named) if frame.call else {}
            paths = {name: snapshot.paths[id(v)] for name, v in variables.items() if id(v) in snapshot.objects}
            plain = {name: path for name, path in paths.items() if all(type(key) in (str, int) for key in path)}
            if outermost := {name: path for name, path in plain.items() if name.rpartition(".")[0] not in plain}:
                found[frame.name] = outermost
            frame = frame.parent
        return found


@dataclass
class _Union:
    first: Container[int]
    second: Container[int]

    def __contains__(self, object_id: object) -> bool:
        return object_id in self.first or object_id in self.second


def _variable_of(edit: Json) -> str:
    return describe({"path": edit["path"][:1]})


def _lost(edit: Json, reason: str) -> Json:
    """Returns an edit that replaces the edited value with Lost."""
    values = [["lost", reason]]
    if "key" in edit or not edit["path"]:
        return edit | {"values": values, "remove": []}
    return {"op": "set", "path": edit["path"][:-1], "key": edit["path"][-1], "type": "", "values": values}


def _within_limit(record: Json, limit: int) -> Json:
    """Gives up the largest values first, and then the objects with the most edits."""
    if (excess := len(_codec.dump(record)) - limit) <= 0:
        return record
    changes = [change | {"edits": list(change["edits"])} for change in record["changes"]]
    for depth in (None, 1):
        places: dict[str, list[Json]] = {}
        for edit in (edit for change in changes for edit in change["edits"]):
            places.setdefault(describe({"path": edit["path"][:depth]} if depth and edit["path"] else edit), []).append(edit)
        for size, place in sorted(((len(_codec.dump(edits)), place) for place, edits in places.items()), reverse=True):
            if excess <= 0 or size < SMALL_BYTES:
                break
            last = places[place][-1]
            lost = _lost({"path": last["path"][:depth]} if depth and last["path"] else last, TOO_LARGE)
            dropped = set(map(id, places[place][:-1]))
            for change in changes:
                change["edits"] = [lost if edit is last else edit for edit in change["edits"] if id(edit) not in dropped]
            excess = len(_codec.dump(record | {"changes": changes})) - limit
    return record | {"changes": changes}
