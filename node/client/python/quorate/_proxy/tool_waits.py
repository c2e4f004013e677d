"""Lets a task wait for a tool that the proxy has not run.

The proxy names the reason. For an approval, the cluster turns the attempt's failure into a wait. For a limit, which is a
budget, a quota or a pause, the task is released for the proxy's delay, and the cluster wakes it if a budget is raised.
The call does not return, so neither the handler nor a model can take the proxy's response for the tool's result.

The attempt ends when its other running steps are saved, and those may be waiting for this call:

- If the call's step is known and no step runs inside it, its function unwinds and releases its locks; see _steps/unwinding.py.
- If it is certainly the handler's own call, it only waits for the end of the attempt.
- Any other call may be a running step's job on a queue, so it is held: it is sent again if its wait ends while a step is busy.
  So is a consumer's call whose wait has no check.

The next attempt would repeat a held call that has passed. Until that call is saved, later refused calls are therefore held too,
even if no step is busy. If the app's unwind_waits is off, every call only waits for the end of the attempt.
"""

import asyncio
import concurrent.futures
import contextvars
import functools
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from typing import Any

from .._core.config import log
from .._core.frames import Frame, HeldCall, is_unwinding, unwindings
from .._errors import ReleaseError, ToolWait, causes
from .._tasks.attempt import YIELDED, Attempt, running_loop
from .._transport.link import start
from .calls import Sender, attempt_of
from .wait_checks import WaitCheck

WAIT_HEADER = "quorate-wait"  # "approval", "limit" or "outage"
WAIT_META = "dev.quorate/wait"  # the same, in a tool's result
RESEND_SECONDS = 2
_ERROR_META = "dev.quorate/error"
_LIMIT_ERROR = "a limit has refused a tool call"
_REFUSAL_WARNING = (
    "a tool call of %s cannot wait for its approval, budget, quota or pause, because %s. The tool has not run, and "
    "its result is the refusal. Raise an error if a result has isError, and give each call its own step"
)

in_adapter: contextvars.ContextVar[bool] = contextvars.ContextVar("quorate_in_adapter", default=False)


class ToolUnavailableError(ConnectionError):
    """The proxy has not run a tool because of an outage."""


def is_tool_outage(error: BaseException) -> bool:
    """Returns whether the proxy has stated that an outage kept the tool from running."""
    for cause in causes(error):
        with suppress(Exception):  # an attribute may be any property
            if isinstance(cause, ToolUnavailableError) or vars(cause)["response"].headers[WAIT_HEADER] == "outage":
                return True
    return False


def wait_in_headers(headers: Mapping[str, str]) -> ReleaseError | None:
    """Returns the end of the attempt that a response asks for, if any."""
    return _ending(headers.get(WAIT_HEADER), headers.get("retry-after-ms"))


def wait_in_meta(meta: Mapping[str, Any]) -> ReleaseError | None:
    """Like wait_in_headers, for the result of an MCP client that lacks the SDK's transport."""
    details = meta.get(_ERROR_META)
    return _ending(meta.get(WAIT_META), details.get("retry_after_ms") if isinstance(details, dict) else None)


def _ending(reason: object, delay_ms: object) -> ReleaseError | None:
    if reason == "approval":
        return ToolWait("a tool call needs approval")
    if reason != "limit":
        return None
    if str(delay_ms).isdecimal():
        release = ReleaseError(_LIMIT_ERROR, after=int(str(delay_ms)) / 1000)
        release._is_limited = True
        return release
    return ToolWait(_LIMIT_ERROR)  # it never ends by itself, so the cluster fails the task with the remedy


def warn_about_refusal(attempt: Attempt, cause: str) -> None:
    """Logs once for each handler and cause that a refusal becomes a tool's result."""
    if cause not in attempt.handler_warnings:
        attempt.handler_warnings.add(cause)
        log.warning(_REFUSAL_WARNING, f"task {attempt.id}", cause)


@functools.cache
def _warn_about_unknown_task() -> None:
    log.warning(_REFUSAL_WARNING, "an unknown task", "it runs outside the task's context; use a client from t.proxy")


class ToolWaiter:
    """The context manager around one call, and around its resends."""

    def __init__(self) -> None:
        self._held: tuple[Attempt, HeldCall] | None = None

    def __enter__(self) -> "ToolWaiter":
        return self

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        if self._held and error is None:
            attempt, held = self._held
            attempt.open_steps()._store.note_passed(held)
        self._drop_held(is_abandoned=isinstance(error, asyncio.CancelledError))

    def block(self, sender: Sender, ending: ReleaseError, check: WaitCheck | None) -> bool:
        """Returns True if the call must be sent again, and False if the caller cannot wait. Otherwise it raises."""
        if not (attempt := _waiting_attempt(sender)):
            return False
        if held := self._hold(attempt, sender, ending, check):
            with _pause(attempt, held, check) as ends:
                concurrent.futures.wait(ends, return_when=concurrent.futures.FIRST_COMPLETED)
            if _may_resend(attempt) or (_blocks_consumer(attempt, sender, check) and not held.ended.done()):
                return True
        concurrent.futures.wait(self._end_attempt(attempt, sender, ending), return_when=concurrent.futures.FIRST_COMPLETED)
        if sender.is_on_consumer:
            raise sender.stop_error(YIELDED)
        attempt.check()
        raise sender.stop_error(YIELDED)

    async def wait(self, sender: Sender, ending: ReleaseError, check: WaitCheck | None) -> bool:
        """Like block, but cancels the caller."""
        if not (attempt := _waiting_attempt(sender)):
            return False
        if held := self._hold(attempt, sender, ending, check):
            with _pause(attempt, held, check) as ends:
                await _any_done(ends)
            if _may_resend(attempt) or (_blocks_consumer(attempt, sender, check) and not held.ended.done()):
                return True
        stops = self._end_attempt(attempt, sender, ending)
        if sender.is_on_consumer:
            # The job's future must get the error before its step cancels it, so nothing is awaited between the two.
            with attempt.open_steps()._store.unwind_on_exit() as turn:
                if not any(future.done() for future in (turn, *stops)):
                    await _any_done([turn, *stops])
            if not any(stop.done() for stop in stops):
                await _any_done(stops)
            raise sender.stop_error(YIELDED)
        await _any_done(stops)
        raise asyncio.CancelledError(attempt.notice() or YIELDED)

    def _hold(self, attempt: Attempt, sender: Sender, ending: ReleaseError, check: WaitCheck | None) -> HeldCall | None:
        if sender.is_handlers_own or not attempt.unwind_waits:
            return None
        blocks_consumer = _blocks_consumer(attempt, sender, check)
        if not (_may_resend(attempt) or blocks_consumer):
            return None
        if isinstance(ending, ToolWait) and (not check or str(ending) == _LIMIT_ERROR):
            return None  # a budget would count each resend for an approval, and such a limit must fail the task
        store = attempt.open_steps()._store
        can_unwind = sender.has_known_step and sender.caller not in store.around_busy()
        if can_unwind and not (blocks_consumer or store.must_stay()):
            return None
        held = self._held[1] if self._held else HeldCall(ending)
        held.release = ending
        held.frame = _frame_of(sender)
        held.blocks_consumer = blocks_consumer
        self._held = attempt, held
        return held

    def _drop_held(self, is_abandoned: bool) -> None:
        if self._held:
            attempt, held = self._held
            self._held = None
            attempt.open_steps()._store.drop_held(held, is_abandoned)

    def _end_attempt(self, attempt: Attempt, sender: Sender, ending: ReleaseError) -> list[concurrent.futures.Future[Any]]:
        """Returns futures, the first of which ends the call."""
        frame = _frame_of(sender)
        attempt.has_stuck_call |= not sender.has_known_step
        attempt.open_steps()._store.interrupt(frame, ending)
        self._drop_held(is_abandoned=False)
        if sender.is_in_client_task or not sender.has_known_step:  # the error could reach a step that goes on
            return [attempt.stopped]
        return [attempt.stopped, *unwindings(frame)]


def delay_repeated_call(sender: Sender, attempt: Attempt) -> None:
    """Slows a loop on a thread that catches each refusal. The call must raise in the end, because it may be a consumer's job."""
    frame = _frame_of(sender)
    if frame and sender.is_on_consumer and not frame.has_unwound and not running_loop():
        concurrent.futures.wait([attempt.stopped], RESEND_SECONDS)


async def await_stop_if_unwinding(sender: Sender) -> None:
    """Delays the rejection of a call in an MCP client's own task, whose error would end the session of other steps."""
    attempt = attempt_of(sender.caller)
    if attempt and sender.is_in_client_task and is_unwinding(sender.caller):
        await _any_done([attempt.stopped])


def _frame_of(sender: Sender) -> Frame | None:
    return sender.caller if isinstance(sender.caller, Frame) else None


def _waiting_attempt(sender: Sender) -> Attempt | None:
    attempt = attempt_of(sender.caller)
    if not attempt:
        _warn_about_unknown_task()
    elif not attempt.repeatable:
        warn_about_refusal(attempt, "the task is an effect or best_effort")
        return None
    return attempt


def _may_resend(attempt: Attempt) -> bool:
    """Once the attempt is going to end, the next run would repeat a call that passes outside a step."""
    return not (attempt.ending or attempt.reason())


def _blocks_consumer(attempt: Attempt, sender: Sender, check: WaitCheck | None) -> bool:
    """Returns whether only a resend can free the consumer, because a step whose wait has no check never unwinds.

    That step saves the call, so it may pass even if the attempt is going to end.
    """
    frame = _frame_of(sender)
    if check or attempt.reason() or not (frame and sender.is_on_consumer and sender.has_known_step):
        return False
    return not (frame.interrupted or frame.ended or frame.has_expired())


@contextmanager
def _pause(attempt: Attempt, held: HeldCall, check: WaitCheck | None) -> Iterator[list[concurrent.futures.Future[Any]]]:
    """Yields futures, the first of which ends the pause before a held call is sent again."""
    store = attempt.open_steps()._store
    with attempt.waiting(), store.pause(held) as ended:
        is_due = start(_until_due(attempt, check))
        try:
            yield [ended, is_due]
        finally:
            is_due.cancel()


async def _until_due(attempt: Attempt, check: WaitCheck | None) -> None:
    """Runs on the I/O loop."""
    await asyncio.sleep(RESEND_SECONDS)
    while check and _may_resend(attempt) and not await check.is_over(attempt):
        await asyncio.sleep(RESEND_SECONDS)


async def _any_done(futures: Sequence[concurrent.futures.Future[Any]]) -> None:
    waiters = [asyncio.wrap_future(future) for future in futures]
    try:
        await asyncio.wait(waiters, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for waiter in waiters:
            waiter.cancel()
