"""The typed step methods of both contexts. Steps implements them."""

import asyncio
import concurrent.futures
import os
import threading
from collections.abc import AsyncIterable, Awaitable, Callable, Coroutine, Generator, Iterable, Mapping
from datetime import datetime
from typing import Any, NoReturn, TypeAlias, TypeVar, TypeVarTuple, Unpack, cast, overload

from .._core.blocking import drive
from .._core.options import CallOptions, Duration, MapOptions, StepOptions
from .._errors import Cancelled, StepError
from .._introspection.event_loop import check_loop
from .._introspection.lineage import track_tasks
from .._records import File
from .._tasks.attempt import Attempt, running_loop
from .._tasks.task import Task
from .steps import Steps

T = TypeVar("T")
In = TypeVar("In")
Args = TypeVarTuple("Args")

Schema: TypeAlias = Mapping[str, Any] | None
Text: TypeAlias = Iterable[str] | AsyncIterable[str]
Content: TypeAlias = bytes | os.PathLike[str] | Iterable[str | bytes] | AsyncIterable[str | bytes]

DEFAULT_BATCH = 100

_creating = threading.Lock()


class _Done:
    def __await__(self) -> Generator[Any, None, None]:
        yield from ()


class _HasSteps:
    def __init__(self, attempt: Attempt, owner: object, blocking: bool) -> None:
        self._steps_arguments = attempt, owner, blocking
        self._created_steps: Steps | None = Steps(attempt, owner, blocking) if attempt.lease.get("kept_steps") else None
        attempt.open_steps = lambda: self._steps

    @property
    def _steps(self) -> Steps:
        with _creating:  # on first use, so that a task without steps pays nothing
            self._created_steps = self._created_steps or Steps(*self._steps_arguments)
            return self._created_steps

    @property
    def step_count(self) -> int:
        """The number of steps that this run has reached. It is the same at this point of every replay."""
        return self._steps.operations.count

    def continue_with(self, input: object = None, /) -> NoReturn:
        """Ends the handler, and starts the task again with this input and no steps. It keeps its ID and unread signals."""
        self._steps.continue_with(input)

    def log(self, *values: object, end: str = "\n") -> None:
        """Appends to the task's log, like print, unless a replay is repeating the line. It does not wait for the upload."""
        log = self._steps_arguments[0].log
        is_replay = self._created_steps and self._created_steps.operations.is_replaying()
        (log.hold if is_replay else log.write)(" ".join(map(str, values)) + end)


class BlockingSteps(_HasSteps):
    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt, threading.current_thread(), blocking=True)

    @overload
    def step(
        self, name: str, function: Callable[[*Args], Awaitable[T]], /, *args: *Args, **options: Unpack[StepOptions]
    ) -> T: ...
    @overload
    def step(self, name: str, function: Callable[[*Args], T], /, *args: *Args, **options: Unpack[StepOptions]) -> T: ...
    @overload
    def step(
        self, name: str, function: Callable[[*Args], object], /, *args: *Args, returns: type[T], **options: Unpack[StepOptions]
    ) -> T: ...
    def step(self, name: str, function: Any, /, *args: *Args, returns: Any = None, **options: Unpack[StepOptions]) -> Any:
        """Calls the function and saves its result, or returns the result that an earlier run has saved.

        The result passes through JSON, and is converted to `returns` or to the function's return annotation.
        A function that fails on every try raises StepError. If that is not caught, the next attempt runs the step again.
        """
        return drive(self._steps.step(name, function, args, returns, options))

    @overload
    def map(
        self, name: str, target: Task[In, T], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    @overload
    def map(
        self, name: str, target: Callable[[In], Awaitable[T]], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    @overload
    def map(
        self, name: str, target: Callable[[In], T], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    def map(self, name: str, target: Any, items: Iterable[Any], /, **options: Unpack[MapOptions]) -> list[Any]:
        """Returns a result or a StepError for each item. A task runs as children, and a function as steps, eight at a time."""
        return drive(self._steps.map(name, target, items, options))

    def call(self, name: str, task: Task[In, T], input: In | None = None, /, **options: Unpack[CallOptions]) -> T:
        """Runs a task or an effect as a child and returns its result. Raises StepError if it does not complete."""
        return cast(T, drive(self._steps.call(name, task, input, options)))

    def start(self, name: str, task: Task[In, Any], input: In | None = None, /, **options: Unpack[CallOptions]) -> str:
        """Creates a child and returns its ID, or "" if it was rejected. Unless it is detached, it ends with this task."""
        return str(drive(self._steps.call(name, task, input, options, wait=False)))

    def undo(self, name: str, task: Task[In, Any], input: In | None = None, /) -> None:
        """Says which task undoes the step `name` if this task fails for good, is cancelled or times out.

        Call it before that step. The undo tasks run newest first, and must succeed if there is nothing to undo.
        For a child with a key, use the undo option of `call`.
        """
        drive(self._steps.undo(name, task, input))

    def sleep(self, name: str, until: Duration | datetime, /) -> None:
        """Waits for a duration, counted from the first run, or until a time. The cluster's clock decides."""
        drive(self._steps.sleep(name, until))

    @overload
    def signal(self, name: str, /, *, returns: type[T], timeout: Duration | None = None) -> T: ...
    @overload
    def signal(self, name: str, /, *, returns: Any = None, timeout: Duration | None = None) -> Any: ...
    def signal(self, name: str, /, *, returns: Any = None, timeout: Duration | None = None) -> Any:
        """Returns the value of the next signal with that name, even if it was sent earlier. May raise StepTimeoutError."""
        return drive(self._steps.signal(name, returns, timeout))

    @overload
    def signals(
        self, name: str, /, *, returns: type[T], quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[T]: ...
    @overload
    def signals(
        self, name: str, /, *, returns: Any = None, quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[Any]: ...
    def signals(
        self, name: str, /, *, returns: Any = None, quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[Any]:
        """Waits for one signal, then takes more until `quiet` passes without one, or it has `max`. Returns their values.

        timeout limits the wait for the first one, and raises StepTimeoutError.
        """
        return drive(self._steps.signals(name, returns, quiet, max, timeout))

    def callback(
        self, name: str, function: Callable[[str, *Args], object], /, *args: *Args, **options: Unpack[StepOptions]
    ) -> str:
        """A step that passes a secret URL to the function, which gives it to another service. Returns the name of a signal.

        Each POST of a new body to the URL becomes that signal, so read it in a loop until the expected event arrives.
        The URL starts with the app's public_url, and works until the task ends or continues. An interrupted function runs
        again with the same URL. It may call an effect, and its result is discarded.
        """
        return drive(self._steps.callback(name, function, args, options))

    def publish(self, /, **values: object) -> None:
        """Saves values for a handle's `get` and `wait`. It is a step, so a replay does not bring back an older value."""
        drive(self._steps.publish(values))

    @overload
    def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: type[T],
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> T: ...
    @overload
    def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: Any = None,
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> Any: ...
    def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: Any = None,
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> Any:
        """Returns a person's answer, or raises StepTimeoutError.

        `to` names the only caller who may answer. The answer must match `schema`, which defaults to that of `returns`.
        A replay recognizes the question by its text and addressee, or by `identity` if the text varies.
        """
        return drive(self._steps.ask(name, {"text": text, "to": to, "schema": schema}, returns, timeout, identity))

    def first(self, name: str, /, **branches: Callable[[], Any]) -> tuple[str, Any]:
        """Returns the label and the result of the branch that finishes first, and saves which one it was.

        Each branch is one step operation: a function that calls it, or in an async handler its coroutine.
        """
        return drive(self._steps.first(name, branches))

    def stream(
        self, name: str, source: Callable[[*Args], Text | Awaitable[Text]] | Text, /, *args: *Args, **options: Unpack[StepOptions]
    ) -> str:
        """Like step, for a function that yields text. Readers get each piece at once, and the whole text is the result."""
        return drive(self._steps.stream(name, source, args, options))

    def file(
        self,
        name: str,
        content: Content | Callable[[], Content | Awaitable[Content]],
        /,
        *,
        content_type: str | None = None,
        **options: Unpack[StepOptions],
    ) -> File:
        """Stores up to 64 MiB: text, bytes, a path, an open file, an iterator or a function. A replay does not read it."""
        return drive(self._steps.file(name, content, content_type, options))


class AsyncSteps(_HasSteps):
    def __init__(self, attempt: Attempt) -> None:
        super().__init__(attempt, asyncio.current_task(), blocking=False)
        track_tasks(attempt.stopped)
        check_loop(asyncio.get_running_loop())

    @overload
    async def step(
        self, name: str, function: Callable[[*Args], Awaitable[T]], /, *args: *Args, **options: Unpack[StepOptions]
    ) -> T: ...
    @overload
    async def step(self, name: str, function: Callable[[*Args], T], /, *args: *Args, **options: Unpack[StepOptions]) -> T: ...
    @overload
    async def step(
        self, name: str, function: Callable[[*Args], object], /, *args: *Args, returns: type[T], **options: Unpack[StepOptions]
    ) -> T: ...
    async def step(self, name: str, function: Any, /, *args: *Args, returns: Any = None, **options: Unpack[StepOptions]) -> Any:
        """See Context.step."""
        return await self._steps.step(name, function, args, returns, options)

    @overload
    async def map(
        self, name: str, target: Task[In, T], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    @overload
    async def map(
        self, name: str, target: Callable[[In], Awaitable[T]], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    @overload
    async def map(
        self, name: str, target: Callable[[In], T], items: Iterable[In], /, **options: Unpack[MapOptions]
    ) -> list[T | StepError]: ...
    async def map(self, name: str, target: Any, items: Iterable[Any], /, **options: Unpack[MapOptions]) -> list[Any]:
        """See Context.map."""
        return await self._steps.map(name, target, items, options)

    async def call(self, name: str, task: Task[In, T], input: In | None = None, /, **options: Unpack[CallOptions]) -> T:
        """See Context.call."""
        return cast(T, await self._steps.call(name, task, input, options))

    async def start(self, name: str, task: Task[In, Any], input: In | None = None, /, **options: Unpack[CallOptions]) -> str:
        """See Context.start."""
        return str(await self._steps.call(name, task, input, options, wait=False))

    def undo(self, name: str, task: Task[In, Any], input: In | None = None, /) -> Awaitable[None]:
        """See Context.undo. A plain step function or tool cannot await, so on its thread the call blocks instead."""
        return self._block_on_thread(self._steps.undo(name, task, input))

    def _block_on_thread(self, operation: Coroutine[Any, Any, None]) -> Awaitable[None]:
        loop = self._steps_arguments[0].handler_loop
        if running_loop() or not loop:
            return operation
        try:
            asyncio.run_coroutine_threadsafe(operation, loop).result()
        except concurrent.futures.CancelledError:
            raise Cancelled("the step was interrupted") from None
        return _Done()

    async def sleep(self, name: str, until: Duration | datetime, /) -> None:
        """See Context.sleep."""
        await self._steps.sleep(name, until)

    @overload
    async def signal(self, name: str, /, *, returns: type[T], timeout: Duration | None = None) -> T: ...
    @overload
    async def signal(self, name: str, /, *, returns: Any = None, timeout: Duration | None = None) -> Any: ...
    async def signal(self, name: str, /, *, returns: Any = None, timeout: Duration | None = None) -> Any:
        """See Context.signal."""
        return await self._steps.signal(name, returns, timeout)

    @overload
    async def signals(
        self, name: str, /, *, returns: type[T], quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[T]: ...
    @overload
    async def signals(
        self, name: str, /, *, returns: Any = None, quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[Any]: ...
    async def signals(
        self, name: str, /, *, returns: Any = None, quiet: Duration = 0, max: int = DEFAULT_BATCH, timeout: Duration | None = None
    ) -> list[Any]:
        """See Context.signals."""
        return await self._steps.signals(name, returns, quiet, max, timeout)

    async def callback(
        self, name: str, function: Callable[[str, *Args], object], /, *args: *Args, **options: Unpack[StepOptions]
    ) -> str:
        """See Context.callback."""
        return await self._steps.callback(name, function, args, options)

    def publish(self, /, **values: object) -> Awaitable[None]:
        """See Context.publish. Like undo, it blocks on the thread of a plain step function."""
        return self._block_on_thread(self._steps.publish(values))

    @overload
    async def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: type[T],
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> T: ...
    @overload
    async def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: Any = None,
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> Any: ...
    async def ask(
        self,
        name: str,
        text: str,
        /,
        *,
        returns: Any = None,
        to: str = "",
        schema: Schema = None,
        timeout: Duration | None = None,
        identity: object = None,
    ) -> Any:
        """See Context.ask."""
        return await self._steps.ask(name, {"text": text, "to": to, "schema": schema}, returns, timeout, identity)

    async def first(self, name: str, /, **branches: Awaitable[Any] | Callable[[], Awaitable[Any]]) -> tuple[str, Any]:
        """See Context.first."""
        return await self._steps.first(name, branches)

    async def stream(
        self, name: str, source: Callable[[*Args], Text | Awaitable[Text]] | Text, /, *args: *Args, **options: Unpack[StepOptions]
    ) -> str:
        """See Context.stream."""
        return await self._steps.stream(name, source, args, options)

    async def file(
        self,
        name: str,
        content: Content | Callable[[], Content | Awaitable[Content]],
        /,
        *,
        content_type: str | None = None,
        **options: Unpack[StepOptions],
    ) -> File:
        """See Context.file."""
        return await self._steps.file(name, content, content_type, options)
