"""Replayed submissions whose tasks are gone, maps of model calls, and resumed children. They need no cluster."""

from collections.abc import Callable
from typing import Any
from unittest import mock

import outage_programs as table
import test_runner
from outage_programs import CHILD_OUTAGE, LASTING, OUTAGE, down, responds

from quorate import Context, PermanentError, QuorateError, StepError, testing
from quorate._memory.cluster import MemoryCluster


class Eviction(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        self.evicted: set[str] = set()
        self.keeps_state = False
        self.submissions = 0
        send = MemoryCluster.send

        async def send_after_eviction(cluster: Any, node: Any, method: str, path: str, body: Any, wait: float = 0) -> Any:
            self.submissions += path == "/v1/tasks"
            if not any(task_id in path.partition("?")[0].split("/") for task_id in self.evicted):
                return await send(cluster, node, method, path, body, wait)
            if self.keeps_state:
                return {"state": "completed", "completed_at": "2030-01-01T00:00:00Z", "evicted": True}
            raise QuorateError({"code": "task_not_found", "status": 404, "retry": "no", "detail": "no such task"})

        self.enterContext(mock.patch.object(MemoryCluster, "send", send_after_eviction))

    def outcome(self, use: Callable[[Any], tuple[Any, Any]], evicts: bool = True) -> tuple[Any, int]:
        """use returns a handle and a value. Returns that value after a week, and the number of submissions."""
        other = self.task(lambda t, x: t.signal("value") if x == "waits" else x)
        ids = []

        def handler(t: Context) -> Any:
            handle, value = use(other)
            ids.append(handle.id)
            t.sleep("week", "7d")
            return value

        self.submissions = 0
        self.evicted.clear()
        run = self.start(handler, within="1d")
        self.evicted = set(ids if evicts else ())
        return run.resume().result(), self.submissions

    def test_a_result_that_is_gone_is_computed_again(self) -> None:
        for self.keeps_state in False, True:
            self.assertEqual(self.outcome(lambda task: (h := task.submit("x"), h.result())), ("x", 2))
            self.assertEqual(self.outcome(lambda task: (h := task.submit_many(["x"])[0], h.result())), ("x", 2))

    def test_the_new_task_gets_the_replayed_signals(self) -> None:
        def use(task: Any) -> tuple[Any, Any]:
            handle = task.submit("waits")
            handle.signal("value", "x")
            return handle, handle.result(10)

        self.assertEqual(self.outcome(use), ("x", 2))

    def test_other_replays_submit_nothing(self) -> None:
        self.assertEqual(self.outcome(lambda task: (h := task.submit("x"), h.result()), evicts=False), ("x", 1))
        self.assertEqual(self.outcome(lambda task: (h := task.submit("waits"), h.signal("value"))), (None, 1))


class Waits(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        table.calls.clear()
        self.enterContext(mock.patch("quorate._steps.store.TEST_IDLE_SECONDS", 0.01))  # it suspends at each backoff

    def test_a_map_waits_only_for_the_calls_through_the_proxy(self) -> None:
        def waits(caller: str, task: dict[str, Any], options: dict[str, Any]) -> bool:
            def item(t: Context) -> Any:
                if caller == "item":
                    t.proxy("model")
                return responds("call", OUTAGE, 503, 0)

            def handler(t: Context) -> bool:
                if caller == "handler":
                    t.proxy("model")
                t.step("plan", lambda: caller == "another step" and bool(t.proxy("model")))
                return not isinstance(t.map("ask", lambda _: item(t), "a", **options)[0], StepError)

            table.calls.clear()
            return bool(testing.run(self.app, self.task(handler, **task)).result())

        for case in ("item", {}, {}), ("item", {}, {"timeout": "1m"}), ("handler", {}, {}):
            self.assertTrue(waits(*case), case)
        off = {"outage_wait": 0}
        for case in ("another step", {}, {}), ("item", {}, {"retries": 2}), ("item", {}, off), ("item", off, {}):
            self.assertFalse(waits(*case), case)

    def test_a_map_waits_30_minutes_for_a_provider(self) -> None:
        run = self.start(lambda t: len(t.map("ask", lambda _: (t.proxy("model"), responds("call", LASTING, 503, 0)), "a")))
        self.assertEqual(round(run.elapsed.seconds / 60), 30)

    def test_inner_steps_inherit_outage_wait(self) -> None:
        def handler(t: Context) -> Any:
            return t.map("outer", lambda item: t.step("inner", down, item, OUTAGE), "a", outage_wait="10m")

        self.assertEqual(self.start(handler).result(), ["ok"])

    def test_a_resumed_child_goes_on_numbering_its_attempts(self) -> None:
        attempts: list[int] = []
        child = self.task(lambda t: t.step("call", lambda: (attempts.append(t.attempt), down("call", CHILD_OUTAGE + 1))))
        self.start(lambda t: t.call("child", child)).result()
        self.assertEqual(attempts[-3:], [4, 5, 6])

    def test_undo_tasks_and_verifiers_outlast_an_outage(self) -> None:
        def saga(t: Context) -> None:
            t.undo("pay", refund)
            t.step("pay", int)
            raise PermanentError

        refund = self.task(lambda t: down("undo", LASTING))
        pay = self.app.effect("pay:order", lambda t: down("pay", LASTING), verify=lambda t: bool(down("verify", LASTING)))
        self.start(saga)
        self.start(lambda t: t.call("pay", pay, key="order"))
        self.assertEqual(table.calls, {"undo": 36, "pay": 1, "verify": 36})
