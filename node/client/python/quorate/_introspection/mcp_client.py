"""Wraps two methods of the MCP client, which has no hook for its requests. _proxy/mcp_calls.py says what the hooks do."""

import copy
import functools
import inspect
import sys
import threading
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from .private_members import Framework

MCP = Framework("mcp", ("1",))
_wrapping = threading.Lock()


class Hooks(NamedTuple):
    new_call: Callable[[], Any]  # returns the call that receive and post get
    receive: Callable[[Any, Any], Awaitable[Any]]  # makes the request and awaits the response, in the caller's task
    post: Callable[[Any, Any, Any], Awaitable[None]]  # sends a request, in the client's background task
    post_one_way: Callable[[Any, Any], Awaitable[None]]  # sends any other message


def wrap_client(hooks: Hooks) -> None:
    """Does nothing until the program has imported the client, and wraps it only once."""
    if hasattr(sys.modules.get("mcp.client.streamable_http"), "StreamableHTTPTransport"):
        with _wrapping:
            _wrap_client(hooks)


@functools.cache
def _wrap_client(hooks: Hooks) -> None:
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
        call = hooks.new_call()
        metadata = copy.copy(metadata) or ClientMessageMetadata()
        metadata._quorate_call = call
        arguments = session, request, result_type, request_read_timeout_seconds, metadata, *args
        return await hooks.receive(call, lambda: plain_send(*arguments, **options))

    @functools.wraps(plain_post)
    async def post(transport: Any, context: Any) -> None:
        if call := getattr(context.metadata, "_quorate_call", None):
            await hooks.post(call, functools.partial(plain_post, transport), context)
        else:
            await hooks.post_one_way(functools.partial(plain_post, transport), context)

    ClientSession.send_request = send_request
    StreamableHTTPTransport._handle_post_request = post
