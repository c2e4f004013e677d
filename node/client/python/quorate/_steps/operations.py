"""The common parts of all step operations: finding the enclosing step, claiming the names, saving and waiting."""

import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractAsyncContextManager, contextmanager, nullcontext, suppress
from datetime import datetime
from typing import Any

from .._core.caller import origin
from .._core.config import log
from .._core.frames import Frame, enclosing, promise, racing
from .._errors import Cancelled, PermanentError, ReleaseError, StepError, ThrottledError
from .._introspection import lineage as _lineage
from .._tasks.attempt import TRY_TIMED_OUT, Attempt
from .history import DiffersError, Json, Names, scope_of
from .identity import Identity
from .reruns import Reruns
from .runners import AsyncRunner, BlockingRunner
from .signal_waits import SignalWaits
from .store import IDLE_SECONDS, Future, StepStore
from .unwinding import Unwinding, await_stop

MAX_STEPS = 10_000
MAX_NAME_BYTES = 256


class Operations:
    """The lock of the StepStore guards its fields."""

    def __init__(self, attempt: Attempt, store: StepStore, runner: BlockingRunner | AsyncRunner) -> None:
        self._attempt, self._store, self._runner = attempt, store, runner
        self.count = 0
        self.signal_waits = SignalWaits(attempt, store)
        self._ambiguous: dict[str, str] = {}  # errors for the names that must not be used again; see _admit_stray
        self.functions: set[Frame] = set()  # the steps whose functions are running
        self.latest: dict[_lineage.Point, Frame] = {}  # the operations that their own branch has not gone past
        self._returned: Future | None = None
        self._caught_up = False  # the latest operation is new
        self.records_saved: list[Future] = []  # the handler's latest submissions and signals
        self.raised_outage: tuple[StepError, Frame] | None = None  # one that outage_wait would have kept from the handler
        self._has_advised = False

    def parent(self) -> Frame | None:
        caller = origin()
        return caller if isinstance(caller, Frame) and caller.names.history is self._store.history else None

    def is_replaying(self) -> bool:
        with self._store.lock:
            return not self._caught_up and self._names(self.parent()).next_saved() is not None

    def current_names(self) -> Names:
        with self._store.lock:
            return self._names(self.parent())

    def _names(self, parent: Frame | None) -> Names:
        if not parent:
            return self._store.names
        parent.inner = parent.inner or Names(
            self._store.history, f"{parent.name}/", (*parent.names.enclosing, parent.fingerprint)
        )
        return parent.inner

    @contextmanager
    def open(self, name: str, kind: str, identity: Identity | str = "", items: list[Identity] | None = None) -> Iterator[Frame]:
        """items identifies the items of a map."""
        parent, branch, is_signal = self.parent(), racing.get(), kind == "signal"
        if parent:
            parent.has_inner = True
        if self._attempt.locks:
            for release in self._attempt.locks.note_operation(goes_on=kind != "publish"):
                self._store.track_write(release)
        written = f"{self.valid(name)}#" if is_signal else self.valid(name)
        with self._store.lock:
            if parent and parent.has_expired():
                self.check()
                raise Cancelled(TRY_TIMED_OUT)  # on a thread that the function has started
            names = self._names(parent)
            point = _lineage.advance(self._attempt.stopped)
            if kind not in ("undo", "publish"):  # they have no result to swap
                self._require_order(names, name, written, point)
            if is_signal and names.prefix:
                raise self._store.fatal(f"step {names.prefix[:-1]!r} waits for the signal {name!r}; wait outside the step")
            frame = Frame(parent, names, "", written, branch)
            frame.attempt = self._attempt
            frame.kind, frame.signal = kind, name if is_signal else ""
            if not parent and written in self._ambiguous:
                raise self._store.fatal(self._ambiguous[written])
            if not parent and origin() is not self._attempt:
                self._admit_stray(frame)
            self._claim(frame, identity, items)
            if frame.on_operation:
                frame.on_operation(frame)
            names.active.add(written)
            names.last_use[written] = frame.point = point
            self._advance(frame, point)
            if branch and (parent is None or parent.branch is not branch):
                branch.frames.append(frame)
                if not branch.started.done():
                    if branch.saved_winner not in ("", frame.name):
                        branch.lost.set_result(None)
                    branch.started.set_result(None)
            else:
                frame.is_ordered = bool(frame.steps)
            self._reach(frame, [item.fingerprint() for item in items] if items else [frame.fingerprint])
            self.reorder(frame)
            if self._attempt.requests.unsaved and not parent:
                self.records_saved = self._store.save_records(self._attempt.requests.take_unsaved())
            if self.signal_waits.unsaved and not parent:
                self.records_saved = self.signal_waits.save()  # the queue is ordered
            if self.raised_outage and kind not in ("undo", "publish") and self._follows(frame, self.raised_outage[1]):
                self.note_handled_outage(is_replay=self._store.history.has(frame.name))
        try:
            with self.inside(frame):
                yield frame
        finally:
            if frame.is_ordered and not names.prefix:  # a replay skips inner steps, so they count when the outer one ends
                with self._store.lock:
                    self.count += sum(len(self._store.history.below.get(step, ())) for step in frame.steps if kind == "value")

    def _follows(self, frame: Frame, failed: Frame) -> bool:
        """Returns whether the operation shows that the handler has gone past a failure, unlike one of a concurrent branch."""
        if frame.names is not failed.names or not (frame.point and failed.point):
            return False
        return frame.point.branch is failed.point.branch or self._runner.in_handler()

    def note_handled_outage(self, is_replay: bool) -> None:
        """Logs the remedy for the first outage of the task that becomes final."""
        with self._store.lock:
            if self.raised_outage and not (is_replay or self._has_advised):
                log.warning(
                    'task %s has gone on after an outage, so the failure is final; to wait instead, set outage_wait="10m": %s',
                    self._attempt.id,
                    self.raised_outage[0],
                )
            self._has_advised |= self.raised_outage is not None
            self.raised_outage = None

    async def await_records(self) -> None:
        """Precedes work outside the cluster. Other operations are queued behind the records."""
        for saved in self.records_saved:
            if not saved.done():
                await self.join(saved)

    def _require_order(self, names: Names, name: str, written: str, point: _lineage.Point) -> None:
        if written in names.active:
            raise self._store.fatal(f"two concurrent steps are named {name!r}; give each its own name, or use t.map")
        if written in names.last_use and not point.follows(names.last_use[written]):
            raise self._store.fatal(
                f"two concurrent branches use the step name {name!r}, so a replay could swap their results; "
                "give each its own name, or use t.map"
            )

    def _advance(self, frame: Frame, point: _lineage.Point) -> None:
        previous = point.previous
        while previous and previous.branch is None:  # the creation of an asyncio task
            previous = previous.previous
        if previous and previous.ended < point.began:
            self.latest.pop(previous, None)
        self.latest[point] = frame

    def _admit_stray(self, frame: Frame) -> None:
        frame.is_stray = True
        if running := next((other for other in self.functions if not other.is_stray), None):
            message = (
                f"step {frame.written!r} runs on a thread that may or may not work for step {running.name!r}; "
                "use a ThreadPoolExecutor, or run the work in contextvars.copy_context()"
            )
            # A replay that skips the running step would give this one's value to the next use of its name.
            if self._attempt.strict or frame.written in frame.names.last_use:
                raise self._store.fatal(message)
            self._ambiguous[frame.written] = message
            log.warning("%s", message)

    def _claim(self, frame: Frame, identity: Identity | str, items: list[Identity] | None) -> None:
        names, in_race = frame.names, frame.branch is not None
        try:
            if frame.signal:
                frame.name = names.claim_signal(frame.signal)
            elif items is None:
                frame.name = names.claim(frame.written, frame.kind, identity, in_race)
                if frame.rename_question and frame.kind == "question":
                    frame.name = frame.rename_question(frame)
            else:
                frame.name = names.claim_map(frame.written, items, in_race)
            frame.steps = [frame.name] if items is None else names.claim_items(frame.written, frame.name, frame.kind, items)
        except DiffersError as error:
            raise self._store.differs(str(error)) from None
        frame.fingerprint = identity if isinstance(identity, str) else identity.fingerprint()
        frame.word_sums = "" if isinstance(identity, str) else identity.word_sums
        for name in frame.steps:
            self.valid(name)
        outer = frame.parent
        while outer and outer.names is names:
            if outer.claimed is not None:
                outer.claimed.append(frame.name)
            outer = outer.parent

    def _reach(self, frame: Frame, fingerprints: list[str]) -> None:
        """Records how far the run has come."""
        history = self._store.history
        has_lost = frame.branch is not None and frame.branch.lost.done()
        for name, fingerprint in zip(frame.steps, fingerprints, strict=False):
            step = history.known.get(name, {})
            if has_lost or step.get("kind") in ("value", "file"):
                history.pass_by(name, *history.below.get(name, ()))
            elif step.get("fingerprint") == fingerprint:
                history.reach(name)
        if not frame.names.prefix:
            self.count += len(frame.steps)
        is_saved = history.has(frame.name) and not history.known.get(frame.name, {}).get("unread")
        if is_saved or (frame.steps and frame.kind != "first" and not has_lost):  # those leave no step behind at once
            self._caught_up = not is_saved
            self._attempt.log.release(repeated=is_saved)

    def reorder(self, frame: Frame) -> None:
        with self._store.lock:
            if frame.is_ordered and not frame.ended:
                self._store.order.enter(frame, self._runner.in_handler())

    @contextmanager
    def running(self, frame: Frame) -> Iterator[None]:
        """Encloses one try of a step's function."""
        with self._store.lock:
            frame.inner = None
            self.functions.add(frame)
        try:
            yield
        finally:
            with self._store.lock:
                self.functions.discard(frame)
                if self._returned and not self.functions:
                    self._returned.set_result(None)
                    self._returned = None

    def may_unwind(self, frame: Frame, may_rerun: bool = False) -> AbstractAsyncContextManager[None]:
        if not self._attempt.unwind_waits:
            return nullcontext()
        reruns = Reruns(self._attempt, self._store, self.functions) if may_rerun else None
        return Unwinding(frame, self._store, self._runner, reruns)

    @contextmanager
    def in_place_of_unwound(self, rerun: Frame) -> Iterator[None]:
        """Leaves the unwound frame first, in which every operation raises."""
        token = enclosing.set(rerun.parent)
        try:
            with self.inside(rerun):
                self.reorder(rerun if rerun.point or not rerun.parent else rerun.parent)  # an item takes the turn of its map
                yield
        finally:
            with suppress(ValueError):  # the garbage collector closes an abandoned coroutine in another context
                enclosing.reset(token)

    def unreturned(self) -> list[Future]:
        """Returns futures that are done when no step's function runs."""
        with self._store.lock:
            if not self.functions:
                return self._store.threads()
            self._returned = self._returned or promise()
            return [self._returned, *self._store.threads()]

    @contextmanager
    def inside(self, frame: Frame) -> Iterator[None]:
        token, lineage = None, _lineage.latest.set(_lineage.latest.get())
        try:
            with self._store.lock:
                if not frame.ended:
                    self._store.begin(frame)
                self.check()
            token = enclosing.set(frame)
            yield
        finally:
            self._store.end(frame)
            with suppress(ValueError):  # the garbage collector closes an abandoned coroutine in another context
                _lineage.latest.reset(lineage)  # a replay skips the inner operations
                if token:
                    enclosing.reset(token)

    def valid(self, name: str) -> str:
        if not isinstance(name, str) or not name or len(name.encode(errors="replace")) > MAX_NAME_BYTES:
            raise self._store.fatal(f"the step name {name!r:.300} is invalid; use 1 to {MAX_NAME_BYTES} bytes of text")
        if not name.isascii() and any("\ud800" <= character <= "\udfff" for character in name):
            raise self._store.fatal(f"the step name {name!r} is not valid Unicode")
        return name

    def check(self) -> None:
        self._runner.check()
        if self._attempt.fatal:
            raise PermanentError(self._attempt.fatal)

    async def defer(self, release: ReleaseError) -> None:
        """Ends only with the attempt or an enclosing function, so that the handler cannot mistake the release for a failure."""
        self._store.defer(enclosing.get(), release)
        await await_stop(enclosing.get(), self._runner)

    async def join(self, future: Future) -> Any:
        await self._runner.wait(future)
        if future.cancelled():  # the attempt has ended
            self.check()
        if isinstance(error := future.exception(), ThrottledError):
            await self.defer(error)
        return future.result()

    def request(self, frame: Frame, **fields: Any) -> Json:
        scope = scope_of((*frame.names.enclosing, frame.word_sums) if frame.word_sums else frame.names.enclosing)
        identity = {"fingerprint": frame.fingerprint, "scope": scope} if self._attempt.protocol >= 2 else {}
        if self._attempt.cluster.in_memory and (point := frame.point or (frame.parent and frame.parent.point)):
            fields["began"] = point.began  # virtual time does not order the steps
        if frame.tries > 1 and self._attempt.protocol >= 3:
            fields["tries"] = frame.tries
        return {"name": frame.name, **{key: value for key, value in identity.items() if value}, **fields}

    async def save(self, *requests: Json, withdrawn: Sequence[str] = ()) -> None:
        with self._store.lock:  # a branch that has lost opens nothing after its withdrawal
            self.check()
            groups = self._store.save(list(requests), withdrawn)
        for saved in groups:
            await self.join(saved)

    async def sleep(self, frame: Frame, name: str) -> None:
        """Waits for the end of a saved sleep."""
        due_at = self._store.known[name].get("due_at")
        is_long = due_at is not None and datetime.fromisoformat(due_at).timestamp() - time.time() > IDLE_SECONDS
        # Only the handler's own sleep shows that it has nothing else to do.
        with self._store.watch(frame, [name], is_map=False, is_long_sleep=is_long and self._runner.in_handler()) as done:
            await self.join(done)
