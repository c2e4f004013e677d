"""The step operations of a handler, for both kinds of runner."""

import copy
import hashlib
import inspect
import itertools
import json
import math
import mimetypes
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from datetime import datetime
from typing import Any

from . import _codec, _lineage
from ._attempt import Attempt
from ._config import log
from ._content import MAX_STEP_BYTES, FileContent, TextStream, feed
from ._errors import (
    Cancelled,
    NotDoneError,
    PermanentError,
    QuorateError,
    ReleaseError,
    RestartError,
    StepError,
    StepTimeoutError,
    describe,
)
from ._frames import Branch, Frame, Names, enclosing, racing
from ._options import CallOptions, Duration, MapOptions, StepOptions, check_options, seconds
from ._records import File
from ._runners import AsyncRunner, BlockingRunner, is_async
from ._store import IDLE_SECONDS, Future, Json, StepStore
from ._task import Task

MAX_NAME_BYTES = 256
MAX_STEPS = 10_000
MAX_CONCURRENCY = 1024
MAX_RETRY_SECONDS = 30


@dataclass(frozen=True)
class _Retry:
    retries: int
    delay: float
    repeatable: bool = True  # false for an iterator, which only another attempt at the task can create again


class Steps:
    def __init__(self, attempt: Attempt, owner: object, blocking: bool) -> None:
        self._attempt, self._store = attempt, StepStore(attempt)
        self._runner = BlockingRunner(attempt, owner) if blocking else AsyncRunner(attempt, owner, self._store)
        self._runs: Counter[str] = Counter()  # of each streamed step
        attempt.close_steps = self._store.close

    async def step(self, name: str, function: Callable[..., Any], args: tuple[Any, ...], hint: Any, options: StepOptions) -> Any:
        retry = self._retry(name, options)
        if not callable(function):
            _discard(function)
            raise self._store.fatal(f"step {name!r} needs a function, as in t.step(name, function, argument), not its result")
        with self._operation(name) as frame:
            return await self._step(frame, function, args, hint or _codec.returned(function), retry)

    async def _step(self, frame: Frame, function: Callable[..., Any], args: tuple[Any, ...], hint: Any, retry: _Retry) -> Any:
        def save(value: object, took: float) -> Future:
            return self._store.save([{"name": frame.name, "value": _step_value(value), "took_seconds": took}])[0]

        if not await self._kept(frame.name, "value"):
            await self._perform(frame, lambda: function(*args), not is_async(function), save, retry)
        return self._value(frame.name, hint)

    async def stream(self, name: str, source: Any, args: tuple[Any, ...], options: StepOptions) -> str:
        retry, runs = self._retry(name, options, callable(source)), list[TextStream]()

        def work() -> Any:
            if runs:
                runs.pop().abandon()
            runs.append(TextStream(self._attempt, self._store, frame.name, self._runs[frame.name]))
            self._runs[frame.name] += 1
            return feed(source(*args) if callable(source) else source, runs[0].write)

        def save(_: object, took: float) -> Future:
            request = {"name": frame.name, "value": _step_value(runs[0].text()), "took_seconds": took, "streamed": True}
            return runs[0].finish(request)

        with self._operation(name) as frame:
            if await self._kept(frame.name, "value"):
                _discard(source)
            else:
                await self._perform(frame, work, _blocks(source), save, retry)
            return str(self._value(frame.name, str))

    async def file(self, name: str, source: Any, content_type: str | None, options: StepOptions) -> File:
        retry, contents = self._retry(name, options, callable(source)), list[FileContent]()
        media_type = content_type or mimetypes.guess_type(self._valid(name))[0] or "application/octet-stream"
        if not (isinstance(media_type, str) and media_type.isascii() and media_type.isprintable()):
            raise self._store.fatal(f"the content type {media_type!r} of file {name!r} is not printable ASCII")

        def work() -> Any:
            contents[:] = [FileContent(self._attempt, self._store, frame.name, media_type)]
            return feed(source() if callable(source) else source, contents[0].write)

        with self._operation(name) as frame:
            if await self._kept(frame.name, "file"):
                _discard(source)
            else:
                await self._perform(frame, work, _blocks(source), lambda *_: contents[0].finish(), retry)
            file: File = self._value(frame.name, File)
            return file

    @contextmanager
    def _arguments(self, name: str) -> Iterator[None]:
        """Fails the task if an argument is invalid, because another attempt would pass it again."""
        try:
            yield
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise self._store.fatal(f"step {name!r} has an invalid argument: {error}") from error

    def _retry(self, name: str, options: StepOptions, repeatable: bool = True) -> _Retry:
        with self._arguments(name):
            check_options(options, StepOptions)
            retries = options.get("retries", 0 if self._attempt.is_effect else 2)  # another try could repeat the effect
            if not isinstance(retries, int) or retries < 0:
                raise ValueError(f"retries is {retries!r}; it must be an integer of at least 0")
            return _Retry(retries, seconds(options.get("retry_delay", 0.2)), repeatable)

    def _timeout(self, name: str, timeout: Duration | None) -> Json:
        with self._arguments(name):
            return {} if timeout is None else {"due_in_seconds": seconds(timeout)}

    async def _perform(
        self, frame: Frame, work: Callable[[], Any], blocks: bool, save: Callable[[Any, float], Future], retry: _Retry
    ) -> None:
        """Tries a step's function until its value or its error is saved."""
        began, delay = time.monotonic(), retry.delay

        def accept(value: object) -> Future:
            if frame.interrupted or self._attempt.noticed_outside_steps:
                raise Cancelled(self._attempt.reason())
            if self._attempt.fatal and frame.has_inner:  # it may have caught that error
                raise PermanentError(self._attempt.fatal)
            return save(value, time.monotonic() - began)

        for tries in itertools.count(1):
            self._check()
            frame.inner = Names(f"{frame.name}/")
            try:
                saved = await self._runner.call(work, blocks, accept)
                break
            except Exception as error:
                self._check()
                final = isinstance(error, PermanentError)
                if isinstance(error, ReleaseError | NotDoneError | RestartError) or not (final or retry.repeatable):
                    raise
                text = describe(error)
                message = "step %r of task %s failed in try %d: %s"
                log.warning(message, frame.name, self._attempt.id, tries, text, exc_info=None if final else error)
                if final or tries > retry.retries:
                    await self._save([{"name": frame.name, "error": text, "took_seconds": time.monotonic() - began}])
                    return
            await self._runner.wait(timeout=delay)
            delay = min(2 * delay, max(MAX_RETRY_SECONDS, retry.delay))
        await self._join(saved)

    async def call(self, name: str, task: Task[Any, Any], input: object, options: CallOptions, wait: bool = True) -> Any:
        if not isinstance(task, Task):
            raise self._store.fatal(f"step {name!r} needs a task from app.task, app.effect or app.remote")
        with self._operation(name) as frame:
            await self._open_children(task, [self._child(frame.name, task, input, options)])
            if not wait:  # whether it has failed by now differs between runs
                return None
            await self._finished(frame, [frame.name])
            return self._value(frame.name, task._result_type())

    async def map(self, name: str, target: Any, items: Iterable[Any], options: MapOptions) -> list[Any]:
        if not (isinstance(target, Task) or callable(target)):
            raise self._store.fatal(f"map {name!r} needs a task or a function, not {type(target).__name__}")
        if not (isinstance(items, Iterable) or hasattr(items, "__getitem__")):
            raise self._store.fatal(f"map {name!r} needs an iterable of items, not {type(items).__name__}")
        items = list(itertools.islice(items, MAX_STEPS + 1))
        if len(items) > MAX_STEPS:
            raise self._store.fatal(f"map {name!r} has more than {MAX_STEPS} items; map over batches in child tasks")
        rest: Any = dict(options)
        with self._operation(name) as frame:
            with self._store.lock:
                local = frame.name.removeprefix(frame.names.prefix)
                names = [frame.names.claim(f"{local}/{i}") for i in range(len(items))]
            full_names = [self._valid(frame.names.prefix + name) for name in names]
            if isinstance(target, Task):
                hint, key = target._result_type(), rest.pop("key", None)
                if key is not None and not callable(key):
                    raise self._store.fatal(f"the key of map {name!r} is {key!r}; use a function of the item")
                requests = [
                    self._child(name, target, item, rest | ({"key": key(item)} if key else {}))
                    for name, item in zip(full_names, items, strict=True)
                ]
                await self._open_children(target, requests)
                await self._finished(frame, full_names, is_map=frame.branch is None)
            else:
                hint = _codec.returned(target)
                await self._map_steps(frame, target, zip(names, items, strict=True), len(items), rest)
            return [self._error(name) or self._value(name, hint) for name in full_names]

    async def _map_steps(
        self, parent: Frame, function: Callable[..., Any], items: Iterator[tuple[str, Any]], count: int, options: Any
    ) -> None:
        concurrency = options.pop("concurrency", 8)
        if not isinstance(concurrency, int) or not 1 <= concurrency <= MAX_CONCURRENCY:
            raise self._store.fatal(f"the concurrency of map {parent.name!r} is {concurrency!r}; use 1 to {MAX_CONCURRENCY}")
        retry = self._retry(parent.name, options)

        async def lane() -> None:
            while not parent.ended:
                with self._store.lock:
                    if (item := next(items, None)) is None:
                        return
                frame = Frame(parent, parent.names, item[0], "", parent.branch)
                with self._inside(frame), suppress(StepError):
                    await self._step(frame, function, item[1:], Any, retry)

        with ExitStack() as lanes:
            started = [self._runner.spawn(lane()) for _ in range(min(concurrency, count))]
            for _, cancel in started:
                lanes.callback(cancel)
            for done, _ in started:
                await self._join(done)

    def _child(self, name: str, task: Task[Any, Any], input: object, options: CallOptions) -> Json:
        rest: Any = {option: value for option, value in options.items() if option != "detached"}
        try:
            check_options(options, CallOptions)
            spec = task._spec(input, rest)
            _codec.dump({**spec, "input": options.get("detached")})  # the options must be JSON too
        except (TypeError, ValueError, OverflowError, RecursionError) as error:
            raise self._store.fatal(f"step {name!r} cannot call {task.capability}: {error}") from error
        identity = [task.capability, spec.get("idempotency_key", ""), spec.get("input")]
        fingerprint = hashlib.sha256(json.dumps(identity, sort_keys=True).encode()).hexdigest()[:32]
        return {"name": name, "task": spec, "detached": options.get("detached", False), "fingerprint": fingerprint}

    async def _open_children(self, task: Task[Any, Any], requests: list[Json]) -> None:
        await self._join(self._store.loaded)
        known = self._store.known
        new = [request for request in requests if known.get(request["name"], {}).get("fingerprint") != request["fingerprint"]]
        if new and task._limit:
            try:
                await self._join(self._store.background(task._put_limit(self._attempt.lease.get("fleet_id"), forever=True)))
            except QuorateError as error:
                raise self._store.fatal(f"the limit of {task.capability} is invalid: {error}") from error
        await self._save(new)

    async def sleep(self, name: str, until: Duration | datetime) -> None:
        if isinstance(until, datetime) and until.utcoffset() is None:
            raise self._store.fatal(f"the end of sleep {name!r} has no time zone")
        with self._arguments(name):
            due: Json = {"due_at": until.isoformat()} if isinstance(until, datetime) else {"due_in_seconds": seconds(until)}
        with self._operation(name) as frame:
            if not await self._kept(frame.name, "sleep"):
                await self._save([{"name": frame.name, **due}])
            due_at = self._store.known[frame.name].get("due_at")
            is_long = due_at is not None and datetime.fromisoformat(due_at).timestamp() - time.time() > IDLE_SECONDS
            # Only the handler's own sleep shows that it has nothing else to do.
            await self._finished(frame, [frame.name], is_long_sleep=is_long and self._runner.in_handler())
            self._value(frame.name, Any)

    async def signal(self, name: str, hint: Any, timeout: Duration | None) -> Any:
        due = self._timeout(name, timeout)
        with self._operation(name, is_signal=True) as frame:
            kept = await self._kept(frame.name, "signal")
            if not kept or kept.get("unread"):
                await self._save([{"name": frame.name, "signal": True, **due}])
            await self._finished(frame, [frame.name])
            return self._value(frame.name, hint or Any)

    async def ask(self, name: str, question: Json, hint: Any, timeout: Duration | None) -> Any:
        due = self._timeout(name, timeout)
        with self._arguments(name):
            question["schema"] = question["schema"] or _codec.schema(hint)  # so that the cluster rejects an unusable answer
            _codec.dump(question)
        with self._operation(name) as frame:
            if not await self._kept(frame.name, "question"):
                await self._save([{"name": frame.name, "question": {k: v for k, v in question.items() if v}, **due}])
            await self._finished(frame, [frame.name])
            return self._value(frame.name, hint or Any)

    async def first(self, name: str, contenders: Mapping[str, Callable[[], Any] | Awaitable[Any]]) -> tuple[str, Any]:
        if not contenders:
            raise self._store.fatal(f"first {name!r} has no branches")

        async def run(branch: Branch) -> Any:
            racing.set(branch)
            return await self._runner.enter(contenders[branch.label])

        with self._operation(name) as frame, ExitStack() as stack:
            saved = self._value(frame.name, str) if await self._kept(frame.name, "value") else ""
            branches = [Branch(label, saved) for label in contenders]
            for branch in branches:  # in order, and the losers too, so that every run uses the same names
                branch.outcome, branch.cancel = self._runner.spawn(run(branch))
                stack.callback(self._leave, branch)
                await self._runner.wait(branch.started, branch.outcome)
                if not branch.frames:
                    branch.outcome.result()
                    raise self._store.fatal(f"branch {branch.label!r} of first {name!r} is not a step operation")
            if not saved:
                await self._runner.wait(*(branch.outcome for branch in branches))
                saved = min(branches, key=self._finishing_order).frames[0].name
                await self._save([{"name": frame.name, "value": saved}])
            winner = next((branch for branch in branches if branch.frames[0].name == saved), None)
            if winner is None:
                raise self._store.fatal(f"step_differs: {saved!r} was first in step {frame.name!r}, but is no longer a branch")
            for branch in branches:
                if branch is not winner:
                    self._leave(branch, unread=True)
            return winner.label, await self._join(winner.outcome)

    def _finishing_order(self, branch: Branch) -> tuple[float, bool]:
        """After a suspension, several branches may have finished. The ledger's order decides."""
        step = self._store.known.get(branch.frames[0].name)
        return step["seq"] if step and step["state"] != "open" else math.inf, not branch.outcome.done()

    def _leave(self, branch: Branch, unread: bool = False) -> None:
        with self._store.lock:
            if not branch.lost.done():
                branch.lost.set_result(None)
                branch.cancel()
            for frame in branch.frames:
                self._store.end(frame)
                if unread and frame.signal:  # the next wait gets this signal
                    frame.names.signals[frame.signal] -= 1

    @contextmanager
    def _operation(self, name: str, is_signal: bool = False) -> Iterator[Frame]:
        parent, branch = enclosing.get(), racing.get()
        names = parent.inner if parent else self._store.names
        if parent:
            parent.has_inner = True
        written = f"{self._valid(name)}#" if is_signal else self._valid(name)
        with self._store.lock:
            if written in names.active:
                raise self._store.fatal(f"two concurrent steps are named {name!r}; give each its own name, or use t.map")
            point = _lineage.advance(self._attempt.stopped)
            if written in names.last_use and not point.follows(names.last_use[written]):
                raise self._store.fatal(
                    f"two concurrent branches use the step name {name!r}, so a replay could swap their results; "
                    "give each its own name, or use t.map"
                )
            if is_signal and names.prefix:
                raise self._store.fatal(f"step {names.prefix[:-1]!r} waits for the signal {name!r}; wait outside the step")
            if is_signal:
                names.signals[name] += 1
            frame = Frame(parent, names, f"{written}{names.signals[name]}" if is_signal else names.claim(name), written, branch)
            frame.signal = name if is_signal else ""
            self._valid(frame.name)
            names.active.add(written)
            names.last_use[written] = frame.point = point
            if branch and (parent is None or parent.branch is not branch):
                branch.frames.append(frame)
                if not branch.started.done():
                    if branch.saved_winner not in ("", frame.name):
                        branch.lost.set_result(None)
                    branch.started.set_result(None)
        with self._inside(frame):
            yield frame

    @contextmanager
    def _inside(self, frame: Frame) -> Iterator[None]:
        token, lineage = None, _lineage.latest.set(_lineage.latest.get())
        try:
            with self._store.lock:
                if not frame.ended:
                    self._store.begin(frame)
                self._check()
            token = enclosing.set(frame)
            yield
        finally:
            self._store.end(frame)
            with suppress(ValueError):  # the garbage collector closes an abandoned coroutine in another context
                _lineage.latest.reset(lineage)  # a replay skips the inner operations
                if token:
                    enclosing.reset(token)

    def _valid(self, name: str) -> str:
        if not isinstance(name, str) or not name or len(name.encode(errors="replace")) > MAX_NAME_BYTES:
            raise self._store.fatal(f"the step name {name!r:.300} is invalid; use 1 to {MAX_NAME_BYTES} bytes of text")
        if any("\ud800" <= character <= "\udfff" for character in name):
            raise self._store.fatal(f"the step name {name!r} is not valid Unicode")
        return name

    def _check(self) -> None:
        self._runner.check()
        if self._attempt.fatal:
            raise PermanentError(self._attempt.fatal)

    async def _join(self, future: Future) -> Any:
        await self._runner.wait(future)
        if future.cancelled():  # the attempt has ended
            self._check()
        return future.result()

    async def _kept(self, name: str, kind: str) -> Json | None:
        await self._join(self._store.loaded)
        step = self._store.known.get(name)
        if step and step["kind"] != kind and (kind, step["kind"], step["state"]) != ("file", "value", "failed"):
            raise self._store.fatal(f"step_differs: step {name!r} was saved as a {step['kind']}, not a {kind}; use another name")
        return step

    async def _save(self, requests: list[Json]) -> None:
        self._check()
        for saved in self._store.save(requests):
            await self._join(saved)

    async def _finished(self, frame: Frame, names: list[str], is_map: bool = False, is_long_sleep: bool = False) -> None:
        with self._store.watch(frame, names, is_map, is_long_sleep) as done:
            await self._join(done)

    def _error(self, name: str) -> StepError | None:
        step = self._store.known[name]
        if step["state"] != "failed":
            return None
        code = step.get("error_code", "")
        return (StepTimeoutError if code == "timed_out" else StepError)(
            name, step.get("error", ""), code, step.get("task_id", "")
        )

    def _value(self, name: str, hint: Any) -> Any:
        if error := self._error(name):
            raise error
        value = self._store.known[name].get("value")
        frame = enclosing.get()
        if frame and frame.names.prefix:  # another try of the enclosing step reads it again
            value = copy.deepcopy(value)
        try:
            return _codec.decode(hint, value, "its value")
        except ValueError as invalid:
            raise StepError(name, str(invalid), "invalid_value") from None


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
