"""Sends one request through the credential proxy on the app's own connections, which can pin a CA and use a web proxy.

A request goes to another node only if the origin has certainly not received it.
"""

import asyncio
import math
import time
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, contextmanager, suppress
from dataclasses import dataclass

from .._core.caller import Source
from .._core.frames import Frame, is_unwinding
from .._errors import Cancelled, QuorateError, Suspended
from .._tasks.attempt import Attempt
from .._transport.cluster import Cluster, Node
from .._transport.dial import ConnectError
from .._transport.foreign import outage_status
from .._transport.http import Response
from .._transport.link import Link

TASK_KEY_FORMAT = 7  # the first ledger format whose nodes all accept task keys
POSSIBLE_CALLER_FORMAT = 8  # the first whose nodes all check the data class of a possible caller

Caller = Frame | Attempt | None


@dataclass(frozen=True)
class Sender:
    """Where a call comes from, as far as that decides how it waits."""

    caller: Caller
    has_known_step: bool  # the caller is the call's own step, and not just the one that has started its thread
    consumer_error: type[Cancelled] | None = None  # set if the call may run on a queue's consumer; it is also an Exception
    is_in_client_task: bool = False  # an MCP client sends it from a background task, where an error ends the session
    is_handlers_own: bool = False  # it is made outside any step, and is not the job of a step

    @property
    def is_on_consumer(self) -> bool:
        return self.consumer_error is not None

    def stop_error(self, reason: str) -> Cancelled:
        """Cancelled alone is no Exception, so it would end a consumer that other steps and tasks still need."""
        return (self.consumer_error or Suspended)(reason)


def is_handlers_own(caller: Caller, source: Source) -> bool:
    """Any other asyncio task or thread of the handler may be a queue's consumer, even one that asyncio.gather has started."""
    return isinstance(caller, Attempt) and source is Source.SDK


def waiting_caller(caller: Caller) -> Caller:
    """A finished step makes no calls. Its context has outlived it on a consumer, which works for the task's other steps."""
    if not (isinstance(caller, Frame) and caller.attempt) or caller.has_expired():
        return caller
    state = caller.attempt.open_steps()._store.known.get(caller.name, {}).get("state")
    return caller.attempt if caller.has_returned or (caller.ended and state in ("done", "failed")) else caller


@dataclass(frozen=True)
class Route:
    base_url: str
    path: str  # of that URL, on any node
    owner: Link | Attempt  # the app of app.proxy, or the attempt of t.proxy
    step: Frame | None = None  # has called t.proxy
    is_step_certain: bool = False  # otherwise that step may only have started the calling thread

    def caller(self, inferred: Caller, source: Source) -> Caller:
        """Returns the step or attempt that a call belongs to. `inferred` comes from the call's execution context.

        A client from t.proxy belongs to its owner, because a queue's consumer has the context of whichever task started it.
        """
        owner = self.owner
        if not isinstance(owner, Attempt):
            return inferred
        step = self.step if self.step and (not self.step.ended or is_unwinding(self.step)) else None
        other = attempt_of(inferred)
        if other is owner:
            return step if step and owner.unwind_waits and self._is_job(inferred, source) else inferred
        if other and self._is_cached(owner, other, source):
            return inferred
        return step or owner

    def _is_job(self, inferred: Caller, source: Source) -> bool:
        """Returns whether the step's client is used on a consumer of the same task, outside any other running step."""
        if source is Source.SDK or not self.is_step_certain:
            return False
        return not isinstance(waiting_caller(inferred), Frame) or (source is Source.THREAD and is_unwinding(inferred))

    def sender(self, inferred: Caller, source: Source, consumer_error: type[Cancelled], is_in_client_task: bool) -> Sender:
        resolved = self.caller(inferred, source)
        caller = waiting_caller(resolved)
        is_job = source is Source.THREAD or resolved is not inferred
        is_named = caller is self.step and self.is_step_certain and not is_in_client_task
        has_known_step = isinstance(caller, Frame) and (is_named or not is_job)
        attempt = attempt_of(caller)
        may_unwind = attempt is None or attempt.unwind_waits
        error = consumer_error if is_job and may_unwind and not is_in_client_task else None
        return Sender(caller, has_known_step, error, is_in_client_task, is_handlers_own(caller, source))

    def possible_caller(self, inferred: Caller, source: Source) -> Attempt | None:
        """Returns another task whose prompt a call of the owner may carry, so that the proxy checks its data class too."""
        other = attempt_of(inferred)
        if not other or not self._may_be_cached(other, source):
            return None
        return None if attempt_of(self.caller(inferred, source)) is other else other

    def _may_be_cached(self, other: Attempt, source: Source) -> bool:
        """A thread whose running starter has no client of its own is a queue's consumer, or it uses a cached client.

        An asyncio task or a pool's job can always be either, because tasks that find a cache empty together each create a client.
        """
        return not other.reason() and (source is not Source.THREAD or self.path not in other.proxy_clients)

    def _is_cached(self, owner: Attempt, other: Attempt, source: Source) -> bool:
        """Returns whether another task reuses the client. Its prompts must not be sent under the owner's data class."""
        if source is Source.SDK:
            return True
        if owner.stopped_at <= other.created_at:  # the client has outlived its task, so the program keeps it
            return True
        if other.lease.get("ledger_format", 0) < POSSIBLE_CALLER_FORMAT and self._may_be_cached(other, source):
            return True
        in_running_task = source is Source.CONTEXT and not other.reason()
        if self.path in other.proxy_clients:  # a cancelled owner may have left a job in the queue of other's consumer
            return in_running_task and bool(owner.reason()) and not owner.revoked
        return in_running_task or bool(owner.reason())


def attempt_of(caller: Caller) -> Attempt | None:
    return caller.attempt if isinstance(caller, Frame) else caller


def plain_token(cluster: Cluster) -> str:
    return cluster.headers.get("Authorization", "").removeprefix("Bearer ") or "quorate-no-token"  # clients require a key


def task_key(attempt: Attempt, is_reusable: bool = False) -> str:
    """A reusable key counts as the plain token after the handler has ended the lease, because programs cache their clients."""
    token = plain_token(attempt.cluster)
    if attempt.lease.get("ledger_format", 0) < TASK_KEY_FORMAT:
        return token
    return f"{token}~{attempt.id}~{attempt.lease['epoch']}" + ("~r" if is_reusable else "")


def task_headers(attempt: Attempt) -> dict[str, str]:
    return {"X-Quorate-Task": attempt.id, "X-Quorate-Agent": attempt.claim["agent_id"]}


def note_caller(attempt: Attempt, caller: Caller) -> None:
    """Records that the caller's errors may come from the proxy."""
    attempt.proxy_node = attempt.cluster.current
    attempt.proxy_callers.add(caller.name if isinstance(caller, Frame) else "")


@dataclass
class Activity:
    """Shows when a caller has last waited for the response to an admitted call. Only the I/O loop changes it."""

    reads: int = 0  # in progress
    received_at: float = -math.inf

    @contextmanager
    def reading(self) -> Iterator[None]:
        self.reads += 1
        try:
            yield
        finally:
            self.received_at = time.monotonic()
            self.reads -= 1


class Exchange:
    """One request and its response. The coroutines run on the I/O loop; timeout limits each of them."""

    def __init__(self, cluster: Cluster, attempt: Attempt | None, timeout: float | None) -> None:
        self._cluster = cluster
        self._attempt = attempt
        self._timeout = timeout
        self._connection = AsyncExitStack()
        self._chunks: AsyncIterator[bytes] | None = None
        self.activity = Activity()  # replaced with that of its caller if the call is admitted

    async def send(self, method: str, path: str, headers: Mapping[str, str], body: bytes) -> Response:
        async with asyncio.timeout(self._timeout):
            token = plain_token(self._cluster)
            response = await self._send_to_any(method, path, headers, body)
            if response.status == 401 and await self._is_replaced(token):
                await self.close()
                response = await self._send_to_any(method, path, headers, body)
        if method != "HEAD" and response.status != 304:
            self._chunks = response.chunks()
        return response

    async def _is_replaced(self, token: str) -> bool:
        if self._cluster.token.can_change:
            with suppress(QuorateError):  # replaces the token if the refusal was the cluster's, and not the provider's
                await self._cluster.call("GET", "/v1/cluster")
        return plain_token(self._cluster) != token

    async def _send_to_any(self, method: str, path: str, headers: Mapping[str, str], body: bytes) -> Response:
        cluster = self._cluster
        attempt = self._attempt
        key = task_key(attempt) if attempt else plain_token(cluster)
        headers = {**headers, "Authorization": f"Bearer {key}", **(task_headers(attempt) if attempt else {})}
        tried: set[Node] = set()
        while True:
            node = cluster.current
            tried.add(node)
            if self._attempt:
                self._attempt.proxy_node = node
            try:
                response = await self._connection.enter_async_context(node.request(method, path, headers, body))
            except ConnectError as error:
                cluster.unreachable(node, error)
                cluster.leave(node)
                if cluster.current in tried:
                    raise
                continue
            if cluster.lacks_request_id(node, response):
                response.status = outage_status(response.status)
            if "x-quorate-not-sent" not in response.headers:
                return response
            cluster.leave(node)
            if cluster.current in tried:
                return response
            await self.close()

    async def read(self) -> bytes:
        """Returns the next part of the body, or b"" at its end."""
        async with asyncio.timeout(self._timeout):
            with self.activity.reading():
                return await anext(self._chunks, b"") if self._chunks else b""

    async def close(self) -> None:
        await self._connection.aclose()
