"""Lets a task wait for a tool that the proxy has not run.

The proxy names the reason. For an approval, the cluster turns the attempt's failure into a wait. For a limit, which is a
budget, a quota or a pause, the task is released for the proxy's delay, and the cluster wakes it if a budget is raised.
The call does not return, so neither the handler nor a model can take the proxy's response for the tool's result.
"""

import asyncio
import contextvars
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from .._core.frames import Frame
from .._errors import ReleaseError, ToolWait, causes
from .._tasks.attempt import Attempt
from .calls import Caller, attempt_of

WAIT_HEADER = "quorate-wait"  # "approval", "limit" or "outage"
WAIT_META = "dev.quorate/wait"  # the same, in a tool's result
_ERROR_META = "dev.quorate/error"
_LIMIT_ERROR = "a limit has refused a tool call"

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


def wait_in_headers(headers: Mapping[str, str]) -> ReleaseError | None:
    """Returns the end of the attempt that a response asks for, if any."""
    return _ending(headers.get(WAIT_HEADER), headers.get("retry-after-ms"))


def wait_in_meta(meta: Mapping[str, Any]) -> ReleaseError | None:
    """Like wait_in_headers, for the result of an MCP client that lacks the SDK's transport."""
    details = meta.get(_ERROR_META)
    return _ending(meta.get(WAIT_META), details.get("retry_after_ms") if isinstance(details, dict) else None)


def _ending(reason: object, delay_ms: object) -> ReleaseError | None:
    if reason == "approval":
        return ToolWait("a tool call needs approval")
    if reason != "limit":
        return None
    if str(delay_ms).isdecimal():
        return ReleaseError(_LIMIT_ERROR, after=int(str(delay_ms)) / 1000)
    return ToolWait(_LIMIT_ERROR)  # it never ends by itself, so the cluster fails the task with the remedy


def block_for_tool(caller: Caller, ending: ReleaseError) -> None:
    """Raises Suspended once the attempt's other steps are saved. It returns only if the caller cannot wait."""
    if attempt := _end_attempt(caller, ending):
        attempt.stopped.result()
        attempt.check()


async def await_tool(caller: Caller, ending: ReleaseError) -> None:
    """Like block_for_tool, but cancels the caller."""
    if attempt := _end_attempt(caller, ending):
        await asyncio.wrap_future(attempt.stopped)
        raise asyncio.CancelledError(attempt.notice())


def _end_attempt(caller: Caller, ending: ReleaseError) -> Attempt | None:
    attempt = attempt_of(caller)
    if not (attempt and attempt.repeatable):
        return None
    attempt.open_steps()._store.interrupt(caller if isinstance(caller, Frame) else None, ending)
    return attempt
