"""The tries of a step's function: their time limit, the choice of the wait between them, and the failure after the last one."""

import asyncio
import itertools
import re
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from .._core.config import log
from .._core.frames import Frame, promise
from .._errors import (
    Cancelled,
    NotDoneError,
    PermanentError,
    ReleaseError,
    RestartError,
    StepError,
    TryTimeoutError,
    causes,
    describe,
    describe_in_full,
)
from .._introspection.tracebacks import program_stack
from .._outages import Outage
from .._tasks.attempt import TRY_TIMED_OUT, Attempt
from .._transport.link import start
from .._transport.outages import (
    is_client_error,
    is_cut_off,
    is_paid_stream,
    is_paid_timeout,
    is_rejected_request,
    mark_paid,
    may_be_interrupted_call,
    status_and_code,
)
from .backoffs import MAX_RETRY_SECONDS, Backoffs, Wait
from .history import Json
from .middleware import around_step
from .operations import Operations
from .plain_values import explain_missing_attribute
from .reruns import WaitIsOver
from .runners import AsyncRunner, BlockingRunner
from .store import Future, StepStore
from .uncaught import Uncaught, abandoned_wait

MAX_DOUBLINGS = 64  # keeps the delay within the range of a float
PROVIDER_WAIT_SECONDS = 1800  # the default outage_wait of a map item that calls a model through the proxy


@dataclass(slots=True)
class Policy:
    """The options of one step, or of all items of a map."""

    retries: int
    delay: float
    timeout: float | None
    uses_attempts: bool  # an uncaught failure is tried again in the task's next attempt
    repeatable: bool  # false for an iterator, which only another attempt at the task can create again
    outage_wait: float | None
    sets_outage_wait: bool  # the option is its own, so the operations inside it inherit that
    backoffs: Backoffs | None = None  # set by the first failure
    has_streamed: Callable[[], bool] | None = None  # whether the latest try has produced text

    def delay_after(self, tries: int) -> float:
        return min(self.delay * 2.0 ** min(tries - 1, MAX_DOUBLINGS), max(MAX_RETRY_SECONDS, self.delay))


class Tries:
    def __init__(self, attempt: Attempt, store: StepStore, runner: BlockingRunner | AsyncRunner, operations: Operations) -> None:
        self._attempt = attempt
        self._store = store
        self._runner = runner
        self._operations = operations
        self.rate_limits: dict[str, ReleaseError] = {}  # the deferral of the task if a step's failure is not caught
        self.outages: dict[str, Outage] = {}  # of the steps that have failed in this run

    async def perform(
        self, frame: Frame, work: Callable[[], Any], blocks: bool, save: Callable[[Any, float], Future], policy: Policy
    ) -> None:
        """Tries a step's function until its value or its error is saved."""
        rerun = await self._perform(frame, work, blocks, save, policy)
        with self._store.lock:
            self._store.single_tries.discard(frame)
        while current := rerun:
            with self._operations.in_place_of_unwound(current):
                rerun = await self._perform(current, work, blocks, save, policy)
                frame.tries = current.tries
                with self._store.lock:
                    turn = None if rerun else self._store.order.request(current)
                if turn:
                    await self._operations.join(turn)

    async def _perform(
        self, frame: Frame, work: Callable[[], Any], blocks: bool, save: Callable[[Any, float], Future], policy: Policy
    ) -> Frame | None:
        """Returns a new frame if the function was unwound, and must run again."""
        operations = self._operations
        is_rerun = frame.tries > 0
        began = time.monotonic()
        if policy.sets_outage_wait:
            frame.outage_wait = policy.outage_wait

        def accept(value: object) -> Future:
            self._store.abandon_held(frame)
            if frame.interrupted or self._attempt.noticed_outside_steps or frame.has_expired():
                raise Cancelled(self._attempt.reason())
            if self._attempt.fatal and frame.has_inner:  # it may have caught that error
                raise PermanentError(self._attempt.fatal)
            frame.has_returned = True
            return save(value, time.monotonic() - began)

        uncounted = 0  # tries after which the step has waited without using a retry
        if earlier := self._store.history.tries.get(frame.name, 0):
            uncounted = self._backoffs(frame, policy).saved_waits(frame)
            await self._backoffs(frame, policy).resume(frame, earlier)
        await operations.await_records()
        self._attempt.confirm_after_suspend()
        if not is_rerun:
            await self._await_held_calls(frame)
        operations.check()
        while not is_rerun and self._must_yield(frame):
            await self._yield(frame)
        if not policy.retries:
            with self._store.lock:
                self._store.single_tries.add(frame)
        for tries in itertools.count(earlier + 1):
            frame.tries = tries
            try_began = time.monotonic()
            try:
                async with operations.may_unwind(frame, may_rerun=policy.repeatable):
                    with operations.running(frame), around_step(self._attempt, frame.name, frame.kind or "value", tries):
                        if policy.timeout is None:
                            saved = await self._runner.call(work, blocks, accept)
                        else:
                            saved = await self._call_within(policy.timeout, frame, work, blocks, accept)
                break
            except WaitIsOver as over:
                return over.rerun
            except Exception as error:
                if any(isinstance(cause, TimeoutError) for cause in causes(error)):  # another try would queue its job again
                    self._store.abandon_held()
                error = abandoned_wait(self._attempt, frame, error) or error
                if policy.has_streamed and policy.has_streamed() and not self._is_refused(error):
                    mark_paid(error)
                await self._check_interruption(error, try_began)
                await self._check_error(frame, error, policy)
                text = describe(error)
                outage = self._attempt.outage_of(error)
                has_retries = self._has_retries(error, outage, tries - uncounted, policy)
                wait = self._plan_wait(frame, outage, policy, time.monotonic() - try_began, has_retries) if outage else None
                if not (wait or has_retries):
                    await self._fail(frame, error, policy, time.monotonic() - began)
                    return None
            if wait:
                uncounted += 1
                await self._backoffs(frame, policy).wait(frame, text, wait)
            else:
                await self._backoffs(frame, policy).back_off(frame, text, policy.delay_after(tries - uncounted))
            self._attempt.confirm_after_suspend()
            operations.check()
        if uncounted:
            self._backoffs(frame, policy).note_recovery()
        await operations.join(saved)
        return None

    async def _await_held_calls(self, frame: Frame) -> None:
        """A held call may yet end the attempt, so no top-level step starts before it has passed."""
        while not frame.names.prefix and (held := self._store.held_calls()):
            with self._store.blocked(frame):
                await self._operations.join(held[0].ended)

    async def _yield(self, frame: Frame) -> None:
        """Waits for the end of the attempt. It returns if all waiting steps run again instead."""
        if resumed := self._store.resumed:
            with self._store.blocked(frame):
                await self._operations.join(resumed)
        else:
            await self._operations.defer(ReleaseError("the worker has stopped between two steps"))

    def _is_refused(self, error: Exception) -> bool:
        """Returns whether a try has met an outage or a rate limit before the service did any work."""
        return bool(self._attempt.outage_of(error) or self._attempt.rate_limit(error)) and not is_cut_off(error)

    async def _check_interruption(self, error: Exception, try_began: float) -> None:
        """Marks an apparent outage if the proxy says that the try's call was charged or may have run a tool."""
        attempt = self._attempt
        if not attempt.proxy_node or not may_be_interrupted_call(error):
            return
        is_server_error = attempt.outage_of(error) or status_and_code(error)[0] >= 500  # the proxy may have denied an outage
        if not is_server_error or attempt.rate_limit(error) or Uncaught(error).errors:
            return
        if await self._operations.join(start(attempt.has_interrupted_call(attempt.proxy_node, try_began))):
            mark_paid(error)

    def _backoffs(self, frame: Frame, policy: Policy) -> Backoffs:
        call = frame.parent if frame.parent and not frame.point else frame  # an item's map
        with self._store.lock:
            policy.backoffs = policy.backoffs or Backoffs(self._attempt, self._store, self._runner, self._operations, call)
            return policy.backoffs

    def _has_retries(self, error: Exception, outage: Outage | None, counted: int, policy: Policy) -> bool:
        attempt = self._attempt
        if isinstance(error, PermanentError) or counted > policy.retries:
            return False
        if not policy.uses_attempts:
            return True
        if outage:
            return not self._store.is_probing()
        is_repeated = attempt.knows_outages and attempt.lease["attempt"] > 1
        is_paid = is_paid_stream(error) or is_paid_timeout(error, attempt.proxy_node is not None)
        return not ((is_repeated and is_paid) or is_rejected_request(error))

    def _plan_wait(self, frame: Frame, outage: Outage, policy: Policy, took: float, has_retries: bool) -> Wait | None:
        """Returns the wait in an outage that uses no retry, if there is one."""
        if self._attempt.protocol < 3 or (policy.uses_attempts and self._store.is_probing()):
            return None
        backoffs = self._backoffs(frame, policy)
        if policy.retries and self._attempt.repeatable and (wait := backoffs.plan_reset(outage)):
            return wait
        limit = self._default_outage_wait(frame) if policy.outage_wait is None else policy.outage_wait
        return backoffs.plan_outage(outage, limit, took, has_retries) if limit else None

    def _default_outage_wait(self, frame: Frame) -> float:
        """The node ends the attempt instead of saving an item's provider outage, which would abandon the running items.

        A proxy that another step has got says nothing about this item, whose error may be a result that the handler expects.
        """
        if frame.point or not self._attempt.repeatable:
            return 0
        parts = frame.name.split("/")
        callers = ("/".join(parts[:count]) for count in range(len(parts) + 1))
        return 0 if self._attempt.proxy_callers.isdisjoint(callers) else PROVIDER_WAIT_SECONDS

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

        def accept_in_time(value: object) -> Future:
            with self._store.lock:
                if expiry.done():
                    raise Cancelled(TRY_TIMED_OUT)
                trial.has_returned = True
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
                if not (trial.has_returned or outcome.done()):
                    self._store.expire(expiry)
                    raise TryTimeoutError(f"the function has not returned within {timeout:g} s")
            await self._runner.wait(outcome)
        finally:
            timer.cancel()
            cancel()
        saved: Future = outcome.result()
        return saved

    async def _check_error(self, frame: Frame, error: Exception, policy: Policy) -> None:
        """Logs a try's error. It does not return if the error ends the attempt."""
        attempt = self._attempt
        self._operations.check()
        if attempt.defers_at_once() and (release := attempt.rate_limit(error)):
            await self._operations.defer(release)
        final = isinstance(error, PermanentError)
        if isinstance(error, ReleaseError | NotDoneError | RestartError) or not (final or policy.repeatable):
            raise error
        attempt.step_refused |= final and not isinstance(error, StepError)
        with self._store.lock:
            explain_missing_attribute(error, self._store.known)
        message = "step %r of task %s failed in try %d: %s"
        if not Uncaught(error).outage(attempt):
            trace = None if final or isinstance(error, TryTimeoutError) else error
            log.warning(message, frame.name, attempt.id, frame.tries, describe(error), exc_info=trace)
        elif frame.tries == 1 and not self._store.is_probing():  # every waiting task repeats this error
            log.warning(message, frame.name, attempt.id, frame.tries, " ".join(describe(error).split()))

    async def _defer_if_proxy_is_down(self, error: Exception) -> None:
        attempt = self._attempt
        if attempt.proxy_node and attempt.repeatable and await self._operations.join(start(attempt.is_down(attempt.proxy_node))):
            await self._operations.defer(ReleaseError(f"the proxy was unavailable: {describe(error)}", after=1))

    async def _fail(self, frame: Frame, error: Exception, policy: Policy, took: float) -> None:
        attempt = self._attempt
        if not isinstance(error, PermanentError):
            await self._defer_if_proxy_is_down(error)
        flags: Json = {"permanent": isinstance(error, PermanentError) and attempt.protocol >= 2}
        inner = Uncaught(error)
        if outage := inner.outage(attempt):
            self.outages[frame.name] = outage
            flags["outage"] = attempt.knows_outages
        if attempt.protocol >= 3 and not attempt.is_effect:
            flags["retryable"] = inner.is_retryable() and bool(inner.errors or policy.uses_attempts)
            if attempt.repeatable and (release := inner.deferral() if inner.errors else attempt.rate_limit(error)):
                self.rate_limits[frame.name] = release
                flags["retryable"] = True
            # Without this flag, the cluster would defer the task before the handler can catch the rate limit.
            is_limited = self.rate_limits or (flags["retryable"] and re.search(r"\b429\b", describe(error)))
            flags["permanent"] |= bool(is_limited) and not attempt.defers_at_once()
            flags["permanent"] |= not (inner.errors or outage) and is_client_error(error)  # no other call's outage explains it
            if flags["retryable"] and isinstance(attempt.ending, ReleaseError) and not frame.names.prefix:
                await self._operations.defer(attempt.ending)  # this run can no longer handle it, so the next one tries again
        text = describe_in_full(error, program_stack(error), *status_and_code(error))
        request = self._operations.request(frame, error=text, took_seconds=took)
        await self._operations.save(request | {flag: True for flag, is_set in flags.items() if is_set})
