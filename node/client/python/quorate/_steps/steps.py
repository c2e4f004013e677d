"""The step operations of a handler, such as t.step, t.call and t.first, for blocking and async handlers alike.

A task may lose its worker at any time, or be suspended while it waits. Its next run, a replay, starts the handler from
the top. Each operation therefore saves its outcome in the cluster under a name, and a replay returns the saved outcome
in place of doing the work again. For example, after a crash, t.step("draft", ask_model) returns the text of the first run.

Invariants:

- An operation returns its outcome as it was saved, so the first run sees the same value as a replay.
- A step that runs a function or a child task has a fingerprint of its input. A replay uses it to match calls with the
  same name, and to notice changed input.
- Concurrent operations of one function deliver their outcomes in the saved order, within the limits in order.py.

A Frame is one operation in progress, and `frame.names.prefix` is empty unless it is nested in another step. An undo is a
saved task that reverses a step if the workflow fails. A saved child is "unreached" if a retry has rewound it, or changed
code has not come to it. Its outcome is kept, but does not count until the handler requests it again.
"""

import asyncio
import copy
import hashlib
import inspect
import itertools
import json
import math
import mimetypes
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from dataclasses import replace
from datetime import datetime
from typing import Any, NoReturn, cast

from .._core import codec as _codec
from .._core import round_trip as _round_trip
from .._core.frames import Branch, Frame, enclosing, promise, racing
from .._core.options import CallOptions, Duration, MapOptions, StepOptions, check_options, options_for, seconds
from .._errors import (
    TIMED_OUT_PREFIX,
    PermanentError,
    QuorateError,
    ReleaseError,
    StepError,
    StepTimeoutError,
    UnavailableError,
)
from .._introspection import type_hints
from .._introspection.closures import is_async
from .._introspection.lineage import clock
from .._outages import Outage
from .._records import File
from .._tasks.attempt import THROTTLED_SECONDS, YIELDED, Attempt
from .._tasks.keyed import Send, new_message_id
from .._tasks.task import Task
from . import identity as _identity
from .callbacks import saved_callback
from .content import MAX_STEP_BYTES, FileContent, TextStream, feed
from .ending import Ending
from .history import CALLBACK, PUBLISH, UNDO, DiffersError, Json, question_identity
from .identity import Identity
from .middleware import around_step
from .operations import MAX_STEPS, Operations
from .plain_values import warn_about_lost_class
from .runners import AsyncRunner, BlockingRunner
from .store import Future, StepStore
from .tool_state.replay import restore_inside
from .tries import Policy, Tries
from .uncaught import Uncaught

MAX_CONCURRENCY = 1024
MAX_LABEL_CHARS = 40  # t.publish names its step after the published fields, cut to this length
INVALID_VALUE = "invalid_value"
# The default outage_wait of a child from t.start. Its parent does not wait for it, so cannot retry it after an outage.
STARTED_OUTAGE_SECONDS = 1800


class Steps:
    def __init__(self, attempt: Attempt, owner: object, blocking: bool) -> None:
        self._attempt, self._store = attempt, StepStore(attempt)
        self._runner = BlockingRunner(attempt, owner) if blocking else AsyncRunner(attempt, owner, self._store)
        self.is_blocking = blocking
        self._runs: Counter[str] = Counter()  # how often each streamed step has run
        # The steps that call effects. An unreadable result of one is fatal, since a handler that caught it might charge again.
        self._effects: set[str] = set()
        self._displaced: dict[tuple[str, str], Json] = {}  # the undos that wait for a free step; see _undo_to_save
        self._waiting_calls: set[str] = set()  # the names, as the handler wrote them, of the calls with an outage_wait
        self.journals: dict[int, Any] = {}  # the journal of each agent run's context, by the id() of that context
        self.question_names: dict[str, str] = {}  # see _adapters/openai_agents/questions.py
        self.operations = Operations(attempt, self._store, self._runner)
        self._signals = self.operations.signal_waits
        self._check = self.operations.check
        self._tries = Tries(attempt, self._store, self._runner, self.operations)
        attempt.steps = Ending(attempt, self._store, self.operations)

    async def step(self, name: str, function: Callable[..., Any], args: tuple[Any, ...], hint: Any, options: StepOptions) -> Any:
        retry = self._retry(name, options)
        if not callable(function):
            _discard(function)
            raise self._store.fatal(f"step {name!r} needs a function, as in t.step(name, function, argument), not its result")
        hint = hint or type_hints.returned(function)
        with self._open_call(name, function, args, options) as frame:
            self._require_distinct(frame, function, args, options)
            frame.call = function, args
            await self._step(frame, function, args, hint, retry)
            await self._turn(frame)
            if not frame.tries and frame.name in self._store.history.below:
                restore_inside(self._store, [(frame.name, function, args)])
            return self._value(frame.name, hint)

    async def callback(self, name: str, function: Callable[..., Any], args: tuple[Any, ...], options: StepOptions) -> str:
        retry = self._retry(name, options)
        if not callable(function):
            _discard(function)
            raise self._store.fatal(f"callback {name!r} needs a function of the URL, as in t.callback(name, function, argument)")

        def save(_: object, took: float) -> Future:  # the function's result may echo the URL
            return self._store.save([self.operations.request(frame, value=saved["signal"], took_seconds=took)])[0]

        with self._open_call(name, function, args, options) as frame:
            self._require_distinct(frame, function, args, options)
            if await self._kept(frame.name, "value"):
                self._report_replay(frame)
            else:
                saved = await saved_callback(self._attempt, self._store, self.operations, frame)
                await self._tries.perform(frame, lambda: function(saved["url"], *args), not is_async(function), save, retry)
            await self._turn(frame)
            if self.is_done(frame.name) and not self.is_done(f"{frame.name}/{CALLBACK}"):
                raise self._store.differs(f"step_differs: step {frame.name!r} was saved without a callback; use another name")
            return str(self._value(frame.name, str))

    async def framework_step(
        self,
        name: str,
        function: Callable[[], Any],
        identity: Identity | str,
        retry_at_once: bool,
        opened: Callable[[str], object] | None,
    ) -> Any:
        """Like step with default options, for an agent framework's call.

        The callback `opened` is called with the step's full name. Unless `retry_at_once` is true, the function gets one try.
        """
        retry = self._retry(name, {})
        with self.operations.open(name, "value", identity) as frame:
            if opened:
                opened(frame.name)
            await self._step(frame, function, (), Any, retry if retry_at_once else replace(retry, retries=0))
            await self._turn(frame)
            return self._value(frame.name, Any)

    def _open_call(self, name: str, work: object, args: tuple[Any, ...], options: StepOptions) -> AbstractContextManager[Frame]:
        return self.operations.open(name, "value", _identity.identify(work, args, options, self._attempt.strict))

    def _require_distinct(self, frame: Frame, function: object, args: tuple[Any, ...], options: StepOptions) -> None:
        if not self._attempt.strict or "identity" in options:
            return
        parts = _identity.opaque_parts(function, args)
        if not _identity.are_same(frame.names.opaque.setdefault((frame.written, frame.fingerprint), parts), parts):
            raise self._store.fatal(
                f"two calls of step {frame.written!r} differ only in a function or an object that a replay cannot compare, "
                "so it could swap their values; pass identity=VALUE, or identity=None to match by position"
            )

    async def _step(self, frame: Frame, function: Callable[..., Any], args: tuple[Any, ...], hint: Any, retry: Policy) -> None:
        def save(value: object, took: float) -> Future:
            encoded = _step_value(value)
            try:
                _round_trip.check(hint, value, encoded, _round_trip.STEP_VALUE, self._attempt.strict, exact=self._attempt.strict)
            except Exception as error:  # outside strict mode, a handler may catch invalid data, such as a model's output
                if not (self._attempt.strict or isinstance(error, _round_trip.ChangedError) or self._contains_effect(frame)):
                    return self._store.save(
                        [self.operations.request(frame, error=f"{INVALID_VALUE}: {error}", took_seconds=took)]
                    )[0]
                raise self._store.fatal(f"step {frame.name!r} cannot be saved (invalid_value): {error}") from error
            if hint is Any:
                warn_about_lost_class(frame.written or (frame.parent or frame).written, value)
            return self._store.save([self.operations.request(frame, value=encoded, took_seconds=took)])[0]

        if not await self._kept(frame.name, "value"):
            await self._tries.perform(frame, lambda: function(*args), not is_async(function), save, retry)
        else:
            self._report_replay(frame)

    def _report_replay(self, frame: Frame) -> None:
        if self._attempt.middleware:
            tries = self._store.known[frame.name].get("tries", 1)
            with suppress(StepError), around_step(self._attempt, frame.name, frame.kind or "value", tries, replayed=True):
                if error := self._error(frame.name):
                    raise error

    def is_done(self, name: str) -> bool:
        return self._store.known.get(name, {}).get("state") == "done"

    def _contains_effect(self, frame: Frame) -> bool:
        with self._store.lock:
            return any(name.startswith(f"{frame.name}/") for name in self._effects)

    async def stream(self, name: str, source: Any, args: tuple[Any, ...], options: StepOptions) -> str:
        retry, runs = self._retry(name, options, callable(source)), list[TextStream]()
        retry.has_streamed = lambda: bool(runs and runs[0].text())

        def work() -> Any:
            if runs:
                runs.pop().abandon()
            runs.append(TextStream(self._attempt, self._store, frame.name, self._runs[frame.name]))
            self._runs[frame.name] += 1
            return feed(source(*args) if callable(source) else source, runs[0].write)

        def save(_: object, took: float) -> Future:
            return runs[0].finish(
                self.operations.request(frame, value=_step_value(runs[0].text()), took_seconds=took, streamed=True)
            )

        with self._open_call(name, source, args, options) as frame:
            frame.call = source, args
            if callable(source):
                self._require_distinct(frame, source, args, options)
            if await self._kept(frame.name, "value"):
                restore_inside(self._store, [(frame.name, source, args)])
                _discard(source)
                self._report_replay(frame)
            else:
                await self._tries.perform(frame, work, _blocks(source), save, retry)
            await self._turn(frame)
            return str(self._value(frame.name, str))

    async def file(self, name: str, source: Any, content_type: str | None, options: StepOptions) -> File:
        retry, contents = self._retry(name, options, callable(source)), list[FileContent]()
        if "identity" in options:
            raise self._store.fatal(f"file {name!r} cannot have an identity; give each file its own name")
        media_type = content_type or mimetypes.guess_type(self.operations.valid(name))[0] or "application/octet-stream"
        if not (isinstance(media_type, str) and media_type.isascii() and media_type.isprintable()):
            raise self._store.fatal(f"the content type {media_type!r} of file {name!r} is not printable ASCII")

        def work() -> Any:
            contents[:] = [FileContent(self._attempt, self._store, frame.name, media_type)]
            return feed(source() if callable(source) else source, contents[0].write)

        with self.operations.open(name, "file") as frame:
            if await self._kept(frame.name, "file"):
                _discard(source)
                self._report_replay(frame)
            else:
                await self._tries.perform(frame, work, _blocks(source), lambda *_: contents[0].finish(), retry)
            await self._turn(frame)
            file: File = self._value(frame.name, File)
            return file

    @contextmanager
    def _arguments(self, name: str) -> Iterator[None]:
        """Fails the task if an argument is invalid, because another attempt would pass it again."""
        try:
            yield
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise self._store.fatal(f"step {name!r} has an invalid argument: {error}") from error

    def _retry(self, name: str, options: StepOptions, repeatable: bool = True) -> Policy:
        with self._arguments(name):
            check_options(options, StepOptions)
            retries = options.get("retries", 0 if self._attempt.is_effect else 2)  # another try could repeat the effect
            if not isinstance(retries, int) or retries < 0:
                raise ValueError(f"retries is {retries!r}; it must be an integer of at least 0")
            timeout = None if options.get("timeout") is None else seconds(options["timeout"])
            if timeout == 0:
                raise ValueError("timeout is 0; use a positive duration, or omit it")
            delay = seconds(options.get("retry_delay", 0.2))
            wait = self._outage_wait(name, options)
            if wait and self._attempt.is_effect:
                raise ValueError("outage_wait could repeat the effect; raise a NotDoneError from the outage instead")
            return Policy(retries, delay, timeout, "retries" not in options, repeatable, wait, "outage_wait" in options)

    def _outage_wait(self, name: str, options: StepOptions | CallOptions) -> float | None:
        """Returns None if nothing has set the option."""
        parent = self.operations.parent()
        nearest = parent.outage_wait if parent and parent.outage_wait is not None else self._attempt.outage_wait
        inherited = 0 if "retries" in options else nearest
        wait = seconds(options["outage_wait"]) if "outage_wait" in options else inherited
        if wait:
            self._waiting_calls.add(name)
        return wait

    def _child_outage_wait(self, name: str, options: CallOptions, is_awaited: bool = True) -> Json:
        """Returns the request field that lets a call's children retry through an outage before they fail.

        A child with detached=True gets none. It is independent of its parent, so it waits as any submitted task does.
        """
        with self._arguments(name):
            wait = self._outage_wait(name, options) or 0
        if not is_awaited and "outage_wait" not in options:
            wait = max(wait, STARTED_OUTAGE_SECONDS)
        return {"outage_wait_seconds": wait} if wait and self._attempt.knows_outages and not options.get("detached") else {}

    def _timeout(self, name: str, timeout: Duration | None) -> Json:
        with self._arguments(name):
            return {} if timeout is None else {"due_in_seconds": seconds(timeout)}

    async def call(self, name: str, task: Task[Any, Any], input: object, options: CallOptions, wait: bool = True) -> Any:
        options = options.copy()
        undo_task = options.pop("undo", None)
        child = self._child(name, task, input, options) | self._child_outage_wait(name, options, wait)
        undo = [] if undo_task is None else await self._own_undo(name, undo_task, input, options.get("customer"))
        with self.operations.open(name, "child", child["fingerprint"]) as frame:
            await self._open_children(frame, task, [child], undo)
            if not wait:  # returns the ID even if the child has failed by now, since another run might not see that yet
                while (step := self._store.known[frame.name])["state"] == "open" and not step.get("task_id"):
                    await self.operations.save(self.operations.request(frame, **child))  # blocks until the child has an ID
                return step.get("task_id", "")
            await self._finished(frame)
            return self._value(frame.name, task._result_type())

    async def _own_undo(self, name: str, task: Task[Any, Any], input: object, customer: str | None) -> list[Json]:
        """Names the step for a call's undo option. Returns the request that saves it, unless an earlier run has done so.

        The caller saves it together with the child, so that no child exists without its undo.
        """
        parent, branch = self.operations.parent(), racing.get()
        if branch and (parent is None or parent.branch is not branch):
            raise self._store.fatal(f"the call {name!r} in t.first cannot have the undo option; call t.undo before t.first")
        with self._open_undo(name, task, input, customer) as (frame, child):
            requests = await self._undo_requests(frame, task, child)
            if not requests:
                await self._turn(frame)
            return requests

    async def undo(self, name: str, task: Task[Any, Any], input: object) -> None:
        with self._open_undo(name, task, input) as (frame, child):
            if requests := await self._undo_requests(frame, task, child):
                await self.operations.save(*requests)
            await self._turn(frame)

    @contextmanager
    def _open_undo(
        self, name: str, task: Task[Any, Any], input: object, customer: str | None = None
    ) -> Iterator[tuple[Frame, Json]]:
        child = self._child(name, task, input, {"customer": customer})
        child["task"].pop("deadline", None)  # it would count from now, although the undo may run much later
        if self._attempt.is_effect:
            raise self._store.fatal(f"invalid_step: an effect cannot declare the undo of {name!r}; declare it in its caller")
        with self.operations.open(self.operations.valid(name) + UNDO, "undo", child["fingerprint"]) as frame:
            yield frame, child

    async def _undo_requests(self, frame: Frame, task: Task[Any, Any], child: Json) -> list[Json]:
        if self._attempt.protocol < 3:
            await self.operations.defer(ReleaseError("undo needs step protocol 3; finish the cluster's upgrade", after="1m"))
        child = self._undo_to_save(frame, child)
        kept = await self._kept(frame.name, "undo")
        if kept and not kept.get("unreached") and kept.get("fingerprint") == child["fingerprint"]:
            return []
        await self._put_limit(task)
        return [self.operations.request(frame, undo=True, task=child["task"], fingerprint=child["fingerprint"])]

    def _undo_to_save(self, frame: Frame, child: Json) -> Json:
        """Returns the undo to save under this frame's name, so that a replay in another order loses none.

        Undos with the same name get steps by position, and the cluster replaces a saved one at the handler's top level
        only if it is unreached. For example, the first run saves undo A in step 1. A replay declares B and then A. B finds A
        in step 1, so it is kept in _displaced under A's fingerprint. When A arrives at step 2, B is saved there instead.
        """
        with self._store.lock:
            kept = self._store.known.get(frame.name)
            if frame.names.prefix or (kept and kept.get("fingerprint") == frame.fingerprint):
                return child
            child = self._displaced.pop((frame.written, frame.fingerprint), child)
            if kept and not kept.get("unreached"):
                self._displaced[frame.written, kept.get("fingerprint", "")] = child
            return child

    async def map(self, name: str, target: Any, items: Iterable[Any], options: MapOptions) -> list[Any]:
        if not (isinstance(target, Task) or callable(target)):
            raise self._store.fatal(f"map {name!r} needs a task or a function, not {type(target).__name__}")
        if not (isinstance(items, Iterable) or hasattr(items, "__getitem__")):
            raise self._store.fatal(f"map {name!r} needs an iterable of items, not {type(items).__name__}")
        items = list(itertools.islice(items, MAX_STEPS + 1))
        if len(items) > MAX_STEPS:
            raise self._store.fatal(f"map {name!r} has more than {MAX_STEPS} items; map over batches in child tasks")
        if isinstance(target, Task):
            return await self._map_children(name, target, items, dict(options))
        return await self._map_steps(name, target, items, dict(options))

    async def _map_children(self, name: str, task: Task[Any, Any], items: list[Any], options: Any) -> list[Any]:
        key = options.pop("key", None)
        if key is not None and not callable(key):
            raise self._store.fatal(f"the key of map {name!r} is {key!r}; use a function of the item")
        outage_wait = self._child_outage_wait(name, options)
        options |= {"key": key} if key else {}
        children = [
            self._child(f"{name}/{i}", task, item, cast(CallOptions, options_for(item, options))) | outage_wait
            for i, item in enumerate(items)
        ]
        kind = "effect" if "guarantee" in task._terms else "child"
        with self.operations.open(name, kind, items=[Identity(child["fingerprint"]) for child in children]) as frame:
            await self._open_children(frame, task, children)
            await self._finished(frame, is_map=frame.branch is None)
            hint = task._result_type()
            lenient = kind == "child" and not self._attempt.strict
            return [self._error(step) or self._value(step, hint, lenient) for step in frame.steps]

    async def _map_steps(self, name: str, function: Callable[..., Any], items: list[Any], options: Any) -> list[Any]:
        concurrency = options.pop("concurrency", 8)
        if not isinstance(concurrency, int) or not 1 <= concurrency <= MAX_CONCURRENCY:
            raise self._store.fatal(f"the concurrency of map {name!r} is {concurrency!r}; use 1 to {MAX_CONCURRENCY}")
        identity = options.get("identity", lambda item: item)
        if identity is not None and not callable(identity):
            raise self._store.fatal(f"the identity of map {name!r} is {identity!r}; use a function of the item")
        if self._attempt.strict and "identity" not in options and len(items) > 1 and not all(map(_identity.is_data, items)):
            raise self._store.fatal(f"a replay cannot tell the items of map {name!r} apart; use dataclasses, or pass identity=")
        variables = {} if "identity" in options else _identity.captured(function, constant=True)
        identities = [_identity.of_item(identity(item), variables) if identity else Identity() for item in items]
        retry, hint = self._retry(name, options), type_hints.returned(function)
        indexes = iter(range(len(items)))

        async def lane() -> None:
            while not parent.ended:
                with self._store.lock:
                    if (i := next(indexes, None)) is None:
                        return
                frame = Frame(parent, parent.names, parent.steps[i], "", parent.branch)
                frame.fingerprint = identities[i].fingerprint()
                frame.call = function, (items[i],)
                with self.operations.inside(frame):
                    await self._step(frame, function, (items[i],), hint, retry)

        with self.operations.open(name, "value", items=identities) as parent, ExitStack() as lanes:
            if parent.name in self._store.history.below:
                restore_inside(self._store, [(step, function, (item,)) for step, item in zip(parent.steps, items, strict=True)])
            started = [self._runner.spawn(lane()) for _ in range(min(concurrency, len(items)))]
            for _, cancel in started:
                lanes.callback(cancel)
            for done, _ in started:
                await self.operations.join(done)
            await self._turn(parent)
            return [self._error(step) or self._value(step, hint) for step in parent.steps]

    def _child(self, name: str, task: Task[Any, Any], input: object, options: CallOptions) -> Json:
        if not isinstance(task, Task):
            raise self._store.fatal(f"step {name!r} needs a task from app.task, app.effect or app.remote")
        rest: Any = {option: value for option, value in options.items() if option not in ("detached", "outage_wait")}
        try:
            task._refuse_if_keyed()
            check_options(options, CallOptions)
            spec = task._spec(input, rest, self._attempt.strict)
            _codec.dump({**spec, "input": options.get("detached")})  # the options must be JSON too
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise self._store.fatal(f"step {name!r} cannot call {task.capability}: {error}") from error
        identity = [task.capability, spec.get("idempotency_key", ""), spec.get("input")]
        if "customer" in spec:
            identity.append(spec["customer"])
        fingerprint = hashlib.sha256(json.dumps(identity, sort_keys=True).encode()).hexdigest()[:32]
        return {"task": spec, "detached": options.get("detached", False), "fingerprint": fingerprint}

    async def _open_children(self, frame: Frame, task: Task[Any, Any], children: list[Json], undo: Sequence[Json] = ()) -> None:
        frame.has_keys = all("idempotency_key" in child["task"] for child in children)
        if "guarantee" in task._terms:
            with self._store.lock:
                self._effects.update(frame.steps)
            if not frame.has_keys:
                task._warn_about_missing_key()
        before = {name: self._store.known.get(name, {}) for name in frame.steps}
        new = [
            self.operations.request(frame, name=name, **child)
            for name, child in zip(frame.steps, children, strict=True)
            if before[name].get("fingerprint") != child["fingerprint"]
        ]
        await self._runner.interleave()
        if not new:
            if undo:  # changed code has added it to a saved call
                await self.operations.save(*undo)
            return
        if self._attempt.uncaught and not frame.names.prefix:
            # The handler has failed, but one of its branches is still running. That branch must start no child.
            await self.operations.defer(ReleaseError("the handler has ended"))
        await self._put_limit(task)
        await self.operations.save(*undo, *new)
        with self._store.lock:
            for request in new:
                step = self._store.known[request["name"]]
                # An unreached step has no fingerprint, and a Raft follower that lags may still return it as unreached.
                if step.get("unreached"):
                    step = before[request["name"]]
                if step.get("fingerprint", "") not in ("", request["fingerprint"]):
                    frame.names.note_accepted(frame.written, step["name"], step["fingerprint"], request["fingerprint"])
        self.operations.reorder(frame)  # the response may have replaced a finished step with an open one

    async def _put_limit(self, task: Task[Any, Any]) -> None:
        if task._limit and not self._attempt.cluster.in_memory:
            try:
                await self.operations.join(
                    self._store.background(task._put_limit(self._attempt.lease.get("fleet_id"), forever=True))
                )
            except QuorateError as error:
                raise self._store.fatal(f"the limit of {task.capability} is invalid: {error}") from error

    async def sleep(self, name: str, until: Duration | datetime) -> None:
        if isinstance(until, datetime) and until.utcoffset() is None:
            raise self._store.fatal(f"the end of sleep {name!r} has no time zone")
        with self._arguments(name):
            due: Json = {"due_at": until.isoformat()} if isinstance(until, datetime) else {"due_in_seconds": seconds(until)}
        with self.operations.open(name, "sleep") as frame:
            if not await self._kept(frame.name, "sleep"):
                await self.operations.save(self.operations.request(frame, **due))
            await self.operations.sleep(frame, frame.name)
            await self._turn(frame)
            self._value(frame.name, Any)

    async def signal(self, name: str, hint: Any, timeout: Duration | None) -> Any:
        due = self._timeout(name, timeout)
        if (branch := racing.get()) and not branch.frames:
            branch.signal_due = due
        with self.operations.open(name, "signal") as frame:
            try:
                await self._receive(frame, due)
            except asyncio.CancelledError:
                with self._store.lock:
                    if not frame.ended:  # otherwise `first` has ended it
                        self._signals.abandon(frame)
                        frame.signal = ""
                raise
            return self._value(frame.name, hint or Any)

    async def _receive(self, frame: Frame, due: Json) -> None:
        kept = await self._kept(frame.name, "signal")
        with self._store.lock:
            self._check()
            self._signals.unreceived.add(frame.name)
            has_won = frame.branch is not None and frame.branch.saved_winner == frame.name
            must_park = self._signals.must_park(frame.name) and not has_won
        if must_park:
            with self._store.park(frame) as released, self._store.watch(frame, frame.steps if kept else [], False, False):
                await self.operations.join(released)
            with self._store.lock:
                self._signals.unpark(frame.name)
            self.operations.reorder(frame)
        if not kept or kept.get("unread") or frame.name in self._signals.withdrawn:
            await self.operations.save(self.operations.request(frame, signal=True, **due))
        await self._finished(frame)
        with self._store.lock:
            self._signals.unreceived.discard(frame.name)

    async def signals(self, name: str, hint: Any, quiet: Duration, limit: int, timeout: Duration | None) -> list[Any]:
        """The wait that times out is saved too, so every replay ends the batch at the same signal."""
        with self._arguments(name):
            quiet = seconds(quiet)
            if type(limit) is not int or not 1 <= limit <= MAX_STEPS:
                raise ValueError(f"max is {limit!r}; use 1 to {MAX_STEPS}")
        if racing.get():  # a batch that lost would have consumed signals
            raise self._store.fatal(f"signals({name!r}) cannot be a branch of first; use signal, or pass timeout=")
        batch = [await self.signal(name, hint, timeout)]
        with suppress(StepTimeoutError):
            while len(batch) < limit:
                batch.append(await self.signal(name, hint, quiet))
        return batch

    async def publish(self, values: Mapping[str, object]) -> None:
        with self._arguments("publish"):
            if not values:
                raise ValueError('it has no values; call it as in t.publish(stage="done")')
            encoded = _codec.encode(values)
        with self.operations.open(f"{PUBLISH}{','.join(sorted(values)):.{MAX_LABEL_CHARS}}", "publish") as frame:
            if self._attempt.protocol < 3:
                await self.operations.defer(
                    ReleaseError("publish needs step protocol 3; finish the cluster's upgrade", after="1m")
                )
            if not await self._kept(frame.name, "value"):
                await self.operations.save(self.operations.request(frame, value=encoded, publish=True))
            await self._turn(frame)

    async def send(self, send: Send[Any]) -> str:
        """Unless the caller gives an idempotency key, saves a random one first, so that a crash does not send twice.

        A key that was derived from the step's name would not do, because the names repeat after continue_with.

        The name includes the address, so that messages to different keys can be sent concurrently.
        """
        name = f"!send:{hashlib.sha256(send.address.encode()).hexdigest()[:16]}"
        identity = _identity.identify(None, (send.idempotency_key or send.value,), {}, self._attempt.strict)
        with self.operations.open(name, "value", identity) as frame:
            if not await self._kept(frame.name, "value"):
                await self.operations.await_records()
                began = time.monotonic()
                with self.operations.running(frame):
                    outcome = await self._post(send, send.idempotency_key or await self._save_message_id())
                await self.operations.save(self.operations.request(frame, took_seconds=time.monotonic() - began, **outcome))
            await self._turn(frame)
            return str(self._value(frame.name, str))

    async def _save_message_id(self) -> str:
        with self.operations.open("id", "value") as frame:
            if not await self._kept(frame.name, "value"):
                await self.operations.save(self.operations.request(frame, value=new_message_id()))
            return str(self._value(frame.name, str))

    async def _post(self, send: Send[Any], idempotency_key: str) -> Json:
        """Sends a message, and returns the fields of its step. Only a final rejection fails the step.

        If the mailbox is full, a repeatable task is released to wait, because the task that empties the mailbox may need
        this worker's slot. Any other task tries again in place.
        """
        while True:
            try:
                return {"value": await self.operations.join(self._store.background(send.post(idempotency_key)))}
            except UnavailableError as error:
                if self._attempt.repeatable:
                    await self.operations.defer(ReleaseError(str(error), after=max(error.retry_after, THROTTLED_SECONDS)))
            except QuorateError as error:
                return {"error": str(error)}

    async def ask(self, name: str, question: Json, hint: Any, timeout: Duration | None, identity: object) -> Any:
        due = self._timeout(name, timeout)
        with self._arguments(name):
            question["schema"] = question["schema"] or _codec.schema(hint or Any)  # the cluster rejects an unusable answer
            question = _codec.encode({key: value for key, value in question.items() if value})

        call = Identity(question_identity(question) if identity is None else _identity.of_value([identity]))
        with self.operations.open(name, "question", call) as frame:
            kept = await self._kept(frame.name, "question")
            if not kept or self._is_reworded(frame, kept, question):
                await self.operations.save(self.operations.request(frame, question=question, **due))
                if kept:
                    with self._store.lock:
                        frame.names.note_accepted(frame.written, frame.name, question_identity(kept["question"]), call.exact)
            await self._finished(frame)
            return self._value(frame.name, hint or Any)

    def _is_reworded(self, frame: Frame, kept: Json, question: Json) -> bool:
        """Returns whether the question's text or addressee has changed, so that the cluster must judge if it is the saved one.

        With an explicit identity, the text is ignored, and another identity or addressee ends the attempt with step_differs.
        So does any change if the cluster is too old to judge.
        """
        saved = kept.get("question") or question  # erasing a task's data removes the saved text
        if frame.fingerprint and kept.get("fingerprint", "").startswith(_identity.TAG):
            if kept["fingerprint"] == frame.fingerprint and saved.get("to") == question.get("to"):
                return False
        elif question_identity(saved) == question_identity(question):
            return False
        elif self._attempt.protocol >= (3 if self._attempt.strict else 2):
            return True
        raise self._store.differs(str(DiffersError(frame.name, "as a question with another text, addressee or identity")))

    async def first(self, name: str, contenders: Mapping[str, Callable[[], Any] | Awaitable[Any]]) -> tuple[str, Any]:
        if not contenders:
            raise self._store.fatal(f"first {name!r} has no branches")

        async def run(branch: Branch) -> Any:
            racing.set(branch)
            return await self._runner.enter(contenders[branch.label])

        began = time.monotonic()
        with self.operations.open(name, "first") as frame, ExitStack() as stack:
            saved = self._value(frame.name, str) if await self._kept(frame.name, "value") else ""
            branches = [Branch(label, saved, frame.branch, self.is_blocking) for label in contenders]
            # A task is not suspended while a write is pending. This placeholder keeps it running until all branches have begun.
            starting = self._store.track_write(promise())
            try:
                for branch in branches:  # in order, and the losers too, so that every run uses the same names
                    branch.outcome, branch.cancel = self._runner.spawn(run(branch))
                    stack.callback(self._leave, branch)
                    await self._runner.wait(branch.started, branch.outcome)
                    if not branch.frames:
                        branch.outcome.result()
                        raise self._store.fatal(f"branch {branch.label!r} of first {name!r} is not a step operation")
            finally:
                starting.set_result(None)
            saved = saved or await self._decide(frame, branches, began)
            winner = next((branch for branch in branches if branch.frames[0].name == saved), None)
            if winner is None:
                raise self._store.differs(f"step_differs: {saved!r} was first in step {frame.name!r}, but is no longer a branch")
            for branch in branches:
                if branch is not winner:
                    self._leave(branch, unread=True)
            await self._runner.wait(winner.outcome)
            await self._turn(frame)
            if failure := winner.outcome.exception():
                self._note_losers(failure, frame, [branch for branch in branches if branch is not winner])
            return winner.label, winner.outcome.result()

    def _note_losers(self, failure: BaseException, race: Frame, losers: list[Branch]) -> None:
        """Marks a race and its losing branches as concurrent with the winner's failure.

        A retry runs a failed step again only if the handler has not reacted to the failure. The cluster takes a step that
        began later, such as a refund, for a reaction. A losing branch may also begin later, but is none.
        """
        with self._store.lock:
            for error in Uncaught(failure).errors:
                error._blocked.append(race.name)
                error._beaten += [name for branch in losers for name in branch.steps()]

    async def _decide(self, frame: Frame, branches: list[Branch], began: float) -> str:
        """Saves the winner, and withdraws the signals and questions that have lost."""
        try:
            await self._runner.wait(*(branch.outcome for branch in branches))
        except asyncio.CancelledError:
            with self._store.lock:
                for wait in [wait for branch in branches for wait in branch.frames if wait.signal and not wait.ended]:
                    self._signals.abandon(wait)
            raise
        winner = min(branches, key=self._finishing_order)
        if self._message_number(winner):
            winner = await self._oldest_message(branches)
        withdrawn: list[str] = []
        for branch in branches:
            if branch is not winner and (waits := [f.name for f in branch.frames if f.kind in ("signal", "question")]):
                self._leave(branch)
                withdrawn += waits
        request = self.operations.request(frame, value=winner.frames[0].name)
        # The cluster derives a step's start from its duration. If the winner has failed and may be retried, that shows that
        # the race began before the failure, and so is no reaction to it; see _note_losers.
        if self._store.known.get(request["value"], {}).get("retryable"):
            request["took_seconds"] = time.monotonic() - began
        await self.operations.save(request, withdrawn=withdrawn)
        with self._store.lock:
            self._signals.withdrawn.update(withdrawn)
        return winner.frames[0].name

    async def _oldest_message(self, branches: list[Branch]) -> Branch:
        """Returns the branch that has received the oldest message of a keyed workflow's mailbox.

        The branches opened their waits separately, so a later branch may have got a newer message first. One request for
        all waits sees the mailbox at a single moment.
        """
        waits = [self.operations.request(b.frames[0], signal=True, **b.signal_due) for b in branches if b.signal_due is not None]
        if len(waits) > 1:
            await self.operations.save(*waits)
        return min(filter(self._message_number, branches), key=self._message_number)

    def _message_number(self, branch: Branch) -> int:
        return int(self._store.known.get(branch.frames[0].name, {}).get("message_number", 0))

    def _finishing_order(self, branch: Branch) -> tuple[float, bool]:
        """After a suspension, several branches may have finished. The ledger's order decides."""
        step = self._store.known.get(branch.frames[0].name)
        return step["seq"] if step and step["state"] != "open" else math.inf, not branch.outcome.done()

    def _leave(self, branch: Branch, unread: bool = False) -> None:
        with self._store.lock:
            if not branch.lost.done():
                branch.lost.set_result(None)
                branch.cancel()
                self._store.end_branch(branch)
            for frame in branch.frames:
                self._store.end(frame)
                if unread and frame.signal:  # the next wait gets this signal
                    frame.names.signals[frame.signal] -= 1
                    (self._signals.unreceived.add if frame.name in self._store.known else self._signals.unreceived.discard)(
                        frame.name
                    )

    def continue_with(self, input: object) -> NoReturn:
        attempt = self._attempt
        if attempt.is_effect or self.operations.parent():
            raise self._store.fatal("continue_with was called in a step or an effect; call it in a task's handler itself")
        try:
            encoded = _codec.encode(input)
            _round_trip.check(attempt.input_type, input, encoded, "the input", attempt.strict)
        except (TypeError, ValueError, RecursionError) as error:
            raise self._store.fatal(f"cannot continue: {error}") from error
        with self._store.lock:
            self._check()
            if attempt.protocol < 2:
                attempt.ending = ReleaseError("continue_with needs step protocol 2; finish the cluster's upgrade", after="1m")
            elif not attempt.ending:
                attempt.ending = {"verdict": "continue", "input": encoded, "withdrawn": sorted(self._signals.unreceived)}
            attempt.stop(YIELDED)
        self._check()
        raise AssertionError("the attempt has not stopped")

    async def _kept(self, name: str, kind: str) -> Json | None:
        await self._runner.interleave()
        step = self._store.known.get(name)
        if step and step["kind"] != kind and (kind, step["kind"], step["state"]) != ("file", "value", "failed"):
            raise self._store.differs(
                f"step_differs: step {name!r} was saved as a {step['kind']}, not a {kind}; use another name"
            )
        return step

    async def _finished(self, frame: Frame, is_map: bool = False) -> None:
        with self._store.watch(frame, frame.steps, is_map, is_long_sleep=False) as done:
            await self.operations.join(done)
        await self._turn(frame)

    async def _turn(self, frame: Frame) -> None:
        """Waits until the outcomes that were saved earlier are delivered, so that a replay keeps a race's winner."""
        with self._store.lock:
            granted = self._store.order.request(frame)
        if granted:
            await self.operations.join(granted)

    def _error(self, name: str) -> StepError | None:
        step = self._store.known[name]
        if step["state"] != "failed":
            return None
        message = step.get("error", "")
        has_code = message.startswith((f"{INVALID_VALUE}: ", TIMED_OUT_PREFIX))
        code = step.get("error_code") or (message.partition(":")[0] if has_code else "")
        error = (StepTimeoutError if code == "timed_out" else StepError)(name, message, code, step.get("task_id", ""))
        error.retryable = step.get("retryable", False)
        error._deferral = self._tries.rate_limits.get(name)
        error._outage = self._tries.outages.get(name) or (Outage() if step.get("outage") else None)
        if (frame := enclosing.get()) and frame.point:
            error._began = frame.point.began
            error._raised = next(clock)
            error._concurrent = self._store.in_progress()
            error._blocked = self._store.around_waits()
            if error._outage and error.retryable and frame.written not in self._waiting_calls:
                self.operations.raised_outage = error, frame
        return error

    def _may_reject(self, step: Json) -> bool:
        """Returns whether a value of the wrong type becomes a StepError, which the handler can catch.

        That is so for a signal or an answer, because otherwise any sender could fail the task. Strict mode makes one
        exception. If later steps are saved, an earlier run has accepted the value, and rejecting it now would take
        another path through the handler.
        """
        if step["kind"] not in ("signal", "question"):
            return False
        with self._store.lock:
            if not step.get("mismatched") and self._attempt.protocol >= 2:
                if self._attempt.strict and any(step["seq"] < self._store.known[n]["seq"] for n in self._store.history.last):
                    return False
                self._store.history.mismatched.add(step["name"])
        return True

    def _value(self, name: str, hint: Any, lenient: bool = False) -> Any:
        """If lenient, it returns a StepError for a value that does not fit."""
        if error := self._error(name):
            raise error
        value = self._store.known[name].get("value")
        frame = enclosing.get()
        if frame and frame.names.prefix:  # the caller may modify it, and another try of the enclosing step reads it again
            value = copy.deepcopy(value)
        try:
            return _codec.read(hint, value, "its value", self._attempt.strict)
        except ValueError as invalid:
            if lenient:
                return StepError(name, str(invalid), INVALID_VALUE)
            if self._may_reject(self._store.known[name]):
                raise StepError(name, str(invalid), INVALID_VALUE) from None
            if self._store.known[name]["kind"] == "child" and name not in self._effects and not self._attempt.strict:
                self._attempt.misfit = StepError(name, str(invalid), INVALID_VALUE)
                raise self._attempt.misfit from None
            self._attempt.unreadable |= not self._attempt.fatal
            raise self._store.fatal(
                f"step_differs: step {name!r} has succeeded, but this code cannot read it (invalid_value): {invalid}"
            ) from None


def _step_value(value: object) -> Any:
    try:
        text = _codec.dump(value)
    except Exception as error:
        raise PermanentError(f"the value is not JSON: {error}") from error
    if len(text) > MAX_STEP_BYTES:
        raise PermanentError(f"the value is too large: {len(text)} bytes exceed {MAX_STEP_BYTES}; store it with t.file")
    return json.loads(text)


def _blocks(source: Any) -> bool:
    return not (is_async(source) if callable(source) else inspect.isawaitable(source) or hasattr(source, "__aiter__"))


def _discard(source: object) -> None:
    if inspect.iscoroutine(source):  # avoids the warning that it was never awaited
        source.close()
