"""A task of the test runner's cluster."""

import itertools
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any

from .._introspection.lineage import clock
from .._steps.history import Json
from .._tasks.attempt import Attempt

if TYPE_CHECKING:
    from .keys import Key


@dataclass(eq=False)
class Record:
    """A task."""

    id: str
    spec: Json
    ready_at: float
    deadline: float
    parent: "Record | None" = None
    step: str = ""  # of the parent
    detached: bool = False
    state: str = "ready"  # or queued, running, suspended, unknown, rolling_back or a final state
    result: Any = None
    error: str = ""
    steps: dict[str, Json] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)  # of open steps
    files: dict[str, bytes] = field(default_factory=dict)
    logs: dict[int, str] = field(default_factory=dict)  # by epoch
    checkpoint: Json = field(default_factory=dict)
    checkpoint_seq: int = 0  # a handler skips the steps up to here on purpose
    suspension: Json = field(default_factory=dict)  # the request that left it suspended or unknown
    seq: int = 0
    attempts: int = 1
    continuations: int = 0
    revision: int | None = None  # None until the run has begun
    failures: int = 0
    outages: int = 0  # counted apart from the failures under the default retry policy
    outlasts_outage: bool = False  # it has more retries for the current outage than for another error
    has_outage_in_step: bool = False  # its latest outage was the uncaught error of a step's function
    resumes_child: bool = False  # an attempt has ended with the outage of a child, with no progress since
    is_resumable: bool = False  # by its parent's next attempt
    is_resumed: bool = False  # and has saved no step since
    outage_wait: float = 0  # as a child
    requests: list[tuple[int, str]] = field(default_factory=list)  # its submissions and signals, each with the seq before it
    holder: Attempt | None = None
    waiters: list[tuple["Record", str]] = field(default_factory=list)
    verifies: "Record | None" = None
    code: str = ""
    code_since: int = 0
    uncaught: list[str] = field(default_factory=list)
    rewound: list[str] = field(default_factory=list)  # the children whose steps a retry has deleted
    was_interrupted: bool = False  # by a cancellation or its deadline
    round: int = 1
    replaced_undos: list[Json] = field(default_factory=list)  # of earlier tries of a step's function
    undoing: "Record | None" = None  # the undo task or child that its rollback waits for
    is_undo: bool = False
    is_undone: bool = False  # by an undo task of an ancestor
    key: "Key | None" = None
    on_new_state: str = "restart"  # or refuse, ignore or repeat: what its latest retry does if its key has another state
    is_guarded: bool = False  # see guard.py
    ignores_state: bool = False  # it goes on with an earlier state than its key has
    values: Json = field(default_factory=dict)  # published
    version: int = 0  # of the values

    @property
    def capability(self) -> str:
        return f"{self.spec['action']}:{self.spec['target']}"

    @property
    def customer(self) -> str:
        return str(self.spec.get("customer", ""))

    @property
    def is_effect(self) -> bool:
        return self.spec.get("guarantee") == "exactly_once"

    def change(self, name: str, /, **fields: Any) -> None:
        """Creates or finishes a step, and wakes the task if it has waited for that."""
        self.seq += 1
        now = next(clock)
        self.steps[name] = self.steps.pop(name, {"name": name, "began": now}) | fields | {"seq": self.seq, "changed": now}
        self.due.pop(name, None)
        self.wake()

    def publish(self, values: Json) -> None:
        self.values |= values
        self.version += 1
        if self.key:
            self.key.values |= values
            self.key.version += 1

    def wake(self) -> None:
        if self.state == "suspended":
            finished = sum(self.steps[name]["state"] != "open" for name in self.suspension["names"])
            if finished >= self.suspension["need"]:
                self.state = "ready"

    def signal(self, name: str, value: Any) -> None:
        names = (f"{name}#{number}" for number in itertools.count(1))
        step = next(step for step in names if step not in self.steps or self.steps[step]["state"] == "open")
        self.change(step, kind="signal", state="done", value=value, **({} if step in self.steps else {"unread": True}))

    def unread_signals(self) -> list[tuple[str, Any]]:
        unread = [step for step in self.steps.values() if step.get("unread") and step["state"] == "done"]
        return [(step["name"].rpartition("#")[0], step["value"]) for step in unread]

    def withdraw(self, names: list[str]) -> None:
        for step in (self.steps[name] for name in names if name in self.steps):
            if step["kind"] == "question" and step["state"] == "open":
                self.change(step["name"], state="failed", error="the question was withdrawn", error_code="withdrawn")
            elif step["kind"] == "signal" and step["state"] != "failed":
                step["unread"] = True
                self.due.pop(step["name"], None)
