"""Errors that the client raises, and errors with which a handler reports an outcome."""

from collections.abc import Mapping
from typing import Any

from ._options import Duration, seconds

MAX_ERROR_CHARS = 1000  # fits the 4 KiB that a node keeps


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


class StepError(PermanentError):
    """A step has failed. Every replay raises the same error, so the task fails unless the handler catches it."""

    def __init__(self, step: str, message: str, code: str = "", task_id: str = "") -> None:
        super().__init__(step, message, code, task_id)
        self.step, self.message = step, message
        self.code = code
        """Empty for a function's error. For a child, its final state or the code with which it was rejected."""
        self.task_id = task_id
        """The child task, if there is one."""

    def __str__(self) -> str:
        return (
            f"step {self.step!r} failed"
            + (f" ({self.code})" if self.code else "")
            + (f": {self.message}" if self.message else "")
        )


class StepTimeoutError(StepError):
    """A signal, a question or a child has timed out."""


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


class Suspended(Cancelled):
    """A plain handler ends because its task waits for a step. It runs again from the top when the step has finished."""


class RestartError(Exception):
    """Passes through steps without being saved, and fails the attempt. Part of a step's output was already used."""


def describe(error: BaseException) -> str:
    try:
        return f"{type(error).__name__}: {error}"[:MAX_ERROR_CHARS].encode(errors="replace").decode()
    except Exception:  # its __str__ failed
        return type(error).__name__
