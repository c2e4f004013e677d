"""Calls a handler and translates how it ended into a settlement. The cluster decides what happens next."""

import asyncio
import concurrent.futures
import contextvars
import copy
import inspect
import threading
from collections.abc import Callable
from functools import cached_property
from typing import Any

from .._context import AsyncContext, Context
from .._core import codec as _codec
from .._core import round_trip as _round_trip
from .._core.caller import note_executor
from .._core.config import log
from .._errors import (
    TIMED_OUT_PREFIX,
    UNCAUGHT_MARK,
    Cancelled,
    NotDoneError,
    PermanentError,
    ReleaseError,
    StepError,
    TaskFailedError,
    ToolWait,
    causes,
    describe,
    describe_in_full,
)
from .._introspection import mcp_errors as _mcp_transport
from .._introspection import type_hints
from .._introspection.closures import is_async
from .._introspection.threads import track_threads
from .._introspection.tracebacks import program_stack
from .._steps.middleware import around_attempt
from .._steps.uncaught import Uncaught, abandoned_wait
from .._tasks.attempt import HANDED_OFF, STOPPED, TIMED_OUT, Attempt, current
from .._transport.cluster import handler_task
from .._transport.link import test_cluster
from .._transport.outages import MAX_RESET_SECONDS

MIN_DELAY, MAX_DELAY = 0.001, 365 * 24 * 3600  # without a delay, a released best_effort task would fail
LIMITED_FORMAT = 9  # the first ledger format whose nodes all accept "limited" in a release

Settlement = dict[str, Any]


class Handler:
    """A function of (t, input) or of (t). If context_optional is set, it may also be a function of (input)."""

    def __init__(self, function: Callable[..., Any], context_optional: bool = False) -> None:
        if inspect.isgeneratorfunction(function) or inspect.isasyncgenfunction(function):
            raise TypeError(f"{function!r} is a generator, so calling it runs nothing; use return instead of yield")
        signature = inspect.signature(function)
        count = next((n for n in (2, 1) if _accepts(signature, n)), 0)
        if not count:
            raise TypeError(f"a handler takes (t, input) or (t), not {signature}")
        self._input_only = (
            context_optional and _accepts(signature, 1) and not _is_context(next(iter(signature.parameters.values())))
        )
        self._arguments = count
        self.outage_wait: float | None = None
        self.revision = 0
        self._function, self._parameters = function, list(signature.parameters)
        self.module: str = getattr(function, "__module__", None) or ""
        self._warnings: set[str] = set()
        self._is_async = is_async(function)

    @cached_property
    def input_type(self) -> Any:  # resolved on first use, when forward references exist
        index = 0 if self._input_only else 1
        return type_hints.annotation(self._function, self._parameters[index]) if len(self._parameters) > index else Any

    @cached_property
    def result_type(self) -> Any:
        return type_hints.annotation(self._function, "return")

    async def load_input(self, attempt: Attempt) -> Any:
        """Returns the handler's input as JSON. An exception fails the attempt."""
        return attempt.lease.get("input")

    def decode_input(self, input: Any, strict: bool) -> Any:
        return _codec.read(self.input_type, input, "input", strict)

    def encode_result(self, result: Any, strict: bool) -> Any:
        return _round_trip.encode(self.result_type, result, "the result", strict, may_mask=True)

    def settle(self, attempt: Attempt, result: Any, error: BaseException | None) -> Settlement:
        if attempt.steps:
            attempt.steps.abandon_held_calls()
        if error is None and (attempt.noticed or attempt.fatal or attempt.ending):
            error = Cancelled()  # it may have returned without doing the work
        if error is None and isinstance(result, Exception):  # `return` in place of `raise`
            error = result
        if error is not None:
            return failure(attempt, error)
        try:
            return {"verdict": "complete", "result": self.encode_result(result, attempt.strict)}
        except _codec.UnfinishedError as unfinished:
            return failure(attempt, PermanentError(f"the result is not JSON: {unfinished}"))
        except _codec.TooLargeError as large:
            return without_result(attempt, "result_too_large", str(large))
        except _round_trip.ChangedError as changed:
            return without_result(attempt, "result_not_encodable", str(changed))
        except Exception as invalid:
            return without_result(attempt, "result_not_encodable", f"it is not JSON: {invalid}")

    def start(self, attempt: Attempt, input: Any, loop: asyncio.AbstractEventLoop) -> concurrent.futures.Future[Settlement]:
        """Runs the handler on the given loop, or on a new thread if it is not async.

        A pool would be faster, but would pass one task's threading.local values, such as a database session, to the next.
        """
        scope = contextvars.Context()
        scope.run(current.set, attempt)
        scope.run(handler_task.set, attempt.id)
        if attempt.cluster.in_memory:
            scope.run(test_cluster.set, attempt.cluster)
        track_threads()
        attempt.handler_loop = loop
        if self._is_async:
            return scope.run(asyncio.run_coroutine_threadsafe, self._run_async(attempt, input), loop)
        ended: concurrent.futures.Future[Settlement] = concurrent.futures.Future()
        ended.set_running_or_notify_cancel()
        threading.Thread(
            target=lambda: ended.set_result(scope.run(self._run, attempt, input, loop)), name=f"quorate-{attempt.id}", daemon=True
        ).start()
        return ended

    def _call(self, attempt: Attempt, t: Context | AsyncContext, input: Any) -> Any:
        if reason := attempt.obstacle():
            raise ReleaseError(f"the handler was not started: {reason}", not_done=True)
        note_executor(attempt)
        attempt.input_type = self.input_type
        attempt.handler_module = self.module
        attempt.handler_warnings = self._warnings
        attempt.outage_wait = 0 if attempt.is_effect else self.outage_wait  # another try could repeat the effect
        try:
            arguments = t, self.decode_input(input, attempt.strict)
        except ValueError as error:
            attempt.unreadable = True
            raise self.invalid_input(f"invalid input: {error} (invalid_value)") from None
        return self._function(*(arguments[1:] if self._input_only else arguments[: self._arguments]))

    def invalid_input(self, reason: str) -> Exception:
        return NotDoneError(reason, retry=False)

    def _run(self, attempt: Attempt, input: Any, loop: asyncio.AbstractEventLoop) -> Settlement:
        try:
            with around_attempt(attempt):
                result = self._call(attempt, Context(attempt), input)
                if inspect.isawaitable(result):  # a lambda around an async function
                    result = asyncio.run_coroutine_threadsafe(_until_stopped(attempt, result), loop).result()
        except BaseException as error:
            return self.settle(attempt, None, error)
        return self.settle(attempt, result, None)

    async def _run_async(self, attempt: Attempt, input: Any) -> Settlement:
        try:
            with around_attempt(attempt):
                result = await _until_stopped(attempt, self._call(attempt, AsyncContext(attempt), input))
        except BaseException as error:
            return self.settle(attempt, None, error)
        return self.settle(attempt, result, None)


class KeyedHandler(Handler):
    """Its input is a key's state."""

    @cached_property
    def _initial_state(self) -> Any:
        parameters = list(inspect.signature(self._function).parameters.values())
        has_default = len(parameters) > 1 and parameters[1].default is not inspect.Parameter.empty
        return parameters[1].default if has_default else None

    def decode_input(self, input: Any, strict: bool) -> Any:
        if input is None:
            return copy.deepcopy(self._initial_state)  # a handler may modify it, and other keys must not see that
        return super().decode_input(input, strict)


async def _until_stopped(attempt: Attempt, awaitable: Any) -> Any:
    """Awaits the handler in the current asyncio task, which the stop signal cancels."""
    task, loop, running = asyncio.current_task(), asyncio.get_running_loop(), True
    note_executor(attempt)

    def cancel() -> None:
        if task and running and attempt.reason() != HANDED_OFF:
            attempt.noticed = True
            task.cancel(attempt.reason())

    attempt.stopped.add_done_callback(lambda _: not running or loop.is_closed() or loop.call_soon_threadsafe(cancel))
    try:
        return await awaitable
    except asyncio.CancelledError:
        if not attempt.reason() and (error := _mcp_transport.latest_error(attempt.stopped)):
            raise error from error.__cause__
        raise
    finally:
        running = False


def _is_context(parameter: inspect.Parameter) -> bool:
    if parameter.kind is parameter.VAR_POSITIONAL:
        return True
    if parameter.annotation is parameter.empty:
        return parameter.name.lstrip("_") in ("", "t", "ctx", "context")
    name = parameter.annotation.rpartition(".")[2] if isinstance(parameter.annotation, str) else None
    return parameter.annotation in (Context, AsyncContext) or name in ("Context", "AsyncContext")


def _accepts(signature: inspect.Signature, count: int) -> bool:
    try:
        signature.bind(*[None] * count)
    except TypeError:
        return False
    return True


def failure(attempt: Attempt, error: BaseException) -> Settlement:
    """Only NotDoneError and ReleaseError(not_done=True) state that an effect did not happen."""
    reason = attempt.reason()
    error = abandoned_wait(attempt, attempt, error) or error
    uncaught = Uncaught(error)
    if reason in (None, TIMED_OUT) and not attempt.unreadable:
        attempt.raised = [cause.task_id for cause in causes(error) if isinstance(cause, TaskFailedError)]
    if attempt.steps:
        attempt.steps.explain(error)
    if attempt.fatal:
        reason, error = None, PermanentError(attempt.fatal)
    elif isinstance(attempt.ending, dict):
        return attempt.ending
    elif not attempt.is_effect:
        error = _begin_ending(attempt, error, uncaught)
    while isinstance(error, ExceptionGroup) and error.split(PermanentError)[1] is None:  # from a TaskGroup
        error = error.exceptions[0]
    text = reason if reason and not isinstance(error, Exception) else describe(_sole_error(error))
    not_done = error.not_done if isinstance(error, ReleaseError) else isinstance(error, NotDoneError)
    final = isinstance(error, PermanentError) or (isinstance(error, NotDoneError) and not error.retry)
    from_function = isinstance(error, StepError) and (not error.code or error.message.startswith(TIMED_OUT_PREFIX))
    if attempt.uncaught and not attempt.fatal:
        final = not uncaught.is_retryable()
    elif attempt.is_effect and attempt.protocol >= 2 and from_function:
        final = attempt.step_refused  # if the effect did not happen, the cluster deletes its failed steps
    settlement = {"error": text, "not_done": not_done}
    if isinstance(error, ToolWait):
        return {"verdict": "fail", "error": str(error)}
    if isinstance(error, ReleaseError):
        if error._is_limited and attempt.lease.get("ledger_format", 0) >= LIMITED_FORMAT:
            settlement["limited"] = True
        return {**settlement, "verdict": "release", "retry_after_seconds": min(max(error.after, MIN_DELAY), MAX_DELAY)}
    if reason == STOPPED:
        return {**settlement, "verdict": "release"}
    outage = uncaught.outage(attempt)
    if not reason:
        expected = isinstance(error, PermanentError | NotDoneError)
        line = " ".join(text.split()) if outage else text
        trace = None if expected or outage else error
        log.warning("task %s failed in attempt %d: %s", attempt.id, attempt.lease["attempt"], line, exc_info=trace)
        if not expected:  # not in the error, which programs compare and the cluster searches for the names of steps
            attempt.log.release(repeated=False)
            attempt.log.write(f"{UNCAUGHT_MARK}{describe_in_full(error, program_stack(error))}\n")
    verdict = "unknown" if attempt.is_effect and not not_done else "fail"
    if (attempt.unreadable or error is attempt.misfit) and attempt.protocol >= 2 and verdict == "fail":
        settlement["unreadable"] = True
    if outage and attempt.knows_outages and not (final or reason):
        settlement["outage"] = True  # with an unknown outcome, it applies once the effect is known not to have happened
        if outage.reset and verdict == "fail":  # it would delay the verifier
            settlement["retry_after_seconds"] = min(outage.reset, MAX_RESET_SECONDS)
    return {**settlement, "verdict": verdict, "no_retry": final and not reason}


def _sole_error(error: BaseException) -> BaseException:
    """Returns the member of a group of one, which a TaskGroup or an MCP client raises for an error in its block."""
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    return error


def _begin_ending(attempt: Attempt, error: BaseException, uncaught: Uncaught) -> BaseException:
    """Returns the error to report. After a rate limit or a step's error, running functions finish and no others start."""
    if attempt.protocol >= 3:
        attempt.uncaught = uncaught.errors
    if isinstance(attempt.ending, ReleaseError):
        return attempt.ending
    release = None
    if attempt.repeatable and not isinstance(error, ReleaseError):
        release = uncaught.deferral() or attempt.rate_limit(error)
    attempt.ending = release or (ReleaseError("the handler has ended") if attempt.uncaught else None)
    return release or error


def without_result(attempt: Attempt, flaw: str, detail: str) -> Settlement:
    """An effect completes even if its result cannot be stored, because it has happened."""
    log.warning("the result of task %s cannot be stored: %s", attempt.id, detail)
    if attempt.is_effect:
        return {"verdict": "complete", "result": {flaw: True}}
    return {"verdict": "fail", "no_retry": True, "error": describe(ValueError(f"the result cannot be stored: {detail}"))}
