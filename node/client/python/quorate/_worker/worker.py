"""The worker: leases tasks for free slots, supervises their handlers and reports the outcomes.

It uses only HTTP/1.1 requests, which any reverse proxy passes. All methods run on the I/O loop.
"""

import asyncio
import concurrent.futures
import math
import time
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from .._core.config import log
from .._errors import Cancelled, HungHandlersError, QuorateError, ReleaseError
from .._middleware import Middleware
from .._steps.store import all_done
from .._tasks.attempt import HANDED_OFF, STOPPED, SUSPENDED, TIMED_OUT, YIELDED, Attempt
from .._tasks.rules import declare
from .._transport.cluster import Cluster
from .._transport.outages import Classifier
from .abandoned import Abandoned
from .completions import Completions
from .handler import MIN_DELAY, Handler, Settlement, failure, without_result
from .renewals import Renewals
from .revision import decide_revision
from .session import Session

MAX_HELD = 1024  # tasks, including those whose handlers wait, but not abandoned ones
MAX_NAMED = 8  # tasks in the message of a stopping worker
POLL_SECONDS = 2  # short, because a stop waits for the poll: cancelling it could lose a lease
STOP_SECONDS = 1  # for a handler to return after its stop signal
LAST_REPORT_SECONDS = 10  # after a stop, for outcomes that no node has acknowledged
REVOKED_SECONDS = 600  # for the threads of a revoked attempt; a node remembers its lease at least that long
KEEPALIVE_SECONDS = 5
DECLARE_SECONDS = 5  # between tries while the cluster's upgrade is not finished


@dataclass(frozen=True)
class WorkerOptions:
    agent_id: str
    generated_id: bool
    fleet: str | None
    slots: int
    drain: float
    prepare: Callable[[], Awaitable[None]]  # runs before the agent registers
    version: str | None = None
    strict: bool = False
    name: str | None = None
    code: str = ""
    declarations: Sequence[Mapping[str, Any]] = ()
    is_outage: Classifier | None = None
    middleware: tuple[Middleware, ...] = ()
    public_url: str = ""
    unwind_waits: bool = True
    identify_process: bool = False


class Worker:
    def __init__(
        self, cluster: Cluster, handlers: Mapping[str, Handler], options: WorkerOptions, handler_loop: asyncio.AbstractEventLoop
    ) -> None:
        self._cluster, self._handlers, self._options, self._handler_loop = cluster, handlers, options, handler_loop
        self._id = options.agent_id
        self._path = f"/v1/agents/{quote(self._id, safe='')}"
        self._held: dict[Attempt, asyncio.Task[None]] = {}
        self._slots_changed, self._stopping, self._hurry = asyncio.Event(), asyncio.Event(), asyncio.Event()
        self._renewals = Renewals(cluster, self._id)
        self._completions = Completions(cluster, self._id)
        self._abandoned = Abandoned(cluster, self._id, options.slots, self._slots_changed.set)
        self._hung: HungHandlersError | None = None
        self._lost_response = False
        self._unsettled: set[tuple[str, int]] = set()  # leases of effects whose outcome was not accepted

    def stop(self) -> None:
        """The first call starts the drain, and the second ends it."""
        (self._hurry if self._stopping.is_set() else self._stopping).set()
        self._slots_changed.set()

    def _stop_hung(self, error: HungHandlersError) -> None:
        self._hung = error
        self._stopping.set()
        self._slots_changed.set()

    async def run(self) -> None:
        registration = asyncio.create_task(self._start())
        await _first(registration, self._stopping.wait())
        if not registration.done():
            registration.cancel()
            return
        declaring = asyncio.create_task(self._keep_declaring(registration.result()))
        log.info("agent %s is ready for %s", self._id, ", ".join(self._handlers))
        self._cluster.has_worker = True
        connection = Session(self._cluster, self._id, self._options.generated_id, self._options.identify_process)
        session = asyncio.create_task(connection.keep())
        poller = asyncio.create_task(self._poll())
        monitor = asyncio.create_task(self._abandoned.monitor(self._stop_hung))
        keepalives = asyncio.create_task(self._send_keepalives())
        try:
            await _first(poller, self._stopping.wait())
            self._stopping.set()
            await asyncio.gather(self._drain(), asyncio.wait([poller], timeout=POLL_SECONDS + STOP_SECONDS))
            if reporting := [task for attempt, task in self._held.items() if not attempt.abandoned]:
                await asyncio.wait(reporting, timeout=LAST_REPORT_SECONDS)
            if poller.done():
                poller.result()
                await self._deregister()
            if self._hung:
                raise self._hung
        finally:
            for task in (declaring, session, poller, monitor, keepalives, *self._held.values()):
                task.cancel()
            self._renewals.close()
            self._completions.close()

    async def _start(self) -> bool:
        await self._options.prepare()
        await self._register()
        return await declare(self._cluster, self._id, self._options.declarations)

    async def _keep_declaring(self, is_done: bool) -> None:
        while not is_done:
            await asyncio.sleep(DECLARE_SECONDS)
            is_done = await declare(self._cluster, self._id, self._options.declarations)

    async def _register(self) -> None:
        manifest = {"agent_id": self._id, "capabilities": list(self._handlers), "takes_handoffs": True}
        if self._options.fleet:
            manifest |= {"fleet_id": self._options.fleet, "dedicated": True}
        if self._options.name:
            manifest["name"] = self._options.name
        if self._options.version:
            manifest["version"] = self._options.version
        metadata = {"slots": self._options.slots}
        if self._options.generated_id:
            metadata["generated_id"] = True
        manifest["metadata"] = metadata
        await self._cluster.call("POST", "/v1/agents/register", manifest, patience=math.inf)

    async def _deregister(self) -> None:
        if self._options.generated_id and not self._held:  # no process will use the ID again
            with suppress(QuorateError, TimeoutError):
                await asyncio.wait_for(self._cluster.call("DELETE", self._path), POLL_SECONDS)

    async def _drain(self) -> None:
        for attempt in self._held:
            attempt.draining = True
        if running := self._awaited():
            self._log_drain(list(running))
            await _first(asyncio.wait(running.values(), timeout=self._options.drain), self._hurry.wait())
        for attempt in self._held:
            attempt.stop(STOPPED)
        if running := self._awaited():
            await asyncio.wait(running.values(), timeout=2 * STOP_SECONDS)

    def _awaited(self) -> dict[Attempt, asyncio.Task[None]]:
        """Of an abandoned handler, only an effect's outcome still matters."""
        return {attempt: task for attempt, task in self._held.items() if attempt.is_effect or not attempt.abandoned}

    def _log_drain(self, attempts: list[Attempt]) -> None:
        if self._options.drain <= 0:
            return
        names = sorted(f"{attempt.lease['action']}:{attempt.lease['target']} {attempt.id}" for attempt in attempts)
        more = f" and {len(names) - MAX_NAMED} more" if len(names) > MAX_NAMED else ""
        # A warning, because Python prints no lower level by default.
        log.warning(
            "stopping: waiting up to %g s for running tasks: %s", self._options.drain, ", ".join(names[:MAX_NAMED]) + more
        )

    def _free_slots(self) -> int:
        if self._abandoned.is_full():
            return 0
        held = [attempt for attempt in self._held if not attempt.abandoned]
        busy = sum(not attempt.waits for attempt in held)
        return min(self._options.slots - busy, MAX_HELD - len(held))

    async def _poll(self) -> None:
        def note_lost_response() -> None:
            self._lost_response = True
            if self._stopping.is_set():  # the stop waits for only one poll, and then skips the deregistration
                request["wait_seconds"] = 0

        while not self._stopping.is_set():
            self._slots_changed.clear()
            if (free := self._free_slots()) <= 0:
                await self._slots_changed.wait()
                continue
            request = {"agent_id": self._id, "max": free, "wait_seconds": POLL_SECONDS}
            try:
                leases = await self._cluster.call(
                    "POST", "/v1/leases", request, wait=POLL_SECONDS, patience=math.inf, on_doubt=note_lost_response
                )
            except QuorateError as error:
                if error.code != "agent_not_registered":
                    raise
                await self._register()  # an operator removed it, or a backup was restored
                continue
            for lease in leases["tasks"]:
                self.accept(lease, self._slots_changed.set)
            if self._lost_response:
                self._lost_response = False
                await self._release_unreceived()

    def accept(self, lease: dict[str, Any], slots_changed: Callable[[], None]) -> tuple[Attempt, asyncio.Task[None]]:
        attempt = Attempt(self._cluster, self._id, lease, slots_changed)
        attempt.is_outage = self._options.is_outage
        attempt.middleware = self._options.middleware
        attempt.strict, attempt.version = self._options.strict, self._options.version
        attempt.public_url = self._options.public_url
        attempt.unwind_waits = self._options.unwind_waits
        attempt.code = self._options.code
        self._held[attempt] = asyncio.create_task(self._perform(attempt))
        return attempt, self._held[attempt]

    def handler(self, action: str, target: str) -> Handler | None:
        names = f"{action}:{target}", f"{action}:*", f"*:{target}", "*:*"
        return next((self._handlers[name] for name in names if name in self._handlers), None)

    async def _release_unreceived(self) -> None:
        """Returns leases whose response was lost, which would otherwise expire and use an attempt."""
        received = self._unsettled | {(attempt.id, attempt.lease["epoch"]) for attempt in self._held}
        release = {
            "verdict": "release",
            "not_done": True,
            "retry_after_seconds": MIN_DELAY,
            "error": "the lease was not received",
        }
        try:
            page = await self._cluster.call(
                "GET", f"/v1/tasks?state=assigned,running&limit=1000&agent_id={quote(self._id, safe='')}"
            )
        except QuorateError as error:
            log.warning("cannot return the leases of a lost response, so they will expire: %s", error)
            return
        for task in page["tasks"]:
            if task.get("self_leased"):  # a handler's declared action or tool call
                continue
            # Another process with the same fixed ID might be running the task.
            safe = self._options.generated_id or (task["state"] == "assigned" and task["guarantee"] != "exactly_once")
            if safe and (task["task_id"], task["epoch"]) not in received:
                with suppress(QuorateError):  # the lease has already ended
                    await self._settle(task, release)

    async def _perform(self, attempt: Attempt) -> None:
        lease = None if self._stopping.is_set() else self._renewals.keep(attempt)
        try:
            if lease is None or (attempt.needs_confirmation and not await lease.started):
                settlement = failure(attempt, ReleaseError("the handler was not started", not_done=True))
            else:
                settlement = await self._supervise(attempt)
                if attempt.steps:
                    known = attempt.fatal
                    await attempt.steps.close(STOP_SECONDS / 2, lease.ended, settlement["verdict"])
                    if attempt.fatal != known and not attempt.is_effect:  # the cluster has rejected the last request
                        settlement = failure(attempt, Cancelled())
            await attempt.log.close()
            if lease and attempt.revoked and attempt.proxy_node and settlement["verdict"] != "complete":
                self._renewals.drop(lease)
                await self._await_threads(attempt)
            if attempt.reason() != HANDED_OFF:
                await self._report(attempt, settlement)
        finally:
            attempt.stop("the attempt has ended")
            if lease:
                self._renewals.drop(lease)
            del self._held[attempt]
            self._slots_changed.set()

    async def _await_threads(self, attempt: Attempt) -> None:
        """Waits without a slot. After the report, the proxy would take a thread's calls for those of a later task."""
        if running := [*attempt.pool_jobs.copy(), *(attempt.steps.unreturned() if attempt.steps else ())]:
            attempt.abandoned = True
            self._slots_changed.set()
            with suppress(TimeoutError):
                await asyncio.wait_for(all_done(running), max(REVOKED_SECONDS, attempt.lease["lease_seconds"]))

    async def _supervise(self, attempt: Attempt) -> Settlement:
        action, target = attempt.lease["action"], attempt.lease["target"]
        handler = self.handler(action, target)
        try:
            if handler is None:
                raise ReleaseError(
                    f"another process with the agent ID {self._id} registered {action}:{target}", after=1, not_done=True
                )
            input = await handler.load_input(attempt)
        except Exception as error:
            return failure(attempt, error)
        if (attempt.lease.get("kept_steps") or {}).get("more"):
            await _first(attempt.load_steps(), asyncio.wait([asyncio.wrap_future(attempt.stopped)]))
        if refusal := await decide_revision(attempt, handler.revision):
            return refusal
        if limit := attempt.lease.get("attempt_timeout_seconds"):
            attempt.time_limit = time.monotonic() + limit
        outcome = handler.start(attempt, input, self._handler_loop)
        if not outcome.done():
            await _ended_or_stopped(attempt, outcome, limit)
        if outcome.done() and not outcome.cancelled():
            return outcome.result()
        ended = asyncio.wrap_future(outcome)
        if not (await asyncio.wait([ended], timeout=STOP_SECONDS))[0]:
            log.warning("the handler of task %s has not returned after its stop signal: %s", attempt.id, attempt.reason())
            self._abandoned.add(ended)
            if attempt.reason() in (STOPPED, SUSPENDED, YIELDED) and not attempt.is_effect:
                return failure(attempt, Cancelled())
            # A report would tell the cluster that the effect can no longer happen.
            attempt.abandoned = True
            self._slots_changed.set()
        return await ended

    async def _report(self, attempt: Attempt, settlement: Settlement) -> None:
        try:
            try:
                await self._settle(attempt.lease, settlement)
            except QuorateError as error:
                if settlement["verdict"] == "continue" and error.status < 500 and error.code != "stale_lease":
                    await self._settle(attempt.lease, {"verdict": "fail", "no_retry": True, "error": f"cannot continue: {error}"})
                    return
                if error.status not in (400, 413, 422) or settlement["verdict"] != "complete":
                    raise
                flaw = "result_too_large" if error.status == 413 else "result_refused"
                await self._settle(attempt.lease, without_result(attempt, flaw, str(error)))
        except QuorateError as error:
            if attempt.is_effect:
                self._unsettled.add((attempt.id, attempt.lease["epoch"]))
            report = log.info if error.status == 409 else log.warning  # cancelled or reassigned
            report("the outcome of task %s was discarded: %s", attempt.id, error)
            if error.status == 409 and attempt.steps:
                await attempt.steps.report_stop()

    async def _settle(self, lease: Mapping[str, Any], settlement: Settlement) -> None:
        body = {"agent_id": self._id, "epoch": lease["epoch"], **settlement}
        verb = body.pop("verdict")
        if verb == "unknown":
            verb, body["in_doubt"] = "fail", True
        verdict = await self._completions.offer(lease, settlement) if verb == "complete" else None
        if verdict is None:
            verdict = await self._cluster.call("POST", f"/v1/tasks/{lease['task_id']}/{verb}", body, patience=math.inf)
        if verdict and verdict.get("reason"):
            log.warning("the result of task %s was rejected: %s", lease["task_id"], verdict["reason"])

    async def _send_keepalives(self) -> None:
        """Shows that the process is not frozen, which an open connection does not. It reports the start of a drain at once."""
        draining = False
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(KEEPALIVE_SECONDS):
                    await (asyncio.Future() if draining else self._stopping.wait())
            draining = self._stopping.is_set()
            body = {"heartbeats": [], "keepalive": {"agent_id": self._id, "draining": draining}}
            with suppress(QuorateError):  # an older node rejects it, and the next one replaces a lost one
                await self._cluster.call("POST", "/v1/agents/heartbeats", body, patience=KEEPALIVE_SECONDS)


async def _ended_or_stopped(attempt: Attempt, outcome: concurrent.futures.Future[Settlement], limit: float | None) -> None:
    """Stops the attempt after `limit` seconds. It avoids asyncio.wait, which costs more than a short handler."""
    loop = asyncio.get_running_loop()
    woken = asyncio.Event()

    def wake(_: object) -> None:
        if not woken.is_set():
            loop.call_soon_threadsafe(woken.set)

    outcome.add_done_callback(wake)
    attempt.stopped.add_done_callback(wake)
    timer = loop.call_later(limit, attempt.stop, TIMED_OUT) if limit else None
    try:
        await woken.wait()
    finally:
        if timer:
            timer.cancel()


async def _first(*awaitables: asyncio.Task[Any] | Coroutine[Any, Any, Any]) -> None:
    """Waits until one of them ends. It then cancels the coroutines, but not the tasks."""
    tasks = [asyncio.ensure_future(a) for a in awaitables]
    try:
        await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task, awaitable in zip(tasks, awaitables, strict=True):
            if task is not awaitable:
                task.cancel()
