"""Ends the steps of an attempt, and tells the cluster which errors were uncaught and when the undo tasks may start."""

import asyncio
import itertools
from contextlib import suppress

from .._core.config import log
from .._core.frames import Frame
from .._errors import QuorateError, StepError
from .._tasks.attempt import Attempt
from .history import UNDO
from .operations import Operations
from .plain_values import explain_missing_attribute
from .store import Future, StepStore, all_done


class Ending:
    """Runs on the I/O loop."""

    def __init__(self, attempt: Attempt, store: StepStore, operations: Operations) -> None:
        self._attempt = attempt
        self._store = store
        self._operations = operations

    async def close(self, grace: float, lease_ended: asyncio.Future[None], verdict: str) -> None:
        if verdict == "complete":
            self._check_undo_names()
            self._operations.note_handled_outage(is_replay=False)
        await self._store.finish_functions(grace, lease_ended, completes=verdict == "complete")
        if verdict == "fail" and self._has_undo():  # the settlement may start the rollback
            self._attempt.stop("the handler has failed")
            await self._await_functions()
        with self._store.lock:
            self._record_ending(verdict)
        await self._store.close(lease_ended, self._uncaught)

    def _record_ending(self, verdict: str) -> None:
        attempt = self._attempt
        waits = self._operations.signal_waits
        if not attempt.knows_outages:
            return
        if verdict == "complete":
            waits.withdraw_rest()
        elif attempt.raised is None:
            waits.save()
        elif attempt.uncaught:
            self._store.save_records(attempt.requests.failure_records(attempt.lease["epoch"], ()))
        else:
            records = attempt.requests.failure_records(attempt.lease["epoch"], attempt.raised)
            self._store.save_records(records + waits.failure_records())

    def explain(self, error: BaseException) -> None:
        """Any thread may call it."""
        with self._store.lock:
            explain_missing_attribute(error, self._store.known)

    def abandon_held_calls(self) -> None:
        """Any thread may call it."""
        self._store.abandon_held()

    def has_held_call(self, caller: object) -> bool:
        """Any thread may call it."""
        return any((held.frame or self._attempt) is caller for held in self._store.held_calls())

    def _check_undo_names(self) -> None:
        """An undo whose name no step has belongs to the step before it, unless that has an undo of its own."""
        with self._store.lock:
            used = dict(self._store.names.last_use)
        for previous, name in itertools.pairwise([UNDO, *used]):
            step = name.removesuffix(UNDO)
            is_named = step in used or self._store.history.has(step)
            if not is_named and (previous.endswith(UNDO) or previous + UNDO in used):
                message = "the undo %r of task %s names no step; pass t.undo the name of the step that it undoes"
                log.warning(message, step, self._attempt.id)

    def _uncaught(self) -> list[str]:
        """Includes the concurrent failures that no branch has gone past, because asyncio.gather raises only the first."""
        raised = min((error._raised for error in self._attempt.uncaught if error._raised), default=0)
        errors = [error for error in self._attempt.uncaught if error._began <= raised]  # a later step may be a refund
        known = self._store.known
        began = min(error._began for error in errors)
        with self._store.lock:
            names = [error.step for error in errors if known.get(error.step, {}).get("state") == "failed"]
            for point, frame in self._operations.latest.items():
                overlaps = point.began < raised and point.ended > began
                if names and overlaps and not self._is_passed(frame):
                    names += [name for name in frame.steps if known.get(name, {}).get("retryable")][:1]  # one stands for its map
            if names:
                names += self._concurrent(min(errors, key=lambda error: known.get(error.step, {}).get("seq", 0)))
        return list(dict.fromkeys(names))

    def _concurrent(self, error: StepError) -> list[str]:
        """Returns the steps that were saved after a failure, but began before the handler knew of it."""
        history = self._store.history
        seq = history.known.get(error.step, {}).get("seq", 0)
        steps = [history.known.get(name) for outer in error._concurrent for name in (outer, *history.below.get(outer, ()))]
        steps += [history.known.get(name) for name in error._blocked]
        steps = [step for step in steps if step and step["state"] != "failed"]
        steps += [history.known.get(name) for outer in error._beaten for name in (outer, *history.below.get(outer, ()))]
        return [step["name"] for step in steps if step and step["seq"] > seq]

    def _is_passed(self, frame: Frame | None) -> bool:
        """Returns whether the operation is inside a step or race that has succeeded."""
        while frame and self._store.known.get(frame.name, {}).get("state") != "done":
            frame = frame.parent
        return frame is not None

    async def report_stop(self) -> None:
        """Follows a refused settlement. The cluster refuses this request too, and starts the undo tasks without more delay."""
        attempt = self._attempt
        if self._has_undo() and await self._await_functions():
            with suppress(QuorateError):
                await attempt.cluster.call("POST", f"/v1/tasks/{attempt.id}/suspend", attempt.claim)

    def unreturned(self) -> list[Future]:
        return self._operations.unreturned()

    def _has_undo(self) -> bool:
        with self._store.lock:
            return any(step["kind"] == "undo" for step in self._store.known.values())

    async def _await_functions(self) -> bool:
        """Returns whether all functions have returned in time, including the tries that have timed out."""
        if running := self._operations.unreturned():
            with self._attempt.waiting(), suppress(TimeoutError):
                await asyncio.wait_for(all_done(running), self._store.finish_seconds())
        return all(future.done() for future in running)
