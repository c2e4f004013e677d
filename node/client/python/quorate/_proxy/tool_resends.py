"""Lets a call wait for a limit in place.

A limit normally ends the attempt, and the refused step runs again later. That would repeat the calls that the same
function has already made, and under a budget it might never get past them. Requests are sent on the I/O loop.
"""

import asyncio
import json
import math
import time
import weakref
from collections.abc import Mapping
from dataclasses import dataclass, field

from .._core.frames import Frame, is_unwinding
from .._errors import ReleaseError, ToolWait
from .._tasks.attempt import Attempt
from .._transport.http import Response
from .calls import Activity, Caller, Exchange, attempt_of
from .tool_waits import RESEND_SECONDS, WAIT_HEADER, warn_about_refusal
from .wait_checks import CHECK_HEADER, WaitCheck

TOOL_RAN_HEADER = "quorate-tool-ran"
_ENDLESS_METHOD = b'"subscriptions/listen"'  # an MCP client reads its response in the background


@dataclass
class _Calls:
    in_flight: int = 0
    activity: Activity = field(default_factory=Activity)
    has_unsaved: bool = False  # a tool has run, or a model has answered
    tool_ran: bool = False
    model_waits: dict[object, int] = field(default_factory=dict)  # the try of each call that waits only to keep a model's answer
    refusals: dict[object, WaitCheck | None] = field(default_factory=dict)  # by call; None if it has no check


_calls: weakref.WeakKeyDictionary[Frame | Attempt, _Calls] = weakref.WeakKeyDictionary()


def has_calls_in_flight(frame: Frame) -> bool:
    calls = _calls.get(frame)
    return calls is not None and calls.in_flight > 0


def seconds_since_call(frame: Frame) -> float:
    """Returns how long ago the frame has last received part of a response since its last refusal, or 0 during a call."""
    calls = _calls.get(frame, _Calls())
    return 0 if calls.in_flight or calls.activity.reads else time.monotonic() - calls.activity.received_at


def may_repeat_in_vain(frame: Frame, release: ReleaseError) -> bool:
    """Returns whether a rerun would repeat a tool call that could use up the budget again, and so at each reset."""
    return _calls.get(frame, _Calls()).tool_ran and not isinstance(release, ToolWait)


def lacks_check(frame: Frame) -> bool:
    """Returns whether the frame waits for something that the proxy cannot check, such as a quota.

    The SDK has no record of the refusals of an MCP client with its own transport, and those are not counted here.
    """
    refusals = _calls.get(frame, _Calls()).refusals
    return not all(refusals.values()) if refusals else not frame.awaits_tool


def wait_checks(frame: Frame) -> list[WaitCheck]:
    """Returns the checks of the frame's refused calls, or nothing unless each of them has a check."""
    refusals = list(_calls.get(frame, _Calls()).refusals.values())
    return [check for check in refusals if check] if all(refusals) else []


def offered_check(response: Response, path: str, headers: Mapping[str, str], body: bytes) -> WaitCheck | None:
    return WaitCheck(path, headers, body) if CHECK_HEADER in response.headers else None


async def send_until_admitted(
    exchange: Exchange, caller: Caller, method: str, path: str, headers: Mapping[str, str], body: bytes
) -> Response:
    """Sends a request, and repeats it while a limit refuses it and the caller has unsaved calls."""
    while True:
        response, must_resend = await send_counted(exchange, exchange, caller, method, path, headers, body)
        if not (must_resend and await await_resend(caller)):
            return response
        await exchange.close()


async def send_counted(
    call: object, exchange: Exchange, caller: Caller, method: str, path: str, headers: Mapping[str, str], body: bytes
) -> tuple[Response, bool]:
    """Sends a request once. Also returns whether the caller must wait in place, and send it again as the same `call`."""
    attempt = attempt_of(caller)
    if not (caller and attempt and attempt.repeatable and method == "POST"):
        return await exchange.send(method, path, headers, body), False
    calls = _calls.setdefault(caller, _Calls())
    is_tracked = not caller.awaits_tool and _ENDLESS_METHOD not in body  # a loop in a waiting step must not delay it forever
    calls.in_flight += 1
    try:
        response = await exchange.send(method, path, headers, body)
        if WAIT_HEADER in response.headers:
            calls.activity.received_at = -math.inf
        elif is_tracked:
            calls.activity.received_at = time.monotonic()
            exchange.activity = calls.activity
    finally:
        calls.in_flight -= 1
    attempt.limit_waits.pop(call, None)
    calls.model_waits.pop(call, None)
    calls.refusals.pop(call, None)
    if check := offered_check(response, path, headers, body):
        calls.refusals[call] = check
    elif response.headers.get(WAIT_HEADER) in ("approval", "limit"):
        calls.refusals[call] = None
    calls.tool_ran |= TOOL_RAN_HEADER in response.headers
    if not calls.has_unsaved:
        calls.has_unsaved = calls.tool_ran or (response.status < 300 and not _is_mcp(body))
    limit_ends = response.headers.get(WAIT_HEADER) == "limit" and "retry-after-ms" in response.headers
    must_resend = limit_ends and (calls.has_unsaved or calls.in_flight > 0)
    if not must_resend:
        return response, False
    tries = caller.tries if isinstance(caller, Frame) else 1
    has_given_up = min(calls.model_waits.values(), default=tries) < tries
    if has_given_up or (isinstance(caller, Frame) and caller.expiries):  # the timeout would repeat the step's calls
        del response.headers[WAIT_HEADER]
        warn_about_refusal(attempt, "a timeout would repeat the earlier calls of its step")
        return response, False
    if calls.tool_ran or calls.in_flight > 0:
        attempt.limit_waits[call] = caller
    else:
        calls.model_waits[call] = tries
    return response, True


def _is_mcp(body: bytes) -> bool:
    try:
        return b'"jsonrpc"' in body and "jsonrpc" in json.loads(body)
    except ValueError:
        return False


async def await_resend(caller: Caller) -> bool:
    """Pauses, and returns whether the caller's outcome can still be saved."""
    attempt = attempt_of(caller)
    if not (caller and attempt):
        return False
    with attempt.waiting():  # a limit may last for days, and the worker's other tasks need the slot
        await asyncio.sleep(RESEND_SECONDS)
    has_ended = isinstance(caller, Frame) and (caller.ended or is_unwinding(caller))
    return not (attempt.reason() or caller.awaits_tool or has_ended)
