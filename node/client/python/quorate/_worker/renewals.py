"""Renews a worker's leases, normally all in one request, which also reports starts and detects cancellations.

A lease is either waiting for its due time or in one round. A round tries node after node until each of its leases is
renewed or lost. Rounds overlap, so the leases of a shard without a leader do not delay the others.
"""

import asyncio
import math
import time

from .._core.host_clock import Offsets, read_offsets
from .._errors import QuorateError
from .._tasks.attempt import LEASE_LOST, Attempt
from .._transport.cluster import Cluster, Node
from .._transport.pacing import Background, wait_for_node

RENEW_SECONDS = 1.0  # the longest pause between a renewal and the next request
# If a node is silent for a twelfth of the shortest lease, within these bounds, the next node is asked as well.
MIN_HEDGE_SECONDS = 0.05
MAX_HEDGE_SECONDS = 0.5
# If one shard is slow, a node holds its response to a batch for a while (node/internal/work/agents/renew_cutoff.go). A
# shorter lease than this has little time to spare, so a retry renews it in a request of its own.
SHORT_LEASE_SECONDS = 3
RECHECK_SECONDS = 60  # how long a node that has refused a batch gets only single renewals
# Single renewals are sent in groups, so that they reuse connections. The next group starts when the previous one has
# its responses, or after SINGLES_SECONDS.
SINGLES_AT_ONCE = 16
SINGLES_SECONDS = 0.02


class Lease:
    def __init__(self, attempt: Attempt) -> None:
        loop = asyncio.get_running_loop()
        self.attempt = attempt
        self.seconds: float = attempt.lease["lease_seconds"]
        self.interval = min(RENEW_SECONDS, self.seconds / 3)
        self.started: asyncio.Future[bool] = loop.create_future()  # False if it ended before a node acknowledged the start
        self.ended: asyncio.Future[None] = loop.create_future()
        self.round: _Round | None = None

    def leave_round(self) -> None:
        if self.round:
            self.round.pending.remove(self)
            if not self.round.pending:
                self.round.finished.set_result(None)
            self.round = None


class _Round:
    def __init__(self, leases: list[Lease]) -> None:
        self.pending = set(leases)
        self.finished: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self.renewed = 0
        for lease in leases:
            lease.round = self


class Renewals:
    """Runs on the I/O loop."""

    def __init__(self, cluster: Cluster, agent_id: str) -> None:
        self._cluster = cluster
        self._agent_id = agent_id
        self._due: dict[Lease, float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due = math.inf
        self._refused_at: dict[Node, float] = {}
        self._background = Background()

    def keep(self, attempt: Attempt) -> Lease:
        """Renews the lease until it is lost or dropped.

        The first request reports the start. It is sent at once if the handler waits for its acknowledgement, as an effect
        does. Otherwise it is delayed by a tenth of the interval, so that a very short task sends none.
        """
        lease = Lease(attempt)
        attempt.renew_now = lambda: self._renew_now(lease)
        self._schedule(lease, time.monotonic() + (0 if attempt.needs_confirmation else lease.interval / 10))
        return lease

    def drop(self, lease: Lease) -> None:
        self._due.pop(lease, None)
        lease.attempt.renew_now = None  # breaks the reference cycle
        lease.leave_round()
        if not lease.started.done():
            lease.started.set_result(False)
        if not lease.ended.done():
            lease.ended.set_result(None)

    def close(self) -> None:
        self._due.clear()
        self._background.cancel()

    def _renew_now(self, lease: Lease) -> None:
        if lease in self._due:  # otherwise it is in a round, or has ended
            self._schedule(lease, time.monotonic())

    def _schedule(self, lease: Lease, due: float) -> None:
        self._due[lease] = due
        self._wake_at(due)

    def _wake_at(self, due: float) -> None:
        if due < self._timer_due:
            if self._timer:
                self._timer.cancel()
            self._timer_due = due
            self._timer = asyncio.get_running_loop().call_later(due - time.monotonic(), self._begin_round)

    def _begin_round(self) -> None:
        """To save requests, renews all leases when one is due, and adds the start reports that are half way to their due time."""
        now = max(time.monotonic(), self._timer_due)
        renews = any(due <= now and lease.started.done() for lease, due in self._due.items())
        leases = [
            lease for lease, due in self._due.items() if (renews if lease.started.done() else due <= now + lease.interval / 20)
        ]
        for lease in leases:
            del self._due[lease]
        if leases:
            self._background.start(self._run(_Round(leases)))
        self._timer_due = math.inf
        self._wake_at(min(self._due.values(), default=math.inf))

    async def _run(self, round: _Round) -> None:
        """A slow request stays open while the next node is tried."""
        requests: dict[Node, asyncio.Task[None]] = {}
        node = self._cluster.current
        while self._expire(round):
            if node not in requests or requests[node].done():
                requests[node] = self._background.start(self._ask(node, round, is_retry=bool(requests)))
            renewed = round.renewed
            await self._wait(round)
            is_making_progress = round.renewed > renewed and not requests[node].done()
            if not is_making_progress:
                node = self._cluster.after(node)

    async def _wait(self, round: _Round) -> None:
        """Waits until the round has finished, or it is time to ask the next node as well.

        That time is `hedge`, and longer if this process is short of CPU time. It is not extended beyond a third of the time
        that the leases have left, so that other nodes can still be asked before they expire.
        """
        now = time.monotonic()
        hedge = min(max(min(lease.seconds for lease in round.pending) / 12, MIN_HEDGE_SECONDS), MAX_HEDGE_SECONDS)
        left = min(lease.attempt.usable_until() for lease in round.pending) - now
        await wait_for_node([round.finished], hedge, until=now + min(left, max(hedge, left / 3)))

    def _expire(self, round: _Round) -> bool:
        """Stops the attempts whose time is up, and returns whether any lease remains."""
        now = time.monotonic()
        for lease in [lease for lease in round.pending if lease.attempt.usable_until() <= now]:
            lease.attempt.stop(LEASE_LOST)
            self.drop(lease)
        return bool(round.pending)

    async def _ask(self, node: Node, round: _Round, is_retry: bool) -> None:
        short = {lease for lease in round.pending if is_retry and lease.seconds < SHORT_LEASE_SECONDS}
        await asyncio.gather(self._ask_for_all(node, round, list(round.pending - short)), self._ask_singly(node, round, [*short]))

    async def _ask_for_all(self, node: Node, round: _Round, leases: list[Lease]) -> None:
        offsets = read_offsets()  # lets the attempt notice if the host sleeps after this request
        sent = time.monotonic()
        if len(leases) < 2 or sent < self._refused_at.get(node, -math.inf) + RECHECK_SECONDS:
            await self._ask_singly(node, round, leases)
            return
        claims = [
            {"task_id": lease.attempt.id, "epoch": lease.attempt.lease["epoch"], "start": not lease.started.done()}
            for lease in leases
        ]
        try:
            response = await self._cluster.send(node, "POST", "/v1/leases/renew", {"agent_id": self._agent_id, "leases": claims})
        except QuorateError as error:
            if error.retry == "no":  # as from an older node
                self._refused_at[node] = sent
                await self._ask_singly(node, round, leases)
            elif error.code == "unexpected_answer":
                # Something other than a node has answered, such as a reverse proxy that does not pass the batch route.
                # If a single renewal gets a node's answer, the other leases are renewed singly too.
                await self._ask_for_one(node, round, leases[0])
                if leases[0].round is not round:
                    await self._ask_singly(node, round, leases[1:])
            return
        for lease, verdict in zip(leases, response.get("leases") or (), strict=False):
            if problem := verdict.get("error"):
                self._reject(round, lease, QuorateError(problem))
            else:
                self._acknowledge(round, lease, node, sent, offsets)

    async def _ask_singly(self, node: Node, round: _Round, leases: list[Lease]) -> None:
        requests: list[asyncio.Task[None]] = []
        for lease in sorted(leases, key=lambda lease: lease.attempt.usable_until()):
            requests.append(self._background.start(self._ask_for_one(node, round, lease)))
            if len(requests) % SINGLES_AT_ONCE == 0:
                await wait_for_node(requests[-SINGLES_AT_ONCE:], SINGLES_SECONDS)
        await asyncio.gather(*requests)

    async def _ask_for_one(self, node: Node, round: _Round, lease: Lease) -> None:
        if lease.round is not round:
            return
        offsets = read_offsets()
        sent = time.monotonic()
        verb = "renew" if lease.started.done() else "start"
        try:
            await self._cluster.send(node, "POST", f"/v1/tasks/{lease.attempt.id}/{verb}", lease.attempt.claim)
        except QuorateError as error:
            self._reject(round, lease, error)
        else:
            self._acknowledge(round, lease, node, sent, offsets)

    def _acknowledge(self, round: _Round, lease: Lease, node: Node, sent: float, offsets: Offsets) -> None:
        if lease.round is not round:  # another node was faster, or the attempt has ended
            return
        self._cluster.current = node
        round.renewed += 1
        lease.attempt.note_renewal(sent, offsets)
        lease.leave_round()
        if not lease.started.done():
            lease.started.set_result(True)
        self._schedule(lease, min(time.monotonic() + lease.interval, sent + lease.seconds / 3))

    def _reject(self, round: _Round, lease: Lease, error: QuorateError) -> None:
        is_final = error.retry == "no" and error.status < 500 and error.code != "unexpected_answer"
        # While t.hand_off offers the task to another agent, a rejection may mean that it was accepted. That call reports it.
        if is_final and lease.round is round and not lease.attempt.offering:
            state = error.args[0].get("state")
            has_ended = state in ("cancelled", "timed_out", "rolling_back")
            lease.attempt.revoked = True
            lease.attempt.stop(f"the task is {state}" if has_ended else f"the lease was lost: {error}")
            self.drop(lease)
