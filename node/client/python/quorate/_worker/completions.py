"""Reports the completions of one turn of the event loop in one request.

A batch is tried once. A completion that it does not settle promptly goes through the task's own route, which is safe
to repeat. Retries and errors therefore stay in one place, and a bad result or a slow shard affects only its own tasks.
"""

import asyncio
from collections.abc import Mapping
from typing import Any

from .._core import codec as _codec
from .._errors import QuorateError
from .._transport import batches as _batches
from .._transport.cluster import Cluster, Raw
from .._transport.pacing import Background, wait_for_node

SLOW_SECONDS = 1.0  # after which the completions of a batch stop waiting for each other

_Verdict = asyncio.Future[dict[str, Any] | None]


class Completions:
    """Runs on the I/O loop."""

    def __init__(self, cluster: Cluster, agent_id: str) -> None:
        self._cluster = cluster
        self._agent_id = agent_id
        self._queue: list[tuple[_Verdict, dict[str, Any]]] = []
        self._background = Background()

    def offer(self, lease: Mapping[str, Any], settlement: Mapping[str, Any]) -> _Verdict:
        """Returns the node's verdict, or None if the caller must send the completion itself."""
        loop = asyncio.get_running_loop()
        verdict: _Verdict = loop.create_future()
        if not self._queue:
            loop.call_soon(self._flush)
        self._queue.append((verdict, {"task_id": lease["task_id"], "epoch": lease["epoch"], **settlement}))
        return verdict

    def close(self) -> None:
        self._queue.clear()
        self._background.cancel()

    def _flush(self) -> None:
        queue = self._queue
        self._queue = []
        if len(queue) == 1:
            _decide(queue[0][0], None)
            return
        encoded = []
        for verdict, outcome in queue:
            try:
                encoded.append((verdict, _codec.dump(outcome)))
            except (ValueError, RecursionError):
                _decide(verdict, None)
        for batch in _batches.split(encoded):
            self._background.start(self._settle(batch))

    async def _settle(self, batch: list[tuple[_Verdict, bytes]]) -> None:
        if len(batch) > 1:
            await wait_for_node([self._background.start(self._send(batch))], SLOW_SECONDS)
        for verdict, _ in batch:
            _decide(verdict, None)

    async def _send(self, batch: list[tuple[_Verdict, bytes]]) -> None:
        node = self._cluster.current
        body = b'{"agent_id":%b,"outcomes":%b}' % (_codec.dump(self._agent_id), _batches.array(batch))
        try:
            response = await self._cluster.send(node, "POST", "/v1/leases/settle", Raw(body, "application/json"))
        except QuorateError as error:
            if error.retry != "no":
                self._cluster.leave(node)
            return
        for (verdict, _), outcome in zip(batch, response.get("outcomes") or (), strict=False):
            _decide(verdict, None if outcome.get("error") else outcome)


def _decide(verdict: _Verdict, outcome: dict[str, Any] | None) -> None:
    if not verdict.done():
        verdict.set_result(outcome)
