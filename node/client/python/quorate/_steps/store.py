"""An attempt's copy of its task's steps. It saves steps in batches, polls for awaited ones and decides when to suspend."""

import asyncio
import concurrent.futures
import math
import threading
import time
from collections import deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any

from .._core import codec as _codec
from .._core.frames import Branch, Frame, HeldCall, enclosing, expiries, promise
from .._errors import PermanentError, QuorateError, ReleaseError, ThrottledError
from .._introspection.event_loop import expire_own_timeout, has_pending_timeout
from .._introspection.lineage import clock
from .._proxy.tool_resends import lacks_check, may_repeat_in_vain, seconds_since_call
from .._tasks.attempt import STOPPED, SUSPENDED, THROTTLED_SECONDS, YIELDED, Attempt, running_loop
from .._transport.cluster import LONG_POLL_SECONDS, Node
from .._transport.link import start
from .history import History, Json, Names
from .order import Order
from .tool_state.baseline import Baseline

MAX_BATCH = 256
MAX_RECORDS = 1024  # of submissions and signals in one request
BATCH_BYTES = 900 << 10  # below the request limit of nginx; a larger step is sent alone
IDLE_SECONDS = 1.0  # of waiting before the handler suspends
TEST_IDLE_SECONDS = 0.1  # the same in the test runner
SETTLE_SECONDS = 0.02  # for callbacks that became ready while the handlers' loop was blocked
UNWIND_GRACE_SECONDS: float = 5  # for the other steps to finish, before the function of a waiting step is cancelled
LAST_SAVE_SECONDS = 8  # the longest that unsaved values delay an outcome
TEST_FINISH_SECONDS = 2  # for running functions after an uncaught error in the test runner; otherwise one lease period
FINAL_STATES = ("completed", "failed", "cancelled", "timed_out", "rolled_back")

Future = concurrent.futures.Future[Any]


@dataclass(eq=False)
class _Group:
    """Requests of one operation, which the cluster accepts or rejects together."""

    requests: list[Json] = field(default_factory=list)
    size: int = 0
    withdrawn: Sequence[str] = ()
    uncaught: Sequence[str] = ()
    records: Sequence[str] = ()  # see _tasks/requests.py
    saved: Future = field(default_factory=promise)


@dataclass(eq=False)
class _Wait:
    frame: Frame
    open: set[str]
    is_map: bool
    is_long_sleep: bool
    done: Future = field(default_factory=promise)


class StepStore:
    """Coroutines run on the I/O loop. Other methods may be called from any thread.

    A request that fails either fails its future with PermanentError, or stops the attempt and leaves the future open.
    """

    def __init__(self, attempt: Attempt) -> None:
        self._attempt, self._path = attempt, f"/v1/tasks/{attempt.id}"
        self.lock = threading.RLock()
        self.history = History(attempt.strict)
        self.known = self.history.known
        self.baseline = Baseline()  # of the data that an agent framework's tools change
        self.order = Order(self.lock, self.known, lambda seq: bool(self._waits) and self._cursor < seq)
        self._cursor = 0
        self._queue: deque[_Group] = deque()
        self._sending = self._polling = False
        self._waits: dict[Frame, _Wait] = {}
        self._awaited: dict[str, _Wait] = {}
        self._busy: set[object] = set()  # operations and branches that do not wait, and unfinished background work
        self._parked: dict[Frame, tuple[Future, asyncio.Task[Any] | None]] = {}
        self._deferred: set[Frame] = set()  # those that wait for the attempt's end, and the operations around them
        self._spared: set[Frame] = set()  # deferred, but not unwound, because they could not run again in place
        self.deferrals: list[tuple[Frame | None, ReleaseError]] = []
        self.resumed: Future | None = None  # exists while deferrals end the attempt, and is done if reruns cancel them all
        self.single_tries: set[Frame] = set()  # the steps without retries that have begun, and are not saved
        self._held: list[HeldCall] = []
        self._passed: set[Frame | None] = set()  # the callers of the held calls that have passed; None is the handler
        self._unwind_timer: Future | None = None  # exists while a grace period runs
        self._consumer_turns: list[Future] = []
        self._may_unwind = False
        self._idle = False
        self._changes = 0  # invalidates the suspension timer
        self._requests: set[Future] = set()
        self._writes: set[Future] = set()
        self._threads: set[Future] = set()
        kept = attempt.lease.pop("kept_steps", None) or {}
        self._learn_page(kept)
        self.order.replayed = self._cursor
        self._began_in_outage = bool(kept.get("outage"))
        self._has_new_code = attempt.protocol >= 3 and attempt.code != kept.get("code", "")
        self.history.code_since = self._cursor if self._has_new_code else kept.get("code_since", 0)
        self._has_expired_try = False
        self.names = Names(self.history)
        self._has_new_version = bool(kept and attempt.version and attempt.version != kept.get("version"))

    def is_probing(self) -> bool:
        """Returns whether the last attempt has ended in an outage, and no step has succeeded since."""
        return self._began_in_outage and self.history.last_success <= self.order.replayed

    def fatal(self, reason: str) -> PermanentError:
        """Fails the task permanently, even if the handler catches the returned error."""
        self._attempt.fatal = self._attempt.fatal or reason
        return PermanentError(reason)

    def differs(self, reason: str) -> PermanentError:
        """Like fatal, but leaves the task to a worker whose code matches its steps. The reason contains step_differs."""
        self._attempt.unreadable |= self._attempt.protocol >= 3 and not self._attempt.fatal
        return self.fatal(reason)

    def begin(self, frame: Frame) -> None:
        with self.lock:
            self._busy.add(frame)
            self._busy.discard(frame.branch)
            self._changed()

    def end(self, frame: Frame) -> None:
        with self.lock:
            if not frame.ended:
                frame.ended = True
                if frame.point:
                    frame.point.ended = next(clock)
                frame.names.active.discard(frame.written)
                self.order.leave(frame, self._attempt.handler_loop)
                self._unwatch(frame)
                self._busy.discard(frame)
                if frame.branch and frame.branch.is_between_operations():  # a suspension would wait only for the others
                    self._busy.add(frame.branch)
                self._changed()

    def end_branch(self, branch: Branch) -> None:
        with self.lock:
            self._busy.discard(branch)
            self._changed()

    def defer(self, frame: Frame | None, release: ReleaseError) -> None:
        """Releases the task as soon as all other running functions are saved. The operation must not continue."""
        with self.lock:
            if not self._attempt.ending:
                self._attempt.ending = release
                self.resumed = promise()
            self.deferrals.append((frame, release))
            self._block(frame, 1)
            is_spared = frame is not None and lacks_check(frame) and (frame.has_expired() or not frame.blocks_consumer)
            while frame:
                is_spared |= may_repeat_in_vain(frame, release)
                if is_spared:
                    self._spared.add(frame)
                self._deferred.add(frame)
                self.order.leave(frame, self._attempt.handler_loop)
                frame = frame.parent
            self._changed()

    def interrupt(self, frame: Frame | None, release: ReleaseError) -> None:
        """Like defer, from inside a function. Its value is not saved, even if its own timeout lets it return."""
        with self.lock:
            (frame or self._attempt).awaits_tool = True
            outer = frame
            while outer:
                outer.interrupted = True
                if outer.thread:
                    self._busy.discard(outer.thread)
                outer = outer.parent
            if frame and frame.ended:  # a function that its caller has left behind
                frame.unwinding = frame.unwinding or promise()
            self.defer(frame, release)

    def resume(self, unwound: Frame, rerun: Frame) -> None:
        """Cancels the deferrals within a step that runs again in a new frame. The caller holds the lock."""
        others = [(frame, release) for frame, release in self.deferrals if not frame or unwound not in frame.outward()]
        self._block(unwound.parent, len(others) - len(self.deferrals))
        self.deferrals = others
        still_deferred = {outer for frame, _ in others if frame for outer in frame.outward()}
        self._deferred &= still_deferred
        self._spared &= still_deferred
        for outer in set(rerun.outward()) - still_deferred:
            outer.interrupted = False
        self._attempt.has_rerun = True
        self._attempt.ending = others[0][1] if others else None
        self.begin(rerun)
        if not others and (resumed := self.resumed):
            if self._unwind_timer:
                self._unwind_timer.cancel()
            self.resumed = self._unwind_timer = None
            self._may_unwind = False
            resumed.set_result(None)

    def around_busy(self) -> set[Frame]:
        """Returns the operations that enclose a busy one."""
        outer: set[Frame] = set()
        with self.lock:
            for busy in self._busy:
                frame = busy.parent if isinstance(busy, Frame) else None
                while frame and frame not in outer:
                    outer.add(frame)
                    frame = frame.parent
        return outer

    def _unwind(self) -> None:
        """Ends the deferred functions that contain no busy operation, once the grace period is over; see unwinding.py."""
        if not self._may_unwind:
            self._unwind_timer = self._unwind_timer or self.background(self._await_unwind_grace(UNWIND_GRACE_SECONDS))
            return
        callers = [busy for busy in self._busy if isinstance(busy, Frame)]
        callers += [frame for frame in self._deferred if frame.awaits_tool]  # a busy step may await one of their other calls
        quiet = min(map(seconds_since_call, callers), default=math.inf)
        if quiet < UNWIND_GRACE_SECONDS:
            self._unwind_timer = self._unwind_timer or self.background(self._await_unwind_grace(UNWIND_GRACE_SECONDS - quiet))
            return
        for turn in self._consumer_turns:
            if not turn.done():
                turn.set_result(None)
        if not self._consumer_turns:
            self._unwind_now()

    def _unwind_now(self) -> None:
        for frame in self._deferred - self._spared - self.around_busy():
            self._deferred.discard(frame)
            if frame.unwinding and not frame.unwinding.done():
                frame.interrupted = True
                frame.unwinding.set_result(None)

    async def _await_unwind_grace(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
        with self.lock:
            self._unwind_timer = None
            self._may_unwind = True
            self._changed()

    @contextmanager
    def unwind_on_exit(self) -> Iterator[Future]:
        """Lets an asyncio consumer choose the moment of the unwinding. The future is done once no proxied call delays it."""
        turn = promise()
        with self.lock:
            self._consumer_turns.append(turn)
            self._may_unwind = True
            self._changed()
        try:
            yield turn
        finally:
            with self.lock:
                self._consumer_turns.remove(turn)
                if turn.done():
                    self._unwind_now()

    @contextmanager
    def pause(self, held: HeldCall) -> Iterator[Future]:
        """Encloses the wait before a held call is sent again. The future is done if the attempt ends instead."""
        with self.lock:
            if not (held in self._held or held.ended.done()):
                self._held.append(held)
            pause = held.pause = promise()
        try:
            with self.blocked(held.frame):
                yield pause
        finally:
            with self.lock:
                held.pause = None

    def note_passed(self, held: HeldCall) -> None:
        with self.lock:
            self._passed.add(held.frame)

    def must_stay(self) -> bool:
        """Returns whether another attempt would repeat a held call, and nothing but a refusal would end this attempt."""
        with self.lock:
            return not (self._waits or self._parked) and any(not (frame and frame.ended) for frame in self._passed)

    def held_calls(self) -> list[HeldCall]:
        with self.lock:
            return list(self._held)

    def drop_held(self, held: HeldCall, is_abandoned: bool) -> None:
        """An abandoned call ends the attempt, because its caller must not go on without the tool."""
        with self.lock:
            if held not in self._held:
                return
            self._held.remove(held)
            if is_abandoned:
                if held.frame and held.blocks_consumer:
                    held.frame.blocks_consumer = True
                    self._may_unwind = True  # the steps behind it cannot use a grace period, and may time out in it
                self.interrupt(held.frame, held.release)
            if held.pause:
                held.pause.set_result(None)
            held.ended.set_result(None)

    def abandon_held(self, frame: Frame | None = None) -> None:
        """Abandons the held calls of a step's function, or all of them."""
        for held in self.held_calls():
            if frame is None or (held.frame and held.frame.name == frame.name):  # a try with a timeout has its own frame
                self.drop_held(held, is_abandoned=True)

    def background(self, coroutine: Coroutine[Any, Any, Any]) -> Future:
        """Starts a coroutine that ends with the attempt at the latest."""
        return self._track(self._requests, start(coroutine))

    def track_write(self, future: Future) -> Future:
        """Delays the suspension and the attempt's outcome until the future is done."""
        return self._track(self._writes, future, busy=True)

    def track_thread(self, future: Future) -> Future:
        """Like track_write, for a function that continues even if its caller was cancelled."""
        with self.lock:
            if frame := enclosing.get():
                frame.thread = future
            self._track(self._threads, future, busy=not (frame and frame.interrupted))
        for expiry in expiries():
            expiry.add_done_callback(lambda _: self._ignore(future))
        return future

    def _ignore(self, future: Future) -> None:
        with self.lock:
            self._busy.discard(future)
            self._changed()

    def track_timed(self, future: Future) -> None:
        """Like track_thread, for a try whose own frame shows whether it is busy."""
        self._track(self._threads, future)

    def in_progress(self) -> list[str]:
        with self.lock:
            return [frame.name for frame in (*self._busy, *self._waits) if isinstance(frame, Frame)]

    def around_waits(self) -> list[str]:
        """Returns the operations that enclose a wait, such as a race. They have begun, but are not busy."""
        names: dict[str, None] = {}
        with self.lock:
            for wait in self._waits:
                frame = wait.parent
                while frame and not frame.ended:
                    names[frame.name] = None
                    frame = frame.parent
        return list(names)

    def threads(self) -> list[Future]:
        with self.lock:
            return list(self._threads)

    def expire(self, expiry: Future) -> None:
        """Ends the operations of a try that has timed out, although its function may continue."""
        with self.lock:
            self._has_expired_try = True
            expiry.set_result(None)
            for frame in self._deferred:  # the steps behind it may time out too, and would then repeat their calls
                if frame.blocks_consumer and expiry in frame.expiries:
                    self._spared.update(frame.outward())
            for frames in self._waits, self._busy:  # ending a wait makes the frames around it busy
                for frame in [frame for frame in frames if isinstance(frame, Frame) and expiry in frame.expiries]:
                    self.end(frame)

    def _track(self, futures: set[Future], future: Future, busy: bool = False) -> Future:
        def forget(_: object) -> None:
            with self.lock:
                futures.discard(future)
                if busy:
                    self._busy.discard(future)
                    self._changed()

        with self.lock:
            futures.add(future)
            if busy:
                self._busy.add(future)
                self._changed()
        future.add_done_callback(forget)
        return future

    def finish_seconds(self) -> float:
        """Limits the wait for running functions after a failure, because one may be waiting for the step that has failed."""
        return TEST_FINISH_SECONDS if self._attempt.cluster.in_memory else float(self._attempt.lease["lease_seconds"])

    async def finish_functions(self, grace: float, lease_ended: asyncio.Future[None], completes: bool) -> None:
        """Waits for the functions that the handler has left running, as far as the end of the attempt allows."""
        attempt = self._attempt
        if isinstance(attempt.ending, ReleaseError):
            self.defer(None, attempt.ending)
            timeout = min(self.finish_seconds(), attempt.time_limit - time.monotonic()) if attempt.uncaught else None
            either: list[asyncio.Future[Any]] = [asyncio.wrap_future(attempt.stopped), lease_ended]
            await asyncio.wait(either, timeout=timeout, return_when=asyncio.FIRST_COMPLETED)
        if attempt.is_effect and self._has_expired_try and not completes:  # a report says that it can no longer happen
            with attempt.waiting():
                await all_done(self.threads())
        elif attempt.reason() == STOPPED:
            await self._flush(self._threads, lease_ended, asyncio.get_running_loop().time() + grace)

    async def close(self, lease_ended: asyncio.Future[None], uncaught: Callable[[], list[str]]) -> None:
        """Saves the values of finished functions while the lease lasts, then ends all requests."""
        loop = asyncio.get_running_loop()
        if self._attempt.unreadable:  # the marks would mislead the code that matches the steps
            self.history.mismatched.clear()
        if self._attempt.uncaught:
            await self._flush(self._writes, lease_ended, loop.time() + LAST_SAVE_SECONDS)
            if names := uncaught():
                self._enqueue([_Group(uncaught=names[:MAX_BATCH])])
        if self._attempt.protocol >= 2 and (self.history.mismatched or self.history.reached or self._has_new_version):
            self._enqueue([_Group()])
        await self._flush(self._writes, lease_ended, loop.time() + LAST_SAVE_SECONDS)
        self._attempt.stop("the attempt has ended")
        with self.lock:
            requests = list(self._requests)
        for request in requests:
            request.cancel()

    async def _flush(self, futures: set[Future], lease_ended: asyncio.Future[None], until: float) -> None:
        while (left := until - asyncio.get_running_loop().time()) > 0 and not lease_ended.done():
            with self.lock:
                future = next(iter(futures), None)
            if future is None:
                return
            await asyncio.wait([_waiter(future), lease_ended], timeout=left, return_when=asyncio.FIRST_COMPLETED)

    def save(self, requests: list[Json], withdrawn: Sequence[str] = ()) -> list[Future]:
        """Sends the requests at once, or with the next batch. When all futures are done, `known` has the steps."""
        groups: list[_Group] = []
        for request in requests:
            size = len(_codec.dump(request))
            is_full = not groups or len(groups[-1].requests) == MAX_BATCH or groups[-1].size + size > BATCH_BYTES
            follows_its_undo = groups and "undo" in groups[-1].requests[-1]
            if is_full and not follows_its_undo:
                groups.append(_Group(withdrawn=withdrawn))
            groups[-1].requests.append(request)
            groups[-1].size += size
        return self._enqueue(groups)

    def save_records(self, records: list[str], withdrawn: Sequence[str] = ()) -> list[Future]:
        parts = [records[i : i + MAX_RECORDS] for i in range(0, len(records), MAX_RECORDS)]
        return self._enqueue([_Group(records=part, withdrawn=withdrawn) for part in parts])

    def withdraw(self, names: list[str]) -> None:
        self._enqueue([_Group(withdrawn=names)])

    def _enqueue(self, groups: list[_Group]) -> list[Future]:
        with self.lock:
            saved = [self.track_write(group.saved) for group in groups]
            self._queue += groups
            if groups and not self._sending:
                self._sending = True
                self.background(self._send_queue())
        return saved

    async def _send_queue(self) -> None:
        while True:
            batch: list[_Group] = []
            count = size = 0
            with self.lock:
                while self._queue:
                    count, size = count + len(self._queue[0].requests), size + self._queue[0].size
                    # A step is withdrawn only after the request that opens it.
                    must_lead = self._queue[0].withdrawn or self._queue[0].records
                    if batch and (count > MAX_BATCH or size > BATCH_BYTES or must_lead):
                        break
                    batch.append(self._queue.popleft())
                    if batch[0].withdrawn:  # and before the request that opens it again
                        break
                if not batch:
                    self._sending = False
                    return
            await self._send(batch)

    async def _send(self, batch: list[_Group]) -> None:
        steps = [request for group in batch for request in group.requests]
        has_child = any(map(_is_child, steps))
        notes = self._notes(batch, has_child)
        try:
            page = await self._post({**self._attempt.claim, "steps": steps, **notes}, has_child)
        except ThrottledError as throttled:
            for group in batch:
                if any(map(_is_child, group.requests)):
                    group.saved.set_exception(throttled)
                else:
                    await self._send([group])
            return
        except QuorateError as error:
            if len(batch) > 1 and _is_invalid(error):  # one bad step must not lose the others
                for group in batch:
                    await self._send([group])
                return
            for group in batch:
                self.reject(group.saved, group.requests[0]["name"] if group.requests else "", error)
            return
        with self.lock:
            self._has_new_version = self._has_new_code = False
            self.history.mismatched.difference_update(notes.get("mismatched", ()))
            self.history.unreached.difference_update(notes.get("unreached", ()))
            self.history.reached.difference_update(notes.get("reached", ()))
            self.history.reach(*(request["name"] for request in steps))
            self.learn(page["steps"] or [])
        for group in batch:
            group.saved.set_result(None)

    def _notes(self, batch: list[_Group], has_child: bool) -> Json:
        if self._attempt.protocol < 2:
            return {}
        skips_steps = not self._attempt.strict and self._attempt.lease.get("checkpoint") is not None
        with self.lock:
            notes = {
                "replaying": has_child and bool(self.history.last) and not skips_steps,
                "unreached": self.history.mark_unreached() if has_child else [],
                "reached": sorted(self.history.reached),
                "mismatched": sorted(self.history.mismatched),
                "withdrawn": [name for name in batch[0].withdrawn if name in self.known],
                "uncaught": [name for group in batch for name in group.uncaught],
                "requests": batch[0].records,
                "code": self._has_new_code and self._attempt.code,
            }
        return {kind: names for kind, names in notes.items() if names}

    async def _post(self, body: Json, has_child: bool) -> Any:
        """At a quota, it frees the slot for the tasks that fill the quota. A value is never given up, as it has been paid for."""
        attempt, give_up = self._attempt, 0.0

        async def request(node: Node) -> Any:
            nonlocal give_up
            try:
                return await attempt.cluster.send(node, "POST", f"{self._path}/steps", body)
            except QuorateError as error:
                if error.status != 429:
                    raise
                if not give_up:
                    give_up = time.monotonic() + THROTTLED_SECONDS
                    slot.enter_context(attempt.waiting())
                if has_child and attempt.repeatable and (attempt.ending or time.monotonic() + error.retry_after >= give_up):
                    raise ThrottledError(str(error), after=max(error.retry_after, THROTTLED_SECONDS)) from None
                raise

        with ExitStack() as slot:
            return await attempt.cluster.retry(request, math.inf)

    def reject(self, future: Future, name: str, error: QuorateError) -> None:
        if _is_invalid(error):
            future.set_exception(
                self.differs(str(error)) if error.code == "step_differs" else self.fatal(f"step {name!r}: {error}")
            )
            return
        self._attempt.revoked |= error.status == 409
        self._attempt.stop(f"the lease was lost: {error}" if error.status == 409 else f"cannot save step {name!r}: {error}")
        with self.lock:
            self._writes.discard(future)

    def learn(self, steps: list[Json]) -> None:
        with self.lock:
            for step in steps:
                name = step["name"]
                self.history.add(step)
                self.order.learn(name)
                if step["seq"] == self._cursor + 1:  # the poll need not download it again
                    self._cursor += 1
                if self.known[name]["state"] != "open" and (wait := self._awaited.pop(name, None)):
                    wait.open.discard(name)
                    if not wait.open:
                        self._unwatch(wait.frame)
                        self._changed()
                        wait.done.set_result(None)

    def _learn_page(self, page: Json) -> None:
        with self.lock:
            self.learn(page.get("steps") or [])
            self._cursor = max(self._cursor, page.get("next", 0))
            self.order.catch_up()

    async def _read(self, wait: float) -> Json | None:
        """Returns None if the attempt must stop."""
        path = f"{self._path}/steps?wait={wait}s" + (f"&after={self._cursor}" if self._cursor else "")
        try:
            page: Json = await self._attempt.cluster.call("GET", path, wait=wait, patience=math.inf)
        except QuorateError as error:
            self._attempt.stop(f"cannot read the task's steps: {error}")
            return None
        if page.get("state") in (*FINAL_STATES, "rolling_back"):
            self._attempt.revoked = True
            self._attempt.stop(f"the task is {page['state']}")
            return None
        self._learn_page(page)
        return page

    async def _poll(self) -> None:
        while await self._read(LONG_POLL_SECONDS):
            with self.lock:
                if not self._waits:
                    self._polling = False
                    return

    @contextmanager
    def watch(self, frame: Frame, names: list[str], is_map: bool, is_long_sleep: bool) -> Iterator[Future]:
        """Yields a future that is done when all the named steps have finished."""
        with self.lock:
            wait = _Wait(frame, {name for name in names if self.known[name]["state"] == "open"}, is_map, is_long_sleep)
            if not wait.open:
                wait.done.set_result(None)
            elif not frame.ended:
                self._waits[frame] = wait
                self._awaited |= dict.fromkeys(wait.open, wait)
                self._block(frame, 1)
                if frame.parent and frame.parent.name in self.known:  # a decided `first` must not hold up other outcomes
                    self.order.leave(frame.parent, self._attempt.handler_loop)
                self._changed()
                if not self._polling:
                    self._polling = True
                    self.background(self._poll())
        try:
            yield wait.done
        finally:
            with self.lock:
                self._unwatch(frame)
                self._changed()

    @contextmanager
    def blocked(self, frame: Frame | None) -> Iterator[None]:
        """Allows a suspension while the operation waits for a step that another one watches."""
        with self.lock:
            self._block(frame, 1)
            self._changed()
        try:
            yield
        finally:
            with self.lock:
                self._block(frame, -1)
                self._changed()

    @contextmanager
    def park(self, frame: Frame) -> Iterator[Future]:
        """Withholds the outcome of a wait that an earlier run has abandoned. The future is done in place of a suspension."""
        released = promise()
        with self.lock:
            self._parked[frame] = released, asyncio.current_task() if running_loop() else None
            self.order.leave(frame, self._attempt.handler_loop)
        try:
            with self.blocked(frame):
                yield released
        finally:
            with self.lock:
                self._parked.pop(frame, None)
                self._changed()

    def _unwatch(self, frame: Frame) -> None:
        if wait := self._waits.pop(frame, None):
            for name in wait.open:
                self._awaited.pop(name, None)
            self._block(frame, -1)

    def _block(self, frame: Frame | None, change: int) -> None:
        while frame:
            frame.blocked += change
            if frame.on_block and change > 0:
                frame.on_block()
            (self._busy.discard if frame.blocked or frame.ended else self._busy.add)(frame)
            frame = frame.parent

    def _changed(self) -> None:
        self._changes += 1
        if not self._busy and any(held.pause for held in self._held) and not self.must_stay():
            self.abandon_held()
        if isinstance(self._attempt.ending, ReleaseError) and not self._busy:
            self._attempt.stop(YIELDED)
        elif self._deferred and self._attempt.unwind_waits and not self._attempt.stopped.done():
            self._unwind()
        idle = bool(self._waits or self._parked) and not self._busy
        frees_slot = idle and not (self._parked and self._attempt.cluster.in_memory)  # the test runner would stop waiting
        if frees_slot != self._idle:
            self._idle = frees_slot
            self._attempt.count_wait(1 if frees_slot else -1)
        loop = self._attempt.handler_loop
        if idle and loop and not self._attempt.is_effect:  # an effect's lease must not end while it may happen
            patience = TEST_IDLE_SECONDS if self._attempt.cluster.in_memory else IDLE_SECONDS
            delay = 0 if not self._parked and all(wait.is_long_sleep for wait in self._waits.values()) else patience
            with suppress(RuntimeError):  # the worker has stopped
                loop.call_soon_threadsafe(loop.call_later, delay, self._prepare_suspension, loop, self._changes)

    def _prepare_suspension(self, loop: asyncio.AbstractEventLoop, changes: int) -> None:
        if changes != self._changes or self._attempt.reason():
            return
        awaits_lock = self._attempt.locks and self._attempt.locks.waiting  # a grant would not wake the task
        if awaits_lock or has_pending_timeout(self._attempt, loop):
            with self.lock:
                for frame, (_, task) in self._parked.items():
                    if task and self.known.get(frame.name, {}).get("state") == "done":  # a later wait can have it now
                        expire_own_timeout(self._attempt, loop, task)
            loop.call_later(IDLE_SECONDS, self._prepare_suspension, loop, changes)
        else:
            loop.call_later(SETTLE_SECONDS, self._suspend, changes)

    def _suspend(self, changes: int) -> None:
        with self.lock:
            if changes != self._changes or self._attempt.reason():
                return
            if self._parked:
                released, _ = self._parked.pop(next(iter(self._parked)))
                released.set_result(None)
            else:
                need = len(self._awaited) if all(wait.is_map for wait in self._waits.values()) else 1
                self._attempt.ending = {"verdict": "suspend", "names": list(self._awaited), "need": need}
                self._attempt.stop(SUSPENDED)


def _waiter(future: Future) -> asyncio.Future[Any]:
    waiter = asyncio.wrap_future(future)
    waiter.add_done_callback(lambda done: done.cancelled() or done.exception())  # the handler gets the error
    return waiter


async def all_done(futures: list[Future]) -> None:
    if futures:
        await asyncio.wait([_waiter(future) for future in futures])


def _is_child(request: Json) -> bool:
    return "task" in request and "undo" not in request


def _is_invalid(error: QuorateError) -> bool:
    """Whether every attempt would get the same rejection."""
    return error.status in (400, 413, 422) or error.code in ("step_differs", "invalid_step", "step_too_large", "too_many_steps")
