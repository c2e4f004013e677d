"""One task whose steps store part of a LangGraph thread. thread.py describes the layout. It runs on the I/O loop."""

import asyncio
import uuid
from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass
from urllib.parse import urlencode

from ..._core import codec as _codec
from ..._errors import QuorateError
from ..._steps.history import Json
from ..._transport.cluster import Raw, handler_task
from ..._transport.link import Link

REQUEST_BYTES = 768 << 10  # below the default request limit of nginx
REQUEST_STEPS = 256
IDLE_SECONDS = 1  # until an unused lease is returned
OPEN_STATES = ("submitted", "ready", "assigned", "running")
RETRY_POLICY = {"max_retries": 1000, "backoff": "fixed", "initial_delay_seconds": 0.001}  # an expired lease uses an attempt


@dataclass(frozen=True)
class Store:
    """The connection and the names under which a checkpointer stores its threads."""

    link: Link
    name: str
    agent_id: str

    async def find_tasks(self, cursor: str = "", **query: str) -> tuple[list[Json], str]:
        """Returns one page of tasks, and the cursor of the next page or ""."""
        query |= {"target": self.name, "fleet_id": self.link.fleet or "", "cursor": cursor}
        page = await self.link.cluster.call("GET", f"/v1/tasks?{urlencode(query)}")
        return page["tasks"] or [], page.get("next_cursor", "")


def size_of(steps: Iterable[Json]) -> int:
    values = (step.get("value") for step in steps)
    return sum(len(value if isinstance(value, str) else _codec.dump(value)) for value in values)


class Segment:
    """A local copy of a task's steps, and the lease with which to add to them. Calls must not overlap."""

    def __init__(self, store: Store, action: str, key: str, input: Json, task_id: str = "") -> None:
        self._store = store
        self._declaration: Json = {"action": action, "idempotency_key": key, "input": input}
        self._idle: asyncio.Task[None] | None = None
        self._adopt(task_id)

    def _adopt(self, task_id: str) -> None:
        self.id = task_id
        self.steps: dict[str, Json] = {}  # in the cluster's order; replaced, because a reader may still use the old ones
        self.entries: dict[str, list[Json]] = {}  # those before the seal, by checkpoint ID
        self.bytes = 0
        self.state = ""  # empty if the task does not exist
        self._last: Json = {}
        self._epoch = 0

    def is_open(self) -> bool:
        return self.state in OPEN_STATES

    def is_leased(self) -> bool:
        return self._epoch != 0

    async def read(self) -> None:
        """Brings the copy up to date. It creates no task and takes no lease."""
        if self.id and await self._read_steps():
            return
        key = self._declaration["idempotency_key"]
        tasks, cursor = await self._store.find_tasks(idempotency_key=key)
        while cursor:
            more, cursor = await self._store.find_tasks(cursor, idempotency_key=key)
            tasks += more
        self._adopt(tasks[-1]["task_id"] if tasks else "")
        if self.id:
            await self._read_steps()

    async def _read_steps(self) -> bool:
        """Returns whether the task exists. The last known step is read again, because it is gone if the ID was reused."""
        known = self._last
        after = known.get("seq", 1) - 1
        while True:
            query = f"?after={after}" if after else ""
            try:
                page = await self._store.link.cluster.call("GET", f"/v1/tasks/{self.id}/steps{query}")
            except QuorateError as error:
                if error.code == "task_not_found":
                    return False
                raise
            steps = page["steps"] or []
            if known and not (steps and all(steps[0][field] == known[field] for field in ("name", "seq", "at"))):
                self._adopt(self.id)
                return await self._read_steps()
            for step in steps:
                self._add(step)
            self.state = page.get("state", "")
            if not page.get("more"):
                return True
            known = {}
            after = page["next"]

    def _add(self, step: Json) -> None:
        if step["name"] in self.steps:
            return
        if step["name"].startswith("entry/") and "sealed" not in self.steps:
            self.entries.setdefault(step["value"]["id"], []).append(step["value"])
        self.steps[step["name"]] = self._last = step
        self.bytes += size_of([step])

    async def lease(self) -> None:
        """Creates the task if necessary, leases it and reads it. It takes no lease if the task has finished.

        All processes use one agent ID and so share the lease: steps are written once, and a killed process must block no other.
        """
        store = self._store
        body = self._declaration | {"target": store.name, "agent_id": store.agent_id, "retry_policy": RETRY_POLICY}
        body |= {"wait_seconds": 0.1, "fleet_id": store.link.fleet or ""}
        request = Raw(_codec.dump(body), "application/json", handler_task.get())
        try:
            action = await store.link.cluster.call("POST", "/v1/actions", request)
        except QuorateError as error:
            if error.code == "action_ended":
                return await self.read()
            raise
        if action["state"] == "awaiting_approval":
            raise RuntimeError(
                f"task {action['task_id']}, which stores a LangGraph thread, needs approval; "
                f"exempt {body['action']}:{store.name} from the fleet's approval rules"
            )
        if action["task_id"] != self.id:
            self._adopt(action["task_id"])
        await self.read()
        if action["decision"] == "go" and self.is_open():
            self._keep_lease(action["epoch"])

    async def write(self, steps: list[Json]) -> bool:
        """Stores the steps that are missing, in order. Returns False if the lease has ended; some may then be stored."""
        missing = {step["name"]: step for step in steps if step["name"] not in self.steps}
        is_complete = True
        for batch in _batches(missing.values()):
            claim = self._claim()
            if not claim["epoch"]:
                return False
            self._keep_lease(0)
            try:
                page = await self._store.link.cluster.call("POST", f"/v1/tasks/{self.id}/steps", claim | {"steps": batch})
            except QuorateError as error:
                if error.code in ("stale_lease", "task_finished", "task_not_found", "bad_state"):
                    return False
                raise
            self._keep_lease(claim["epoch"])
            for step in page["steps"] or []:
                is_complete &= step["seq"] == self._last.get("seq", 0) + 1  # otherwise another process has written too
                if is_complete:
                    self._add(step)
        if not is_complete:
            await self.read()
        return self.is_leased()

    def _claim(self) -> Json:
        return {"agent_id": self._store.agent_id, "epoch": self._epoch}

    def _keep_lease(self, epoch: int) -> None:
        self._epoch = epoch
        if self._idle:
            self._idle.cancel()
        self._idle = asyncio.create_task(self._return_lease(self._claim())) if epoch else None

    async def _return_lease(self, claim: Json) -> None:
        """An idle thread must not look like a crashed agent."""
        await asyncio.sleep(IDLE_SECONDS)
        if claim == self._claim():
            self._epoch = 0
            with suppress(QuorateError):  # it also expires
                await self._store.link.cluster.call("POST", f"/v1/tasks/{self.id}/suspend", claim)

    async def cancel(self) -> None:
        """Cancels the task, unless it has finished."""
        self._keep_lease(0)
        await self._change("cancel", {"reason": "the LangGraph thread was deleted"})

    async def reuse(self) -> None:
        """Deletes the steps of the cancelled task and opens it again, unless another process has done so."""
        await self._change("retry", {"from_step": next(iter(self.steps), "")})
        self._adopt(self.id)

    async def _change(self, verb: str, body: Json) -> None:
        request = Raw(_codec.dump(body), "application/json", key=uuid.uuid4().hex)
        try:
            await self._store.link.cluster.call("POST", f"/v1/tasks/{self.id}/{verb}", request)
        except QuorateError as error:
            if error.status not in (404, 409) and error.code != "invalid_step":
                raise


def _batches(steps: Iterable[Json]) -> Iterator[list[Json]]:
    batch: list[Json] = []
    total = 0
    for step in steps:
        size = size_of([step])
        if len(batch) == REQUEST_STEPS or (batch and total + size > REQUEST_BYTES):
            yield batch
            batch = []
            total = 0
        batch.append(step)
        total += size
    if batch:
        yield batch
