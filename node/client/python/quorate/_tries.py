"""The tries of a step's function: their time limit, the backoff between them, and the failure after the last one."""

import asyncio
import itertools
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from ._attempt import TRY_TIMED_OUT, Attempt
from ._config import log
from ._errors import (
    Cancelled,
    NotDoneError,
    PermanentError,
    ReleaseError,
    RestartError,
    StepError,
    TryTimeoutError,
    describe,
    describe_in_full,
    rate_limit,
)
from ._frames import Frame, promise
from ._history import BACKOFF, Json, scope_of
from ._link import start
from ._operations import MAX_NAME_BYTES, MAX_STEPS, Operations
from ._runners import AsyncRunner, BlockingRunner
from ._store import IDLE_SECONDS, Future, StepStore
from ._uncaught import Uncaught

MAX_RETRY_SECONDS = 30
MAX_DOUBLINGS = 64  # keeps the delay within the range of a float


@dataclass(slots=True)
class Policy:
    retries: int
    delay: float
    timeout: float | None
    uses_attempts: bool  # an uncaught failure is tried again in the task's next attempt
    repeatable: bool  # false for an iterator, which only another attempt at the task can create again

    def delay_after(self, tries: int) -> float:
        return min(self.delay * 2.0 ** min(tries - 1, MAX_DOUBLINGS), max(MAX_RETRY_SECONDS, self.delay))


class Tries:
    def __init__(self, attempt: Attempt, store: StepStore, runner: BlockingRunner | AsyncRunner, operations: Operations) -> None:
        self._attempt = attempt
        self._store = store
        self._runner = runner
        self._operations = operations
        self.rate_limits: dict[str, ReleaseError] = {}  # the deferral of the task if a step's failure is not caught

    async def perform(
        self, frame: Frame, work: Callable[[], Any], blocks: bool, save: Callable[[Any, float], Future], policy: Policy
    ) -> None:
        """Tries a step's function until its value or its error is saved."""
        operations = self._operations
        began = time.monotonic()

        def accept(value: object) -> Future:
            if frame.interrupted or self._attempt.noticed_outside_steps or frame.has_expired():
                raise Cancelled(self._attempt.reason())
            if self._attempt.fatal and frame.has_inner:  # it may have caught that error
                raise PermanentError(self._attempt.fatal)
            return save(value, time.monotonic() - began)

        if earlier := self._store.history.tries.get(frame.name, 0):
            await operations.sleep(frame, f"{frame.name}{BACKOFF}{earlier}")
        operations.check()
        if self._must_yield(frame):
            await operations.defer(ReleaseError("the worker has stopped between two steps"))
        for tries in itertools.count(earlier + 1):
            frame.tries = tries
            try:
                with operations.running(frame):
                    if policy.timeout is None:
                        saved = await self._runner.call(work, blocks, accept)
                    else:
                        saved = await self._call_within(policy.timeout, frame, work, blocks, accept)
                break
            except Exception as error:
                if await self._is_last(frame, error, tries, policy):
                    await self._fail(frame, error, policy, time.monotonic() - began)
                    return
                text = describe(error)
            await self._back_off(frame, tries, text, policy.delay_after(tries))
            operations.check()
        await operations.join(saved)

    def _must_yield(self, frame: Frame) -> bool:
        """A run ends only between top-level steps, because an enclosing function would have to run again."""
        attempt = self._attempt
        if frame.names.prefix or not (attempt.repeatable or attempt.uncaught):
            return False
        replays = attempt.replay_due and not self._operations.functions
        return bool(attempt.draining or attempt.ending or replays)

    async def _call_within(
        self, timeout: float, frame: Frame, work: Callable[[], Any], blocks: bool, accept: Callable[[Any], Future]
    ) -> Future:
        """The try has a frame of its own, because its thread may still run beside the next try."""
        expiry = promise()
        trial = Frame(frame, frame.names, frame.name, "", frame.branch)
        trial.fingerprint = frame.fingerprint
        trial.inner = None
        trial.expiries = (*frame.expiries, expiry)
        has_returned = False

        def accept_in_time(value: object) -> Future:
            nonlocal has_returned
            with self._store.lock:
                if expiry.done():
                    raise Cancelled(TRY_TIMED_OUT)
                has_returned = True
            frame.has_inner |= trial.has_inner
            return accept(value)

        async def call() -> Future:
            with self._operations.inside(trial):
                return await self._runner.call(work, blocks, accept_in_time)

        outcome, cancel = self._runner.spawn(call())
        self._store.track_timed(outcome)
        timer = start(asyncio.sleep(timeout))
        try:
            await self._runner.wait(outcome, timer)
            with self._store.lock:
                if not (has_returned or outcome.done()):
                    self._store.expire(expiry)
                    raise TryTimeoutError(f"the function has not returned within {timeout:g} s")
            await self._runner.wait(outcome)
        finally:
            timer.cancel()
            cancel()
        saved: Future = outcome.result()
        return saved

    async def _is_last(self, frame: Frame, error: Exception, tries: int, policy: Policy) -> bool:
        """Returns whether a try's error is the step's outcome. It does not return if the error ends the attempt instead."""
        attempt = self._attempt
        self._operations.check()
        if attempt.defers_at_once() and (release := rate_limit(error)):
            await self._operations.defer(release)
        final = isinstance(error, PermanentError)
        if isinstance(error, ReleaseError | NotDoneError | RestartError) or not (final or policy.repeatable):
            raise error
        attempt.step_refused |= final and not isinstance(error, StepError)
        text = describe(error)
        trace = None if final or isinstance(error, TryTimeoutError) else error
        log.warning("step %r of task %s failed in try %d: %s", frame.name, attempt.id, tries, text, exc_info=trace)
        if final or tries <= policy.retries:
            return final
        if attempt.proxy_node and attempt.repeatable and await self._operations.join(start(attempt.is_down(attempt.proxy_node))):
            await self._operations.defer(ReleaseError(f"the proxy was unavailable: {text}", after=1))
        return True

    async def _fail(self, frame: Frame, error: Exception, policy: Policy, took: float) -> None:
        attempt = self._attempt
        flags: Json = {"permanent": isinstance(error, PermanentError) and attempt.protocol >= 2}
        if attempt.protocol >= 3 and not attempt.is_effect:
            inner = Uncaught(error)
            flags["retryable"] = inner.is_retryable() and bool(inner.errors or policy.uses_attempts)
            if attempt.repeatable and (release := inner.deferral() if inner.errors else rate_limit(error)):
                self.rate_limits[frame.name] = release
                flags["retryable"] = True
            # Without this flag, the cluster would defer the task before the handler can catch the rate limit.
            is_limited = self.rate_limits or (flags["retryable"] and re.search(r"\b429\b", describe(error)))
            flags["permanent"] |= bool(is_limited) and not attempt.defers_at_once()
            if flags["retryable"] and isinstance(attempt.ending, ReleaseError) and not frame.names.prefix:
                await self._operations.defer(attempt.ending)  # this run can no longer handle it, so the next one tries again
        request = self._operations.request(frame, error=describe_in_full(error), took_seconds=took)
        await self._operations.save(request | {flag: True for flag, is_set in flags.items() if is_set})

    async def _back_off(self, frame: Frame, tries: int, error: str, delay: float) -> None:
        """A long backoff is a sleep inside the step, so that the task holds no slot."""
        attempt = self._attempt
        name = f"{frame.name}{BACKOFF}{tries}"
        may_suspend = attempt.protocol >= 3 and not attempt.is_effect
        fits = len(name.encode()) <= MAX_NAME_BYTES and len(self._store.known) < MAX_STEPS // 2  # the rest is the handler's
        if delay > IDLE_SECONDS and may_suspend and fits:
            scope = scope_of((*frame.names.enclosing, frame.fingerprint))
            await self._operations.save({"name": name, "error": error, "due_in_seconds": delay, "scope": scope})
            await self._operations.sleep(frame, name)
        else:
            await self._runner.wait(timeout=0 if attempt.cluster.in_memory else delay)
