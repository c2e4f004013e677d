"""Checks of the stop signal after the host was suspended or its system clock was set, in the SDK and in quorate_worker."""

import asyncio
import concurrent.futures
import logging
import sys
import time
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

from test_batches import CANCELLED, ScriptedCluster
from test_steps import TIMEOUT

import quorate
import quorate_worker
from quorate._tasks.attempt import LEASE_LOST, Attempt
from quorate._transport.link import start
from quorate._worker import renewals as _renewals
from quorate._worker.worker import Worker, WorkerOptions

LEASE_SECONDS = 3600
LONG = 2 * LEASE_SECONDS
STALE = {"code": "stale_lease", "status": 409, "retry": "no"}


class Case(unittest.TestCase):
    """No renewal is due during a test, so only a check can cause one."""

    def setUp(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        self.stepped = self.suspended = 0.0
        system_time, clock_gettime = time.time, time.clock_gettime
        self.enterContext(mock.patch("time.time", lambda: system_time() + self.stepped + self.suspended))
        self.enterContext(mock.patch("time.clock_gettime", lambda clock: clock_gettime(clock) + self.suspended))
        self.enterContext(mock.patch.object(_renewals, "RENEW_SECONDS", LEASE_SECONDS))
        self.paid = 0

    def pay(self) -> None:
        self.paid += 1

    def lease(self, **fields: Any) -> dict[str, Any]:
        task = {"task_id": "t", "epoch": 1, "action": "pay", "target": "bank", "attempt": 1, "guarantee": "exactly_once"}
        return task | {"lease_seconds": LEASE_SECONDS, "input": None} | fields


class Rule:
    """Runs for each worker. `perform` returns the verb of the handler's outcome."""

    def run_after(self, suspended: float = 0, stepped: float = 0, is_lost: bool = False, **lease: Any) -> tuple[str, int, int]:
        """Returns the outcome, the number of payments, and the number of renewals that two checks have cost."""
        cost = []

        def handler(t: Any) -> None:
            before = self.renewals()
            self.suspended, self.stepped = suspended, stepped
            if is_lost:
                self.lose_lease()
            try:
                t.check()
                t.check()
            finally:
                cost.append(self.renewals() - before)
            self.pay()

        return self.perform(handler, **lease), self.paid, cost[0]

    def test_a_check_fails_if_the_lease_ended_during_a_suspend(self) -> None:
        self.assertEqual(self.run_after(suspended=LONG, is_lost=True), ("fail", 0, 1))

    def test_a_check_fails_if_the_attempt_timed_out_during_a_suspend(self) -> None:
        self.assertEqual(self.run_after(suspended=600, is_lost=True, attempt_timeout_seconds=300), ("fail", 0, 1))

    def test_a_check_fails_if_only_the_system_clock_shows_the_suspend(self) -> None:
        self.assertEqual(self.run_after(stepped=LONG, is_lost=True), ("fail", 0, 1))

    @unittest.skipUnless(sys.platform in ("linux", "darwin"), "needs a clock that counts suspends")
    def test_a_step_back_does_not_hide_a_suspend(self) -> None:
        self.assertEqual(self.run_after(suspended=LONG, stepped=-2 * LONG, is_lost=True), ("fail", 0, 1))

    def test_a_lease_outlasts_a_suspend_together_with_its_node(self) -> None:
        self.assertEqual(self.run_after(suspended=LONG), ("complete", 1, 1))

    def test_a_step_forward_costs_one_renewal(self) -> None:
        self.assertEqual(self.run_after(stepped=LONG), ("complete", 1, 1))

    def test_a_step_back_costs_nothing(self) -> None:
        self.assertEqual(self.run_after(stepped=-LONG), ("complete", 1, 0))

    def test_a_suspend_within_the_lease_costs_nothing(self) -> None:
        self.assertEqual(self.run_after(suspended=LEASE_SECONDS / 2), ("complete", 1, 0))

    def test_an_effect_does_not_start_on_a_response_from_before_a_suspend(self) -> None:
        def suspend() -> None:
            self.suspended = LONG
            self.lose_lease()

        self.after_start = suspend
        self.assertEqual((self.perform(lambda t: self.pay()), self.paid), ("release", 0))

    def after_start(self) -> None:
        """Runs when a node has acknowledged the start, before its response arrives."""


class SDK(Rule, Case):
    def setUp(self) -> None:
        super().setUp()
        self.cluster = ScriptedCluster()
        self.outcome = ""
        send = self.cluster.send

        async def respond(node: Any, method: str, path: str, body: Any, wait: float = 0) -> Any:
            response = await send(node, method, path, body)
            if path.endswith("/start"):
                self.after_start()
            return response

        async def settle(worker: Worker, lease: Any, settlement: dict[str, Any]) -> None:
            self.outcome = settlement["verdict"].replace("unknown", "fail")

        self.enterContext(mock.patch.object(self.cluster, "send", respond))
        self.enterContext(mock.patch.object(Worker, "_settle", settle))

    def renewals(self) -> int:
        return sum(path.endswith("/renew") for _, path, _ in self.cluster.requests)

    def lose_lease(self) -> None:
        self.cluster.problems["t"] = STALE

    def perform(self, handler: Callable[[Any], Any], **lease: Any) -> str:
        app = quorate.App(strict=True)
        app.task("pay:bank")(handler)
        options = WorkerOptions("agent", False, None, 1, 0, lambda: asyncio.sleep(0))

        async def perform(handler_loop: asyncio.AbstractEventLoop) -> None:
            await Worker(self.cluster, app._handlers, options, handler_loop).accept(self.lease(**lease), lambda: None)[1]

        async def main() -> None:
            await asyncio.wait_for(asyncio.wrap_future(start(perform(asyncio.get_running_loop()))), TIMEOUT)

        asyncio.run(main())
        return self.outcome

    def test_an_async_handler_waits_for_the_confirmation(self) -> None:
        async def handler(t: quorate.AsyncContext) -> None:
            self.suspended = LONG
            t.check()
            self.pay()
            self.suspended += LONG
            self.lose_lease()
            if not t.cancelled:
                self.pay()

        self.assertEqual((self.perform(handler), self.paid), ("fail", 1))

    def test_a_step_does_not_run_on_a_lease_that_ended_during_a_suspend(self) -> None:
        def handler(t: quorate.Context) -> None:
            self.suspended = LONG
            self.cluster.problems["t"] = CANCELLED
            t.step("pay", self.pay)

        self.assertEqual((self.perform(handler, guarantee="at_least_once", step_protocol=3), self.paid), ("fail", 0))

    def test_without_a_response_a_check_fails_when_the_lease_runs_out(self) -> None:
        attempt = Attempt(self.cluster, "agent", self.lease(lease_seconds=0.2), lambda: None)
        self.suspended = LONG
        with concurrent.futures.ThreadPoolExecutor() as threads:
            self.assertEqual(threads.submit(attempt.obstacle).result(TIMEOUT), LEASE_LOST)


class FirstWorker(Rule, Case):
    def setUp(self) -> None:
        super().setUp()
        self.verbs: list[str] = []
        self.is_lost = False

    def renewals(self) -> int:
        return self.verbs.count("renew")

    def lose_lease(self) -> None:
        self.is_lost = True

    def ask(self, url: str, path: str, body: Any, timeout: float) -> Any:
        verb = path.rpartition("/")[2]
        self.verbs.append(verb)
        if self.is_lost and verb in ("start", "renew"):
            raise quorate_worker.Refused(STALE)
        if verb == "start":
            self.after_start()
        return {}

    def perform(self, handler: Callable[[Any], Any], **lease: Any) -> str:
        worker = quorate_worker.Worker("http://a.invalid", "agent", ["pay:bank"], handler)
        with mock.patch.object(worker, "ask", self.ask), mock.patch.object(worker, "_keep_lease"):
            worker.perform(self.lease(**lease))
        return self.verbs[-1]
