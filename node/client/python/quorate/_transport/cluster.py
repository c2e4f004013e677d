"""Requests to a cluster, with discovery, failover and retries. Every request sent here is idempotent."""

import asyncio
import contextvars
import ipaddress
import json
import math
import os
import random
import re
import ssl
import time
from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping
from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass
from typing import Any, TypeVar
from urllib.parse import urlsplit

from .._core import codec as _codec
from .._core.config import Settings, log
from .._errors import QuorateError, UnavailableError
from . import foreign as _foreign
from .dial import NETWORK_ERRORS, ConnectError, Dialer, describe
from .http import Endpoint, Response
from .tls import Trust
from .token import TokenSource

RESPONSE_SECONDS = 15  # in addition to a long poll's wait
LONG_POLL_SECONDS = 20  # well below the read timeout of common proxies
MAX_NODES = 64
SKIP_SECONDS = 10  # an unreachable node is tried last for this long
LOG_SECONDS = 30  # between repeated warnings about one node
MIN_BACKOFF, MAX_BACKOFF, MAX_RETRY_AFTER = 0.05, 1.0, 10.0
SILENCE_SECONDS = 60  # in a download or an event stream, which has heartbeats
UNKNOWN_ROUTE = ("no_such_resource", "method_not_allowed")  # during an upgrade, from a node of the older release
NO_LOCAL_NODE = (
    "no node is running at this default address; start a local cluster with `quorate dev`, "
    "or select another cluster with QUORATE_API or `quorate login`"
)

T = TypeVar("T")

# The task whose handler is running. It takes on the data classes of what it reads, and passes its own on with signals.
handler_task: contextvars.ContextVar[str] = contextvars.ContextVar("quorate_handler_task", default="")


def _handler_headers() -> dict[str, str]:
    return {"X-Quorate-Creator": task} if (task := handler_task.get()) else {}


@dataclass(frozen=True)
class Raw:
    """A request body that is already encoded."""

    data: bytes | bytearray
    content_type: str
    creator: str = ""  # the task whose handler sends it
    key: str = ""  # the Idempotency-Key header


class NoContent(Exception):
    """A download has the status 204."""


class Node(Endpoint):
    skip_until = 0.0
    warned_at = -math.inf
    untrusted = False
    is_responding = False  # its last request got a response
    sends_request_id = False  # a node's response has arrived with that header


def unavailable(last: QuorateError, in_doubt: bool) -> UnavailableError:
    """Returns a call's final error. The last attempt's "later" must not deny the effect of an earlier attempt."""
    return UnavailableError({**last.args[0], "retry": "same_key"} if in_doubt else last.args[0])


class Cluster:
    """Must be used on one event loop."""

    in_memory = False
    has_worker = False  # one has registered, so the address is right

    def __init__(self, settings: Settings, trust: Trust, patience: float, discover: bool) -> None:
        self.trust, self._patience, self._discover = trust, patience, discover
        self.dialer = Dialer(trust)
        self._configured = [Node(url, self.dialer) for url in settings.urls]
        self._nodes = self._configured
        self._default = self._nodes[0] if settings.default_address else None
        self._reached = False
        self._learned: tuple[Node, str] | None = None  # the last list of nodes, and its source
        self.current = self._nodes[0]
        self._headers = {"Content-Type": "application/json", "X-Quorate-Nodes": "?"}
        self.token = TokenSource(settings)
        creator = os.environ.get("QUORATE_TASK_ID", "")  # set if this program is the command of a task
        if re.fullmatch("t[0-9a-v]{26}", creator):
            self._headers["X-Quorate-Creator"] = creator

    @property
    def headers(self) -> dict[str, str]:
        token = self.token.current()
        return self._headers | {"Authorization": f"Bearer {token}"} if token else self._headers

    def time(self) -> float:
        """Estimates the cluster's clock. Any thread may call it."""
        return time.time()

    def close(self) -> None:
        for node in self._nodes:
            node.close()

    def after(self, node: Node) -> Node:
        """Returns the next node, preferring one that has not failed recently."""
        start = self._nodes.index(node) + 1 if node in self._nodes else 0
        order, now = self._nodes[start:] + self._nodes[:start], time.monotonic()
        return next((n for n in order if n.skip_until <= now and n is not node), order[0])

    def leave(self, node: Node) -> None:
        """Moves on from a node that has failed, unless another request already has."""
        if self.current is node:
            self.current = self.after(node)

    async def call(
        self,
        method: str,
        path: str,
        body: object = None,
        *,
        wait: float = 0,
        patience: float | None = None,
        on_doubt: Callable[[], None] | None = None,
    ) -> Any:
        """Retries until a node gives a final response, or raises UnavailableError `patience` seconds after the first failure.

        on_doubt is called after each failed attempt that may have taken effect.
        """
        return await self.retry(lambda node: self.send(node, method, path, body, wait), patience, on_doubt)

    async def retry(
        self,
        request: Callable[[Node], Awaitable[T]],
        patience: float | None = None,
        on_doubt: Callable[[], None] | None = None,
        in_doubt: bool = False,
    ) -> T:
        """in_doubt says that an attempt before this call may have taken effect."""
        give_up, backoff = None, MIN_BACKOFF
        upgrading: QuorateError | None = None
        while True:
            for _ in self._nodes:
                node = self.current
                try:
                    return await request(node)
                except QuorateError as error:
                    if error.code == "upgrade_not_finished":
                        upgrading = error
                    last = upgrading if upgrading and error.code in UNKNOWN_ROUTE else error
                    if last.retry == "no":
                        raise
                    in_doubt = in_doubt or last.retry == "same_key"
                    if on_doubt and last.retry == "same_key":
                        on_doubt()
                self.leave(node)
                give_up = give_up or time.monotonic() + (self._patience if patience is None else patience)
                if time.monotonic() >= give_up:
                    raise unavailable(last, in_doubt)
            await asyncio.sleep(max(backoff * random.uniform(0.5, 1), min(last.retry_after, MAX_RETRY_AFTER)))
            backoff = min(2 * backoff, MAX_BACKOFF)

    async def send(self, node: Node, method: str, path: str, body: object, wait: float = 0) -> Any:
        """Sends one request to one node. Every failure is a QuorateError."""
        if isinstance(body, Raw):
            data, headers = body.data, self.headers | {"Content-Type": body.content_type}
            if body.creator:
                headers["X-Quorate-Creator"] = body.creator
            if body.key:
                headers["Idempotency-Key"] = body.key
        else:
            data, headers = b"" if body is None else _codec.dump(body), self.headers
        if handler_task.get() and (method == "GET" or path.endswith("/signals")):
            headers = headers | _handler_headers()
        timeout = wait + RESPONSE_SECONDS + self.dialer.lookup_seconds
        try:
            async with asyncio.timeout(timeout), node.request(method, path, headers, data) as response:
                text = await response.read()
        except NETWORK_ERRORS as error:
            raise self.unreachable(node, error) from error
        return self.accept(node, path, headers, response, text)

    def accept(self, node: Node, path: str, sent: Mapping[str, str], response: Response, text: bytes) -> Any:
        """Returns the value of a response, or raises its error. `sent` has the request's headers."""
        self._reached, node.skip_until = True, 0
        node.is_responding = True
        self.dialer.responded()
        self._learn(node, response)
        if (value := self.decode(node, path, response, text)) is not None:
            return value
        error = self.rejection(node, sent, response.status, text)
        if error.retry != "no":
            self._warn(node, error)
        raise error

    def decode(self, node: Node, path: str, response: Response, text: bytes) -> dict[str, Any] | None:
        """Returns None for an error or a proxy's page. Any thread may call it."""
        try:
            value = json.loads(text or "{}")
        except ValueError:
            return None
        if response.status >= 300 or not isinstance(value, dict):
            return None
        if not _foreign.NODE_FIELDS.isdisjoint(value):
            node.sends_request_id |= _foreign.REQUEST_ID in response.headers
            return value
        needs_fields = path == "/v1/agents/register" or _foreign.LEASE_OPERATION.fullmatch(path)
        return None if needs_fields or self.lacks_request_id(node, response) else value

    def lacks_request_id(self, node: Node, response: Response) -> bool:
        return self.has_worker and node.sends_request_id and _foreign.REQUEST_ID not in response.headers

    def rejection(self, node: Node, sent: Mapping[str, str], status: int, text: bytes) -> QuorateError:
        """Returns a response's error. It reloads a refused token."""
        with suppress(ValueError):
            if isinstance(value := json.loads(text), dict) and "code" in value and "layer" in value:
                token = sent.get("Authorization", "").removeprefix("Bearer ")
                if value["code"] == "token_refused" and self.token.refused(token, may_wait=self.has_worker):
                    value["retry"] = "later"
                return QuorateError(value)
        reported = _foreign.outage_status(status) if self.has_worker else status
        return QuorateError({
            "code": "unexpected_answer",
            "status": reported,
            "retry": _foreign.retry_of(reported),
            "detail": f"{node.url} responded with status {status}: {' '.join(text[:200].decode(errors='replace').split())}",
            "hint": "check the address, its scheme and any proxy in between",
        })  # fmt: skip

    async def download(self, node: Node, path: str, headers: Mapping[str, str]) -> AsyncGenerator[bytes, None]:
        """Yields a response body of any type and length as it arrives. Every failure is a QuorateError."""
        headers = {**self.headers, **headers, **_handler_headers()}
        try:
            async with AsyncExitStack() as stack:
                async with asyncio.timeout(RESPONSE_SECONDS + self.dialer.lookup_seconds):
                    response = await stack.enter_async_context(node.request("GET", path, headers, b""))
                    if response.status not in (200, 204) or self.lacks_request_id(node, response):
                        raise self.rejection(node, headers, response.status, await response.read())
                self._reached, node.skip_until = True, 0
                self._learn(node, response)
                if response.status == 204:
                    raise NoContent
                chunks = response.chunks()
                while True:
                    async with asyncio.timeout(SILENCE_SECONDS):
                        chunk = await anext(chunks, None)
                    if chunk is None:
                        return
                    yield chunk
        except NETWORK_ERRORS as error:
            raise self.unreachable(node, error) from error

    def unreachable(self, node: Node, error: Exception) -> QuorateError:
        node.skip_until = time.monotonic() + SKIP_SECONDS
        node.is_responding = False
        node.close()
        node.untrusted = isinstance(error.__cause__, ssl.SSLError) and not isinstance(error.__cause__, ssl.SSLEOFError)
        problem = {"code": "no_answer", "retry": "later" if isinstance(error, ConnectError) else "same_key"}
        problem["detail"] = f"{node.url}: {describe(error)}"
        if node is self._default and isinstance(error.__cause__, ConnectionRefusedError):
            problem["hint"] = NO_LOCAL_NODE
        if node.untrusted:
            problem["code"] = "untrusted_node"
            problem["hint"] = "run `quorate login`, or set QUORATE_TLS_CA to the cluster's CA fingerprint or to a PEM file"
            if not self._reached and all(n.untrusted for n in self._nodes):  # a wrong setting, not an outage
                problem["retry"] = "no"
        failure = QuorateError(problem)
        self._warn(node, failure)
        return failure

    def _warn(self, node: Node, error: QuorateError) -> None:
        if time.monotonic() - node.warned_at >= LOG_SECONDS:
            node.warned_at = time.monotonic()
            log.warning("a request to %s failed: %s", node.url, error)

    def has_news(self, node: Node, response: Response) -> bool:
        """Returns whether the response may change the list of nodes. Any thread may call it."""
        listed = response.headers.get("x-quorate-nodes")
        proxied = "server" in response.headers or "via" in response.headers  # a node sets neither
        if not listed or proxied or not self._discover:
            return False
        return self._learned != (node, listed)

    def _learn(self, node: Node, response: Response) -> None:
        if not self.has_news(node, response):
            return
        listed = response.headers["x-quorate-nodes"]
        self._learned = node, listed
        known = {n.url: n for n in self._nodes}
        urls = [n.url for n in self._configured]
        urls += [f"{node.parts.scheme}://{a}" for a in listed.split(",") if _reachable(a, node.parts.hostname or "")]
        urls = list(dict.fromkeys(urls))[: max(MAX_NODES, len(self._configured))]
        self._nodes = [known.pop(url) if url in known else Node(url, self.dialer) for url in urls]
        for removed in known.values():
            removed.close()


def _reachable(address: str, reported_by: str) -> bool:
    """A wildcard address and another host's loopback address are not reachable."""
    host = urlsplit(f"//{address}").hostname or ""
    return host not in ("", "0.0.0.0", "::") and (not _loopback(host) or _loopback(reported_by))


def _loopback(host: str) -> bool:
    try:
        return ipaddress.ip_address(host).is_loopback
    except ValueError:
        return host == "localhost"
