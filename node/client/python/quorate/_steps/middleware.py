"""Calls the hooks of Middleware around attempts and steps."""

import asyncio
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager
from typing import Any

from .._core.config import log
from .._core.frames import enclosing, is_unwinding
from .._errors import Suspended
from .._middleware import NO_HOOKS, AttemptInfo, StepInfo
from .._tasks.attempt import SUSPENDED, YIELDED, Attempt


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
        reason = attempt.reason() or (YIELDED if is_unwinding(enclosing.get()) else None)
        is_suspension = isinstance(error, asyncio.CancelledError) and reason in (SUSPENDED, YIELDED)
        seen = Suspended(reason) if is_suspension else error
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
