"""The two ways to wait and to call user code: blocking, for plain handlers, and with asyncio.

Each step operation is written once, as a coroutine that awaits only a runner. The methods of BlockingRunner never
yield, so `drive` completes such a coroutine on the handler's own thread, without an event loop.
"""

import asyncio
import concurrent.futures
import inspect
import threading
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from contextlib import suppress
from typing import Any, TypeVar, cast

from .._core.blocking import drive, on_thread
from .._core.caller import note_executor, origin
from .._core.frames import expiries, promise, racing, unwindings
from .._errors import Cancelled, PermanentError
from .._tasks.attempt import Attempt, running_loop
from .store import Future, StepStore

T = TypeVar("T")

SWEEP_SECONDS = 0.5  # after a stop, for the handler to cancel its own asyncio tasks


async def resolve(value: Any) -> Any:
    while inspect.isawaitable(value):
        value = await value
    return value


class BlockingRunner:
    def __init__(self, attempt: Attempt, owner: object) -> None:
        self._attempt, self._owner = attempt, owner

    def in_handler(self) -> bool:
        """Whether the handler itself is the caller, rather than a thread that it has started."""
        return threading.current_thread() is self._owner

    def check(self) -> None:
        if self._attempt.handler_loop is running_loop():
            raise RuntimeError("a plain handler's context would block the event loop here; declare the handler with async def")
        self._attempt.check()
        if (branch := racing.get()) and branch.has_lost():
            raise Cancelled("another branch was first")

    async def wait(self, *futures: Future, timeout: float | None = None) -> None:
        """Returns when one of the futures is done, or after the timeout."""
        branch = racing.get()
        stops = [self._attempt.stopped, *expiries(), *unwindings(origin()), *([branch.lost] if branch else [])]
        concurrent.futures.wait([*futures, *stops], timeout, concurrent.futures.FIRST_COMPLETED)
        if not any(future.done() for future in futures):
            self.check()

    async def interleave(self) -> None:
        """Lets concurrent operations start."""

    async def call(self, work: Callable[[], Any], blocks: bool, accept: Callable[[Any], T]) -> T:
        """Calls work, awaits its result if that is awaitable, and passes it to accept."""
        note_executor(self._attempt)
        value = work()
        if inspect.isawaitable(value):
            assert self._attempt.handler_loop
            future = asyncio.run_coroutine_threadsafe(self._resolve(value), self._attempt.handler_loop)
            try:
                await self.wait(future)
            finally:
                future.cancel()
            value = future.result()
        return accept(value)

    async def _resolve(self, value: Any) -> Any:
        note_executor(self._attempt)
        return await resolve(value)

    def spawn(self, operation: Coroutine[Any, Any, Any]) -> tuple[Future, Callable[[], object]]:
        """Runs an operation concurrently. Returns its outcome and a function that cancels it, if that is possible."""
        return on_thread(lambda: drive(operation)), lambda: None

    async def enter(self, branch: Callable[[], Any] | Awaitable[Any]) -> Any:
        if not callable(branch):
            raise PermanentError('in a plain handler, each branch of first is a function: late=lambda: t.sleep("late", "1h")')
        return branch()


class AsyncRunner:
    """Has the methods of BlockingRunner."""

    def __init__(self, attempt: Attempt, owner: object, store: StepStore) -> None:
        self._attempt, self._owner, self._store = attempt, owner, store
        self._tasks: set[asyncio.Task[Any]] = set()  # that have used a step operation
        attempt.stopped.add_done_callback(self._schedule_sweep)

    def _schedule_sweep(self, _: object) -> None:
        if loop := self._attempt.handler_loop:
            with suppress(RuntimeError):  # the worker has stopped
                loop.call_soon_threadsafe(loop.call_later, SWEEP_SECONDS, self._sweep)

    def _sweep(self) -> None:
        """Cancels the tasks that the handler has left behind in an operation."""
        for task in self._tasks:
            if not task.cancelling():
                task.cancel(self._attempt.reason())

    async def _await(self, awaitable: Awaitable[T]) -> T:
        task = asyncio.current_task()
        if task is None or task in self._tasks:
            return await awaitable
        self._tasks.add(task)
        try:
            return await awaitable
        finally:
            self._tasks.discard(task)

    def in_handler(self) -> bool:
        return asyncio.current_task() is self._owner

    def check(self) -> None:
        if reason := self._attempt.notice():
            raise asyncio.CancelledError(reason)
        if (branch := racing.get()) and branch.lost.done():
            raise asyncio.CancelledError("another branch was first")

    async def wait(self, *futures: Future, timeout: float | None = None) -> None:
        """Always yields, so that a replay interleaves concurrent operations and cannot starve the loop."""
        if any(future.done() for future in futures):
            return await asyncio.sleep(0)
        self.check()
        await self._await(asyncio.sleep(timeout) if timeout is not None else self._any_done(futures))

    async def interleave(self) -> None:
        await asyncio.sleep(0)

    async def _any_done(self, futures: Sequence[Future]) -> None:
        loop, woken = asyncio.get_running_loop(), asyncio.Event()

        def wake(_: object) -> None:
            with suppress(RuntimeError):  # the worker has stopped
                loop.call_soon_threadsafe(woken.set)

        for future in futures:
            future.add_done_callback(wake)
        await woken.wait()

    async def call(self, work: Callable[[], Any], blocks: bool, accept: Callable[[Any], T]) -> T:
        def work_and_accept() -> Any:  # a thread cannot be cancelled, so it saves its own value
            note_executor(self._attempt)
            value = work()
            return value if inspect.isawaitable(value) else accept(value)

        note_executor(self._attempt)
        if blocks:
            future = self._store.track_thread(on_thread(work_and_accept))
            await self._await(self._any_done([future]))  # check would mark the function as interrupted
            if not inspect.isawaitable(value := future.result()):
                return cast(T, value)
        else:
            value = work()
        value = await self._await(resolve(value))
        if (task := asyncio.current_task()) and task.cancelling():  # the function may have swallowed its cancellation
            self.check()
        return accept(value)

    def spawn(self, operation: Coroutine[Any, Any, Any]) -> tuple[Future, Callable[[], object]]:
        future, task = promise(), asyncio.create_task(operation)

        def report(_: object) -> None:
            try:
                future.set_result(task.result())
            except BaseException as error:
                future.set_exception(error)

        task.add_done_callback(report)
        return future, task.cancel

    async def enter(self, branch: Callable[[], Any] | Awaitable[Any]) -> Any:
        return await resolve(branch() if callable(branch) else branch)
