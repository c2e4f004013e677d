"""Ends the function of a step that must wait, so that it releases the program's locks.

An attempt that must wait ends only when its other running steps are saved. Those steps may be waiting for a semaphore or
a pool's thread that the waiting step holds. That step's function therefore gets the stop signal early, and the step
itself then waits for the end of the attempt. The functions of the enclosing steps follow, from the inside out.
If the wait is over before the attempt ends, the step runs again; see reruns.py. The app's unwind_waits turns both off.

Invariants:

- A function unwinds only when no operation inside it is busy, so no running step is cancelled and later repeated.
- It keeps running if its wait has no check, or a rerun would repeat a tool call in vain. Another step may need its timeout.
- The other steps first get a few seconds to finish. If they need none of its locks, that usually ends the attempt.
- They get those seconds again after each proxied call. A step is not waiting for a lock during its call, and the unwinding
  could abort the call, by closing a client or cancelling an asyncio task that both steps use.
- The function sees the same as at an attempt's end: its asyncio task is cancelled, and its operations and proxied calls raise.
- Its outcome is neither saved nor delivered, so a framework cannot pass the interruption to a model.
"""

import asyncio
from contextlib import suppress

from .._core.frames import Frame, enclosing, promise, unwindings
from .._tasks.attempt import YIELDED, running_loop
from .reruns import Reruns, WaitIsOver
from .runners import AsyncRunner, BlockingRunner
from .store import Future, StepStore


class Unwinding:
    """Encloses one try of a step's function. If that has been unwound, it raises only when the step's caller must stop.

    With `reruns`, it raises WaitIsOver instead if the step can run again.
    """

    def __init__(self, frame: Frame, store: StepStore, runner: BlockingRunner | AsyncRunner, reruns: Reruns | None) -> None:
        self._frame = frame
        self._reruns = reruns
        self._store = store
        self._runner = runner
        self._task = asyncio.current_task() if running_loop() else None  # None once the function has ended
        self._earlier_cancellations = self._task.cancelling() if self._task else 0
        self._has_cancelled = False
        self._due = promise()

    async def __aenter__(self) -> None:
        self._due.add_done_callback(self._schedule_cancellation)
        self._frame.unwinding = self._due

    async def __aexit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        task = self._task
        self._task = None
        if isinstance(error, GeneratorExit):  # the garbage collector closes an abandoned coroutine
            return
        self._store.abandon_held(self._frame)
        with self._store.lock:
            if not (self._due.done() or self._frame.awaits_tool):
                self._frame.unwinding = None
                return
        self._frame.has_unwound = True
        if task and self._has_cancelled:
            task.uncancel()
        if task and task.cancelling() > self._earlier_cancellations:  # other code has cancelled it too
            raise asyncio.CancelledError(YIELDED)
        while self._reruns:
            is_over = self._store.background(self._reruns.until_wait_is_over(self._frame))
            try:
                await await_stop(self._frame.parent, self._runner, is_over)
            finally:
                is_over.cancel()
            if rerun := self._reruns.begin(self._frame):
                raise WaitIsOver(rerun)
        await await_stop(self._frame.parent, self._runner)

    def _schedule_cancellation(self, _: object) -> None:
        if task := self._task:
            with suppress(RuntimeError):  # the worker has stopped
                task.get_loop().call_soon_threadsafe(self._cancel)

    def _cancel(self) -> None:
        if self._task:
            self._has_cancelled = self._task.cancel(YIELDED)


async def await_stop(frame: Frame | None, runner: BlockingRunner | AsyncRunner, unless: Future | None = None) -> None:
    """Raises once the attempt has stopped, or the function of the frame or of an enclosing step must unwind."""
    token = enclosing.set(frame)
    try:
        await runner.wait(unless or promise(), *unwindings(frame))
        runner.check()
    finally:
        with suppress(ValueError):  # the garbage collector closes an abandoned coroutine in another context
            enclosing.reset(token)
