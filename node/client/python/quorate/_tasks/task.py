"""Submitting tasks and waiting for them."""

import asyncio
import re
import uuid
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping
from types import EllipsisType
from typing import Any, Generic, Literal, TypeVar, Unpack, cast, overload
from urllib.parse import quote

from .._core import codec as _codec
from .._core import round_trip as _round_trip
from .._core.caller import calling_attempt, origin
from .._core.config import log
from .._core.options import Duration, SubmitManyOptions, SubmitOptions, TaskOptions, options_for, seconds, spec_fields
from .._errors import UNCAUGHT_MARK, OutcomeUnknownError, QuorateError, TaskFailedError, UnavailableError, WaitTimeoutError
from .._records import Event, Step, Ticket
from .._rules import Limit
from .._transport import idempotency_keys as _keys
from .._transport.cluster import Node, Raw
from .._transport.link import Link, start
from . import direct as _direct
from .attempt import Attempt, block, bridge, current
from .events import EventReader
from .keyed import KeyHandle, Message, Send
from .long_poll import LongPoll
from .query import list_tasks
from .requests import UNRECORDED, UNSUCCESSFUL_STATES, Request
from .rules import put_rule
from .submissions import Submissions, must_replace
from .values import PublishedValues

In = TypeVar("In")
Out = TypeVar("Out")
TicketScope = Literal["progress"] | EllipsisType  # not None, so that a missing setting cannot widen a ticket

MAX_CANDIDATES = 10  # tasks that a lookup by key reads
_TASK_ID = re.compile("t[0-9a-v]{26}")


def _request_of(has_own_key: bool, *content: object, customer: str = "") -> Request:
    """Only the handler's own code is recorded. A step saves its outcome, and the cluster deduplicates by key."""
    caller = origin()
    if has_own_key or not isinstance(caller, Attempt) or caller.is_effect or not caller.knows_outages:
        return UNRECORDED
    return caller.requests.identify(*content, customer=customer)


def _submission_request(spec: dict[str, Any]) -> Request:
    has_own_key = not isinstance(spec["idempotency_key"], _keys.GeneratedKey)
    content = spec.get("fleet_id"), spec["action"], spec["target"], spec.get("input")
    return _request_of(has_own_key, *content, customer=spec.get("customer", ""))


class Handle(PublishedValues, Generic[Out]):
    """A submitted task. Each method has a twin for async code."""

    def __init__(self, link: Link, task_id: str, result_type: Callable[[], Any] = lambda: Any, capability: str = "") -> None:
        if not task_id:
            raise ValueError("the task ID is empty")
        self.id, self._link, self._result_type = task_id, link, result_type
        self._path = f"/v1/tasks/{quote(task_id, safe='')}"
        self._name = task_id  # as the caller gave it
        self._capability = capability
        self._is_key = not _TASK_ID.fullmatch(task_id)  # until the first request has looked it up

    def __repr__(self) -> str:
        return f"Handle({self.id!r})"

    def result(self, timeout: Duration | None = None) -> Out:
        """Waits for the task, through any outage. Raises TaskFailedError, WaitTimeoutError or OutcomeUnknownError."""
        return self._decode(block(self._wait(timeout)))

    async def result_async(self, timeout: Duration | None = None) -> Out:
        return self._decode(await bridge(self._wait(timeout)))

    def cancel(self, reason: str = "") -> str:
        """Cancels the task and returns its state, which is "unknown" for an effect that was running."""
        return self._observe(block(self._cancel(reason), interruptible=False), has_cancelled=True)

    async def cancel_async(self, reason: str = "") -> str:
        return self._observe(await bridge(self._cancel(reason)), has_cancelled=True)

    def retry(self, from_step: str = "", *, force: bool = False) -> None:
        """Runs a failed task again, or wakes a suspended one. from_step also repeats that step and all later ones.

        If other steps ran after the failure, it needs from_step, or force to continue from the failure.
        """
        block(self._retry(from_step, force))

    async def retry_async(self, from_step: str = "", *, force: bool = False) -> None:
        await bridge(self._retry(from_step, force))

    def fork(self, from_step: str = "", *, key: str | None = None, force: bool = False) -> "Handle[Out]":
        """Starts a copy of the task with the steps before from_step. The copy does not repeat the task's effects."""
        return block(self._fork(from_step, key, force, calling_attempt()))

    async def fork_async(self, from_step: str = "", *, key: str | None = None, force: bool = False) -> "Handle[Out]":
        return await bridge(self._fork(from_step, key, force, calling_attempt()))

    def ticket(self, *, scope: TicketScope = ..., origin: str = "", ttl: Duration = "15m") -> Ticket:
        """Returns a signed URL of the task's stream, for pages of the given web origin.

        With scope="progress", it reads only streamed text, published values and the final state. Without a scope,
        it also reads every step, question and file, and the result.
        """
        return block(self._ticket(scope, origin, ttl))

    async def ticket_async(self, *, scope: TicketScope = ..., origin: str = "", ttl: Duration = "15m") -> Ticket:
        return await bridge(self._ticket(scope, origin, ttl))

    def status(self) -> dict[str, Any]:
        """Returns the task as the HTTP API describes it, with "state", "attempts" and "error"."""
        task = block(self._read(""))
        self._observe(task.get("state", ""))
        return task

    async def status_async(self) -> dict[str, Any]:
        task = await bridge(self._read(""))
        self._observe(task.get("state", ""))
        return task

    def logs(self) -> str:
        """Returns the retained log text of the task's attempts."""
        return block(self._logs())

    async def logs_async(self) -> str:
        return await bridge(self._logs())

    def signal(self, name: str, value: object = None, *, key: str | None = None) -> None:
        """Sends a signal, which is queued until the handler waits for it. A repeated key is delivered once."""
        block(self._signal_once(name, _codec.encode(value), key))

    async def signal_async(self, name: str, value: object = None, *, key: str | None = None) -> None:
        await bridge(self._signal_once(name, _codec.encode(value), key))

    def answer(self, name: str, value: object) -> None:
        """Answers the task's question of that name. Raises LookupError if the task has not asked it."""
        block(self._answer(name, _codec.encode(value)))

    async def answer_async(self, name: str, value: object) -> None:
        await bridge(self._answer(name, _codec.encode(value)))

    def steps(self) -> list[Step]:
        """Returns the task's steps in the order of their last change."""
        return block(self._steps())

    async def steps_async(self) -> list[Step]:
        return await bridge(self._steps())

    def file(self, name: str) -> bytes:
        """Returns the content of a file that the task has stored."""
        return block(self._file(name))

    async def file_async(self, name: str) -> bytes:
        return await bridge(self._file(name))

    def stream(self, after: str = "") -> Iterator[Event]:
        """Yields the task's events until "end", through any outage. after is the ID of the last event received."""
        reader = EventReader(self._link.cluster, f"{block(self._resolve_path())}/stream", after)
        try:
            while events := block(reader.read()):
                yield from events
        finally:
            start(reader.close())

    async def stream_async(self, after: str = "") -> AsyncIterator[Event]:
        reader = EventReader(self._link.cluster, f"{await bridge(self._resolve_path())}/stream", after)
        try:
            while events := await bridge(reader.read()):
                for event in events:
                    yield event
        finally:
            start(reader.close())

    async def _resolve_path(self) -> str:
        """Replaces an idempotency key with its task's ID. The cluster rejects a name that stays unresolved."""
        if self._is_key and not self._link.cluster.in_memory and (task_id := await self._find_by_key()):
            self.id = task_id
            self._path = f"/v1/tasks/{task_id}"
            self._is_key = False
        return self._path

    async def _find_by_key(self) -> str:
        try:
            found = await list_tasks(self._link, MAX_CANDIDATES, {"key": self._name})
        except QuorateError as error:
            if error.retry != "no":
                raise
            return ""  # an older release, or a token that may not list tasks
        if self._capability and "*" not in self._capability:
            found = [task for task in found if f"{task['action']}:{task['target']}" == self._capability]
        if len(found) > 1:
            candidates = ", ".join(f"{task['task_id']} in fleet {task['fleet_id']}" for task in found)
            raise LookupError(f"the key {self._name!r} names several tasks; use the ID of one: {candidates}")
        return str(found[0]["task_id"]) if found else ""

    async def _retry(self, from_step: str, force: bool) -> None:
        doubted = asyncio.Event()
        body = {field: value for field, value in {"from_step": from_step, "force": force}.items() if value}
        request = Raw(_codec.dump(body), "application/json", key=uuid.uuid4().hex)
        try:
            await self._link.cluster.call("POST", f"{await self._resolve_path()}/retry", request, on_doubt=doubted.set)
        except QuorateError as error:
            if error.code != "bad_state" or not doubted.is_set():  # otherwise, only the response was lost
                raise

    async def _fork(self, from_step: str, key: str | None, force: bool, attempt: Attempt | None) -> "Handle[Out]":
        body: dict[str, Any] = {"from_step": from_step, "key": key or f"auto-{uuid.uuid4().hex}"}
        if force:
            body["force"] = True
        creator = attempt.id if attempt and not attempt.cluster.in_memory else ""
        request = Raw(_codec.dump(body), "application/json", creator)
        try:
            task = await self._link.cluster.call("POST", f"{await self._resolve_path()}/fork", request)
        except UnavailableError as error:
            error.key = body["key"]
            raise
        return Handle(self._link, task["task_id"], self._result_type)

    async def _ticket(self, scope: TicketScope, origin: str, ttl: Duration) -> Ticket:
        body: dict[str, Any] = {"origin": origin, "ttl_seconds": seconds(ttl)}
        if scope is not ...:
            if scope != "progress":
                raise ValueError(f'{scope!r} is not a ticket scope; use scope="progress"')
            body["scope"] = scope
        ticket = await self._link.cluster.call("POST", f"{await self._resolve_path()}/tickets", body)
        if ticket.get("scope") != body.get("scope"):
            raise RuntimeError(f"the node ignored the ticket's scope {scope!r}; upgrade the cluster")
        return cast(Ticket, _codec.decode(Ticket, ticket, "the ticket"))

    def _signal_once(self, name: str, value: Any, key: str | None) -> Coroutine[Any, Any, None]:
        """Is called on the caller's thread, which shows whether the signal is recorded."""
        return self._signal(name, value, key, _request_of(key is not None, self._name, name, value))

    async def _signal(self, name: str, value: Any, key: str | None, request: Request = UNRECORDED) -> None:
        if request.outcome:
            await self._skip_signal(name, value)
            return
        if key is not None and not key:
            raise ValueError("key is empty, which would not prevent a duplicate; pass a non-empty key or omit it")
        body = {"name": name, "value": value, "key": key or f"auto-{uuid.uuid4().hex}"}
        try:
            await self._link.cluster.call("POST", f"{await self._resolve_path()}/signals", body)
        except UnavailableError as error:
            error.key = body["key"]
            raise
        request.record(body["key"])

    async def _skip_signal(self, name: str, value: Any) -> None:
        """An earlier run has sent the signal to this task."""

    async def _answer(self, name: str, value: Any) -> None:
        # The route would queue an early answer as a signal, which no question ever reads.
        asked = any(step.name == name and step.kind == "question" for step in await self._steps())
        if not asked and not (await self._read("")).get("completed_at"):
            raise LookupError(f"task {self.id} has not asked {name!r}; wait for its question event, or see handle.steps()")
        await self._signal(name, value, None)

    async def _steps(self) -> list[Step]:
        steps: dict[str, Step] = {}
        page: dict[str, Any] = {"more": True, "next": 0}
        while page.get("more"):
            page = await self._read(f"/steps?after={page['next']}" if page["next"] else "/steps")
            for step in page["steps"] or ():
                steps.pop(step["name"], None)  # it has finished between two pages
                steps[step["name"]] = Step.from_json(step)
        return list(steps.values())

    async def _file(self, name: str) -> bytes:
        cluster, path = self._link.cluster, f"{await self._resolve_path()}/files/{quote(name, safe='')}"

        async def download(node: Node) -> bytes:
            return b"".join([chunk async for chunk in cluster.download(node, path, {})])

        return await cluster.retry(download)

    async def _read(self, suffix: str) -> dict[str, Any]:
        return dict(await self._link.cluster.call("GET", await self._resolve_path() + suffix))

    async def _logs(self) -> str:
        return "".join(attempt["text"].partition(UNCAUGHT_MARK)[0] for attempt in (await self._read("/logs"))["attempts"])

    async def _cancel(self, reason: str) -> str:
        try:
            return str(
                (await self._link.cluster.call("POST", f"{await self._resolve_path()}/cancel", {"reason": reason}))["state"]
            )
        except QuorateError as error:
            if error.status != 409:
                raise
        return str((await self._read(""))["state"])  # it has already ended

    async def _wait(self, timeout: Duration | None) -> dict[str, Any]:
        task: dict[str, Any] = {}
        poll = LongPoll(self._link, timeout)
        logged = ""
        async with poll.limited(lambda: self._timeout_error(task)):
            while not (task := await poll.get(await self._resolve_path(), {})).get("completed_at"):
                poll.check()
                if task.get("error", logged) != logged and task["state"] != "unknown":
                    logged = task["error"]
                    log.warning("task %s is being retried after: %s", self.id, logged)
        return task

    def _timeout_error(self, task: dict[str, Any]) -> WaitTimeoutError:
        if task.get("state") == "unknown":
            return OutcomeUnknownError(f"the effect of task {self.id} may have happened; a verifier or a person must resolve it")
        state = f"is still {task['state']}" if task else "could not be read in time"
        cause = f"; its last error: {task['error']}" if task.get("error") else ""
        return WaitTimeoutError(f"task {self.id} {state}; see `quorate task why {self.id}`{cause}")

    def _observe(self, state: str, has_cancelled: bool = False) -> str:
        """Returns a state that the caller is about to see. Is called on the caller's thread."""
        if state in UNSUCCESSFUL_STATES and (attempt := calling_attempt()):
            attempt.requests.note_unsuccessful(self.id, has_cancelled and origin() is attempt)
        return state

    def _decode(self, task: dict[str, Any]) -> Out:
        if self._observe(task["state"]) != "completed":
            raise TaskFailedError(self.id, task["state"], task.get("error", ""))
        try:
            if task.get("evicted"):
                raise ValueError("retention has deleted its result")
            if task.get("erased"):
                raise ValueError("its result was erased")
            return cast(Out, _codec.read(self._result_type(), task.get("result"), "its result", self._link.strict))
        except ValueError as error:
            raise ValueError(f"task {self.id} has completed, but {error}") from error


class _ReplayedHandle(Handle[Out]):
    """The task of an earlier run's submission. If retention has deleted its result, the first request submits it again."""

    def __init__(self, link: Link, task_id: str, result_type: Callable[[], Any], submit: Callable[[], Awaitable[str]]) -> None:
        super().__init__(link, task_id, result_type)
        self._submit = submit
        self._lock = asyncio.Lock()
        self._is_checked = False
        self._unsent: list[dict[str, Any]] = []  # the replayed signals, which only the recorded task has received

    async def _skip_signal(self, name: str, value: Any) -> None:
        self._unsent.append({"name": name, "value": value, "key": f"auto-{uuid.uuid4().hex}"})
        if self.id != self._name:
            await self._resolve_path()

    async def _resolve_path(self) -> str:
        async with self._lock:
            if not self._is_checked and await self._is_evicted():
                self.id = await self._submit()
                self._path = f"/v1/tasks/{self.id}"
            self._is_checked = True
            while self._unsent and self.id != self._name:
                await self._link.cluster.call("POST", f"{self._path}/signals", self._unsent[0])
                del self._unsent[0]
        return self._path

    async def _is_evicted(self) -> bool:
        try:
            task = await self._link.cluster.call("GET", self._path)
        except QuorateError as error:
            if error.retry != "no":
                raise
            return error.code == "task_not_found"
        return bool(task.get("evicted") and task["state"] == "completed")


class Task(Generic[In, Out]):
    """A declared capability, through which tasks are submitted."""

    def __init__(
        self,
        link: Link,
        capability: str,
        defaults: TaskOptions,
        terms: Mapping[str, object],
        result_type: Callable[[], Any],
        limit: Limit | None,
        input_type: Callable[[], Any] | None = None,
    ) -> None:
        action, _, target = capability.partition(":")
        if not action or not target:
            raise ValueError(f"capability {capability!r} is not ACTION:TARGET")
        spec_fields(defaults, TaskOptions)  # rejects a bad option at the declaration
        self.capability, self._link, self._defaults, self._result_type = capability, link, defaults, result_type
        self._terms = {"action": action, "target": target, **terms}
        if limit is not None and not isinstance(limit, Limit):
            raise TypeError(f"limit is {limit!r}; use quorate.Limit(…)")
        self._input_type = input_type
        self._limit = limit
        self._limited_fleets: set[str | None] = set()
        self._has_warned = False
        self._keyed: dict[str, Any] = {}  # the fields that declare a keyed handler

    def submit(self, input: In | None = None, /, **options: Unpack[SubmitOptions]) -> Handle[Out]:
        """Returns once a quorum has stored the task. With the same key and input, it returns the existing task.

        In a handler, a replay returns the same handle once a later step has started. After a failed attempt, a task
        that has failed or was cancelled is submitted again, unless the handler has caught its error and gone on.
        """
        spec = self._submission(input, options)
        if calling_attempt() or self._lacks_limit(spec.get("fleet_id")):
            return block(self._submit(spec, _submission_request(spec)))
        try:
            return self.handle(_direct.post(self._link.cluster, "/v1/tasks", spec)["task_id"])
        except UnavailableError as error:
            error.key = _keys.keep(spec)
            raise

    async def submit_async(self, input: In | None = None, /, **options: Unpack[SubmitOptions]) -> Handle[Out]:
        spec = self._submission(input, options)
        return await bridge(self._submit(spec, _submission_request(spec)))

    def submit_many(self, inputs: Iterable[In], /, **options: Unpack[SubmitManyOptions]) -> list[Handle[Out] | Exception]:
        """Submits one task per input, in few requests. Returns for each, in order, its handle or the error of `submit`.

            results = resize.submit_many(images, key=lambda image: image.id, priority="low")
            failed = [result for result in results if isinstance(result, Exception)]

        The batch is not atomic. After an UnavailableError the task may exist; submit it again with the error's key.
        With key=, the whole call is safe to repeat.
        """
        return block(self._submit_many(self._submissions(inputs, options), self._fleet()))

    async def submit_many_async(
        self, inputs: Iterable[In], /, **options: Unpack[SubmitManyOptions]
    ) -> list[Handle[Out] | Exception]:
        return await bridge(self._submit_many(self._submissions(inputs, options), self._fleet()))

    def send(
        self, key: str, name: str, value: object = None, *, id: str | None = None, customer: str | None = None
    ) -> Message[Out]:
        """Appends a message to the mailbox of a key, and starts a run if none is open. A repeated id is delivered once.

        A full mailbox is retried for the app's patience. After an UnavailableError, send again with its key as id.
        In a handler the call is a step, so a replay does not repeat it.

        A message inherits no customer. The first one that names a customer gives it to the key and its later runs.
        """
        return Send(self, key, name, value, id, customer).run()

    async def send_async(
        self, key: str, name: str, value: object = None, *, id: str | None = None, customer: str | None = None
    ) -> Message[Out]:
        return await Send(self, key, name, value, id, customer).run_async()

    @overload
    def handle(self, task_id: str) -> Handle[Out]: ...
    @overload
    def handle(self, *, key: str) -> KeyHandle[Out]: ...
    def handle(self, task_id: str = "", *, key: str | None = None) -> Handle[Out] | KeyHandle[Out]:
        """Returns the handle of a task from its ID or its idempotency key, or with key= of a key of a keyed workflow."""
        if key is not None and task_id:
            raise ValueError("pass either a task ID or key")
        if key is not None:
            return KeyHandle(self, key)
        return Handle(self._link, task_id, self._result_type, self.capability)

    def _spec(self, input: object, options: SubmitOptions, strict: bool = False) -> dict[str, Any]:
        if "*" in (self._terms["action"], self._terms["target"]):
            raise ValueError(f"cannot submit to the wildcard {self.capability}; use app.remote with a full capability")
        if self._input_type and input is not None:  # a schedule has none, and is declared before forward references exist
            encoded = _round_trip.encode(self._input_type(), input, "the input", strict or self._link.strict)
        else:
            encoded = _codec.encode(input)
        spec = {"input": encoded, **self._terms}
        if data_class := (options.get("compliance") or {}).get("data_classification"):  # overrides a declared data_class
            options = {"data_class": str(data_class), **options}
        if self._limit:
            spec["limit"] = {"name": self.capability, "key": self._limit._key_of(input, spec["input"])}
        return {k: v for k, v in (spec | spec_fields({**self._defaults, **options}, SubmitOptions)).items() if v is not None}

    def _declaration(self) -> dict[str, Any]:
        declaration = self._terms | self._keyed | spec_fields(self._defaults, TaskOptions)
        if declaration.pop("deadline", None):
            declaration["deadline_seconds"] = seconds(self._defaults["deadline"])
        if self._limit:
            declaration["limit"] = self.capability
            if isinstance(self._limit.key, str):
                declaration["limit_key_field"] = self._limit.key
        return declaration

    def _warn_about_missing_key(self) -> None:
        if not self._has_warned:
            self._has_warned = True
            log.warning("the effect %s is called without a key, so changed code could repeat it; pass key=", self.capability)

    def _refuse_if_keyed(self) -> None:
        if self._keyed:
            raise TypeError(f"{self.capability} is keyed, so only a message starts it; use send(key, name, value)")

    def _fleet(self) -> str | None:
        attempt = current.get()
        return self._link.fleet or (attempt.lease.get("fleet_id") if attempt else None)

    def _submission(self, input: object, options: SubmitOptions) -> dict[str, Any]:
        self._refuse_if_keyed()
        attempt = calling_attempt()
        fleet = self._fleet()
        return {
            "idempotency_key": _keys.GeneratedKey(f"auto-{uuid.uuid4().hex}"),
            **({"fleet_id": fleet} if fleet else {}),
            **({"creator_task_id": attempt.id} if attempt and attempt.protocol >= 2 else {}),
            **self._spec(input, options),
        }

    def _submissions(self, inputs: Iterable[In], options: SubmitManyOptions) -> Submissions:
        if isinstance(inputs, str | bytes | Mapping):
            raise TypeError(f"inputs is a {type(inputs).__name__}; pass a list with the input of each task")
        if "key" in options and not callable(options["key"]):
            raise TypeError(f"key is {options['key']!r}; each task needs its own, so pass a function of the input")
        shared = {name: value for name, value in options.items() if name not in ("key", "customer") or not callable(value)}
        spec_fields(shared, SubmitOptions)  # a bad option fails the call, not each item
        submissions = Submissions()
        for input in inputs:
            try:
                spec = self._submission(input, cast(SubmitOptions, options_for(input, options)))
                submissions.add(spec, _submission_request(spec))
            except Exception as error:
                submissions.outcomes.append(error)
        return submissions

    async def _submit_many(self, submissions: Submissions, fleet: str | None) -> list[Handle[Out] | Exception]:
        await submissions.replace_unsuccessful(self._link.cluster)
        try:
            if submissions.pending:
                await self._put_limit(fleet)
                await submissions.send(self._link.cluster)
        except QuorateError as error:
            submissions.give_up(error)
        results = [self.handle(outcome) if isinstance(outcome, str) else outcome for outcome in submissions.outcomes]
        for index, (task_id, spec) in submissions.replayed.items():
            results[index] = self._replayed_handle(task_id, spec)
        return results

    def _replayed_handle(self, task_id: str, spec: dict[str, Any]) -> Handle[Out]:
        async def submit() -> str:
            return (await self._submit(spec, UNRECORDED)).id

        return _ReplayedHandle(self._link, task_id, self._result_type, submit)

    def _lacks_limit(self, fleet: str | None) -> bool:
        return self._limit is not None and fleet not in self._limited_fleets

    async def _put_limit(self, fleet: str | None, forever: bool = False) -> None:
        if self._limit and fleet not in self._limited_fleets:
            await put_rule(self._link.cluster, "limit", self.capability, fleet, self._limit._fields(), forever)
            self._limited_fleets.add(fleet)

    async def _submit(self, spec: dict[str, Any], request: Request) -> Handle[Out]:
        if request.outcome and not await must_replace(self._link.cluster, request):
            return self._replayed_handle(request.outcome, spec)
        try:
            await self._put_limit(spec.get("fleet_id"))
            cluster = self._link.cluster
            verdict = await _keys.retry(cluster, spec, lambda node: cluster.send(node, "POST", "/v1/tasks", spec))
            request.record(verdict["task_id"])
            return self.handle(verdict["task_id"])
        except UnavailableError as error:
            error.key = _keys.keep(spec)
            raise
