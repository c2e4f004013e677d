"""Errors that the client raises, and errors with which a handler reports an outcome."""

from collections.abc import Mapping
from typing import Any

from ._options import Duration, seconds


class ConfigError(ValueError):
    """An address, a login or a TLS setting is invalid."""


class QuorateError(Exception):
    """A request was rejected. `quorate help CODE` explains the code."""

    def __init__(self, problem: Mapping[str, Any]) -> None:
        super().__init__(problem)
        self.layer: int = problem.get("layer", 2)
        self.code: str = problem["code"]
        self.status: int = problem.get("status", 0)
        self.retry: str = problem.get("retry", "no")
        self.detail: str = problem.get("detail", "")
        self.hint: str = problem.get("hint", "")
        self.retry_after: float = problem.get("retry_after_ms", 0) / 1000

    def __str__(self) -> str:
        return f"L{self.layer} {self.code}: {self.detail}" + (f" ({self.hint})" if self.hint else "")


class UnavailableError(QuorateError):
    """No node gave a final response in time. The request may have taken effect."""

    key: str | None = None
    """For a submission, its idempotency key. Submitting again with this key cannot create a second task."""


class TaskFailedError(Exception):
    """A task finished as failed, cancelled, timed_out or rolled_back."""

    def __init__(self, task_id: str, state: str, error: str) -> None:
        super().__init__(task_id, state, error)
        self.task_id, self.state, self.error = task_id, state, error

    def __str__(self) -> str:
        return f"task {self.task_id} is {self.state}" + (f": {self.error}" if self.error else "")


class WaitTimeoutError(TimeoutError):
    """A wait timed out. A task that was waited for continues."""


class OutcomeUnknownError(WaitTimeoutError):
    """A wait timed out while the effect's outcome was unknown: it may have happened."""


class PermanentError(Exception):
    """Fails the task without further attempts. An effect is verified first."""


class NotDoneError(Exception):
    """States that the effect did not happen and cannot happen later. With retry=False, the task fails."""

    def __init__(self, reason: str = "the effect did not happen", *, retry: bool = True) -> None:
        super().__init__(reason)
        self.retry = retry


class InDoubtError(Exception):
    """States that the effect may have happened. Any uncaught exception means the same."""


class ReleaseError(Exception):
    """Returns the task to the queue without using an attempt. An effect is verified first, unless not_done is set."""

    def __init__(self, reason: str = "the task was released", *, after: Duration = 0, not_done: bool = False) -> None:
        super().__init__(reason)
        self.after, self.not_done = seconds(after), not_done


class Cancelled(BaseException):
    """The handler must stop. Like asyncio.CancelledError, it passes through `except Exception`."""
