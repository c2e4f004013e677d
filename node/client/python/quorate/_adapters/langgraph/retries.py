"""Stops a graph whose thread is ahead of its tool_state.

A retry from a step deletes the saved changes of tools, but leaves the thread as it is, so those tools would not run again.
Each checkpoint and write therefore names the latest step that has changed the state. A retry always deletes the latest steps.
"""

import contextvars
import math
import weakref
from collections.abc import Iterator
from contextlib import contextmanager

from ..._steps.history import Json
from ..._steps.steps import Steps
from ..._steps.tool_state.replay import RECORD
from ..._tasks.attempt import Attempt, block, bridge

_FIELD = "tool_state"
DELETED = (
    "a retry has deleted step {!r} with its changes to tool_state, and the graph's thread is already past that tool; "
    "submit a new task, or give the graph a new thread ID"
)

_owners: weakref.WeakKeyDictionary[Attempt, str] = weakref.WeakKeyDictionary()
_watched: contextvars.ContextVar[tuple[Steps, str] | None] = contextvars.ContextVar("quorate_graph_thread", default=None)


async def identify_task(steps: Steps) -> None:
    """Precedes watching_thread. A task that continues keeps its ID and rightly has no steps, so it counts as another task."""
    attempt = steps._attempt
    if attempt not in _owners:
        request = attempt.cluster.call("GET", f"/v1/tasks/{attempt.id}", patience=math.inf)
        status = block(request) if steps.is_blocking else await bridge(request)
        _owners[attempt] = f"{attempt.id}/{status.get('continuations', 0)}"


@contextmanager
def watching_thread(steps: Steps, thread_digest: str, has_tool_state: bool) -> Iterator[None]:
    """Encloses one try of a graph's step."""
    token = _watched.set((steps, f":{thread_digest}") if has_tool_state else None)
    try:
        yield
    finally:
        _watched.reset(token)


def latest_change(call: str | None) -> Json:
    """Returns the members that a new checkpoint or write gets."""
    if not (watched := _watched.get()):
        return {}
    steps, thread = watched
    known = steps._store.known
    with steps._store.lock:
        tools = (name.rpartition(RECORD)[0] for name in known if RECORD in name and thread in name)
        latest = max(filter(known.__contains__, tools), key=lambda name: known[name]["seq"], default=None)
    return {_FIELD: {"task": _owners[steps._attempt], "call": call, "step": latest}} if latest else {}


def require_changes(body: Json, call: str | None) -> None:
    """Fails the task if it has lost changes that precede this checkpoint or write. A fork has the call of its original."""
    watched = _watched.get()
    if not (watched and (latest := body.get(_FIELD))):
        return
    steps = watched[0]
    is_own = latest["task"] == _owners[steps._attempt] or latest["call"] == call
    if is_own and latest["step"] not in steps._store.known:
        raise steps._store.fatal(DELETED.format(latest["step"]))
