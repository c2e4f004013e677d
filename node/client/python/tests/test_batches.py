"""Renewals, completions and connections of many tasks, against scripted nodes and on a virtual clock."""

import asyncio
import json
import selectors
import threading
import time
import unittest
from collections.abc import Callable, Coroutine
from typing import Any
from unittest import mock

from quorate import QuorateError
from quorate._core.config import Settings
from quorate._tasks.attempt import LEASE_LOST, Attempt
from quorate._transport import batches as _batches
from quorate._transport import pool as _pool
from quorate._transport.cluster import Cluster, Node, Raw
from quorate._transport.tls import Trust
from quorate._worker import completions as _completions
from quorate._worker import renewals as _renewals

NO_LEADER = {"code": "no_leader", "status": 503, "retry": "later"}
CANCELLED = {"code": "stale_lease", "status": 409, "state": "cancelled"}


class Clock(selectors.DefaultSelector):
    now = 0.0
    turn_seconds = 0.0  # the least that a turn of the event loop takes

    def select(self, timeout: float | None = None) -> list[Any]:
        assert timeout is not None, "the test waits forever"
        self.now += max(timeout, self.turn_seconds, 1e-9)
        return []


class ScriptedCluster(Cluster):
    """Has the nodes a, b and c, and opens no connection."""

    def __init__(self) -> None:
        settings = Settings([f"http://{name}.invalid" for name in "abc"], "", "", "", "", False, False)
        super().__init__(settings, Trust(settings), 0, discover=False)
        self.requests: list[tuple[str, str, Any]] = []
        self.delays: dict[str, float] = {}  # by node
        self.problems: dict[str, dict[str, Any]] = {}  # by task
        self.has_batches = True
        self.open = self.most_open = 0

    async def send(self, node: Node, method: str, path: str, body: Any, wait: float = 0) -> Any:
        name = node.parts.netloc[0]
        body = json.loads(body.data) if isinstance(body, Raw) else body
        self.requests.append((name, path, body))
        self.open += 1
        self.most_open = max(self.most_open, self.open)
        await asyncio.sleep(self.delays.get(name, 0.001))
        self.open -= 1
        if path.startswith("/v1/tasks/"):
            if problem := self.problems.get(path.split("/")[3]):
                raise QuorateError(problem)
            return {}
        if not self.has_batches:
            raise QuorateError({"code": "not_found", "status": 404})
        field = "leases" if "leases" in body else "outcomes"
        verdicts = [{"error": self.problems.get(item["task_id"])} for item in body[field]]
        if {"error": NO_LEADER} in verdicts:
            await asyncio.sleep(1)
        return {field: verdicts}


def simulated(test: Callable[[Any], Coroutine[Any, Any, None]]) -> Callable[[Any], None]:
    def run(case: Any) -> None:
        case.clock = Clock()
        case.cluster = ScriptedCluster()

        def monotonic() -> float:  # the workers of other tests may still be stopping
            return case.clock.now if threading.current_thread() is threading.main_thread() else real()

        real = time.monotonic
        loop = asyncio.SelectorEventLoop(case.clock)
        with mock.patch("time.monotonic", monotonic):
            try:
                loop.run_until_complete(test(case))
            finally:
                for task in asyncio.all_tasks(loop):
                    task.cancel()
                loop.run_until_complete(asyncio.sleep(1e-6))
                loop.close()

    return run


class Renewals(unittest.TestCase):
    def hold(self, count: int, seconds: float = 30, **fields: Any) -> None:
        if not hasattr(self, "leases"):
            self.renewals = _renewals.Renewals(self.cluster, "agent")
            self.leases: list[_renewals.Lease] = []
        for _ in range(count):
            lease = {"task_id": str(len(self.leases)), "epoch": 1, "lease_seconds": seconds, **fields}
            self.leases.append(self.renewals.keep(Attempt(self.cluster, "agent", lease, lambda: None)))

    def stopped(self) -> dict[str, str]:
        return {lease.attempt.id: lease.attempt.stopped.result(0) for lease in self.leases if lease.ended.done()}

    def nodes(self) -> str:
        return "".join(node for node, _, _ in self.cluster.requests)

    @simulated
    async def test_one_request_a_second_renews_leases_of_any_age(self) -> None:
        for _ in range(10):
            self.hold(10)
            await asyncio.sleep(0.13)
        starts = [claim for _, _, body in self.cluster.requests for claim in body["leases"] if claim["start"]]
        self.assertEqual(len(starts), 100)
        self.cluster.requests.clear()
        await asyncio.sleep(5)
        self.assertEqual([len(body["leases"]) for _, _, body in self.cluster.requests], [100] * 5)

    @simulated
    async def test_a_short_task_sends_nothing_and_an_effect_starts_at_once(self) -> None:
        self.hold(1)
        self.hold(1, guarantee="exactly_once")
        self.assertTrue(await asyncio.wait_for(self.leases[1].started, 0.01))
        for lease in self.leases:
            self.renewals.drop(lease)
        await asyncio.sleep(5)
        self.assertEqual([path for _, path, _ in self.cluster.requests], ["/v1/tasks/1/start"])

    @simulated
    async def test_a_cancellation_stops_its_task_within_a_second(self) -> None:
        self.hold(3)
        await asyncio.sleep(0.11)
        self.cluster.problems = {"1": CANCELLED, "2": CANCELLED}
        self.leases[2].attempt.offering = True
        await asyncio.sleep(_renewals.RENEW_SECONDS)
        self.assertEqual(self.stopped(), {"1": "the task is cancelled"})

    @simulated
    async def test_a_hung_node_is_left_and_its_late_response_is_ignored(self) -> None:
        self.cluster.delays["a"] = 2
        self.hold(100)
        await asyncio.sleep(0.11 + _renewals.MAX_HEDGE_SECONDS)
        self.assertEqual(self.nodes(), "ab")
        await asyncio.sleep(3)
        self.assertEqual((self.nodes(), self.cluster.open), ("abbbb", 0))

    @simulated
    async def test_silence_stops_each_task_before_its_lease_expires(self) -> None:
        self.cluster.delays = dict.fromkeys("abc", 100)
        self.hold(1, 10, guarantee="exactly_once")
        self.hold(1, 20, guarantee="exactly_once")
        self.assertFalse(await self.leases[0].started)
        self.assertAlmostEqual(self.clock.now, 9, 3)
        self.assertEqual((self.stopped(), self.nodes()), ({"0": LEASE_LOST}, "abc"))

    @simulated
    async def test_a_shard_without_a_leader_loses_only_its_own_leases(self) -> None:
        for seconds in (30, 1, _renewals.SHORT_LEASE_SECONDS):
            self.hold(2, seconds)
        await asyncio.sleep(2)
        self.cluster.problems["0"] = NO_LEADER
        await asyncio.sleep(30)
        self.assertEqual(self.stopped(), {"0": LEASE_LOST})

    @simulated
    async def test_a_starved_worker_does_not_blame_the_node(self) -> None:
        self.clock.turn_seconds = 0.3
        self.hold(100)
        await asyncio.sleep(60)
        self.assertEqual((set(self.nodes()), self.stopped()), ({"a"}, {}))

    @simulated
    async def test_an_older_node_gets_single_renewals_until_its_upgrade(self) -> None:
        self.cluster.has_batches = False
        self.cluster.problems["7"] = CANCELLED
        self.hold(40)
        await asyncio.sleep(_renewals.RECHECK_SECONDS)
        self.assertEqual([path for _, path, _ in self.cluster.requests].count("/v1/leases/renew"), 1)
        self.assertEqual((list(self.stopped()), self.cluster.most_open), (["7"], _renewals.SINGLES_AT_ONCE))
        self.cluster.has_batches = True
        await asyncio.sleep(2)
        self.assertEqual(self.cluster.requests[-1][1], "/v1/leases/renew")


class Connections(unittest.TestCase):
    def setUp(self) -> None:
        self.pool = _pool.Pool(self.dial)
        self.writers: list[mock.Mock] = []
        self.is_down = False

    async def dial(self) -> Any:
        writer = mock.Mock(is_closing=lambda: False)
        self.writers.append(writer)
        for _ in range(3):
            await asyncio.sleep(0.1)
        if self.is_down:
            raise OSError("timed out")
        return mock.Mock(at_eof=lambda: False), writer

    async def request(self, path: str = "/v1/tasks") -> float:
        streams = await self.pool.take(path)
        await asyncio.sleep(0.1)
        self.pool.give(streams)
        return self.clock.now

    @simulated
    async def test_a_starved_worker_shares_connections_and_renews_first(self) -> None:
        self.clock.turn_seconds = 10 * _pool.LATE_SECONDS
        *others, renewal = await asyncio.gather(*[self.request() for _ in range(99)], self.request("/v1/leases/renew"))
        self.assertLess(len(self.writers), 25)
        self.assertLessEqual(renewal, others[_pool.DIALS])

    @simulated
    async def test_a_completion_overtakes_long_polls(self) -> None:
        self.clock.turn_seconds = 10 * _pool.LATE_SECONDS
        polls = [asyncio.create_task(self.pool.take("/v1/tasks/1?wait=20s")) for _ in range(100)]
        await asyncio.sleep(1)
        await self.request("/v1/tasks/2/complete")
        self.assertLess(self.clock.now, 4)
        await asyncio.gather(*polls)

    @simulated
    async def test_a_slow_network_does_not_limit_the_dials(self) -> None:
        await asyncio.gather(*[self.request() for _ in range(_pool.MAX_IDLE + 1)])
        self.assertLess(self.clock.now, 0.6)
        self.assertEqual(sum(writer.transport.abort.called for writer in self.writers), 1)
        await asyncio.sleep(_pool.IDLE_SECONDS)
        await self.request()
        self.assertEqual(sum(not writer.transport.abort.called for writer in self.writers), 1)

    @simulated
    async def test_waiters_fail_with_the_dial(self) -> None:
        self.clock.turn_seconds = 10 * _pool.LATE_SECONDS
        self.is_down = True
        errors = await asyncio.gather(*[self.request() for _ in range(10)], return_exceptions=True)
        self.assertEqual((list(map(str, errors)), len(self.writers)), (["timed out"] * 10, _pool.DIALS))

    @simulated
    async def test_a_cancelled_waiter_returns_its_connection(self) -> None:
        streams = await self.pool.take("/v1/tasks")
        *_, waiter = [asyncio.create_task(self.request()) for _ in range(_pool.DIALS + 1)]
        await asyncio.sleep(0)
        self.pool.give(streams)
        waiter.cancel()
        await asyncio.wait([waiter])
        self.assertIs(await self.pool.take("/v1/tasks"), streams)


class Completions(unittest.TestCase):
    async def settled(self, *results: object) -> list[bool]:
        completions = _completions.Completions(self.cluster, "agent")
        offers = [completions.offer({"task_id": str(i), "epoch": 1}, {"result": result}) for i, result in enumerate(results)]
        return [verdict is not None for verdict in await asyncio.gather(*offers)]

    @simulated
    async def test_a_refused_bad_or_huge_result_affects_only_itself(self) -> None:
        self.cluster.problems["1"] = CANCELLED
        self.assertEqual(await self.settled(0, 1, "\ud800", 3, "x" * _batches.MAX_BYTES), [True, False, False, True, False])
        self.assertEqual(len(self.cluster.requests), 1)

    @simulated
    async def test_a_refused_batch_is_left_to_its_tasks(self) -> None:
        self.cluster.has_batches = False
        self.assertEqual(await self.settled(0, 1), [False, False])

    @simulated
    async def test_a_slow_batch_is_left_to_its_tasks(self) -> None:
        self.cluster.delays["a"] = 100
        self.assertEqual(await self.settled(0, 1), [False, False])
        self.assertAlmostEqual(self.clock.now, _completions.SLOW_SECONDS, 3)
