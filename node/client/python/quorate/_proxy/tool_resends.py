"""Lets a call wait for a limit in place.

A limit normally ends the attempt, and the refused step runs again later. That would repeat the tool calls that the same
function has already made, and under a budget it might never get past them. Everything here runs on the I/O loop.
"""

import asyncio
import weakref
from collections.abc import Callable, Mapping
from dataclasses import dataclass

from .._core.frames import Frame
from .._tasks.attempt import Attempt
from .._transport.http import Response
from .calls import Caller, Exchange, attempt_of
from .tool_waits import WAIT_HEADER

TOOL_RAN_HEADER = "quorate-tool-ran"
RESEND_SECONDS = 2


@dataclass
class _Calls:
    in_flight: int = 0
    tool_ran: bool = False


_calls: weakref.WeakKeyDictionary[Frame | Attempt, _Calls] = weakref.WeakKeyDictionary()


async def send_until_admitted(
    exchange: Exchange,
    caller: Caller,
    is_abandoned: Callable[[], bool],
    method: str,
    path: str,
    headers: Mapping[str, str],
    body: bytes,
) -> Response:
    """Sends a request, and repeats it while a limit refuses it and the caller has unsaved tool calls."""
    attempt = attempt_of(caller)
    if not (caller and attempt and attempt.repeatable and method == "POST"):
        return await exchange.send(method, path, headers, body)
    calls = _calls.setdefault(caller, _Calls())
    while True:
        calls.in_flight += 1
        try:
            response = await exchange.send(method, path, headers, body)
        finally:
            calls.in_flight -= 1
        calls.tool_ran |= TOOL_RAN_HEADER in response.headers
        limit_ends = response.headers.get(WAIT_HEADER) == "limit" and "retry-after-ms" in response.headers
        has_unsaved_calls = calls.tool_ran or calls.in_flight > 0
        if not (limit_ends and has_unsaved_calls):
            return response
        await asyncio.sleep(RESEND_SECONDS)
        if attempt.reason() or is_abandoned() or _has_ended(caller):
            return response
        await exchange.close()


def _has_ended(caller: Frame | Attempt) -> bool:
    """Returns whether the caller's outcome can no longer be saved."""
    return caller.awaits_tool or (isinstance(caller, Frame) and (caller.ended or caller.has_expired()))
