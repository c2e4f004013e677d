"""Lets a task wait for a tool that the proxy has not run.

The cluster has stored the request for approval with the calling task, and turns the attempt's failure into a wait.
The call does not return, so neither the handler nor a model can take the proxy's response for the tool's result.
"""

import asyncio
import contextvars
from contextlib import suppress

from ._attempt import Attempt
from ._errors import ApprovalWait, causes
from ._frames import Frame
from ._proxy_calls import Caller, attempt_of

WAIT_HEADER = "quorate-wait"  # "approval" or "outage"
WAIT_META = "dev.quorate/wait"  # the same, in a tool's result

in_adapter: contextvars.ContextVar[bool] = contextvars.ContextVar("quorate_in_adapter", default=False)


class ToolUnavailableError(ConnectionError):
    """The proxy has not run a tool because of an outage."""


def is_tool_outage(error: BaseException) -> bool:
    """Returns whether the proxy has stated that an outage kept the tool from running."""
    for cause in causes(error):
        with suppress(Exception):  # an attribute may be any property
            if isinstance(cause, ToolUnavailableError) or vars(cause)["response"].headers[WAIT_HEADER] == "outage":
                return True
    return False


def block_for_approval(caller: Caller) -> None:
    """Raises Suspended once the attempt's other steps are saved. It returns only if the caller cannot wait."""
    if attempt := _end_attempt(caller):
        attempt.stopped.result()
        attempt.check()


async def await_approval(caller: Caller) -> None:
    """Like block_for_approval, but cancels the caller."""
    if attempt := _end_attempt(caller):
        await asyncio.wrap_future(attempt.stopped)
        raise asyncio.CancelledError(attempt.notice())


def _end_attempt(caller: Caller) -> Attempt | None:
    attempt = attempt_of(caller)
    if not (attempt and attempt.repeatable):
        return None
    attempt.open_steps()._store.interrupt(
        caller if isinstance(caller, Frame) else None, ApprovalWait("a tool call needs approval")
    )
    return attempt
