"""Submits many tasks in few requests. Every task has an idempotency key, so any request may be repeated."""

import asyncio
import json
from typing import Any

from .._core import codec as _codec
from .._errors import QuorateError, UnavailableError
from .._transport import batches as _batches
from .._transport import idempotency_keys as _keys
from .._transport.cluster import Cluster, Node, Raw, unavailable
from .requests import UNSUCCESSFUL_STATES, Request

MAX_LOOKUPS = 16  # concurrent reads of recorded tasks


async def must_replace(cluster: Cluster, request: Request) -> bool:
    """Returns whether a recorded submission is made again."""
    if not request.is_replaceable:
        return False
    try:
        return (await cluster.call("GET", f"/v1/tasks/{request.outcome}"))["state"] in UNSUCCESSFUL_STATES
    except QuorateError as error:
        if error.retry != "no":
            raise
        return False  # it may have completed


class Submissions:
    """Is filled on the caller's thread, and then sent on the I/O loop."""

    def __init__(self) -> None:
        self.outcomes: list[str | Exception] = []  # a task ID or an error for each item
        self.replayed: dict[int, tuple[str, dict[str, Any]]] = {}  # by index: the recorded task's ID, and its spec
        self.pending: dict[int, bytes] = {}  # by index, as are the next three
        self._requests: dict[int, Request] = {}
        self._key_fields: dict[int, dict[str, Any]] = {}
        self._errors: dict[int, QuorateError] = {}  # the last one that a retry may cure
        self._in_doubt: set[int] = set()  # an attempt may have stored these

    def add(self, spec: dict[str, Any], request: Request) -> None:
        index = len(self.outcomes)
        self._requests[index] = request
        if request.outcome:
            self.replayed[index] = request.outcome, spec
        else:
            self._queue(index, spec)
        self.outcomes.append(request.outcome)

    def _queue(self, index: int, spec: dict[str, Any]) -> None:
        self.pending[index] = _codec.dump(spec)
        self._key_fields[index] = {"idempotency_key": spec["idempotency_key"]}

    async def replace_unsuccessful(self, cluster: Cluster) -> None:
        indexes = [index for index in self.replayed if self._requests[index].is_replaceable]
        for first in range(0, len(indexes), MAX_LOOKUPS):
            batch = indexes[first : first + MAX_LOOKUPS]
            decisions = await asyncio.gather(*(must_replace(cluster, self._requests[index]) for index in batch))
            for index, is_replaced in zip(batch, decisions, strict=True):
                if is_replaced:
                    self._queue(index, self.replayed.pop(index)[1])

    async def send(self, cluster: Cluster) -> None:
        """Raises UnavailableError once no item has been decided for the cluster's patience."""
        while self.pending:
            await cluster.retry(lambda node: self._send_pending(cluster, node))

    def give_up(self, error: QuorateError) -> None:
        for index in list(self.pending):
            if isinstance(error, UnavailableError):
                unknown = unavailable(self._errors.get(index, error), index in self._in_doubt)
                unknown.key = _keys.keep(self._key_fields[index])
                self._decide(index, unknown)
            else:
                self._decide(index, error)

    async def _send_pending(self, cluster: Cluster, node: Node) -> None:
        """Raises an error only if it has decided no item."""
        count = len(self.pending)
        try:
            for batch in _batches.split(list(self.pending.items())):
                await self._send_batch(cluster, node, batch)
        except QuorateError:
            if len(self.pending) == count:
                raise
            cluster.leave(node)
        if len(self.pending) == count:
            raise self._errors[next(iter(self.pending))]

    async def _send_batch(self, cluster: Cluster, node: Node, batch: list[tuple[int, bytes]]) -> None:
        try:
            response = await cluster.send(node, "POST", "/v1/tasks", Raw(_batches.array(batch), "application/json"))
        except QuorateError as error:
            if error.retry == "same_key":
                for index, _ in batch:
                    _keys.keep(self._key_fields[index])
                    self._in_doubt.add(index)
            if error.status not in (400, 413, 422):
                raise
            if len(batch) == 1:
                self._decide(batch[0][0], error)
                return
            half = len(batch) // 2  # a proxy has a lower limit, or the node cannot decode one of the items
            await self._send_batch(cluster, node, batch[:half])
            await self._send_batch(cluster, node, batch[half:])
            return
        revised = []
        for (index, _), verdict in zip(batch, response["tasks"], strict=True):
            if not verdict.get("error"):
                self._decide(index, verdict["task_id"])
            elif (rejection := QuorateError(verdict["error"])).retry == "no":
                self._decide(index, rejection)
            else:
                self._errors[index] = rejection
                if rejection.retry == "same_key":
                    self._in_doubt.add(index)
                if _keys.revise(self._key_fields[index], rejection):
                    self.pending[index] = _codec.dump(json.loads(self.pending[index]) | self._key_fields[index])
                    revised.append((index, self.pending[index]))
        if revised:
            await self._send_batch(cluster, node, revised)

    def _decide(self, index: int, outcome: str | Exception) -> None:
        self.outcomes[index] = outcome
        del self.pending[index]
        if isinstance(outcome, str):
            self._requests[index].record(outcome)
