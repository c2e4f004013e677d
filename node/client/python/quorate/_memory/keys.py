"""The test runner's copy of the cluster's rules for a key: its mailbox, its state and the order of its runs."""

import math
from collections import deque
from dataclasses import dataclass, field
from typing import Any

from .._steps.history import Json
from .customers import require_same
from .guard import guard
from .record import Record

NEW_STATE_ERROR = "the key's state has changed, and the run has had an effect; force finishes it with its earlier state"


@dataclass(eq=False)
class Mail:
    """A message."""

    name: str
    value: Any
    idempotency_key: str
    owner: Record | None = None
    step: str = ""  # of the owner, while that has it


def _restart(run: Record) -> None:
    """Makes the steps of a retried run start again for a newer state. Its messages and effects stay."""
    run.checkpoint = {}
    for name, step in list(run.steps.items()):
        if step["kind"] in ("signal", "undo") or "/!send:" in f"/{name}":
            continue
        if step.get("is_effect"):
            step["older_state"] = True
            continue
        if "task_id" in step:
            run.rewound.append(step["task_id"])
        del run.steps[name]
        run.due.pop(name, None)
    guard(run)


@dataclass(eq=False)
class Key:
    name: str
    spec: Json
    state: Any = None
    expires_at: float = math.inf
    values: Json = field(default_factory=dict)
    version: int = 0
    messages: list[Mail] = field(default_factory=list)  # a message's ID is its index
    runs: list[Record] = field(default_factory=list)  # in the order of their starts, including retries
    open: Record | None = None
    retried: deque[Record] = field(default_factory=deque)  # they wait for the open run

    def append(self, name: str, value: Any, idempotency_key: str) -> int:
        for index, mail in enumerate(self.messages):
            if idempotency_key and mail.idempotency_key == idempotency_key:
                return index
        self.messages.append(Mail(name, value, idempotency_key))
        return len(self.messages) - 1

    def admit(self, customer: str) -> None:
        """Precedes a message. A key keeps its first customer while it has a state, an open run or unread messages."""
        if self.state is None and not self.open and not self.unread():
            self.spec = {name: value for name, value in self.spec.items() if name != "customer"}
        require_same(customer, self.spec.get("customer", ""), "the key")
        if customer:
            self.spec = self.spec | {"customer": customer}

    def unread(self) -> list[Mail]:
        return [mail for mail in self.messages if not mail.owner]

    def has_new_state(self, run: Record) -> bool:
        """Tells whether a retried run would be given another state than it had."""
        return run.key is self and not run.ignores_state and run.spec.get("input") != self.state

    def begin(self, run: Record) -> None:
        run.state = "ready"
        if self.has_new_state(run):
            if run.on_new_state in ("restart", "repeat"):
                _restart(run)
            elif run.on_new_state == "ignore":
                run.ignores_state = True
            else:
                run.state = "failed"
                run.error = f"retry_needs_choice: {NEW_STATE_ERROR}"
        run.key = self
        if run.state == "ready" and not run.ignores_state:
            run.spec = run.spec | {"input": self.state}
        self.open = run
        self.expires_at = math.inf
        self.runs.append(run)

    def deliver(self) -> None:
        """Gives each wait of the open run the oldest message with its name."""
        if not (run := self.open):
            return
        for name, step in list(run.steps.items()):
            if (step["kind"], step["state"]) != ("signal", "open") or step.get("unread"):
                continue
            available = (mail for mail in self.messages if mail.owner in (None, run) and not mail.step)
            if mail := next((mail for mail in available if mail.name == name.rpartition("#")[0]), None):
                if run.ignores_state and not mail.owner:
                    error = "the run was retried with an earlier state, so its key's messages go to the next run"
                    run.change(name, state="failed", error=error, error_code="timed_out" if name in run.due else "bad_state")
                    continue
                mail.owner = run
                mail.step = name
                run.change(name, state="done", value=mail.value, message_number=self.messages.index(mail) + 1)

    def take_back(self, run: Record) -> None:
        """Returns to the mailbox the messages whose waits the run has withdrawn."""
        for mail in self.messages:
            if mail.owner is run and run.steps.get(mail.step, {}).get("unread"):
                del run.steps[mail.step]
                mail.owner = None
                mail.step = ""

    def forget_steps(self, run: Record) -> None:
        """Prepares a continuation, which uses the same step names for other messages."""
        self.take_back(run)
        for mail in self.messages:
            if mail.owner is run and mail.step:
                mail.step = "before the continuation"

    def end(self, run: Record, now: float) -> None:
        self.take_back(run)
        if not any(mail.owner is run for mail in self.messages) and (unread := self.unread()):
            unread[0].owner = run
        if run.state == "completed" and not run.ignores_state:
            self.state = run.result
        self.open = None
        self.expires_at = now + run.spec.get("state_ttl_seconds", math.inf)

    def expire(self, now: float) -> None:
        if self.expires_at <= now:
            self.state = None
            self.values = {}
