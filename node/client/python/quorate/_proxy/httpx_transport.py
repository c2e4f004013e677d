"""The transport of the credential proxy for httpx and httpx2.

The two packages have the same interface, but each rejects the other's objects. Neither is a dependency of the SDK, so
the functions here take the package as an argument.
"""

from __future__ import annotations

import asyncio
import functools
import importlib
import re
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from types import ModuleType
from typing import TYPE_CHECKING, Any

from .._core.caller import Source, origin, origin_source
from .._core.frames import is_unwinding
from .._errors import Cancelled
from .._tasks.attempt import YIELDED, Attempt
from .._transport.dial import NETWORK_ERRORS, ConnectError, describe
from .._transport.http import Response
from .._transport.link import start
from . import mcp_calls as _mcp_calls
from .calls import Caller, Exchange, Route, Sender, attempt_of, note_caller
from .tool_resends import offered_check, send_counted, send_until_admitted
from .tool_waits import WAIT_HEADER, ToolWaiter, await_stop_if_unwinding, delay_repeated_call, wait_in_headers

if TYPE_CHECKING:
    import httpx

PACKAGES = ("httpx", "httpx2")  # in order of preference
TIMEOUT_SECONDS = 600  # as in the model clients
_REPLACED_HEADERS = {"authorization", "content-length", "host", "transfer-encoding", "x-quorate-agent", "x-quorate-task"}


def client(route: Route, package: ModuleType | None, options: dict[str, Any]) -> Any:
    package = _choose(package)
    return package.Client(transport=_transport(route, package), **_with_defaults(route, options))


def async_client(route: Route, package: ModuleType | None, options: dict[str, Any]) -> Any:
    _mcp_calls.track_callers()
    package = _choose(package)
    return package.AsyncClient(transport=_transport(route, package), **_with_defaults(route, options))


def _choose(package: ModuleType | None) -> ModuleType:
    if package is not None:
        if getattr(package, "__name__", None) not in PACKAGES:
            raise TypeError(f"{package!r} is not an HTTP package; pass the module httpx or httpx2")
        return package
    imported = [name for name in PACKAGES if sys.modules.get(name)]  # a model's client has imported the one that it needs
    for name in imported or PACKAGES:
        try:
            return importlib.import_module(name)
        except ModuleNotFoundError as error:
            if error.name != name:  # the package is installed, but one of its dependencies is not
                raise
    raise ModuleNotFoundError("the proxy's HTTP client needs httpx or httpx2; install one of them", name=PACKAGES[0])


@functools.cache
def _subclass(own: type, *bases: type) -> type:
    """Adds base classes, which a package's clients and the program check with isinstance."""
    return type(own.__name__, (own, *bases), {})


def _transport(route: Route, package: ModuleType) -> Any:
    if isinstance(route.owner, Attempt):
        route.owner.proxy_clients.add(route.path)
    return _subclass(_Transport, package.BaseTransport, package.AsyncBaseTransport)(route, package)


def _with_defaults(route: Route, options: dict[str, Any]) -> dict[str, Any]:
    if unusable := options.keys() & {"cert", "http1", "http2", "limits", "mounts", "proxy", "transport", "verify"}:
        raise TypeError(f"the client uses the app's connections; remove the option {min(unusable)}")
    return {"base_url": route.base_url, "timeout": TIMEOUT_SECONDS, "follow_redirects": True, **options}


class _Transport:
    def __init__(self, route: Route, package: ModuleType) -> None:
        self._package = package
        self._route = route
        self._base_url = str(package.URL(route.base_url))

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        arguments = request.method, self._path(request), self._headers(request), request.read()
        find_sender = functools.partial(self._sender, *_context(), is_in_client_task=False)
        exchange = self._exchange(request, find_sender())
        with _sending(self._package, exchange), ToolWaiter() as waiter:
            while True:
                response = start(send_until_admitted(exchange, find_sender().caller, *arguments)).result()
                ending = wait_in_headers(response.headers)
                if not (ending and waiter.block(find_sender(), ending, offered_check(response, *arguments[1:]))):
                    return _response(self._package, response, exchange)
                start(exchange.close()).result()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        _mcp_calls.track_callers()  # the program may have imported mcp after creating the client
        arguments = request.method, self._path(request), self._headers(request), await request.aread()
        call = _mcp_calls.sending.get()
        is_in_client_task = not call and "mcp-protocol-version" in request.headers
        find_sender = functools.partial(self._sender, *_context(), is_in_client_task=is_in_client_task)
        if call:
            call.find_sender = find_sender
        elif is_in_client_task and not _mcp_calls.is_session_message(request.headers, request.content):
            await await_stop_if_unwinding(find_sender())
        exchange = self._exchange(request, find_sender())
        with _sending(self._package, exchange), ToolWaiter() as waiter:
            if call:  # it waits in its caller's task
                sending = send_counted(call, exchange, find_sender().caller, *arguments)
                response, call.must_resend = await asyncio.wrap_future(start(sending))
                call.has_lost_session = response.status == 404 and "mcp-session-id" in request.headers
                call.ending = wait_in_headers(response.headers)
                call.check = offered_check(response, *arguments[1:])
                return _response(self._package, response, exchange)
            while True:
                response = await asyncio.wrap_future(start(send_until_admitted(exchange, find_sender().caller, *arguments)))
                ending = wait_in_headers(response.headers)
                if not (ending and await waiter.wait(find_sender(), ending, offered_check(response, *arguments[1:]))):
                    return _response(self._package, response, exchange)
                await asyncio.wrap_future(start(exchange.close()))

    def _path(self, request: httpx.Request) -> str:
        url = str(request.url).partition("#")[0]
        rest = url.removeprefix(self._base_url)
        if rest == url or rest[:1] not in ("", "/", "?"):
            message = f"this client only requests URLs below {self._base_url}; use it as the base URL"
            raise self._package.UnsupportedProtocol(message)
        return self._route.path + rest

    def _headers(self, request: httpx.Request) -> dict[str, str]:
        headers = _headers(self._package, request)
        if other := self._route.possible_caller(*_context()):
            headers["X-Quorate-Possible-Caller"] = other.id
        return headers

    def _sender(self, inferred: Caller, source: Source, is_in_client_task: bool) -> Sender:
        return self._route.sender(inferred, source, _subclass(self._package.LocalProtocolError, Cancelled), is_in_client_task)

    def _exchange(self, request: httpx.Request, sender: Sender) -> Exchange:
        inferred, source = _context()
        caller = self._route.caller(inferred, source)
        attempt = attempt_of(caller)
        has_stopped = attempt and (attempt.reason() or is_unwinding(caller))
        if has_stopped and _mcp_calls.is_session_message(request.headers, request.content):
            attempt = None  # a session outlasts the task that has opened it
        if attempt and attempt is not attempt_of(inferred) and (reason := attempt.reason()):
            # Cancelled alone is no Exception, so it would end a consumer that other tasks still need.
            stopped = _subclass(self._package.LocalProtocolError, Cancelled)
            raise stopped(f"this client's task has stopped: {reason}; call t.proxy in each task")
        if attempt:
            if attempt.reason() or not is_unwinding(origin()):  # a session or a consumer has the context of its starter
                attempt.check()
            if is_unwinding(caller):
                delay_repeated_call(sender, attempt)
                raise sender.stop_error(YIELDED)
            note_caller(attempt, caller)
        cluster = attempt.cluster if attempt else self._route.owner.cluster
        if cluster.in_memory:
            raise self._package.UnsupportedProtocol("the test runner has no proxy; replace the model's client in the test")
        return Exchange(cluster, attempt, request.extensions.get("timeout", {}).get("read"))


def _context() -> tuple[Caller, Source]:
    """Returns the caller that the execution context suggests, and its source."""
    call = _mcp_calls.sending.get()
    return (call.inferred, call.source) if call else (origin(), origin_source())


def _headers(package: ModuleType, request: httpx.Request) -> dict[str, str]:
    for name, value in request.headers.items():
        if re.search(r"[\r\n\0]", name + value):
            raise package.LocalProtocolError(f"the header {name!r} contains a line break or a null byte; remove it")
    return {name: value for name, value in request.headers.items() if name not in _REPLACED_HEADERS}


def _response(package: ModuleType, response: Response, exchange: Exchange) -> httpx.Response:
    headers = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in response.headers.items()]
    # An MCP client would return the outage as the tool's result.
    is_outage = response.status == 200 and response.headers.get(WAIT_HEADER) == "outage"
    body = _subclass(_Body, package.SyncByteStream, package.AsyncByteStream)(package, exchange)
    return package.Response(503 if is_outage else response.status, headers=headers, stream=body)


@contextmanager
def _sending(package: ModuleType, exchange: Exchange) -> Iterator[None]:
    """Raises a network error as httpx would, and frees the connection after any error."""
    try:
        yield
    except BaseException as error:
        start(exchange.close())
        if isinstance(error, ConnectError):
            raise package.ConnectError(describe(error)) from error
        if isinstance(error, TimeoutError):
            raise package.ReadTimeout("timed out") from None
        if isinstance(error, NETWORK_ERRORS):
            raise package.ReadError(describe(error)) from error
        raise


class _Body:
    def __init__(self, package: ModuleType, exchange: Exchange) -> None:
        self._package = package
        self._exchange = exchange

    def __iter__(self) -> Iterator[bytes]:
        with _sending(self._package, self._exchange):
            while chunk := start(self._exchange.read()).result():
                yield chunk

    async def __aiter__(self) -> AsyncIterator[bytes]:
        with _sending(self._package, self._exchange):
            while chunk := await asyncio.wrap_future(start(self._exchange.read())):
                yield chunk

    def close(self) -> None:
        start(self._exchange.close())

    async def aclose(self) -> None:
        self.close()
