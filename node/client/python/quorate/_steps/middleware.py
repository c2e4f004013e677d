"""Hooks around attempts and steps, for tracing, metrics and logging."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass
from typing import Any

from .._core.config import log
from .._errors import Suspended
from .._tasks.attempt import SUSPENDED, YIELDED, Attempt

NO_HOOKS = nullcontext()


@dataclass(frozen=True)
class AttemptInfo:
    """One run of a handler. A task that resumes after a wait runs again with the same attempt number."""

    id: str
    capability: str
    attempt: int
    traceparent: str
    tracestate: str


@dataclass(frozen=True)
class StepInfo:
    """One try of a step's function, or the replay of its saved outcome."""

    task: AttemptInfo
    name: str
    """The full name, such as poll~2 or read/0."""
    kind: str
    """value or file."""
    try_number: int
    """Starts at 1. In a replay, it is the try whose outcome was saved."""
    replayed: bool
    """The outcome is already saved, so nothing runs."""


class Middleware:
    """Override either method with a context manager, and pass an instance in App(middleware=[...]).

        class Log(quorate.Middleware):
            @contextlib.contextmanager
            def step(self, info: quorate.StepInfo) -> Iterator[None]:
                yield
                print(info.name, "was replayed" if info.replayed else "has run")

    The work inherits the context variables that a hook sets. A hook sees the work's exception, which is Suspended if the
    task only waits, but cannot suppress or replace it. A hook's own exception is logged, and the work runs regardless.
    In an async handler, hooks run on the event loop.
    """

    def attempt(self, info: AttemptInfo) -> AbstractContextManager[object]:
        return NO_HOOKS

    def step(self, info: StepInfo) -> AbstractContextManager[object]:
        return NO_HOOKS


def around_attempt(attempt: Attempt) -> AbstractContextManager[None]:
    if not attempt.middleware:
        return NO_HOOKS
    return _around(attempt, [each.attempt for each in attempt.middleware], _info_of(attempt))


def around_step(attempt: Attempt, name: str, kind: str, try_number: int, replayed: bool = False) -> AbstractContextManager[None]:
    if not attempt.middleware:
        return NO_HOOKS
    info = StepInfo(_info_of(attempt), name, kind, try_number, replayed)
    return _around(attempt, [each.step for each in attempt.middleware], info)


def _info_of(attempt: Attempt) -> AttemptInfo:
    lease = attempt.lease
    capability = f"{lease['action']}:{lease['target']}"
    return AttemptInfo(attempt.id, capability, lease["attempt"], lease.get("traceparent", ""), lease.get("tracestate", ""))


@contextmanager
def _around(attempt: Attempt, hooks: list[Callable[[Any], Any]], info: object) -> Iterator[None]:
    entered: list[ExitStack] = []
    seen: BaseException | None = None
    try:
        for hook in hooks:
            entered.append(ExitStack())
            with _logged(attempt):
                entered[-1].enter_context(hook(info))
        yield
    except BaseException as error:
        is_suspension = isinstance(error, asyncio.CancelledError) and attempt.reason() in (SUSPENDED, YIELDED)
        seen = Suspended(attempt.reason()) if is_suspension else error
        raise
    finally:
        for stack in reversed(entered):
            with _logged(attempt):
                if seen is None:
                    stack.close()
                else:
                    stack.__exit__(type(seen), seen, seen.__traceback__)


@contextmanager
def _logged(attempt: Attempt) -> Iterator[None]:
    try:
        yield
    except Exception:
        log.exception("a middleware has failed in task %s", attempt.id)
