"""Runs handlers in unit tests, without a cluster.

    run = testing.run(app, refund, Order("o1"), answers={"approve": True}, results={pay: "receipt"})
    assert run.result() == "receipt"

The handler runs in strict mode, and is replayed from the top after each saved step, which exposes code that a crash
would break. Children and effects without a supplied result run their declared handlers, one at a time and without
approval. When nothing else can happen, a virtual clock jumps to the next sleep, backoff or timeout.
Uncaught errors use the task's attempts, and undo tasks run as on a cluster. A step_differs fails the task at once.
An uncaught outage is retried for 30 virtual minutes. The tasks that a handler submits run in memory too.

For a keyed handler, the input is the key's state, and signals are messages. The Run describes the key's latest run:

    run = testing.Run(app, chat, key="ann").send("message", "hi").send("message", "bye").resume()
    assert run.replies == [["hi"], ["hi", "bye"]] and run.values == {"stage": "idle"}
"""

import asyncio
import functools
import itertools
import math
import os
import threading
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from datetime import UTC, datetime, timedelta
from typing import Any, Generic, Self, TypeVar

from ._app import App
from ._core import codec as _codec
from ._core.config import log
from ._core.options import Duration, seconds
from ._errors import UNCAUGHT_MARK, TaskFailedError, describe
from ._memory.callbacks import PUBLIC_URL, call_back
from ._memory.cluster import MemoryCluster
from ._memory.keys import Key
from ._memory.record import Record
from ._memory.unused import unused_results, without_index
from ._records import Step
from ._steps.store import FINAL_STATES
from ._tasks.attempt import NOTES_FORMAT, Attempt, block
from ._tasks.task import Task
from ._worker.revision import checked_revision
from ._worker.worker import Worker, WorkerOptions

__all__ = ["Effect", "Run", "WaitingError", "run"]

In = TypeVar("In")
Out = TypeVar("Out")

_MAX_RUNS = 1000  # of one task's handler in one call of resume
_STUCK_SECONDS = 0.5  # after which a waiting handler that keeps its lease, as an effect's does, counts as suspended


class WaitingError(AssertionError):
    """The task has no result, because it waits for something that the test has not supplied."""


@dataclass(frozen=True)
class Effect:
    """An effect that was called. Its input and result are JSON."""

    capability: str
    input: Any
    state: str
    result: Any


def run(
    app: App,
    task: Task[In, Out],
    input: In | None = None,
    /,
    *,
    signals: Mapping[str, Iterable[object]] | None = None,
    answers: Mapping[str, object] | None = None,
    results: Mapping[Any, object] | None = None,
    within: Duration | None = None,
    revision: int | None = None,
    customer: str | None = None,
) -> "Run[Out]":
    """Runs a task until it ends or waits for something that is not supplied. See the methods of Run for the options."""
    started = Run(app, task, input, revision=revision, customer=customer)
    for name, values in (signals or {}).items():
        if isinstance(values, str | Mapping) or not isinstance(values, Iterable):
            raise TypeError(f"signals[{name!r}] is {values!r}; use a list with the value of each signal")
        for value in values:
            started.signal(name, value)
    for name, value in (answers or {}).items():
        started.answer(name, value)
    for child, outcome in (results or {}).items():
        started.supply(child, outcome)
    return started.resume(within=within)


@functools.cache
def _handler_loop(process: int) -> asyncio.AbstractEventLoop:
    loop = asyncio.new_event_loop()
    threading.Thread(target=loop.run_forever, name="quorate-test", daemon=True).start()
    return loop


class Run(Generic[Out]):
    """A task under test. Nothing runs until `resume`.

    With revision, the run counts as begun under that revision. By default it takes the one that its handler declares.
    customer is that of the task, or of its key. The tasks that it causes inherit it.
    """

    def __init__(
        self,
        app: App,
        task: Task[In, Out],
        input: In | None = None,
        *,
        key: str = "test",
        revision: int | None = None,
        customer: str | None = None,
    ) -> None:
        self._app, self._cluster = app, MemoryCluster()
        self._deploys = 0
        self._declare()
        spec = task._spec(input, {"customer": customer}, strict=True)
        self._root = self._cluster.create(spec)
        self._root.revision = None if revision is None else checked_revision(revision)
        self._task = task
        if self._root.spec.get("keyed"):
            keyed = self._cluster.key({name: value for name, value in spec.items() if name != "deadline"}, key)
            keyed.state = spec.get("input")
            keyed.begin(self._root)
        self._answers: dict[str, list[Any]] = {}
        self._calls: list[tuple[str, Any]] = []  # of callbacks whose URL has not received them yet
        self._results: dict[str, Callable[[Any], object]] = {}  # by step name or capability
        self._exempt: set[str] = set()  # the results that have had their warning, or were supplied by a declaration
        self._held: dict[Attempt, asyncio.Task[None]] = {}
        self._epochs = itertools.count(1)
        self._has_lent = self._paused_at_loan = False

    def signal(self, name: str, value: object = None) -> Self:
        """Sends a signal, which is queued until the handler waits for it."""
        if self._root.key:
            return self.send(name, value)
        if self._root.state in FINAL_STATES:
            raise RuntimeError(f"the task is {self._root.state}, so it accepts no signal")
        self._root.signal(name, _codec.encode(value))
        return self

    def send(self, name: str, value: object = None, *, id: str = "") -> Self:
        """Sends a message to the key of a keyed handler. A repeated id is delivered once."""
        self._key.append(name, _codec.encode(value), id)
        return self

    def answer(self, name: str, value: object) -> Self:
        """Answers the next question with that step name, such as ok, ok~2 or tool/ok, in the task or a child."""
        self._answers.setdefault(name, []).append(_codec.encode(value))
        return self

    def callback(self, name: str, value: object = None) -> Self:
        """Stands for a POST to the URL of the callback with that step name, in the task or a child.

        It is delivered once that URL exists. A repeated value adds nothing.
        """
        if self._has_ended():
            raise RuntimeError(f"the task is {self._root.state}, so it accepts no callback")
        self._calls.append((name, _codec.encode(value)))
        return self

    def supply(self, child: str | Task[Any, Any], outcome: object) -> Self:
        """Replaces the children of a declaration, a step or a map with a result, an exception or a function of the JSON input.

        It replaces no step's function. A name that matches neither a child nor a handler of the app gets a logged warning.
        """
        if not isinstance(child, str):
            self._exempt.add(child.capability)
        self._results[child if isinstance(child, str) else child.capability] = outcome if callable(outcome) else lambda _: outcome
        return self

    def cancel(self, reason: str = "") -> Self:
        """Cancels the task, unless it has ended. Its undo tasks run in `resume`."""
        if self._root.state not in (*FINAL_STATES, "rolling_back"):
            self._cluster.finish(self._root, "cancelled", error=reason or "the task was cancelled")
        return self

    def retry(self, from_step: str = "", *, force: bool = False) -> Self:
        """Like Handle.retry, for a task that has ended without completing or is in a backoff. It runs in `resume`.

        For a key, it retries the latest such run.
        """
        runs = self._key.runs if self._root.key else []
        failed = [run for run in runs if run.state in FINAL_STATES and run.state != "completed"]
        self._cluster.retry_task(failed[-1] if failed else self._root, from_step, force)
        return self

    def resume(self, app: App | None = None, *, within: Duration | None = None) -> Self:
        """Continues until the task ends or waits. Another app stands for a deploy, and `within` limits the virtual time.

        It also pauses once, where a child first borrows an ancestor's lock. `resume` and `result` go on from there.
        """
        self._paused_at_loan = False
        if app and app is not self._app:
            self._app = app
            self._deploys += 1
        self._declare()
        block(self._run(math.inf if within is None else self._cluster.now + seconds(within)))
        return self

    def result(self) -> Out:
        """Raises TaskFailedError or WaitingError unless the task has completed."""
        if self._paused_at_loan:
            self.resume()
        if self.state == "waiting":
            raise WaitingError(
                f"the task waits for {', '.join(self.waiting_for) or 'its next run'}; supply that and call resume()"
            )
        return self._result_of(self._root)

    def _result_of(self, task: Record) -> Out:
        return self._task.handle(task.id)._decode({"state": task.state, "result": task.result, "error": task.error})

    @property
    def _key(self) -> Key:
        if not self._root.key:
            raise TypeError(f"{self._root.capability} has no key; declare it with keyed=True")
        return self._root.key

    @property
    def key_state(self) -> Out | None:
        """The result of the key's last completed run, or None."""
        return self._task.handle(key=self._key.name)._decode(self._key.state)

    @property
    def replies(self) -> list[Out | TaskFailedError]:
        """The result or the error for each of the key's messages whose run has ended, in the order of the messages."""
        runs = [mail.owner for mail in self._key.messages if mail.owner and mail.owner.state in FINAL_STATES]
        return [
            self._result_of(run) if run.state == "completed" else TaskFailedError(run.id, run.state, run.error) for run in runs
        ]

    @property
    def values(self) -> dict[str, Any]:
        """The latest values that the task, or the runs of its key, have published."""
        return dict((self._root.key or self._root).values)

    def messages(self, task: Task[Any, Any], key: str) -> list[tuple[str, Any]]:
        """Returns the name and the value of each message that was sent to a key."""
        found = self._cluster.keyed.get((task.capability, key))
        return [(mail.name, mail.value) for mail in found.messages] if found else []

    @property
    def state(self) -> str:
        """One of waiting, completed, failed, cancelled, timed_out and rolled_back."""
        return self._root.state if self._root.state in FINAL_STATES else "waiting"

    @property
    def attempts(self) -> int:
        return self._root.attempts

    @property
    def error(self) -> str:
        return self._root.error

    @property
    def steps(self) -> list[Step]:
        """In the order of their last change."""
        return [Step.from_json(step) for step in self._root.steps.values()]

    @property
    def waiting_for(self) -> list[str]:
        """The names of the awaited steps."""
        names = self._root.suspension["names"] if self._root.state == "suspended" else self._root.steps
        return [step.name for step in self.steps if step.state == "open" and step.name in names and self.state == "waiting"]

    @property
    def effects(self) -> list[Effect]:
        """Those of the task and of all its descendants, in the order of their creation."""
        return [Effect(t.capability, t.spec.get("input"), t.state, t.result) for t in self._cluster.tasks.values() if t.is_effect]

    @property
    def unread_signals(self) -> list[tuple[str, Any]]:
        mailbox = self._key.unread() if self._root.key else []
        return self._root.unread_signals() + [(mail.name, mail.value) for mail in mailbox]

    @property
    def elapsed(self) -> timedelta:
        """The virtual time since the start."""
        return timedelta(seconds=round(self._cluster.now - self._cluster.began, 3))

    def file(self, name: str) -> bytes:
        return self._root.files[name]

    def logs(self) -> str:
        return "".join(text.partition(UNCAUGHT_MARK)[0] for text in self._root.logs.values())

    def _declare(self) -> None:
        self._cluster.declarations |= {task.capability: task._declaration() for task in self._app._tasks}

    async def _run(self, limit: float) -> None:
        options = WorkerOptions("test", False, None, 1, 0, lambda: asyncio.sleep(0), strict=True, code=f"deploy-{self._deploys}")
        options = replace(options, is_outage=self._app._is_outage, middleware=self._app._middleware, public_url=PUBLIC_URL)
        options = replace(options, unwind_waits=self._app._unwind_waits)
        worker = Worker(self._cluster, self._app._handlers, options, _handler_loop(os.getpid()))
        if not worker.handler(self._root.spec["action"], self._root.spec["target"]):
            raise ValueError(f"the app has no handler for {self._root.capability}")
        runs: dict[Record | Key, int] = {}
        while True:
            await self._settle()
            has_changed = self._cluster.advance_keys()
            if self._root.key:
                self._root = self._key.runs[-1]
            if has_changed or self._deliver() or self._cluster.roll_back():
                continue
            if task := self._next_ready(worker):
                counted = task.key or task  # a key that sends to itself has ever new runs
                runs[counted] = runs.get(counted, 0) + 1
                if runs[counted] > _MAX_RUNS:
                    raise AssertionError(
                        f"the handler of {task.capability} has run {_MAX_RUNS} times; limit an endless task with within=, "
                        "and check that its step names are the same in every run"
                    )
                self._lease(worker, task)
            elif self._cluster.locks.lend():
                if not self._has_lent:
                    self._has_lent = self._paused_at_loan = True
                    return
            elif self._has_ended() or not self._cluster.advance(limit):
                self._cluster.advance_keys()  # a state may have expired
                self._warn_about_unused_results(worker)
                return

    def _warn_about_unused_results(self, worker: Worker) -> None:
        """A capability of the app gets no warning, because the test may take another branch."""
        tasks = self._cluster.tasks.values()
        has_ended = self._root.state in FINAL_STATES
        if self._root.key:  # a later message may need the result, so it is suspect only once a child has run its handler
            has_ended = has_ended and any(task.parent and task.holder for task in tasks)
        for name, warning in unused_results(self._results, tasks, has_ended):
            action, _, target = name.partition(":")
            if name not in self._exempt and not (target and worker.handler(action, target)):
                self._exempt.add(name)
                log.warning(warning, name)

    def _has_ended(self) -> bool:
        """Time goes on for an idle key."""
        return self._root.state in FINAL_STATES and not self._root.key

    async def _settle(self) -> None:
        """Waits until every attempt has ended or is stuck in a wait."""
        self._cluster.notify()
        while self._held:
            for attempt in [attempt for attempt, ended in self._held.items() if ended.done()]:
                self._held.pop(attempt).result()
            changed = self._cluster.changed
            with suppress(TimeoutError):
                await asyncio.wait_for(changed.wait(), _STUCK_SECONDS if self._held else 0)
            if not changed.is_set() and all(attempt.waits and not attempt.reason() for attempt in self._held):
                return

    def _deliver(self) -> bool:
        """Applies the supplied answers, callbacks and results. Returns whether any was due."""
        delivered = False
        for task in self._cluster.tasks.values():
            if task.state in (*FINAL_STATES, "rolling_back"):
                continue
            for name, values in self._answers.items():
                if values and (step := task.steps.get(name)) and (step["kind"], step["state"]) == ("question", "open"):
                    task.change(name, state="done", value=values.pop(0))
                    delivered = True
            for call in list(self._calls):
                if call_back(task, *call):
                    self._calls.remove(call)
                    delivered = True
            names = task.step, without_index(task.step), task.capability
            stub = next((self._results[name] for name in names if name in self._results), None)
            if stub and task is not self._root and task.ready_at <= self._cluster.now:
                self._replace(task, stub)
                delivered = True
        return delivered

    def _replace(self, task: Record, stub: Callable[[Any], object]) -> None:
        try:
            outcome = stub(_codec.encode(task.spec.get("input")))
        except AssertionError:
            raise
        except Exception as error:
            outcome = error
        if isinstance(outcome, Exception):
            self._cluster.finish(task, "failed", error=describe(outcome))
        else:
            self._cluster.finish(task, "completed", _codec.encode(outcome))

    def _next_ready(self, worker: Worker) -> Record | None:
        """Returns the task that has not run for the longest time."""
        tasks = self._cluster.tasks
        ready = [
            task
            for task in tasks.values()
            if task.state == "ready"
            and task.ready_at <= self._cluster.now
            and not self._cluster.locks.blocks(task)
            and all(tasks[other].state == "completed" for other in task.spec.get("after", ()) if other in tasks)
            and worker.handler(task.spec["action"], task.spec["target"])
        ]
        return min(ready, key=lambda task: task.holder.lease["epoch"] if task.holder else 0, default=None)

    def _lease(self, worker: Worker, task: Record) -> None:
        lease = _codec.encode(task.spec | {"checkpoint": task.checkpoint}) | {
            "task_id": task.id,
            "parent_task_id": task.parent.id if task.parent else "",
            "epoch": next(self._epochs),
            "attempt": task.attempts,
            "lease_seconds": 24 * 3600,  # outlasts a breakpoint
            "step_protocol": 3,
            "ledger_format": NOTES_FORMAT,
            "deadline": datetime.fromtimestamp(task.deadline, UTC).isoformat() if task.deadline < math.inf else None,
            "kept_steps": self._cluster.page(task),
        }
        task.state = "running"
        task.holder, ended = worker.accept(lease, self._cluster.notify)
        self._held[task.holder] = ended
        ended.add_done_callback(lambda _: self._cluster.notify())
