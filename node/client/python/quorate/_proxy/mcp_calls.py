"""Connects each request of the MCP client to its caller, so that tasks can share one session.

The client sends all HTTP requests from a background task, whose context is that of the code that has connected. One
failed request ends that task and the session, and a broken stream leaves its caller waiting forever. The client has
no hook for this, so two of its methods are wrapped. For a request through the proxy's transport:

- The transport sees the caller of `send_request`.
- A failure is raised in that caller, and the session stays open.
- The wait for an approval or a limit begins after the response, so the client's timeout does not apply to it.
"""

import contextvars
import copy
import functools
import inspect
import json
import sys
import threading
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from .._core.config import log
from .._errors import Cancelled, ReleaseError, describe
from .._introspection.private_members import Framework
from .._introspection.threads import Source, origin, origin_source
from .calls import Caller
from .tool_waits import WAIT_META, ToolUnavailableError, await_tool, in_adapter, wait_in_meta

CONNECTION_CLOSED = -32000
MCP = Framework("mcp", ("1",))


@dataclass
class Call:
    caller: Caller
    source: Source  # of the caller
    is_proxied: bool = False
    ending: ReleaseError | None = None  # of the attempt, if the proxy has asked the task to wait
    has_lost_session: bool = False
    has_returned: bool = False  # the caller has its result, or has given up
    error: BaseException | None = None


sending: contextvars.ContextVar[Call | None] = contextvars.ContextVar("quorate_mcp_call", default=None)
_wrapping = threading.Lock()


def is_session_message(headers: Mapping[str, str], body: bytes) -> bool:
    """Returns whether an MCP client sends anything but a request: a notification, a response, GET or DELETE."""
    if "mcp-protocol-version" in headers:
        with suppress(ValueError, TypeError):
            return not {"id", "method"} <= set(json.loads(body or b"{}"))
    return False


def track_callers() -> None:
    if hasattr(sys.modules.get("mcp.client.streamable_http"), "StreamableHTTPTransport"):
        with _wrapping:
            _wrap_client()


@functools.cache
def _wrap_client() -> None:
    from mcp import ClientSession, types
    from mcp.client.streamable_http import StreamableHTTPTransport
    from mcp.shared.message import ClientMessageMetadata

    if not isinstance(types.JSONRPCMessage, type):  # the wrappers are for the messages of mcp 1
        return
    plain_send = ClientSession.send_request
    plain_post = MCP.member(StreamableHTTPTransport, "_handle_post_request")
    request_fields = inspect.signature(MCP.imported("mcp.client.streamable_http", "RequestContext")).parameters
    for name in "metadata", "read_stream_writer", "session_message":
        if name not in request_fields:
            raise MCP.missing(f"RequestContext.{name}")

    @functools.wraps(plain_send)
    async def send_request(
        session: Any,
        request: Any,
        result_type: Any,
        request_read_timeout_seconds: Any = None,
        metadata: Any = None,
        *args: Any,
        **options: Any,
    ) -> Any:
        call = Call(origin(), origin_source())
        metadata = copy.copy(metadata) or ClientMessageMetadata()
        metadata._quorate_call = call
        pending = plain_send(session, request, result_type, request_read_timeout_seconds, metadata, *args, **options)
        return await _receive(call, pending)

    @functools.wraps(plain_post)
    async def post(transport: Any, context: Any) -> None:
        if call := getattr(context.metadata, "_quorate_call", None):
            await _post(call, functools.partial(plain_post, transport), context)
        else:
            await _post_one_way(functools.partial(plain_post, transport), context)

    ClientSession.send_request = send_request
    StreamableHTTPTransport._handle_post_request = post


async def _receive(call: Call, pending: Any) -> Any:
    """Runs in the caller's task."""
    try:
        result = await pending
    except Exception as error:
        if call.ending:  # only an ordinary tool call is refused with a result
            await await_tool(call.caller, call.ending)
        if call.has_lost_session and in_adapter.get():  # the model cannot connect again, but the handler can
            raise ToolUnavailableError("the MCP server has ended the session, so the client must connect again") from error
        if call.error:
            raise call.error from call.error.__cause__
        raise
    finally:
        call.has_returned = True
    meta = (result.meta or {}) if in_adapter.get() and getattr(result, "isError", False) else {}
    if meta.get(WAIT_META) == "outage":
        raise ToolUnavailableError("the proxy cannot run the tool now")
    if ending := call.ending or wait_in_meta(meta):
        await await_tool(call.caller, ending)
    return result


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
    call = Call(origin(), origin_source())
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
