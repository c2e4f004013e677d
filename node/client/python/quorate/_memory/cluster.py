"""The test runner's cluster: the routes that a handler uses, in memory and on a virtual clock. It runs on the I/O loop."""

import asyncio
import hashlib
import itertools
import json
import math
import time
from collections.abc import Iterator
from datetime import UTC, datetime
from typing import Any
from urllib.parse import parse_qs, parse_qsl, unquote, urlsplit

from .._core import codec as _codec
from .._core.config import Settings
from .._errors import QuorateError
from .._steps.history import BACKOFF, Json, question_identity
from .._steps.operations import MAX_STEPS
from .._steps.store import FINAL_STATES
from .._transport.cluster import Cluster, Node, Raw
from .._transport.tls import Trust
from .callbacks import create_callback, discard_callback_signals, renew_callbacks
from .customers import inherit, require_same
from .guard import REPEAT_ERROR, find_repeat, is_inside_map, is_send
from .keys import NEW_STATE_ERROR, Key
from .locks import MemoryLocks
from .record import Record
from .recovery import RELEASED, Rewind, bind_undos, is_same_call, steps_of, undone_name
from .retries import count_failure, is_resumed_call, note_progress

_KINDS = {"value": "value", "took_seconds": "value", "undo": "undo", "task": "child", "question": "question", "signal": "signal"}


def _rejection(code: str, detail: str, status: int = 409) -> QuorateError:
    return QuorateError({"code": code, "detail": detail, "status": status})


def _request_of(spec: Json) -> list[Any]:
    return [spec.get(name) for name in ("action", "target", "input", "idempotency_key")]


def _timestamp(text: str | None, default: float) -> float:
    return datetime.fromisoformat(text).timestamp() if text else default


class MemoryCluster(Cluster):
    in_memory = True

    def __init__(self) -> None:
        settings = Settings(["http://quorate.invalid"], "", "", "", "", ca_from_login=False, default_address=False)
        super().__init__(settings, Trust(settings), 0, discover=False)
        self.tasks: dict[str, Record] = {}
        self.locks = MemoryLocks()
        self.began = self.now = float(math.floor(time.time()))
        self.changed = asyncio.Event()
        self.declarations: dict[str, Json] = {}  # by capability
        self.keyed: dict[tuple[str, str], Key] = {}  # by capability and key
        self._keys: dict[str, Record] = {}

    def time(self) -> float:
        return self.now

    def notify(self) -> None:
        self.changed.set()
        self.changed = asyncio.Event()

    def create(self, spec: Json, **fields: Any) -> Record:
        spec = self._declared(spec)
        ahead = self.now - time.time()  # the SDK has converted durations with the real clock
        ready_at = _timestamp(spec.get("not_before"), -math.inf) + ahead
        task = Record(f"task-{len(self.tasks) + 1}", spec, ready_at, _timestamp(spec.get("deadline"), math.inf) + ahead, **fields)
        if "deadline" not in spec and not task.is_undo:
            task.deadline = self.now + spec.get("deadline_seconds", math.inf)
        self.tasks[task.id] = task
        if key := spec.get("idempotency_key"):
            self._keys[key] = task
        return task

    def _declared(self, spec: Json) -> Json:
        declared = self.declarations.get(f"{spec['action']}:{spec['target']}", {})
        return declared | spec | {"retry_policy": declared.get("retry_policy", {}) | spec.get("retry_policy", {})}

    def page(self, task: Record, after: int = 0) -> Any:
        steps = [step for step in task.steps.values() if step["seq"] > after]
        recovery = {
            "code": task.code,
            "code_since": task.code_since,
            "round": task.round,
            "revision": task.revision or 0,
            "key": task.key.name if task.key else "",
            "outage": (task.outlasts_outage or task.is_resumed) and task.has_outage_in_step,
            "requests": [record for _, record in task.requests],
        }
        return json.loads(_codec.dump({"steps": steps, "next": task.seq, "state": task.state, **recovery}))

    async def send(self, node: Node, method: str, path: str, body: Any, wait: float = 0) -> Any:
        url = urlsplit(path)
        task_id, _, route = url.path.removeprefix("/v1/tasks/").partition("/")
        if url.path.startswith("/v1/reservations"):
            return self.locks.reserve(self.tasks[body["task_id"]], body) if body else self.locks.release(url.path.split("/")[-1])
        if path == "/v1/tasks" and isinstance(body, Raw):
            return {"tasks": [self._submit(spec) for spec in json.loads(body.data)]}
        if path == "/v1/tasks" and body and f"{body['action']}:{body['target']}" in self.declarations:
            if "error" in (verdict := self._submit(body)):
                raise QuorateError(verdict["error"])
            return verdict
        if path == "/v1/keyed/send":
            return self._send_keyed(body)
        if method == "GET" and url.path in ("/v1/keyed", "/v1/keyed/reply", "/v1/keyed/values"):
            return await self._read_key(url.path, dict(parse_qsl(url.query)), wait)
        task = self.tasks.get(task_id) or self._keys.get(unquote(task_id))
        if task and route == "values":
            return await self._values(task, dict(parse_qsl(url.query)), wait)
        if task and (method, route) == ("GET", ""):
            return await self._status(task, wait) | ({"continuations": task.continuations} if task.continuations else {})
        if task and (method, route) == ("GET", "steps"):
            after = int(parse_qs(url.query).get("after", ["0"])[0])
            while wait and task.seq <= after:
                await self.changed.wait()
            return self.page(task, after)
        if task and route == "signals":
            task.signal(body["name"], body["value"])
            self.notify()
            return {}
        if not task or route in ("retry", "cancel") or not (isinstance(body, Raw) or "epoch" in (body or {})):
            raise _rejection("not_supported", f"the test runner does not support {method} {path}", 400)
        if route == "logs":
            if "step" not in body:
                task.logs[body["epoch"]] = task.logs.get(body["epoch"], "") + body["text"]
            return {"next": body["offset"] + len(body["text"].encode())}
        if task.state != "running":
            raise _rejection("stale_lease", f"the task is {task.state}")
        if route == "callbacks":
            return create_callback(body["name"])
        if route in ("start", "renew"):
            return {}
        self.notify()
        return json.loads(_codec.dump(self._write(task, route, body)))

    def key(self, spec: Json, name: str) -> Key:
        return self.keyed.setdefault((f"{spec['action']}:{spec['target']}", name), Key(name, spec))

    def _send_keyed(self, body: Json) -> Json:
        customer = body["task"].get("customer", "")
        if creator := self.tasks.get(body["task"].get("creator_task_id", "")):
            require_same(customer, creator.customer, "its creator")
        key = self.key(body["task"], body["key"])
        key.admit(customer)
        return {"message": str(key.append(body["name"], body["value"], body["idempotency_key"]))}

    def advance_keys(self) -> bool:
        """Ends and starts runs, and delivers their messages. Returns whether anything has changed."""
        has_changed = False
        for key in self.keyed.values():
            before = key.open, key.unread()
            if key.open and key.open.state in FINAL_STATES:
                key.end(key.open, self.now)
            key.expire(self.now)
            if not key.open and (key.retried or key.unread()):
                key.begin(key.retried.popleft() if key.retried else self.create(key.spec))
            key.deliver()
            has_changed |= before != (key.open, key.unread())
        return has_changed

    async def _read_key(self, path: str, query: dict[str, str], wait: float) -> Any:
        action, _, target = query["capability"].partition(":")
        key = self.key({"action": action, "target": target}, query["key"])
        if path == "/v1/keyed":
            return _codec.encode({"state": key.state, "unread": len(key.unread())})
        if path == "/v1/keyed/values":
            return await self._values(key, query, wait)
        mail = key.messages[int(query["message"])]
        while wait and (not mail.owner or ("outcome" in query and mail.owner is key.open)):
            await self.changed.wait()
        if mail.owner and mail.owner is not key.open:
            return {"task_id": mail.owner.id, "task": await self._status(mail.owner, wait)}
        return {"task_id": mail.owner.id} if mail.owner else {}

    async def _values(self, source: Record | Key, query: dict[str, str], wait: float) -> Any:
        while True:
            is_finished = isinstance(source, Record) and source.state in FINAL_STATES
            if not wait or is_finished or source.version != int(query["after"]):
                return _codec.encode({"values": source.values, "version": source.version, "finished": is_finished})
            await self.changed.wait()

    def _submit(self, spec: Json) -> Json:
        origins = [self.tasks.get(spec.get(field, "")) for field in ("creator_task_id", "parent_task_id")]
        try:
            spec = self._with_customer(spec, next((task.spec for task in origins if task and task.customer), {}))
        except QuorateError as error:
            return {"error": error.args[0]}
        task = self._keys.get(spec["idempotency_key"]) or self.create(spec)
        if _request_of(task.spec) != _request_of(spec):
            return {"error": _rejection("idempotency_key_reused", "another task has this key", 422).args[0]}
        return {"task_id": task.id}

    def _with_customer(self, spec: Json, origin: Json) -> Json:
        """Raises QuorateError if the task's origin or its key belongs to another customer."""
        spec = inherit(spec, origin)
        if owner := self._keys.get(spec.get("idempotency_key", "")):
            require_same(spec.get("customer", ""), owner.customer, "its key")
        return spec

    async def _status(self, task: Record, wait: float) -> Json:
        while wait and task.state not in FINAL_STATES:
            await self.changed.wait()
        status = {"task_id": task.id, "state": task.state, "result": _codec.encode(task.result), "error": task.error}
        if task.state in FINAL_STATES:
            status["completed_at"] = datetime.fromtimestamp(self.now, UTC).isoformat()
        return status

    def _write(self, task: Record, route: str, body: Any) -> Json:
        assert task.holder
        if task.revision is None and route.partition("/")[0] in ("steps", "files", "checkpoint"):
            task.revision = body.get("revision", 0) if route == "steps" else 0
        if route == "steps" and "revision" in body:
            return {"steps": [], "revision": task.revision}
        if route == "steps" or route.startswith("files/"):
            seq = task.seq
            response = self._save(task, body) if route == "steps" else self._store(task, unquote(route.partition("/")[2]), body)
            for step in [step for step in task.steps.values() if step["seq"] > seq and not task.is_effect]:
                task.holder.replay_due |= not step.get("retryable")
                may_resume = step.get("resumes") or (step["kind"] == "child" and task.resumes_child)
                is_passive = step["kind"] == "undo" or step.get("publish") or may_resume
                if "error" not in step and not is_passive:
                    note_progress(task)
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
        if body.get("code", task.code) != task.code:
            task.code = body["code"]
            task.code_since = task.seq
        task.uncaught = body.get("uncaught", task.uncaught)
        task.requests += [(task.seq, record) for record in body.get("requests", ())]
        for name in body.get("mismatched", ()):
            task.steps[name]["mismatched"] = True
        for name in body.get("reached", ()):
            if task.steps[name].pop("unreached", False):
                task.steps[name]["fingerprint"] = task.steps[name].pop("hidden_fingerprint")
        for name in body.get("unreached", ()):
            if task.steps[name]["seq"] > task.checkpoint_seq and not task.steps[name].get("unreached"):
                task.steps[name] |= {"unreached": True, "fingerprint": "", "hidden_fingerprint": task.steps[name]["fingerprint"]}
        if task.is_guarded and (error := find_repeat(task, self._children(task), body["steps"])):
            self.finish(task, "failed", error=error)
            raise _rejection("stale_lease", error)
        for request in body["steps"]:
            self._save_step(task, request)
        task.withdraw(body.get("withdrawn", []))
        if task.key:
            task.key.deliver()
        return {"steps": [task.steps[request["name"]] for request in body["steps"]]}

    def _save_step(self, task: Record, request: Json) -> None:
        name, kind = request["name"], next((kind for key, kind in _KINDS.items() if key in request), "sleep")
        if kind == "undo" and task.is_undo:
            raise _rejection("invalid_step", "an undo task cannot have undo steps")
        if kind == "undo" and "/" in name and name in task.steps and undone_name(request) not in task.steps:
            task.replaced_undos.append(task.steps.pop(name))
        is_earlier_effect = task.steps.get(name, {}).get("older_state") and kind == "child"
        if is_earlier_effect and task.on_new_state == "repeat" and not self._is_repeated(task, task.steps[name], request):
            del task.steps[name]
        if name not in task.steps:
            if len(task.steps) >= MAX_STEPS:
                raise _rejection("too_many_steps", f"a task has at most {MAX_STEPS} steps")
            state = "done" if "value" in request or kind == "undo" else "failed" if kind == "value" else "open"
            task.change(name, kind=kind, state=state, first=task.seq + 1, **_codec.encode(request))
            if request.get("publish"):
                task.publish(request["value"])
            if kind == "child":
                self._attach(task, request)
        step = task.steps[name]
        if step["kind"] != kind or not self._is_repeated(task, step, request):
            raise _rejection("step_differs", f"step {name!r} was saved with another kind, capability, input, key or question")
        if step.pop("unreached", False):
            step["fingerprint"] = step.pop("hidden_fingerprint")
            child = self.tasks.get(step.get("task_id", ""))
            if child and (child.parent, child.step) != (task, name):  # another step has adopted it
                task.change(name, state="open")
                self._attach(task, request)
        step = task.steps[name]
        step.pop("unread", None)
        due = _timestamp(request.get("due_at"), self.now + request.get("due_in_seconds", math.inf))
        if step["state"] == "open" and due < math.inf:
            step["due_at"] = datetime.fromtimestamp(task.due.setdefault(name, due), UTC).isoformat()

    def _is_repeated(self, task: Record, step: Json, request: Json) -> bool:
        """A question must keep its text, because only a real cluster recognizes a corrected typo."""
        if step.get("older_state") and not step["name"].rpartition("/")[2].isdigit():
            return all(step["task"][part] == request["task"][part] for part in ("action", "target"))
        if step["kind"] == "child":
            return is_same_call(step["name"], self._declared(step["task"]), request["task"], step["first"] <= task.code_since)
        return step["kind"] != "question" or question_identity(step["question"]) == question_identity(request["question"])

    def _attach(self, task: Record, request: Json) -> None:
        name = request["name"]
        try:
            spec = self._with_customer(request["task"], task.spec)
        except QuorateError as error:
            task.change(name, state="failed", error=error.args[0]["detail"], error_code=error.code)
            return
        if child := self._take_rewound(task, name, spec):
            self._await_child(task, name, child)
            return
        rounds = itertools.count(2)
        while (child := self._keys.get(spec.get("idempotency_key", ""))) and child.is_undone:
            spec = spec | {"idempotency_key": f"{request['task']['idempotency_key']}~{next(rounds)}"}
        if child and _request_of(child.spec) != _request_of(spec) and child not in self._unreached(task):
            task.change(name, state="failed", error="another task has this key", error_code="idempotency_key_reused")
            return
        if not child:
            child = next((c for c in self._unreached(task) if _request_of(c.spec) == _request_of(spec)), None) or self.create(
                spec
            )
            child.parent, child.step, child.detached = task, name, request["detached"]
            child.outage_wait = request.get("outage_wait_seconds", 0)
        self._await_child(task, name, child)

    def _take_rewound(self, task: Record, name: str, spec: Json) -> Record | None:
        """Returns the call's child from before a retry. A failed one is retried, and a completed effect is not repeated."""
        for child in [self.tasks[task_id] for task_id in task.rewound]:
            is_same = is_same_call(name, child.spec, spec, other_code=False) or is_resumed_call(child, name, spec)
            if child.is_undone or not is_same:
                continue
            task.rewound.remove(child.id)
            child.step = name
            if child.is_resumable:
                task.steps[name]["resumes"] = True
                self._resume(child)
            elif child.state in FINAL_STATES and child.state != "completed":
                self.retry_task(child, "", force=True)
            elif child.state == "completed" and not (child.is_effect or "idempotency_key" in spec):
                Rewind(child, is_requested=True, start=0).apply()
                child.state = "ready"
            return child
        return None

    def _resume(self, child: Record) -> None:
        deadline = child.deadline
        before = child.has_outage_in_step, child.resumes_child
        self.retry_task(child, "", force=True)
        child.has_outage_in_step, child.resumes_child = before
        child.deadline = deadline
        child.is_resumed = True

    def _await_child(self, task: Record, name: str, child: Record) -> None:
        task.steps[name].update(task_id=child.id, is_effect=child.is_effect)
        child.waiters.append((task, name))
        self._report(child)

    def _unreached(self, task: Record) -> Iterator[Record]:
        """Yields the task's unreached children, and the effects at or below those of it and of its ancestors."""
        ancestor: Record | None = task
        while ancestor:
            for child in self._children(ancestor):
                if ancestor.steps.get(child.step, {}).get("unreached"):
                    yield from [child] if ancestor is task and child.state not in ("completed", "failed") else []
                    yield from self._effects(child)
            ancestor = ancestor.parent

    def _children(self, task: Record) -> list[Record]:
        return [child for child in self.tasks.values() if child.parent is task and not child.is_undo]

    def _effects(self, task: Record) -> list[Record]:
        return [task] if task.is_effect else [effect for child in self._children(task) for effect in self._effects(child)]

    def _report(self, child: Record) -> None:
        while child.waiters and child.state in FINAL_STATES and not child.undoing:  # a failed rollback waits for a person
            parent, name = child.waiters.pop()
            if parent.steps.get(name, {}).get("task_id") != child.id:
                continue
            if child.state == "completed":
                parent.change(name, state="done", value=child.result)
                if parent.resumes_child and not child.detached:
                    note_progress(parent)
            else:
                flags = {"outage": True, "retryable": True} if child.is_resumable else {}
                parent.change(name, state="failed", error=child.error, error_code=child.state, **flags)
                if child.is_resumable and self._awaits_retry(parent):  # the next attempt resumes it with its siblings
                    parent.rewound.append(parent.steps.pop(name)["task_id"])
                    parent.resumes_child = True

    def finish(self, task: Record, state: str, result: Any = None, error: str = "") -> None:
        self.locks.release_all(task)
        task.was_interrupted = state in ("cancelled", "timed_out")
        if state != "completed" and self._has_undos(task):
            state = "rolling_back"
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
            if not (child.detached or is_shared or child.state in (*FINAL_STATES, "rolling_back")):
                self.finish(child, "cancelled", error=RELEASED)

    def _has_undos(self, task: Record) -> bool:
        if any(step["kind"] == "undo" and not step.get("undone") for step in task.steps.values()):
            return True
        return any(self._has_undos(child) for child in self._children(task) if child.state == "completed" and not child.detached)

    def roll_back(self) -> bool:
        """Takes the next action of a rollback. Returns False if none is due."""
        for task in [task for task in self.tasks.values() if task.state == "rolling_back"]:
            awaited = [task.undoing] if task.undoing else [child for child in self._children(task) if not child.detached]
            if any(other.state not in FINAL_STATES or other.undoing for other in awaited):
                continue
            if task.undoing and task.undoing.state == "failed":
                task.state = "failed"
                task.error = f"rollback_failed: {task.undoing.error}; the task had ended with: {task.error}"
            else:
                task.undoing = self._next_undo(task)
                task.state = "rolling_back" if task.undoing else "rolled_back"
            self._report(task)
            return True
        return False

    def _next_undo(self, task: Record) -> Record | None:
        for step, call in reversed(bind_undos(task)):
            child = self.tasks.get(step.get("task_id", ""))
            if child and child.state == "completed" and not child.detached and self._has_undos(child):
                step["undone"] = True
                child.state = "rolling_back"
                return child
            if step["kind"] != "undo" or step.get("undone"):
                continue
            step["undone"] = True
            target = task.steps.get(call, {})
            if target.get("error_code") and "task" in target and "guarantee" in self._declared(target["task"]):
                continue  # the effect did not happen
            if any(self._leaves_to_others(task, covered) for covered in steps_of(task, call)):
                for covered in steps_of(task, call):
                    if covered["kind"] != "undo":
                        covered["undone"] = True
                continue
            self._cover(steps_of(task, call))
            key = task.spec.get("idempotency_key", task.id) + (f"~{task.round}" if task.round > 1 else "")
            context = {"rollback": task.id, "step": undone_name(step), "idempotency_key": key}
            if "value" in target:
                context["result"] = target["value"]
            spec = inherit(step["task"] | {"context": context}, task.spec)
            return self.create(spec, parent=task, step=step["name"], is_undo=True)
        return None

    def _leaves_to_others(self, task: Record, step: Json) -> bool:
        """Returns whether a task outside this one relies on the child of a step, or has undone it."""
        child = self.tasks.get(step.get("task_id", ""))
        if not child or not child.spec.get("idempotency_key"):
            return False
        for other in self.tasks.values():
            calls = [call for call in other.steps.values() if call.get("task_id") == child.id and not call.get("unreached")]
            stands = other.state == "completed" or other.state not in (*FINAL_STATES, "rolling_back")
            if calls and self._runs_beside(other, task) and (child.is_undone or (stands and not calls[0].get("undone"))):
                return True
        return False

    def _runs_beside(self, other: Record, task: Record) -> bool:
        """Returns whether other is part of the current run, but not of task."""
        if other is task:
            return False
        if not other.parent:
            return True
        call = other.parent.steps.get(other.step, {})
        return call.get("task_id") == other.id and not call.get("unreached") and self._runs_beside(other.parent, task)

    def _cover(self, steps: list[Json]) -> None:
        for step in [step for step in steps if step["kind"] != "undo"]:
            step["undone"] = True
            if child := self.tasks.get(step.get("task_id", "")):
                child.is_undone = True
                self._cover(list(child.steps.values()))

    def retry_task(self, task: Record, from_step: str, force: bool) -> None:
        if task.state not in FINAL_STATES and not from_step and self._end_backoffs(task):
            return
        if task.state not in FINAL_STATES or task.state == "completed":
            raise _rejection("bad_state", f"the task is {task.state}")
        if task.undoing:  # its rollback has failed
            self.retry_task(task.undoing, "", force)
            task.state = "rolling_back"
            task.error = task.error.rpartition("the task had ended with: ")[2]
            return
        first = steps_of(task, from_step)
        if from_step and not first:
            raise _rejection("invalid_step", f"the task has no step {from_step!r}", 400)
        if not (from_step or force) and (later := self._later_steps(task)):
            raise _rejection("retry_needs_choice", f"{', '.join(later)} ran after the failure; pass from_step or force")
        if task.key:
            self._choose_on_new_state(task, task.key, force)
        cut = min((int(step.get("first") or step["seq"]) for step in first), default=math.inf)
        first += [step for step in task.steps.values() if step.get("undone")]
        rewind = Rewind(task, is_requested=True, start=min((step["began"] for step in first), default=math.inf))
        renew_callbacks(task, rewind.dropped, not from_step, force, self._has_standing_effect)
        rewind.apply()
        task.requests = [(seq, record) for seq, record in task.requests if seq < cut]
        if task.state == "rolled_back":
            task.round += 1
            task.code_since = task.seq
            task.replaced_undos = []
        task.was_interrupted = False
        if first:
            task.checkpoint = {}
        task.state, task.error, task.deadline = "ready", "", math.inf
        task.failures = task.outages = 0
        task.outlasts_outage = task.is_resumable = task.is_resumed = False
        task.has_outage_in_step = task.resumes_child = False
        task.attempts += 1
        if task.key and task.key.open is not task:
            task.state = "queued"
            task.code_since = task.seq  # its steps may have had an older state as their argument
            task.key.retried.append(task)

    def _has_standing_effect(self, step: Json) -> bool:
        effects = self._effects(self.tasks[step["task_id"]]) if "task_id" in step else []
        return any(effect.state == "completed" and not effect.is_undone for effect in effects)

    def _awaits_retry(self, task: Record) -> bool:
        return task.state == "ready" and task.attempts > 1 and task.ready_at > self.now

    def _end_backoffs(self, task: Record) -> bool:
        """Returns whether the task was waiting for its next attempt, or for the next try of a step."""
        sleeps = [name for name in task.due if BACKOFF in name]
        for name in sleeps:
            task.change(name, state="done")
        is_delayed = self._awaits_retry(task)
        if is_delayed:
            task.ready_at = self.now
        return is_delayed or bool(sleeps)

    def _choose_on_new_state(self, run: Record, key: Key, force: bool) -> None:
        may_repeat = run.is_guarded and run.error.startswith(REPEAT_ERROR)
        if may_repeat and not force:
            raise _rejection("retry_needs_choice", run.error.removeprefix("retry_needs_choice: "))
        run.is_guarded &= not may_repeat
        if not self._has_had_effect(run, unnamed=True):
            run.on_new_state = "repeat" if may_repeat else "restart"
        elif not force and key.has_new_state(run):
            raise _rejection("retry_needs_choice", NEW_STATE_ERROR)
        else:
            run.on_new_state = "ignore" if force else "refuse"

    def _has_had_effect(self, task: Record, unnamed: bool = False) -> bool:
        """Tells whether the task or a descendant has an effect that stands, or has sent or submitted something.

        unnamed omits the sends and effects that a restarted run recognizes by their step names.
        """
        for name, step in task.steps.items():
            child = self.tasks.get(step.get("task_id", ""))
            if unnamed and (not child or (child.is_effect and not is_inside_map(name))):
                continue
            if not child:
                stands = step["state"] == "done" and is_send(name)
            elif child.is_effect:
                stands = child.state == "completed" and not step.get("undone")
            else:
                stands = child.state not in FINAL_STATES or self._has_had_effect(child)
            if stands and not (child and child.is_undone):
                return True
        return any(not record.startswith("!") for _, record in task.requests)

    def _later_steps(self, task: Record) -> list[str]:
        named = [child for child in self._children(task) if child.step in task.uncaught]
        return Rewind(task, is_requested=True).later + [name for child in named for name in self._later_steps(child)]

    def _continue(self, task: Record, body: Json) -> None:
        task.withdraw(body["withdrawn"])
        discard_callback_signals(task)
        task.continuations += 1
        task.revision = None
        self.locks.release_all(task)
        if task.key:
            task.is_guarded = False
            task.key.forget_steps(task)
            if not task.ignores_state:
                task.key.state = body["input"]
        self._cancel_children(task)
        for child in self._children(task):
            child.parent = None
        task.replaced_undos, task.rewound, task.requests = [], [], []
        unread = task.unread_signals()
        task.steps, task.due, task.files, task.checkpoint = {}, {}, {}, {}
        task.state, task.spec = "ready", task.spec | {"input": body["input"]}
        for name, value in unread:
            task.signal(name, value)

    def _end_attempt(self, task: Record, route: str, body: Json) -> None:
        delay = round(body.get("retry_after_seconds", 0), 2)
        if task.is_effect and not body.get("not_done"):
            task.state, task.error, task.suspension = "unknown", body["error"], body | {"retry_after_seconds": 0}
            if action := task.spec["verify"].get("action"):
                key = task.spec.get("idempotency_key", task.id)
                context = {"verify": task.id, "idempotency_key": key, "input": task.spec.get("input")}
                spec = inherit({"action": action, "target": task.spec["target"], "context": context}, task.spec)
                verifier = self.create(spec, verifies=task)
                verifier.ready_at = self.now + delay
            return
        task.error = body["error"]
        if body.get("unreadable") and "step_differs" in task.error:  # a cluster would wait for other code, and undo nothing
            self._fail_test(task)
            return
        rewind = Rewind(task, is_requested=False)
        backoff: float | None = 0
        if rewind.later or body.get("no_retry"):
            backoff = None
        elif route == "fail":
            backoff = count_failure(task, body.get("outage", False), self._has_undos(task) or self.locks.is_in_block(task))
        if backoff is None:
            self.finish(task, "failed", error=task.error)
            return
        rewind.apply()
        task.error = ""
        delay = max(delay, backoff)
        if route == "fail":
            task.attempts += 1
        if task.is_effect:
            task.steps = {name: step for name, step in task.steps.items() if step["state"] != "failed"}
        task.state, task.ready_at = "ready", self.now + delay

    def _fail_test(self, task: Record) -> None:
        """Fails the task and its ancestors, which must not catch the error."""
        task.state = "failed"
        if task.parent:
            task.parent.error = task.error
            self._fail_test(task.parent)

    def advance(self, limit: float) -> bool:
        """Moves the clock to the next due time. Returns False if there is none up to the limit."""
        live = [task for task in self.tasks.values() if task.state not in (*FINAL_STATES, "rolling_back")]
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
            if task.deadline <= self.now and task.state not in FINAL_STATES:
                self.finish(task, "timed_out", error="its deadline has passed")
        return True
