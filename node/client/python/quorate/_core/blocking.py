"""Bridges between blocking code and coroutines, without an event loop."""

import contextvars
import threading
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from typing import Any, TypeVar, cast

from .frames import promise

T = TypeVar("T")


def drive(coroutine: Coroutine[Any, Any, T]) -> T:
    try:
        coroutine.send(None)
    except StopIteration as stop:
        return cast(T, stop.value)
    raise AssertionError("a blocking operation yielded")


def on_thread(work: Callable[[], Any]) -> Future[Any]:
    """Uses a daemon thread: a pool would limit the concurrency and delay the process's exit."""
    future, context = promise(), contextvars.copy_context()

    def run() -> None:
        try:
            future.set_result(context.run(work))
        except BaseException as error:
            future.set_exception(error)

    threading.Thread(target=run, name="quorate-step", daemon=True).start()
    return future
