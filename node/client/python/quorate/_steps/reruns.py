"""Runs an unwound step again in place, once the proxy says that its wait is over.

An attempt that must wait ends when its other steps have finished. They never would if they needed something from the
unwound function, such as an event that it sets, or a lock that the handler holds around its step.

Invariants:

- Only the outermost unwound step runs again, and only after each of its refused calls has passed a check.
- It overlaps no function or proxied call of its last try. It repeats that try's unsaved calls, as the next attempt would.
- After a limit, it repeats no tool call. That call could use up the budget again, and so be repeated at each reset.
- It calls no function of a step without retries again. That function may have changed the handler's state.
- It gets a new frame. The old one stays unwound, so a job or a thread that the last try has left behind can make no call.
- Nothing runs again if any wait of the attempt has no check, or has unwound a step without retries. The rerun could need a
  lock that is held around that wait.
"""

import asyncio
import copy

from .._core.frames import Frame, is_unwinding
from .._errors import ReleaseError
from .._proxy.tool_resends import has_calls_in_flight, may_repeat_in_vain, wait_checks
from .._proxy.wait_checks import WaitCheck
from .._tasks.attempt import Attempt
from .store import StepStore

CHECK_SECONDS: float = 2


class WaitIsOver(BaseException):
    """Leaves an unwound try. It never reaches the program."""

    def __init__(self, rerun: Frame) -> None:
        self.rerun = rerun


class Reruns:
    def __init__(self, attempt: Attempt, store: StepStore, functions: set[Frame]) -> None:
        self._attempt = attempt
        self._store = store
        self._functions = functions

    async def until_wait_is_over(self, unwound: Frame) -> None:
        """Runs on the I/O loop."""
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            checks = self._checks(unwound)
            if checks and all([await check.is_over(self._attempt) for check in checks]):
                return

    def begin(self, unwound: Frame) -> Frame | None:
        """Returns the frame of the step's next try, if it may still have one."""
        with self._store.lock:
            if not self._checks(unwound):
                return None
            rerun = copy.copy(unwound)
            rerun.blocked = 0
            rerun.thread = rerun.unwinding = None
            rerun.awaits_tool = rerun.has_unwound = False
            if unwound.unwinding and not unwound.unwinding.done():  # its own timeout has ended the function
                unwound.unwinding.set_result(None)
            self._store.resume(unwound, rerun)
            return rerun

    def _checks(self, unwound: Frame) -> list[WaitCheck]:
        """Returns nothing if the step must not run again now."""
        with self._store.lock:
            if not (self._may_resume() and self._has_caller(unwound)):
                return []
            if any(unwound in frame.outward() for frame in self._functions):
                return []
            if any(frame.has_unwound or unwound in frame.outward() for frame in self._store.single_tries):
                return []
            checks: list[WaitCheck] = []
            for frame, release in self._store.deferrals:
                if not (frame and wait_checks(frame)) or has_calls_in_flight(frame):
                    return []
                path = list(frame.outward())
                if unwound in path:
                    if not all(_is_repeatable(inner, unwound, release) for inner in path[: path.index(unwound) + 1]):
                        return []
                    checks += wait_checks(frame)
            return checks

    def _may_resume(self) -> bool:
        attempt = self._attempt
        is_final = attempt.reason() or attempt.uncaught or attempt.fatal
        ends_for_a_wait = any(release is attempt.ending for _, release in self._store.deferrals)
        return ends_for_a_wait and not (is_final or attempt.draining or attempt.has_stuck_call)

    def _has_caller(self, unwound: Frame) -> bool:
        if unwound.has_expired() or is_unwinding(unwound.parent):
            return False
        return not any(outer.ended or (outer.awaits_tool and outer is not unwound) for outer in unwound.outward())


def _is_repeatable(frame: Frame, unwound: Frame, release: ReleaseError) -> bool:
    has_ended = (frame.ended or frame is unwound) and (not frame.thread or frame.thread.done())
    return has_ended and not (has_calls_in_flight(frame) or may_repeat_in_vain(frame, release))
