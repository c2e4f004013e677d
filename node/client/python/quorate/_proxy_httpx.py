"""The httpx transport of the credential proxy. Only a program that asks for a client imports this module."""

import asyncio
import re
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from typing import Any

import httpx

from . import _mcp_calls
from ._attempt import Attempt
from ._dial import NETWORK_ERRORS, ConnectError, describe
from ._http import Response
from ._link import start
from ._proxy_calls import Caller, Exchange, Route, attempt_of, note_caller
from ._threads import origin
from ._tool_waits import WAIT_HEADER, await_approval, block_for_approval

TIMEOUT_SECONDS = 600  # as in the model clients
_REPLACED_HEADERS = {"authorization", "content-length", "host", "transfer-encoding", "x-quorate-agent", "x-quorate-task"}


def client(route: Route, options: dict[str, Any]) -> httpx.Client:
    return httpx.Client(transport=_Transport(route), **_with_defaults(route, options))


def async_client(route: Route, options: dict[str, Any]) -> httpx.AsyncClient:
    _mcp_calls.track_callers()
    return httpx.AsyncClient(transport=_Transport(route), **_with_defaults(route, options))


def _with_defaults(route: Route, options: dict[str, Any]) -> dict[str, Any]:
    if unusable := options.keys() & {"cert", "http1", "http2", "limits", "mounts", "proxy", "transport", "verify"}:
        raise TypeError(f"the client uses the app's connections; remove the option {min(unusable)}")
    return {"base_url": route.base_url, "timeout": TIMEOUT_SECONDS, "follow_redirects": True, **options}


class _Transport(httpx.BaseTransport, httpx.AsyncBaseTransport):
    def __init__(self, route: Route) -> None:
        self._route = route
        self._base_url = str(httpx.URL(route.base_url))

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        arguments = request.method, self._path(request), _headers(request), request.read()
        exchange = self._exchange(request)
        with _sending(exchange):
            response = start(exchange.send(*arguments)).result()
            if response.headers.get(WAIT_HEADER) == "approval":
                block_for_approval(self._caller())
            return _response(response, exchange)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        _mcp_calls.track_callers()  # the program may have imported mcp after creating the client
        arguments = request.method, self._path(request), _headers(request), await request.aread()
        exchange = self._exchange(request)
        with _sending(exchange):
            response = await asyncio.wrap_future(start(exchange.send(*arguments)))
            if call := _mcp_calls.sending.get():
                call.has_lost_session = response.status == 404 and "mcp-session-id" in request.headers
            if response.headers.get(WAIT_HEADER) == "approval":
                if call:
                    call.needs_approval = True
                else:
                    await await_approval(self._caller())
            return _response(response, exchange)

    def _path(self, request: httpx.Request) -> str:
        url = str(request.url).partition("#")[0]
        rest = url.removeprefix(self._base_url)
        if rest == url or rest[:1] not in ("", "/", "?"):
            raise httpx.UnsupportedProtocol(f"this client only requests URLs below {self._base_url}; use it as the base URL")
        return self._route.path + rest

    def _caller(self) -> Caller:
        call = _mcp_calls.sending.get()
        owner = self._route.owner
        return (call.caller if call else origin()) or (owner if isinstance(owner, Attempt) else None)

    def _exchange(self, request: httpx.Request) -> Exchange:
        caller = self._caller()
        attempt = attempt_of(caller)
        if call := _mcp_calls.sending.get():
            call.caller = caller
            call.is_proxied = True
        if attempt and attempt.reason() and _mcp_calls.is_session_message(request.headers, request.content):
            attempt = None  # a session outlasts the task that has opened it
        if attempt:
            attempt.check()
            note_caller(attempt, caller)
        cluster = attempt.cluster if attempt else self._route.owner.cluster
        if cluster.in_memory:
            raise httpx.UnsupportedProtocol("the test runner has no proxy; replace the model's client in the test")
        return Exchange(cluster, attempt, request.extensions.get("timeout", {}).get("read"))


def _headers(request: httpx.Request) -> dict[str, str]:
    for name, value in request.headers.items():
        if re.search(r"[\r\n\0]", name + value):
            raise httpx.LocalProtocolError(f"the header {name!r} contains a line break or a null byte; remove it")
    return {name: value for name, value in request.headers.items() if name not in _REPLACED_HEADERS}


def _response(response: Response, exchange: Exchange) -> httpx.Response:
    headers = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in response.headers.items()]
    # An MCP client would return the outage as the tool's result.
    is_outage = response.status == 200 and response.headers.get(WAIT_HEADER) == "outage"
    return httpx.Response(503 if is_outage else response.status, headers=headers, stream=_Body(exchange))


@contextmanager
def _sending(exchange: Exchange) -> Iterator[None]:
    """Raises a network error as httpx would, and frees the connection after any error."""
    try:
        yield
    except BaseException as error:
        start(exchange.close())
        if isinstance(error, ConnectError):
            raise httpx.ConnectError(describe(error)) from error
        if isinstance(error, TimeoutError):
            raise httpx.ReadTimeout("timed out") from None
        if isinstance(error, NETWORK_ERRORS):
            raise httpx.ReadError(describe(error)) from error
        raise


class _Body(httpx.SyncByteStream, httpx.AsyncByteStream):
    def __init__(self, exchange: Exchange) -> None:
        self._exchange = exchange

    def __iter__(self) -> Iterator[bytes]:
        with _sending(self._exchange):
            while chunk := start(self._exchange.read()).result():
                yield chunk

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with _sending(self._exchange):
            while chunk := await asyncio.wrap_future(start(self._exchange.read())):
                yield chunk

    def close(self) -> None:
        start(self._exchange.close())

    async def aclose(self) -> None:
        self.close()
