"""Middleware and the arguments of its hooks. _steps/middleware.py calls the hooks.

This module must keep its name, which pickles and LangGraph's checkpoints store with each value. It belongs to _core.
"""

from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass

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
