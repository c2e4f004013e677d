"""The test runner's cluster: the routes that a handler uses, in memory and on a virtual clock. It runs on the I/O loop."""

import asyncio
import hashlib
import itertools
import json
import math
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any
from urllib.parse import parse_qs, unquote, urlsplit

from . import _codec
from ._attempt import Attempt
from ._cluster import Cluster, Node, Raw
from ._config import Settings
from ._errors import QuorateError
from ._history import Json
from ._steps import MAX_STEPS
from ._store import FINAL_STATES
from ._tls import Trust

_KINDS = {"value": "value", "error": "value", "task": "child", "question": "question", "signal": "signal"}


def _rejection(code: str, detail: str, status: int = 409) -> QuorateError:
    return QuorateError({"code": code, "detail": detail, "status": status})


def _request_of(spec: Json) -> list[Any]:
    return [spec.get(name) for name in ("action", "target", "input", "idempotency_key")]


def _timestamp(text: str | None, default: float) -> float:
    return datetime.fromisoformat(text).timestamp() if text else default


@dataclass(eq=False)
class Record:
    """A task."""

    id: str
    spec: Json
    ready_at: float
    deadline: float
    parent: "Record | None" = None
    step: str = ""  # of the parent
    detached: bool = False
    state: str = "ready"  # or running, suspended, unknown or a final state
    result: Any = None
    error: str = ""
    steps: dict[str, Json] = field(default_factory=dict)
    due: dict[str, float] = field(default_factory=dict)  # of open steps
    files: dict[str, bytes] = field(default_factory=dict)
    logs: dict[int, str] = field(default_factory=dict)  # by epoch
    checkpoint: Json = field(default_factory=dict)
    checkpoint_seq: int = 0  # a handler skips the steps up to here on purpose
    suspension: Json = field(default_factory=dict)  # the request that left it suspended or unknown
    seq: int = 0
    attempts: int = 1
    failures: int = 0
    holder: Attempt | None = None
    waiters: list[tuple["Record", str]] = field(default_factory=list)
    verifies: "Record | None" = None

    @property
    def capability(self) -> str:
        return f"{self.spec['action']}:{self.spec['target']}"

    @property
    def is_effect(self) -> bool:
        return self.spec.get("guarantee") == "exactly_once"

    def change(self, name: str, /, **fields: Any) -> None:
        """Creates or finishes a step, and wakes the task if it has waited for that."""
        self.seq += 1
        self.steps[name] = self.steps.pop(name, {"name": name}) | fields | {"seq": self.seq}
        self.due.pop(name, None)
        self.wake()

    def wake(self) -> None:
        if self.state == "suspended":
            finished = sum(self.steps[name]["state"] != "open" for name in self.suspension["names"])
            if finished >= self.suspension["need"]:
                self.state = "ready"

    def signal(self, name: str, value: Any) -> None:
        names = (f"{name}#{number}" for number in itertools.count(1))
        step = next(step for step in names if step not in self.steps or self.steps[step]["state"] == "open")
        self.change(step, kind="signal", state="done", value=value, **({} if step in self.steps else {"unread": True}))

    def unread_signals(self) -> list[tuple[str, Any]]:
        unread = [step for step in self.steps.values() if step.get("unread") and step["state"] == "done"]
        return [(step["name"].rpartition("#")[0], step["value"]) for step in unread]

    def withdraw(self, names: list[str]) -> None:
        for step in (self.steps[name] for name in names if name in self.steps):
            if step["kind"] == "question" and step["state"] == "open":
                self.change(step["name"], state="failed", error="the question was withdrawn", error_code="withdrawn")
            elif step["kind"] == "signal" and step["state"] != "failed":
                step["unread"] = True
                self.due.pop(step["name"], None)


class MemoryCluster(Cluster):
    in_memory = True

    def __init__(self) -> None:
        settings = Settings(["http://quorate.invalid"], "", "", "", "", ca_from_login=False, default_address=False)
        super().__init__(settings, Trust(settings), 0, discover=False)
        self.tasks: dict[str, Record] = {}
        self.began = self.now = float(math.floor(time.time()))
        self.changed = asyncio.Event()
        self._keys: dict[str, Record] = {}

    def notify(self) -> None:
        self.changed.set()
        self.changed = asyncio.Event()

    def create(self, spec: Json, **fields: Any) -> Record:
        ahead = self.now - time.time()  # the SDK has converted durations with the real clock
        ready_at = _timestamp(spec.get("not_before"), -math.inf) + ahead
        task = Record(f"task-{len(self.tasks) + 1}", spec, ready_at, _timestamp(spec.get("deadline"), math.inf) + ahead, **fields)
        self.tasks[task.id] = task
        if key := spec.get("idempotency_key"):
            self._keys[key] = task
        return task

    def page(self, task: Record, after: int = 0) -> Any:
        steps = [step for step in task.steps.values() if step["seq"] > after]
        return json.loads(_codec.dump({"steps": steps, "next": task.seq, "state": task.state}))

    async def send(self, node: Node, method: str, path: str, body: Any, wait: float = 0) -> Any:
        url = urlsplit(path)
        task_id, _, route = url.path.removeprefix("/v1/tasks/").partition("/")
        if url.path.startswith("/v1/reservations"):
            return {"reservation_id": "reservation", "state": "held", "epoch": 1}
        task = self.tasks.get(task_id)
        if task and (method, route) == ("GET", "steps"):
            after = int(parse_qs(url.query).get("after", ["0"])[0])
            while wait and task.seq <= after:
                await self.changed.wait()
            return self.page(task, after)
        if task and route == "signals":
            task.signal(body["name"], body["value"])
            self.notify()
            return {}
        if not task or not (isinstance(body, Raw) or "epoch" in (body or {})):
            raise _rejection("not_supported", f"the test runner does not support {method} {path}", 400)
        if route == "logs":
            if "step" not in body:
                task.logs[body["epoch"]] = task.logs.get(body["epoch"], "") + body["text"]
            return {"next": body["offset"] + len(body["text"].encode())}
        if task.state != "running":
            raise _rejection("stale_lease", f"the task is {task.state}")
        if route in ("start", "renew"):
            return {}
        self.notify()
        return json.loads(_codec.dump(self._write(task, route, body)))

    def _write(self, task: Record, route: str, body: Any) -> Json:
        assert task.holder
        if route == "steps" or route.startswith("files/"):
            seq = task.seq
            response = self._save(task, body) if route == "steps" else self._store(task, unquote(route.partition("/")[2]), body)
            if task.seq > seq and not task.is_effect:
                task.holder.replay_due = True
                task.failures = 0
            return response
        if route == "checkpoint":
            task.checkpoint, task.checkpoint_seq = _codec.encode(body), task.seq
        elif route in ("complete", "continue") and task.holder.replay_due:
            task.state = "ready"
        elif route == "complete":
            self.finish(task, "completed", body["result"])
        elif route == "continue":
            self._continue(task, body)
        elif route == "suspend":
            task.state, task.suspension = "suspended", body
            task.wake()
        else:
            self._end_attempt(task, route, body)
        return {}

    def _store(self, task: Record, name: str, body: Raw) -> Json:
        task.files[name] = bytes(body.data)
        file = {"task_id": task.id, "name": name, "size": len(body.data), "content_type": body.content_type}
        file["sha256"] = hashlib.sha256(body.data).hexdigest()
        task.change(name, kind="file", state="done", value=file)
        return file

    def _save(self, task: Record, body: Json) -> Json:
        for name in body.get("mismatched", ()):
            task.steps[name]["mismatched"] = True
        for name in body.get("reached", ()):
            task.steps[name].pop("unreached", None)
        for name in body.get("unreached", ()):
            if task.steps[name]["seq"] > task.checkpoint_seq:
                task.steps[name] |= {"unreached": True, "fingerprint": ""}
        for request in body["steps"]:
            self._save_step(task, request)
        task.withdraw(body.get("withdrawn", []))
        return {"steps": [task.steps[request["name"]] for request in body["steps"]]}

    def _save_step(self, task: Record, request: Json) -> None:
        name, kind = request["name"], next((kind for key, kind in _KINDS.items() if key in request), "sleep")
        if name not in task.steps:
            if len(task.steps) >= MAX_STEPS:
                raise _rejection("too_many_steps", f"a task has at most {MAX_STEPS} steps")
            state = "done" if "value" in request else "failed" if "error" in request else "open"
            task.change(name, kind=kind, state=state, **_codec.encode(request))
            if kind == "child":
                self._attach(task, request)
        step = task.steps[name]
        if step["kind"] != kind or _request_of(step.get("task", {})) != _request_of(request.get("task", {})):
            raise _rejection("step_differs", f"step {name!r} was saved with another kind, capability, input or key")
        if step.pop("unreached", False):
            step["fingerprint"] = request["fingerprint"]
            child = self.tasks.get(step.get("task_id", ""))
            if child and (child.parent, child.step) != (task, name):  # another step has adopted it
                task.change(name, state="open")
                self._attach(task, request)
        step = task.steps[name]
        step.pop("unread", None)
        due = _timestamp(request.get("due_at"), self.now + request.get("due_in_seconds", math.inf))
        if step["state"] == "open" and due < math.inf:
            step["due_at"] = datetime.fromtimestamp(task.due.setdefault(name, due), UTC).isoformat()

    def _attach(self, task: Record, request: Json) -> None:
        name, spec = request["name"], request["task"]
        child = self._keys.get(spec.get("idempotency_key", ""))
        if child and _request_of(child.spec) != _request_of(spec):
            task.change(name, state="failed", error="another task has this key", error_code="idempotency_key_reused")
            return
        if not child:
            child = next((c for c in self._unreached(task) if _request_of(c.spec) == _request_of(spec)), None) or self.create(
                spec
            )
            child.parent, child.step, child.detached = task, name, request["detached"]
        task.steps[name]["task_id"] = child.id
        child.waiters.append((task, name))
        self._report(child)

    def _unreached(self, task: Record) -> Iterator[Record]:
        """Yields the task's unreached children, and the effects at or below those of it and of its ancestors."""
        ancestor: Record | None = task
        while ancestor:
            for child in self._children(ancestor):
                if ancestor.steps[child.step].get("unreached"):
                    yield from [child] if ancestor is task and child.state not in ("completed", "failed") else []
                    yield from self._effects(child)
            ancestor = ancestor.parent

    def _children(self, task: Record) -> list[Record]:
        return [child for child in self.tasks.values() if child.parent is task]

    def _effects(self, task: Record) -> list[Record]:
        return [task] if task.is_effect else [effect for child in self._children(task) for effect in self._effects(child)]

    def _report(self, child: Record) -> None:
        while child.waiters and child.state in FINAL_STATES:
            parent, name = child.waiters.pop()
            if parent.steps.get(name, {}).get("task_id") != child.id:
                continue
            if child.state == "completed":
                parent.change(name, state="done", value=child.result)
            else:
                parent.change(name, state="failed", error=child.error, error_code=child.state)

    def finish(self, task: Record, state: str, result: Any = None, error: str = "") -> None:
        task.state, task.result, task.error = state, result, error
        if task.holder:
            task.holder.stop(f"the task is {state}")
        self._report(task)
        self._cancel_children(task)
        if (effect := task.verifies) and effect.state == "unknown" and state == "completed":
            if result["happened"] is True:
                self.finish(effect, "completed", result.get("result"))
            elif result["happened"] is False:
                self._end_attempt(effect, "fail", {**effect.suspension, "not_done": True})

    def _cancel_children(self, task: Record) -> None:
        for child in self._children(task):
            is_shared = any(parent is not task and parent.state not in FINAL_STATES for parent, _ in child.waiters)
            if not (child.detached or is_shared or child.state in FINAL_STATES):
                self.finish(child, "cancelled", error="its parent no longer needs it")

    def _continue(self, task: Record, body: Json) -> None:
        task.withdraw(body["withdrawn"])
        self._cancel_children(task)
        for child in self._children(task):
            child.parent = None
        unread = task.unread_signals()
        task.steps, task.due, task.files, task.checkpoint = {}, {}, {}, {}
        task.state, task.spec = "ready", task.spec | {"input": body["input"]}
        for name, value in unread:
            task.signal(name, value)

    def _end_attempt(self, task: Record, route: str, body: Json) -> None:
        policy, delay = task.spec.get("retry_policy", {}), round(body.get("retry_after_seconds", 0), 2)
        if task.is_effect and not body.get("not_done"):
            task.state, task.error, task.suspension = "unknown", body["error"], body | {"retry_after_seconds": 0}
            if action := task.spec["verify"].get("action"):
                key = task.spec.get("idempotency_key", task.id)
                context = {"verify": task.id, "idempotency_key": key, "input": task.spec.get("input")}
                verifier = self.create({"action": action, "target": task.spec["target"], "context": context}, verifies=task)
                verifier.ready_at = self.now + delay
            return
        if route == "fail":
            if body.get("no_retry") or task.failures >= policy.get("max_retries", 3):
                self.finish(task, "failed", error=body["error"])
                return
            delay = max(delay, policy.get("initial_delay_seconds", 1) * 2**task.failures)
            task.attempts += 1
            task.failures += 1
        if task.is_effect:
            task.steps = {name: step for name, step in task.steps.items() if step["state"] != "failed"}
        task.state, task.ready_at = "ready", self.now + delay

    def advance(self, limit: float) -> bool:
        """Moves the clock to the next due time. Returns False if there is none up to the limit."""
        live = [task for task in self.tasks.values() if task.state not in FINAL_STATES]
        times = [task.ready_at for task in live if task.ready_at > self.now]
        earliest = min(times + [due for task in live for due in (task.deadline, *task.due.values())], default=math.inf)
        if earliest > limit or earliest == math.inf:
            self.now = limit if limit < math.inf else self.now
            return False
        self.now = max(self.now, earliest)
        for task in live:
            for name in [name for name, due in task.due.items() if due <= self.now]:
                if task.steps[name]["kind"] == "sleep":
                    task.change(name, state="done")
                else:
                    task.change(name, state="failed", error="the wait has timed out", error_code="timed_out")
            if task.deadline <= self.now:
                self.finish(task, "timed_out", error="its deadline has passed")
        return True
