"""One attempt at a leased task: its lease clock, its stop signal and its log."""

import asyncio
import concurrent.futures
import contextvars
import math
import threading
import time
import weakref
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import contextmanager
from datetime import datetime
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from .._core.caller import calling_attempt, origin
from .._core.caller import current as current
from .._core.config import log
from .._core.frames import enclosing, expiries, is_unwinding, unwindings
from .._core.host_clock import Offsets, read_offsets, skipped_since
from .._errors import Cancelled, QuorateError, ReleaseError, StepError, Suspended
from .._outages import Outage
from .._transport.cluster import Cluster, Node, handler_task
from .._transport.link import io_loop, start
from .._transport.outages import Classifier, ask_classifier, outage_of, rate_limit
from .requests import Requests

if TYPE_CHECKING:
    from .._middleware import Middleware
    from .._steps.locks import Locks
    from .._steps.steps import Steps

T = TypeVar("T")

OUTAGE_FORMAT = 6  # the ledger format that has outages and recorded requests
NOTES_FORMAT = 7  # the first in which the retry of a keyed run takes no record that starts with "!" for an effect
PROBE_SECONDS = 2.0
THROTTLED_SECONDS = 2.0  # of repeating a child beyond the quota before the task is released, and the least delay then
USABLE_LEASE = 0.9  # the rest is a margin for clock drift
DEADLINE_SKEW_SECONDS = 5  # this close to its deadline by the local clock, a task starts only after the cluster has agreed
MAX_LOG_BYTES = 64 << 10
LOG_SECONDS = 0.2  # between uploads
LAST_LOG_SECONDS = 8  # the longest that the final upload delays an outcome

STOPPED = "the agent was stopped"
TIMED_OUT = "attempt_timeout: the attempt exceeded its time limit"
TRY_TIMED_OUT = "the step's function exceeded its timeout"
LEASE_LOST = "no node acknowledged a renewal of the lease"
HANDED_OFF = "the task was handed off"
SUSPENDED = "the task was suspended until an awaited step finishes"
YIELDED = "the task continues in another run of its handler"


class StepsInProgress(Protocol):
    async def close(self, grace: float, lease_ended: asyncio.Future[None], verdict: str) -> None: ...
    async def report_stop(self) -> None: ...
    def unreturned(self) -> list[concurrent.futures.Future[Any]]: ...
    def explain(self, error: BaseException) -> None: ...
    def abandon_held_calls(self) -> None: ...
    def has_held_call(self, caller: object) -> bool: ...


class Attempt:
    """Coroutines run on the I/O loop. Other methods may be called from any thread."""

    open_steps: "Callable[[], Steps]"  # set by the handler's context

    def __init__(self, cluster: Cluster, agent_id: str, lease: dict[str, Any], slots_changed: Callable[[], None]) -> None:
        self.cluster, self.lease, self._slots_changed = cluster, lease, slots_changed
        self.id: str = lease["task_id"]
        self.claim = {"agent_id": agent_id, "epoch": lease["epoch"]}
        self.is_effect = lease.get("guarantee") in ("exactly_once", "atp-3")
        self.repeatable = not self.is_effect and lease.get("guarantee") != "best_effort"  # the SDK may release it
        self.log = TaskLog(self)
        self.stopped: concurrent.futures.Future[str] = concurrent.futures.Future()  # the result is the reason
        self.stopped.set_running_or_notify_cancel()  # so that no waiter can cancel it
        self.created_at = time.monotonic()
        self.stopped_at = math.inf
        self.noticed = False  # the handler has seen the stop signal, so it may have skipped work
        self.limit_waits: dict[object, object] = {}  # the caller of each call that waits in place, or has abandoned that wait
        self.has_stuck_call = False  # a refused call of an unknown step keeps its thread until the attempt ends
        self.has_rerun = False  # an unwound step has run again; see _steps/reruns.py
        self.awaits_tool = False  # a tool call outside any step has ended the attempt
        self.noticed_outside_steps = False  # possibly on a thread that a step's function has started
        self.fatal = ""  # why the task must fail, whatever the handler returns
        self.step_refused = False  # a step's function has raised PermanentError
        self.unreadable = False  # this code cannot decode the input or a step, but another worker's might
        self.ending: dict[str, Any] | ReleaseError | None = None  # replaces the handler's own outcome
        self.protocol: int = lease.get("step_protocol") or (lease.get("kept_steps") or {}).get("step_protocol", 1)
        self.knows_outages: bool = lease.get("ledger_format", 0) >= OUTAGE_FORMAT  # an older node rejects their fields
        self.revision: int = (lease.get("kept_steps") or {}).get("revision", 0)  # see _worker/revision.py
        self.outage_wait: float | None = None  # of the task or the app
        self.requests = Requests()
        self.is_outage: Classifier | None = None
        self.middleware: Sequence[Middleware] = ()
        self.raised: list[str] | None = None  # set if the handler itself has failed: the tasks whose errors it has raised
        self.strict = False
        self.public_url = ""
        self.unwind_waits = True
        self.version: str | None = None
        self.code = ""  # see code_digest
        self.input_type: Any = Any
        self.handler_module = ""
        self.handler_warnings: set[str] = set()  # that any attempt of the same handler has logged
        self.draining = False  # the worker is stopping, so no further step starts
        self.replay_due = False  # the test runner wants a replay as soon as no function runs
        self.steps: StepsInProgress | None = None
        self.offering = False  # a handoff is open; its acceptance looks like a lost lease
        self.revoked = False  # the cluster has said that the lease has ended
        self.pool_jobs: set[concurrent.futures.Future[Any]] = set()  # unfinished; any thread may change it
        self.abandoned = False  # the handler ignored the stop signal and lost its slot
        self.handler_loop: asyncio.AbstractEventLoop | None = None
        self.proxy_node: Node | None = None  # of the last proxy that the handler got
        self.proxy_callers: set[str] = set()  # the steps that have got one; "" is the handler itself
        self.proxy_clients: set[str] = set()  # the paths for which t.proxy has built an HTTP client
        self.executors: weakref.WeakSet[object] = weakref.WeakSet()  # see note_executor
        self.uncaught: list[StepError] = []  # the errors that have ended the handler
        self.misfit: Exception | None = None  # raised for a child's result that another worker's code might read
        self.waits = 0
        self.locks: Locks | None = None
        self.time_limit = math.inf
        self.renewed = time.monotonic()  # when the last acknowledged renewal was sent
        self.renew_now: Callable[[], None] | None = None  # set while the lease is kept; runs on the I/O loop
        self._offsets = read_offsets()  # from before that renewal
        self._next_renewal: concurrent.futures.Future[None] | None = None  # set while a check waits for it
        self._lock = threading.Lock()
        self._deadline = datetime.fromisoformat(lease["deadline"]).timestamp() if lease.get("deadline") else math.inf
        left = self._deadline - cluster.time()
        self.needs_confirmation = self.is_effect or left < DEADLINE_SKEW_SECONDS
        if left <= 0:  # the local clock may be ahead, so the confirmation alone decides
            self._deadline = math.inf

    def obstacle(self) -> str | None:
        """Returns why the handler must not start. It may have waited for a blocked event loop since the lease arrived."""
        self.confirm_after_suspend()
        return self.reason() or ("its deadline has passed" if self.cluster.time() >= self._deadline else None)

    def stop(self, reason: str) -> None:
        """The first reason counts."""
        try:
            self.stopped.set_result(reason)
        except concurrent.futures.InvalidStateError:
            return
        self.stopped_at = time.monotonic()

    def reason(self) -> str | None:
        """Reads the clock itself, so it is accurate even directly after the process was stopped and continued."""
        now = time.monotonic()
        if now >= self.time_limit:
            self.stop(TIMED_OUT)
        elif now >= self.usable_until():
            self.stop(LEASE_LOST)
        return self.stopped.result() if self.stopped.done() else None

    def confirm_after_suspend(self) -> None:
        """Blocks while the lease is in doubt: until a renewal is acknowledged, or the handler must stop.

        The lease may still be valid, because the node may have been suspended too, or the system clock may only have been
        set. Call it without the step store's lock, which the I/O loop takes.
        """
        while self._is_in_doubt() and not self.reason() and running_loop() is not io_loop():
            with self._lock:
                renewal = self._next_renewal = self._next_renewal or concurrent.futures.Future()
            if renew_now := self.renew_now:
                io_loop().call_soon_threadsafe(renew_now)
            either: list[concurrent.futures.Future[Any]] = [renewal, self.stopped, *expiries()]
            if self._is_in_doubt():  # a renewal may have been acknowledged before the future existed
                timeout = min(self._seconds_left(), threading.TIMEOUT_MAX)
                concurrent.futures.wait(either, timeout, concurrent.futures.FIRST_COMPLETED)
            if (frame := enclosing.get()) and frame.has_expired():
                return

    def _is_in_doubt(self) -> bool:
        """Returns whether the lease or the time limit has run out, if the time that the monotonic clock has skipped counts."""
        return skipped_since(self._offsets) >= self._seconds_left()

    def _seconds_left(self) -> float:
        return min(self.usable_until(), self.time_limit) - time.monotonic()

    def note_renewal(self, sent: float, offsets: Offsets) -> None:
        """Restarts the lease clock at the time when an acknowledged request was sent."""
        self.renewed = sent
        self._offsets = offsets
        with self._lock:
            renewal = self._next_renewal
            self._next_renewal = None
        if renewal:
            renewal.set_result(None)

    def notice(self) -> str | None:
        """Returns the reason to user code, whose result then cannot be trusted to be complete."""
        frame = enclosing.get()
        if frame and frame.has_expired():
            return TRY_TIMED_OUT
        if reason := self.reason():
            self.noticed = True
            while frame:
                frame.interrupted, frame = True, frame.parent
        elif (self.ending or self.has_rerun) and calling_attempt() is self and is_unwinding(origin()):
            return YIELDED
        return reason

    def outage_of(self, error: BaseException) -> Outage | None:
        return outage_of(error, self.proxy_node is not None, self.is_outage)

    def rate_limit(self, error: BaseException) -> ReleaseError | None:
        release = rate_limit(error)
        return release if release and ask_classifier(self.is_outage, error) is not False else None

    def defers_at_once(self) -> bool:
        """Returns whether a rate limit in a step defers the task before the handler can catch it."""
        may_catch = self.protocol >= 3 and not self.strict and self.proxy_node is None
        return self.repeatable and not may_catch

    def check(self) -> None:
        if reason := self.notice():
            raise (Suspended if reason in (SUSPENDED, YIELDED) else Cancelled)(reason)

    @contextmanager
    def waiting(self) -> Iterator[None]:
        """Frees the slot while the handler waits for another task, which may need it."""
        self.count_wait(1)
        try:
            yield
        finally:
            self.count_wait(-1)

    def count_wait(self, change: int) -> None:
        with self._lock:
            self.waits += change
        io_loop().call_soon_threadsafe(self._slots_changed)

    def usable_until(self) -> float:
        return self.renewed + USABLE_LEASE * float(self.lease["lease_seconds"])

    async def load_steps(self) -> None:
        """Completes the lease's first page, because any saved step may match the handler's first call."""
        kept = self.lease["kept_steps"]
        try:
            while kept.pop("more", False):
                page = await self.cluster.call("GET", f"/v1/tasks/{self.id}/steps?after={kept['next']}", patience=math.inf)
                kept |= page | {part: (kept.get(part) or []) + (page.get(part) or []) for part in ("steps", "requests")}
        except QuorateError as error:
            self.stop(f"cannot read the task's steps: {error}")

    async def is_down(self, node: Node) -> bool:
        """Tries one renewal, because a model client's error does not show whether Quorate or the provider has failed."""
        try:
            await self._renew_at(node)
        except (QuorateError, TimeoutError) as error:
            return not (isinstance(error, QuorateError) and 400 <= error.status < 500)
        return False

    async def has_interrupted_call(self, node: Node, since: float) -> bool:
        """Asks the proxy whether a failed call was charged or may have run a tool, which a client's error does not show."""
        try:
            age = (await self._renew_at(node)).get("interrupted_call_age_seconds")
        except (QuorateError, TimeoutError):
            return False
        return age is not None and age <= time.monotonic() - since

    async def _renew_at(self, node: Node) -> Any:
        return await asyncio.wait_for(self.cluster.send(node, "POST", f"/v1/tasks/{self.id}/renew", self.claim), PROBE_SECONDS)


class TaskLog:
    """Keeps the last MAX_LOG_BYTES of an attempt's log, so that it can resend them to another node."""

    def __init__(self, attempt: Attempt) -> None:
        self._attempt, self._lock = attempt, threading.Lock()
        self._text, self._start, self._sent = bytearray(), 0, 0
        self._uploader: concurrent.futures.Future[None] | None = None
        self._closed = asyncio.Event()
        self._held: list[str] = []

    def hold(self, text: str) -> None:
        """Delays a line of a replay until the next operation shows whether an earlier run has written it."""
        with self._lock:
            self._held.append(text)

    def release(self, repeated: bool) -> None:
        with self._lock:
            held, self._held = self._held, []
        if held and not repeated:
            self.write("".join(held))

    def write(self, text: str) -> None:
        with self._lock:
            self._text += text.encode(errors="replace")
            cut = max(len(self._text) - MAX_LOG_BYTES, 0)
            while cut < len(self._text) and self._text[cut] & 0xC0 == 0x80:  # inside a character
                cut += 1
            del self._text[:cut]
            self._start += cut
            self._uploader = self._uploader or start(self._upload())

    async def close(self) -> None:
        self.release(repeated=False)
        self._closed.set()
        if self._uploader:
            uploader = asyncio.wrap_future(self._uploader)
            await asyncio.wait([uploader], timeout=LAST_LOG_SECONDS)
            uploader.cancel()

    async def _upload(self) -> None:
        attempt = self._attempt
        while True:
            last = self._closed.is_set()
            with self._lock:
                offset = max(self._sent, self._start)
                text, more = bytes(self._text[offset - self._start :]), offset > self._start
            if text or last:
                piece = {**attempt.claim, "offset": offset, "text": text.decode(), "more_before": more, "last": last}
                try:
                    kept = await attempt.cluster.call("POST", f"/v1/tasks/{attempt.id}/logs", piece, patience=math.inf)
                except QuorateError as error:
                    log.warning("cannot upload the log of task %s: %s", attempt.id, error)
                    return
                self._sent = min(kept["next"], offset + len(text))
                if more and self._sent < offset:  # this node lacks earlier text
                    continue
            if last:
                return
            try:
                await asyncio.wait_for(self._closed.wait(), LOG_SECONDS)
            except TimeoutError:
                continue


def _start_for_caller(coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
    """Starts a request that names the handler's task, also on a thread that has not inherited its context."""
    if handler_task.get() or not (attempt := calling_attempt()):
        return start(coroutine)
    scope = contextvars.copy_context()
    scope.run(handler_task.set, attempt.id)
    return scope.run(start, coroutine)


def block(coroutine: Coroutine[Any, Any, T], interruptible: bool = True) -> T:
    """Runs a coroutine on the I/O loop. In a handler, the stop signal interrupts it with Cancelled."""
    attempt = current.get()
    if attempt and attempt.handler_loop and attempt.handler_loop is running_loop():
        coroutine.close()
        raise RuntimeError("a blocking call would stall every async handler; await the method whose name ends in _async")
    if attempt and interruptible and is_unwinding(origin()):
        coroutine.close()
        raise Suspended(YIELDED)
    future = _start_for_caller(coroutine)
    try:
        if attempt and interruptible:
            either: list[concurrent.futures.Future[Any]] = [future, attempt.stopped, *expiries(), *unwindings(origin())]
            concurrent.futures.wait(either, return_when=concurrent.futures.FIRST_COMPLETED)
            if not future.done():
                attempt.check()
        return future.result()
    finally:
        future.cancel()


async def bridge(coroutine: Coroutine[Any, Any, T]) -> T:
    """Runs a coroutine on the I/O loop from another loop."""
    return await asyncio.wrap_future(_start_for_caller(coroutine))


def running_loop() -> asyncio.AbstractEventLoop | None:
    try:
        return asyncio.get_running_loop()
    except RuntimeError:
        return None
