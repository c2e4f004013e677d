"""The App: a connection to a cluster, and the handlers that a worker runs."""

import asyncio
import itertools
import math
import os
import re
import secrets
import signal
import socket
import threading
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Literal, Protocol, TypeVar, Unpack, overload

from ._context import AsyncContext, Context
from ._core.config import log, resolve
from ._core.options import Duration, TaskOptions, seconds
from ._effects import Verdict
from ._errors import HungHandlersError
from ._introspection.closures import is_async
from ._introspection.code_digest import code_digest
from ._introspection.process_exit import bound_exit
from ._middleware import Middleware
from ._proxy.settings import SharedProxy
from ._query import BulkResult
from ._rules import Limit
from ._steps.callbacks import checked_public_url
from ._tasks.attempt import block, bridge
from ._tasks.query import Bulk, BulkVerb, FilterValue, count_tasks, list_tasks
from ._tasks.rules import put_rule
from ._tasks.task import Handle, Task
from ._transport.link import Link, io_loop, start
from ._worker.effects import EffectHandler, RollbackHandler, VerifyHandler
from ._worker.handler import Handler, KeyedHandler
from ._worker.revision import checked_revision
from ._worker.worker import MAX_HELD, Worker, WorkerOptions

In = TypeVar("In")
Out = TypeVar("Out")

Verifier = (
    Callable[[Context, In], Verdict | bool]
    | Callable[[AsyncContext, In], Awaitable[Verdict | bool]]
    | Callable[[In], Verdict | bool | Awaitable[Verdict | bool]]
)


class _Decorator(Protocol):
    @overload
    def __call__(self, handler: Callable[[AsyncContext, In], Awaitable[Out]], /) -> Task[In, Out]: ...
    @overload
    def __call__(self, handler: Callable[[AsyncContext], Awaitable[Out]], /) -> Task[None, Out]: ...
    @overload
    def __call__(self, handler: Callable[[Context, In], Out], /) -> Task[In, Out]: ...
    @overload
    def __call__(self, handler: Callable[[Context], Out], /) -> Task[None, Out]: ...


def _keyed_fields(keyed: bool, state_ttl: Duration | None, cron: str | None, limit: Limit | None) -> dict[str, Any]:
    if not keyed:
        if state_ttl is not None:
            raise ValueError("state_ttl has no effect without keyed=True")
        return {}
    if cron:
        raise ValueError("only a message starts a keyed handler; schedule another task that calls send")
    if isinstance(limit, Limit) and limit.key is not None:
        raise ValueError("the limit of a keyed handler cannot have a key; each key already has one run at a time")
    if state_ttl is None:
        return {"keyed": True}
    if not seconds(state_ttl):
        raise ValueError("state_ttl is 0; use a positive duration, or omit it to keep the state")
    return {"keyed": True, "state_ttl_seconds": seconds(state_ttl)}


class App:
    """Declares tasks, submits them and runs their handlers. It connects on first use.

    Args:
        api: Node addresses. Default: QUORATE_API, the saved login, or http://127.0.0.1:7700.
        token: Default: QUORATE_TOKEN, the content of the file QUORATE_TOKEN_FILE, or the saved login's.
        ca: A CA fingerprint (sha256:…) or a PEM file. Default: QUORATE_TLS_CA, the saved login's, or the system roots.
        login: The name of a saved login. Default: the most recent one.
        fleet: The fleet to submit to and to work for. Default: the token's.
        patience: How long a request is retried; 0 retries forever. Default: QUORATE_PATIENCE or 30 seconds.
        discover: Whether to fail over to nodes that the cluster lists.
        strict: Whether a replay stops if the same code calls a saved step with other arguments. Default: QUORATE_STRICT=1.
        outage_wait: How long steps and children wait out an outage before they raise. A task, step, map or call overrides it.
        is_outage: Returns whether an error is an outage. After None it gets the error's cause, and then the built-in rules
            apply. It may be called repeatedly. A PermanentError, or a stream's failure after its first text, is never one.
        middleware: Hooks around attempts and steps. The first is the outermost.
        public_url: Where other services reach the nodes, for the URLs of `t.callback`. Default: QUORATE_PUBLIC_URL.
        unwind_waits: Whether a step that must wait for a budget, a pause or an approval is cancelled while other steps run,
            which releases its locks. With False, its call stays pending until they finish, so a shared lock can deadlock.
        identify_process: Whether a worker that has reconnected keeps its leases when a frozen or partitioned node returns and
            sees the old connection close. While a node is frozen, a crashed worker's leases can end about 0.1 s later.
    """

    def __init__(
        self,
        api: str | Sequence[str] | None = None,
        *,
        token: str | None = None,
        ca: str | None = None,
        login: str | None = None,
        fleet: str | None = None,
        patience: Duration | None = None,
        discover: bool = True,
        strict: bool | None = None,
        outage_wait: Duration = 0,
        is_outage: Callable[[Exception], bool | None] | None = None,
        middleware: Sequence[Middleware] = (),
        public_url: str | None = None,
        unwind_waits: bool = True,
        identify_process: bool = False,
    ) -> None:
        if is_outage is not None and (not callable(is_outage) or isinstance(is_outage, type) or is_async(is_outage)):
            raise TypeError(f"is_outage is {is_outage!r}; use a plain function of the error that returns True, False or None")
        if not isinstance(middleware, Sequence) or not all(isinstance(each, Middleware) for each in middleware):
            raise TypeError(f"middleware is {middleware!r}; use a list of instances of quorate.Middleware")
        self._is_outage = is_outage
        self._middleware = tuple(middleware)
        self._unwind_waits = unwind_waits
        self._identify_process = identify_process
        self._public_url = checked_public_url(public_url) if public_url else os.environ.get("QUORATE_PUBLIC_URL", "")
        if patience is None:
            text = os.environ.get("QUORATE_PATIENCE") or "30s"
            patience = 0 if text == "0" else text
        self._strict = os.environ.get("QUORATE_STRICT", "").lower() in ("1", "true") if strict is None else strict
        self._link = Link(resolve(api, token, ca, login), fleet, seconds(patience) or math.inf, discover, self._strict)
        self._outage_wait = seconds(outage_wait) or None
        self._handlers: dict[str, Handler] = {}
        self._tasks: list[Task[Any, Any]] = []
        self._schedules: dict[str, dict[str, Any]] = {}
        self._workers: set[Worker] = set()

    def task(
        self,
        capability: str,
        *,
        limit: Limit | None = None,
        cron: str | None = None,
        zone: str | None = None,
        overlap: Literal["skip", "allow"] | None = None,
        missed: Literal["last", "all", "none"] | None = None,
        customer: str | None = None,
        keyed: bool = False,
        state_ttl: Duration | None = None,
        outage_wait: Duration | None = None,
        revision: int = 0,
        **defaults: Unpack[TaskOptions],
    ) -> _Decorator:
        """Decorates the handler of "action:target". It may run more than once for a task.

        With cron, the worker creates a schedule that submits the task without an input. zone is an IANA name; default UTC.
        customer is that of the scheduled tasks.

        A keyed handler is started by `send`, and runs once at a time for each key. Its input is the result of the key's last
        completed run, and at first the parameter's default or None. state_ttl deletes the state of a key that stays idle.

        Set outage_wait if the handler goes on after a step's error, as with `finally` or `t.map`. Its steps and children
        then wait that long in an outage before they raise. Default: the app's.

        To change the handler only for new runs, raise revision, and test `t.revision`. Upgrade every worker's SDK first.
        """

        def declare(function: Callable[..., Any], /) -> Task[Any, Any]:
            handler = KeyedHandler(function) if keyed else Handler(function)
            handler.outage_wait = wait
            handler.revision = revision
            task: Task[Any, Any] = Task(
                self._link, capability, defaults, {}, lambda: handler.result_type, limit, lambda: handler.input_type
            )
            task._keyed = keyed_fields
            schedule = {**timing, "task": task._spec(None, {"customer": customer})} if timing else None
            self._add(task, {capability: handler})
            if schedule:
                self._schedules[capability] = schedule
            return task

        if not isinstance(capability, str):
            raise TypeError('the decorator needs a capability, as in @app.task("action:target")')
        timing = {k: v for k, v in {"cron": cron, "zone": zone, "overlap": overlap, "missed": missed}.items() if v is not None}
        if timing and cron is None:
            raise ValueError(f"{next(iter(timing))} has no effect without cron")
        if customer is not None and cron is None:
            raise ValueError("customer has no effect without cron; pass it to submit, call or send")
        if timing and "deadline" in defaults:
            raise ValueError("a scheduled task cannot have a deadline; use attempt_timeout")
        checked_revision(revision)
        keyed_fields = _keyed_fields(keyed, state_ttl, cron, limit)
        wait = self._outage_wait if outage_wait is None else seconds(outage_wait)
        return declare

    @overload
    def effect(
        self,
        capability: str,
        handler: Callable[[AsyncContext, In], Awaitable[Out]],
        *,
        verify: Verifier[In] | None = None,
        verify_after: Duration = 0,
        approvers: int | None = None,
        limit: Limit | None = None,
        **defaults: Unpack[TaskOptions],
    ) -> Task[In, Out]: ...

    @overload
    def effect(
        self,
        capability: str,
        handler: Callable[[Context, In], Out],
        *,
        verify: Verifier[In] | None = None,
        verify_after: Duration = 0,
        approvers: int | None = None,
        limit: Limit | None = None,
        **defaults: Unpack[TaskOptions],
    ) -> Task[In, Out]: ...

    @overload
    def effect(
        self,
        capability: str,
        handler: Callable[[In], Awaitable[Out]],
        *,
        verify: Verifier[In] | None = None,
        verify_after: Duration = 0,
        approvers: int | None = None,
        limit: Limit | None = None,
        **defaults: Unpack[TaskOptions],
    ) -> Task[In, Out]: ...

    @overload
    def effect(
        self,
        capability: str,
        handler: Callable[[In], Out],
        *,
        verify: Verifier[In] | None = None,
        verify_after: Duration = 0,
        approvers: int | None = None,
        limit: Limit | None = None,
        **defaults: Unpack[TaskOptions],
    ) -> Task[In, Out]: ...

    def effect(
        self,
        capability: str,
        handler: Callable[..., Any],
        *,
        verify: Callable[..., Any] | None = None,
        verify_after: Duration = 0,
        approvers: int | None = None,
        limit: Limit | None = None,
        **defaults: Unpack[TaskOptions],
    ) -> Task[Any, Any]:
        """Declares a side effect that is never repeated without evidence that it did not happen.

        Any exception but NotDoneError leaves the outcome unknown. The cluster then calls verify with the same
        input and key, or waits for a person if there is none. verify_after is how long a request can still take
        effect after the handler has failed. approvers is the number of people who must approve each task.
        Both functions take (t, input) or only the input.
        """
        if approvers is not None and approvers < 1:
            raise ValueError("approvers must be at least 1; to need none, omit it and run `quorate fleet put F --auto-approve`")
        action, _, target = capability.partition(":")

        def for_rollback(leased: str, context: object) -> Task[Any, Any]:
            return Task(self._link, leased, defaults, {**terms, "context": context}, lambda: Any, limit)

        effect = EffectHandler(handler, seconds(verify_after), RollbackHandler(for_rollback))
        handlers: dict[str, Handler] = {capability: effect}
        terms: dict[str, object] = {"guarantee": "exactly_once", "verify": {"person": "*"}}
        if verify:
            handlers[f"{action}.verify:{target}"] = VerifyHandler(verify, effect)
            terms["verify"] = {"action": f"{action}.verify"}
        if approvers:
            terms["approval"] = {"approvers": approvers}
        task: Task[Any, Any] = Task(
            self._link, capability, defaults, terms, lambda: effect.result_type | None, limit, lambda: effect.input_type
        )
        self._add(task, handlers)
        return task

    def remote(self, capability: str, *, limit: Limit | None = None, **defaults: Unpack[TaskOptions]) -> Task[Any, Any]:
        """Declares a capability whose handler runs in another program."""
        return Task(self._link, capability, defaults, {}, lambda: Any, limit)

    def handle(self, task_id: str) -> Handle[Any]:
        """Returns the handle of any task, from its ID or its idempotency key."""
        return Handle(self._link, task_id)

    def tasks(self, *, limit: int = 100, **filters: FilterValue) -> list[dict[str, Any]]:
        """Lists tasks. The filters are those of GET /v1/tasks, such as key, state, session, since="2h" and retrying=True.

        customer selects one customer's tasks, and must not be empty or None. no_parent=True omits children.
        """
        return block(list_tasks(self._link, limit, filters))

    async def tasks_async(self, *, limit: int = 100, **filters: FilterValue) -> list[dict[str, Any]]:
        return await bridge(list_tasks(self._link, limit, filters))

    def count(self, **filters: FilterValue) -> int:
        """Returns the exact number of tasks that the filters of `tasks` select."""
        return block(count_tasks(self._link, filters))

    async def count_async(self, **filters: FilterValue) -> int:
        return await bridge(count_tasks(self._link, filters))

    def bulk(
        self,
        verb: BulkVerb,
        *,
        dry_run: bool = False,
        cutoff: str = "",
        reason: str = "",
        all: bool = False,
        progress: Callable[[BulkResult], object] = lambda _: None,
        **filters: FilterValue,
    ) -> BulkResult:
        """Cancels, retries, dismisses or purges the tasks that the filters of `tasks` select.

        Args:
            dry_run: Only count the tasks.
            cutoff: From a dry run or an interrupted call. Tasks that were created or finished later are left alone. Default: now.
            reason: For the audit log.
            all: Allows a call without filters.
            progress: Receives the totals after each request.
        """
        pages = Bulk(self._link, {"verb": verb, "dry_run": dry_run, "cutoff": cutoff, "reason": reason, "all": all}, filters)
        while not pages.is_finished:
            progress(block(pages.advance()))
        return pages.total

    async def bulk_async(
        self,
        verb: BulkVerb,
        *,
        dry_run: bool = False,
        cutoff: str = "",
        reason: str = "",
        all: bool = False,
        progress: Callable[[BulkResult], object] = lambda _: None,
        **filters: FilterValue,
    ) -> BulkResult:
        pages = Bulk(self._link, {"verb": verb, "dry_run": dry_run, "cutoff": cutoff, "reason": reason, "all": all}, filters)
        while not pages.is_finished:
            progress(await bridge(pages.advance()))
        return pages.total

    def proxy(self, credential: str) -> SharedProxy:
        """Returns the settings for a model or MCP client that is created outside any task. Prefer `t.proxy`; see SharedProxy."""
        return SharedProxy(self._link, credential)

    def request(self, method: str, path: str, body: object = None) -> Any:
        """Calls a JSON route with the app's TLS settings, token and failover. It may be repeated, so it must be idempotent."""
        return block(self._request(method, path, body))

    async def request_async(self, method: str, path: str, body: object = None) -> Any:
        return await bridge(self._request(method, path, body))

    async def _request(self, method: str, path: str, body: object) -> Any:
        if not re.fullmatch(r"[A-Za-z]+ /[!-~]*", f"{method} {path}"):
            raise ValueError(f"{method!r} {path!r} is not a request; use a method and a percent-encoded path such as /v1/tasks")
        return await self._link.cluster.call(method.upper(), path, body)

    def _add(self, task: Task[Any, Any], handlers: dict[str, Handler]) -> None:
        if self._workers:
            raise RuntimeError("the app is already running; declare every handler before run")
        if taken := handlers.keys() & self._handlers.keys():
            raise ValueError(f"{taken.pop()} already has a handler")
        self._handlers |= handlers
        self._tasks.append(task)

    async def _put_rules(self) -> None:
        for task in self._tasks:
            await task._put_limit(self._link.fleet, forever=True)
            if task._limit and callable(task._limit.key):
                message = "the limit of %s has a function as its key, so other submitters' tasks share one key; name a field"
                log.warning(message, task.capability)
        for name, schedule in self._schedules.items():
            await put_rule(self._link.cluster, "schedule", name, self._link.fleet, schedule, forever=True)

    def run(
        self,
        *,
        slots: int = 8,
        agent_id: str | None = None,
        name: str | None = None,
        drain: Duration = 25,
        version: str | None = None,
    ) -> None:
        """Performs tasks until stop, SIGTERM or Ctrl-C. A signal that the program handles itself is left alone.

        Args:
            slots: How many handlers run at once. A handler that waits for another task's result does not count.
            agent_id: A fixed ID, which only one process may use. Default: name and a random suffix.
            name: The deployment, whose replicas and restarts share evidence and certificates. It is also the prefix of
                the generated ID, which is otherwise the host name.
            drain: How long handlers may continue after a stop. Their tasks are then released without using an attempt.
            version: Identifies the worker's code, such as a commit. Evidence and certificates apply to one version.

        Raises:
            HungHandlersError: Too many handlers ignore their stop signal. Let it end the process.
        """
        replaced = {}
        if threading.current_thread() is threading.main_thread():
            for number in (signal.SIGTERM, signal.SIGINT):
                if signal.getsignal(number) in (signal.SIG_DFL, signal.default_int_handler):
                    replaced[number] = signal.signal(number, self._signal_handler())
        loop = asyncio.new_event_loop()  # asyncio.run would wait for handlers that ignore their cancellation
        try:
            loop.run_until_complete(self.run_async(slots=slots, agent_id=agent_id, name=name, drain=drain, version=version))
        finally:
            loop.close()
            for number, previous in replaced.items():
                signal.signal(number, previous)

    def _signal_handler(self) -> Callable[[int, object], None]:
        owner, received = os.getpid(), itertools.count(1)

        def handle(number: int, _: object) -> None:
            # The default action remains for a forked child, as of multiprocessing, and for a third signal,
            # in case a handler blocks the event loop.
            if os.getpid() == owner and self._workers and next(received) < 3:
                self.stop()
            else:
                signal.signal(number, signal.SIG_DFL)
                signal.raise_signal(number)

        return handle

    async def run_async(
        self,
        *,
        slots: int = 8,
        agent_id: str | None = None,
        name: str | None = None,
        drain: Duration = 25,
        version: str | None = None,
    ) -> None:
        """Like run, but async handlers use the running loop, and no signal is handled. Cancelling it is an orderly stop."""
        if not self._handlers:
            raise RuntimeError("the app has no handlers; declare one with app.task or app.effect")
        if not isinstance(slots, int) or not 1 <= slots <= MAX_HELD:
            raise ValueError(f"slots is {slots!r}; it must be between 1 and {MAX_HELD}")
        if agent_id and name:
            raise ValueError("pass either agent_id or name")
        prefix = name or re.sub(r"[^\w.-]", "-", socket.gethostname())
        worker_id = agent_id or f"{prefix}-{secrets.token_hex(6)}"
        options = WorkerOptions(
            worker_id,
            not agent_id,
            self._link.fleet,
            slots,
            seconds(drain),
            self._put_rules,
            version,
            self._strict,
            name,
            code=code_digest(version, [handler.module for handler in self._handlers.values()]),
            declarations=[task._declaration() for task in self._tasks],
            is_outage=self._is_outage,
            middleware=self._middleware,
            public_url=self._public_url,
            unwind_waits=self._unwind_waits,
            identify_process=self._identify_process,
        )
        worker = Worker(self._link.cluster, dict(self._handlers), options, asyncio.get_running_loop())
        self._workers.add(worker)
        running = asyncio.wrap_future(start(worker.run()))
        try:
            await asyncio.shield(running)
        except asyncio.CancelledError:
            io_loop().call_soon_threadsafe(worker.stop)
            await running
            raise
        except HungHandlersError:
            bound_exit()
            raise
        finally:
            self._workers.discard(worker)

    def stop(self) -> None:
        """Starts an orderly stop from any thread; run returns when it is complete. A second call ends the drain."""
        for worker in list(self._workers):
            io_loop().call_soon_threadsafe(worker.stop)
