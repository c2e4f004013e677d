"""The test runner's copy of the cluster's rules for callbacks."""

import hashlib
import json
import secrets
from collections.abc import Callable
from typing import Any

from .._errors import QuorateError
from .._steps.history import CALLBACK, Json
from .record import Record

PUBLIC_URL = "https://quorate.invalid"  # so that a provider that the test has not mocked reaches no cluster


def create_callback(step: str) -> Json:
    ticket = f"qcb_{secrets.token_urlsafe()}"
    return {"ticket": ticket, "signal": f"{step.replace('/', '.')}@{hashlib.sha256(ticket.encode()).hexdigest()[:16]}"}


def _tickets(task: Record) -> list[Json]:
    return [step for name, step in task.steps.items() if name.endswith(f"/{CALLBACK}")]


def _signals(task: Record, ticket: Json) -> list[Json]:
    return [step for name, step in task.steps.items() if name.startswith(f"{ticket['value']['signal']}#")]


def call_back(task: Record, step: str, value: Any) -> bool:
    """Sends a body, unless it is repeated. Returns False if the step has no URL."""
    ticket = task.steps.get(f"{step}/{CALLBACK}")
    if not ticket:
        return False
    received = [json.dumps(signal["value"]) for signal in _signals(task, ticket) if signal["state"] == "done"]
    if json.dumps(value) not in received:
        task.signal(ticket["value"]["signal"], value)
    return True


def discard_callback_signals(task: Record) -> None:
    for signal in [signal for ticket in _tickets(task) for signal in _signals(task, ticket)]:
        del task.steps[signal["name"]]


def renew_callbacks(task: Record, dropped: set[str], is_plain: bool, force: bool, stands: Callable[[Json], bool]) -> None:
    """Makes a retry that drops these steps keep or repeat each URL together with its function.

    A plain retry names no step. `stands` returns whether a step's child has had an effect that is not undone.
    """
    renewed = []
    for ticket in _tickets(task):
        name = ticket["name"].removesuffix(f"/{CALLBACK}")
        steps = [step for step in task.steps.values() if f"{step['name']}/".startswith(f"{name}/")]
        if dropped.isdisjoint(step["name"] for step in steps):
            continue
        has_failed = task.steps.get(name, {}).get("state") == "failed"
        children = [step for step in steps if step["kind"] == "child" and not step.get("undone")]
        resumes_child = is_plain and has_failed and children and ticket["name"] not in dropped
        has_effect = any(map(stands, children))
        if has_effect and not (force or resumes_child):
            detail = f"an effect has received the URL of callback {name!r}; pass force to keep both"
            raise QuorateError({"code": "retry_needs_choice", "detail": detail, "status": 409})
        if has_effect or resumes_child:
            dropped.discard(ticket["name"])
        else:
            dropped.update(step["name"] for step in steps)
            renewed.append(ticket)
    for signal in [signal for ticket in renewed for signal in _signals(task, ticket)]:
        del task.steps[signal["name"]]
        task.due.pop(signal["name"], None)
