"""Finds the failed steps behind an error that has ended a handler or a step's function."""

from .._core.frames import Frame
from .._errors import NotDoneError, PermanentError, ReleaseError, RestartError, StepError, causes, describe
from .._outages import Outage
from .._tasks.attempt import Attempt
from .._transport.outages import longest


class Uncaught:
    def __init__(self, error: BaseException) -> None:
        self.errors: list[StepError] = []  # the outermost one of each chain of causes
        self._is_permanent = False  # by the handler's own decision
        self._error = error
        pending = [(error, False)]
        seen: set[int] = set()
        while pending:
            error, permanent = pending.pop()
            if id(error) in seen:
                continue
            seen.add(id(error))
            if isinstance(error, StepError):
                self.errors.append(error)
                continue
            permanent |= isinstance(error, PermanentError) or (isinstance(error, NotDoneError) and not error.retry)
            self._is_permanent |= permanent
            if isinstance(error, BaseExceptionGroup):
                pending += [(member, permanent) for member in reversed(error.exceptions)]
            elif cause := error.__cause__ or (error.__context__ if permanent else None):
                pending.append((cause, permanent))

    def is_retryable(self) -> bool:
        return not self._is_permanent and all(error.retryable for error in self.errors)

    def outage(self, attempt: Attempt) -> Outage | None:
        """Like outage_of, for an error that may stand for failed steps."""
        if not self.errors:
            return attempt.outage_of(self._error)
        return None if self._is_permanent else longest([error._outage for error in self.errors])

    def deferral(self) -> ReleaseError | None:
        """Returns the longest wait that a rate limit of the failed steps asks for."""
        releases = [error._deferral for error in self.errors if error._deferral and self.is_retryable()]
        return max(releases, key=lambda release: release.after, default=None)


def abandoned_wait(attempt: Attempt, caller: Frame | Attempt, error: BaseException) -> PermanentError | None:
    """Returns the error that replaces the timeout with which a function has abandoned a tool call's wait in place."""
    if caller not in attempt.limit_waits.copy().values() or attempt.reason():
        return None
    if not any(isinstance(cause, TimeoutError) for cause in causes(error)):
        return None
    if isinstance(error, PermanentError | ReleaseError | NotDoneError | RestartError) or Uncaught(error).errors:
        return None
    return PermanentError(
        "a tool call was abandoned while it waited for a budget, a quota or a pause, and a retry would repeat earlier calls; "
        f"give each call its own step: {describe(error)}"
    ).with_traceback(error.__traceback__)
