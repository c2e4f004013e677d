"""A race whose winner has finished is not idle. A suspension would wait only for the losers."""

import time
from typing import Any

import harness

from quorate import Context
from quorate._steps.store import TEST_IDLE_SECONDS


class InMemory(harness.InMemory):
    def test_a_stalled_winner_does_not_suspend_the_task(self) -> None:
        def handler(t: Context) -> Any:
            def work() -> str:
                value = t.step("work", self.note, "done")
                time.sleep(3 * TEST_IDLE_SECONDS)  # the length of the stall is under test
                return value

            return t.first("race", never=lambda: t.signal("never"), work=work)

        self.start(self.task("flow", handler))
        self.assertEqual(self.outcome(), ["work", "done"])

    def test_a_branch_may_suspend_in_its_second_operation(self) -> None:
        def handler(t: Context) -> Any:
            return t.first("race", work=lambda: [t.step("work", self.note, "done"), t.signal("go")])

        self.start(self.task("flow", handler))
        self.waits_for("go#1")
        self.flow.signal("go", "now")
        self.assertEqual(self.outcome(), ["work", ["done", "now"]])

    def test_the_task_may_suspend_after_a_race(self) -> None:
        def handler(t: Context) -> Any:
            t.first("race", a=lambda: t.step("a", self.note, "a"), b=lambda: t.step("b", self.note, "b"))
            return t.signal("go")

        self.start(self.task("flow", handler))
        self.waits_for("go#1")
