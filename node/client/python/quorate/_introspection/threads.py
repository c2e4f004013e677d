"""Records the handler or step for which a thread works. _core/caller.py reads the record.

Threads do not inherit context variables, so a step on a thread would lose the prefix of its enclosing step. Python has
no hook for this. Thread.start and ThreadPoolExecutor.submit are therefore wrapped to record their caller. Outside a
handler, the wrappers do nothing.
"""

from __future__ import annotations

import functools
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from .._core.caller import calling_attempt, origin, run_job
from .._core.frames import Frame


@functools.cache
def track_threads() -> None:
    plain_start = threading.Thread.start
    plain_submit: Any = ThreadPoolExecutor.submit

    @functools.wraps(plain_start)
    def start(thread: Any) -> None:
        starter = origin()
        is_pooled = type(thread).__module__ == "multiprocessing.dummy"  # any step may send it work
        if starter and (isinstance(starter, Frame) or not is_pooled):
            thread._quorate_starter = weakref.ref(starter)
        plain_start(thread)

    @functools.wraps(plain_submit)
    def submit(pool: ThreadPoolExecutor, function: Any, /, *args: Any, **options: Any) -> Any:
        if (submitter := origin()) and type(pool).__name__ != "InterpreterPoolExecutor":  # which pickles its jobs
            function = functools.partial(run_job, submitter, function)
        job = plain_submit(pool, function, *args, **options)
        if attempt := calling_attempt():
            attempt.pool_jobs.add(job)
            job.add_done_callback(attempt.pool_jobs.discard)
        return job

    threading.Thread.start = start  # type: ignore[method-assign, assignment]
    ThreadPoolExecutor.submit = submit  # type: ignore[method-assign, assignment]
