"""Connects each request of the MCP client to its caller, so that tasks can share one session.

The client sends all HTTP requests from a background task, whose context is that of the code that has connected. One
failed request ends that task and the session, and a broken stream leaves its caller waiting forever. The client has
no hook for this, so _introspection/mcp_client.py wraps two of its methods. For a request through the proxy's transport:

- The transport sees the caller of `send_request`.
- A failure is raised in that caller, and the session stays open.
- The wait for an approval or a limit begins after the response, so the client's timeout does not apply to it.
"""

import contextvars
import json
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from .._core.caller import Source, origin, origin_source
from .._core.config import log
from .._core.frames import Frame
from .._errors import Cancelled, ReleaseError, describe
from .._introspection.mcp_client import Hooks, wrap_client
from .calls import Caller, Sender, is_handlers_own, waiting_caller
from .tool_resends import await_resend
from .tool_waits import WAIT_META, ToolUnavailableError, ToolWaiter, in_adapter, wait_in_meta
from .wait_checks import WaitCheck

CONNECTION_CLOSED = -32000


@dataclass(eq=False)
class Call:
    inferred: Caller
    source: Source  # of that caller
    find_sender: Callable[[], Sender] | None = None  # set by the proxy's transport
    ending: ReleaseError | None = None  # of the attempt, if the proxy has asked the task to wait
    check: WaitCheck | None = None  # of that wait
    has_lost_session: bool = False
    must_resend: bool = False  # a limit has refused the request, and the caller waits in place
    error: BaseException | None = None

    @property
    def is_proxied(self) -> bool:
        return self.find_sender is not None

    def sender(self) -> Sender:
        if self.find_sender:
            return self.find_sender()
        caller = waiting_caller(self.inferred)
        has_known_step = isinstance(caller, Frame) and self.source is not Source.THREAD
        return Sender(caller, has_known_step, is_handlers_own=is_handlers_own(caller, self.source))


sending: contextvars.ContextVar[Call | None] = contextvars.ContextVar("quorate_mcp_call", default=None)


def is_session_message(headers: Mapping[str, str], body: bytes) -> bool:
    """Returns whether an MCP client sends anything but a request: a notification, a response, GET or DELETE."""
    if "mcp-protocol-version" in headers:
        with suppress(ValueError, TypeError):
            return not {"id", "method"} <= set(json.loads(body or b"{}"))
    return False


def track_callers() -> None:
    wrap_client(Hooks(_new_call, _receive, _post, _post_one_way))


def _new_call() -> Call:
    return Call(origin(), origin_source())


async def _must_resend(call: Call, waiter: ToolWaiter, ending: ReleaseError | None) -> bool:
    if call.must_resend and await await_resend(call.sender().caller):
        return True
    return ending is not None and await waiter.wait(call.sender(), ending, call.check)


async def _receive(call: Call, request: Callable[[], Awaitable[Any]]) -> Any:
    """Runs in the caller's task. Each request gets the client's whole timeout, whose error would repeat the step's calls."""
    with ToolWaiter() as waiter:
        while True:
            try:
                result = await request()
            except Exception as error:
                if not await _must_resend(call, waiter, call.ending):  # only an ordinary tool call is refused with a result
                    _raise_cause(call, error)
                    raise
            else:
                meta = (result.meta or {}) if in_adapter.get() and getattr(result, "isError", False) else {}
                if meta.get(WAIT_META) == "outage":
                    raise ToolUnavailableError("the proxy cannot run the tool now")
                if not await _must_resend(call, waiter, call.ending or wait_in_meta(meta)):
                    return result
            call.must_resend = False
            call.ending = None
            call.error = None


def _raise_cause(call: Call, error: Exception) -> None:
    """Replaces the client's error if the transport knows more."""
    if call.has_lost_session and in_adapter.get():  # the model cannot connect again, but the handler can
        raise ToolUnavailableError("the MCP server has ended the session, so the client must connect again") from error
    if call.error:
        raise call.error from call.error.__cause__


async def _post(call: Call, plain_post: Any, context: Any) -> None:
    """Runs in a background task that the client has started for this request."""
    from mcp import types
    from mcp.shared.message import SessionMessage

    replies = context.read_stream_writer = _Replies(context.read_stream_writer)
    sending.set(call)
    try:
        await plain_post(context)
    except (Exception, Cancelled) as error:
        if not call.is_proxied:
            raise
        call.error = error
    if call.is_proxied and not replies.has_response:
        closed = types.ErrorData(code=CONNECTION_CLOSED, message="the connection ended before the server's response")
        response = types.JSONRPCError(jsonrpc="2.0", id=context.session_message.message.root.id, error=closed)
        with suppress(Exception):  # the session has ended
            await replies.send(SessionMessage(types.JSONRPCMessage(response)))


async def _post_one_way(plain_post: Any, context: Any) -> None:
    """Sends a notification or a response in the session's own task. No caller waits for its error."""
    call = _new_call()
    token = sending.set(call)
    try:
        await plain_post(context)
    except Exception as error:
        if not call.is_proxied or getattr(context.session_message.message.root, "method", "") == "notifications/initialized":
            raise
        log.warning("cannot send a message to an MCP server: %s", describe(error))
    finally:
        sending.reset(token)


class _Replies:
    """Passes the server's messages on to the session."""

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        self.has_response = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._stream, name)

    async def send(self, item: Any) -> None:
        self.has_response |= not isinstance(item, Exception) and not hasattr(item.message.root, "method")
        await self._stream.send(item)
