"""Errors that the client raises, and errors with which a handler reports an outcome.

This module must keep its name, which pickles and the records of tools store with each error. It belongs to _core.
"""

import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, unquote

from ._core.options import Duration, seconds

if TYPE_CHECKING:
    from ._outages import Outage

MAX_ERROR_CHARS = 1000  # fits the 4 KiB that a node keeps
MAX_STEP_ERROR_BYTES = 4000
MAX_CAUSES = 16
MAX_BASES_CHARS = 300
MAX_CODE_CHARS = 100
TIMED_OUT_PREFIX = "timed_out: "
UNCAUGHT_MARK = "--- uncaught error ---\n"  # in an attempt's log, it ends the handler's own text
_TRACEBACK = "\nTraceback (most recent call last):\n"
_CAUSE = "\nCaused by: "
_BASES = "\nAlso matches: "


class ConfigError(ValueError):
    """An address, a login or a TLS setting is invalid."""


class HungHandlersError(RuntimeError):
    """The worker has stopped, because too many handlers ignore their stop signal. Only the end of the process frees them."""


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


class SavedError(Exception):
    """Stands for a function's exception as the cause of a StepError. A replay lacks the original, so no run gets it."""


class StepError(PermanentError):
    """A step has failed. If the handler catches the error and goes on, every replay raises it again."""

    def __init__(self, step: str, message: str, code: str = "", task_id: str = "") -> None:
        super().__init__(step, message, code, task_id)
        self.step = step
        summary, heading, frames = (message, "", "") if code else message.partition(_TRACEBACK)
        frames, _, bases = frames.partition(_BASES)
        self.message = summary.partition(_CAUSE)[0] if heading else summary
        self.error_type = match[1] if (match := re.match(r"(\w+):", message)) else ""
        """The class name of the original exception, such as "KeyError"."""
        self._classes = [self.error_type, *bases.split()]
        self.status = int(match[1]) if (match := re.search(r"@http_(\d+)", bases)) else None
        """The HTTP status of the original exception or of its cause, if it had one."""
        self.error_code = unquote(match[1]) if (match := re.search(r"@code_(\S+)", bases)) else ""
        """Their `code`, SQLSTATE or AWS error code, such as "context_length_exceeded"."""
        self.cause = summary.partition(_CAUSE)[2]
        """The type and message of the original exception's root cause, if it had one."""
        self.traceback = heading.lstrip() + frames
        """Where the function failed."""
        if heading:
            self.__cause__ = SavedError(message)
        self.code = code
        """Empty for a function's error. For a child, its final state or the code with which it was rejected."""
        self.task_id = task_id
        """The child task, if there is one."""
        self.retryable = False
        """Whether the task's next attempt runs the step again if this error is not caught. Otherwise the task fails."""
        self._deferral: ReleaseError | None = None  # replaces that attempt after a rate limit
        self._outage: Outage | None = None
        self._began = self._raised = 0  # the start and end of its operation, on the clock of _introspection/lineage.py
        self._concurrent: list[str] = []  # the operations that were in progress when it was raised
        self._blocked: list[str] = []  # those that enclosed a wait at that time
        self._beaten: list[str] = []  # the operations of the branches that lost a race to it, whenever they began

    def matches(self, *classes: type[BaseException]) -> bool:
        """Like isinstance for the original exception, by the names of its class and its base classes.

            except quorate.StepError as error:
                if not error.matches(LookupError):
                    raise

        It also sees the error of a nested step. For a child task's error, it compares only error_type.
        """
        return any(kind in (Exception, BaseException) or kind.__name__ in self._classes for kind in classes)

    def __str__(self) -> str:
        return (
            f"step {self.step!r} failed"
            + (f" ({self.code})" if self.code else "")
            + (f": {self.message.removeprefix(TIMED_OUT_PREFIX)}" if self.message else "")
        )


class StepTimeoutError(StepError):
    """A function, a signal, a question or a child has timed out."""


class TryTimeoutError(TimeoutError):
    """One try of a step's function has exceeded its timeout."""


class NotDoneError(Exception):
    """States that the effect did not happen and cannot happen later. With retry=False, the task fails."""

    def __init__(self, reason: str = "the effect did not happen", *, retry: bool = True) -> None:
        super().__init__(reason)
        self.retry = retry


class InDoubtError(Exception):
    """States that the effect may have happened. Any uncaught exception means the same."""


class ReleaseError(Exception):
    """Returns the task to the queue without using an attempt. An effect is verified first, unless not_done is set."""

    _is_limited = False  # the delay is that of a limit that has refused a tool call

    def __init__(self, reason: str = "the task was released", *, after: Duration = 0, not_done: bool = False) -> None:
        super().__init__(reason)
        self.after, self.not_done = seconds(after), not_done


class Cancelled(BaseException):
    """The handler must stop. Like asyncio.CancelledError, it passes through `except Exception`."""


class Suspended(Cancelled):
    """A plain handler ends because its task waits for a step. It runs again from the top when the step has finished."""


class ThrottledError(ReleaseError):
    """The cluster accepts no further children for now."""


class ToolWait(ReleaseError):
    """Ends the steps like a release, but is reported as a failure; see _proxy/tool_waits.py."""


class RestartError(Exception):
    """Passes through steps without being saved, and fails the attempt. Part of a step's output was already used."""


def describe(error: BaseException) -> str:
    if isinstance(error, TryTimeoutError):
        return f"{TIMED_OUT_PREFIX}{error}"
    try:
        return f"{type(error).__name__}: {error}"[:MAX_ERROR_CHARS].encode(errors="replace").decode()
    except Exception:  # its __str__ failed
        return type(error).__name__


def describe_in_full(error: BaseException, stack: bytes, status: int = 0, code: str = "") -> str:
    """Returns the text that a failed step saves, and that StepError parses. stack is the result of program_stack."""
    *_, root = causes(error)
    text = describe(error) + ("" if root is error else _CAUSE + describe(root)) + _TRACEBACK
    bases = _base_classes(error, status, quote(code, errors="replace"))
    room = MAX_STEP_ERROR_BYTES - len((text + bases).encode())
    return text + stack[-room:].decode(errors="ignore") + bases if (stack or bases) and room > 0 else describe(error)


def _base_classes(error: BaseException, status: int, code: str) -> str:
    """Returns the last line of a step's error, which StepError reads. Older SDKs take the status and the code for classes."""
    if isinstance(error, TryTimeoutError):  # its text has a code, and no traceback
        return ""
    names = [kind.__name__ for kind in type(error).__mro__[1:] if kind not in Exception.__mro__]
    if isinstance(error, StepError):
        names = [name for name in error._classes if name]
    if 0 < len(code) <= MAX_CODE_CHARS:
        names.insert(0, f"@code_{code}")
    if status:
        names.insert(0, f"@http_{status}")
    return _BASES + " ".join(names)[:MAX_BASES_CHARS] if names else ""


def causes(error: BaseException) -> Iterator[BaseException]:
    pending = [error]
    for _ in range(MAX_CAUSES):
        if not pending:
            return
        yield (error := pending.pop())
        if cause := error.__cause__ or (None if error.__suppress_context__ else error.__context__):
            pending.append(cause)
        if isinstance(error, BaseExceptionGroup):
            pending += error.exceptions
