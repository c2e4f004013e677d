"""The result of app.bulk. The queries themselves are in _tasks/query.py.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

from dataclasses import dataclass, field
from typing import Any


@dataclass(frozen=True)
class BulkResult:
    """The totals of a bulk operation."""

    cutoff: str = ""
    """Pass it to app.bulk to confirm a dry run, or to continue after an interruption."""
    matched: int = 0
    done: int = 0
    skipped: dict[str, dict[str, Any]] = field(default_factory=dict)
    """By error code: the "count" of the tasks that refused, the first "task_ids", and the first "detail" and "hint"."""
    children: int = 0
    """Of the tasks that are not skipped, those that a workflow's step created."""
    dismissed: int = 0
    """Of the tasks that are not skipped, those that had been dismissed before."""
