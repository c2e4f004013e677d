"""Steps, files, tickets and stream events as the cluster reports them.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

from dataclasses import dataclass, fields
from datetime import datetime
from typing import Any, Literal, Self


@dataclass(frozen=True)
class Step:
    """A named, write-once result of a task."""

    name: str
    kind: Literal["value", "child", "sleep", "signal", "question", "file", "undo"]
    state: Literal["open", "done", "failed"]
    value: Any = None
    error: str = ""
    error_code: str = ""
    task_id: str = ""
    """The child task."""
    question: dict[str, Any] | None = None
    """A question's "text", "to" and "schema"."""
    by: str = ""
    """The agent, sender or person that finished the step."""

    @classmethod
    def from_json(cls, step: dict[str, Any]) -> Self:
        return cls(**{f.name: step[f.name] for f in fields(cls) if f.name in step})


@dataclass(frozen=True)
class File:
    """A stored file. `app.handle(file.task_id).file(file.name)` returns its bytes."""

    task_id: str
    name: str
    size: int
    sha256: str
    content_type: str = ""


@dataclass(frozen=True)
class Event:
    """An event of a task's stream. After "reset", discard the earlier text of that step."""

    type: Literal["text", "reset", "step", "question", "end"]
    id: str
    """Pass it to `stream(after=…)` to continue after this event."""
    step: str
    """The step's name; empty for "end"."""
    text: str
    """The new text of a "text" event; otherwise empty."""
    data: dict[str, Any]
    """The whole event: a step, or the task's "state", "result" and "error"."""


@dataclass(frozen=True)
class Ticket:
    """Lets a browser read one task's progress, or its whole stream and files, without a token."""

    url: str
    ticket: str
    expires_at: datetime
    scope: str = ""
