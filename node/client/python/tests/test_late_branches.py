"""The branches of a race start one after another. One that starts after the winner has failed is no reaction to that."""

import threading
from collections.abc import Callable
from typing import Any

import harness
from test_steps import TIMEOUT

import quorate
from quorate import Context


class Scenarios:
    def race(self, loser: Callable[[Context], Any]) -> Any:
        """Returns the outcome of a task whose winner fails in the first attempt, before the loser starts."""

        def handler(t: Context) -> list[Any]:
            has_ended = threading.Event()

            def work() -> str:
                try:
                    return t.step("work", lambda: {2: "done"}[t.attempt], retry_delay=0)
                finally:
                    has_ended.set()

            def late() -> Any:
                has_ended.wait(TIMEOUT)
                return loser(t)

            return [*t.first("race", work=work, late=late), t.attempt]

        self.start(self.task("flow", handler))
        return self.outcome()

    def test_a_late_sleep(self) -> None:
        self.assertEqual(self.race(lambda t: t.sleep("late", "1h")), ["work", "done", 2])

    def test_a_late_child(self) -> None:
        child = self.task("child", lambda t: t.signal("never"))
        self.assertEqual(self.race(lambda t: t.call("late", child)), ["work", "done", 2])

    def test_a_late_signal(self) -> None:
        self.assertEqual(self.race(lambda t: t.signal("never")), ["work", "done", 2])

    def test_a_late_question(self) -> None:
        self.assertEqual(self.race(lambda t: t.ask("late", "Stop?")), ["work", "done", 2])

    def test_a_late_race(self) -> None:
        def inner(t: Context) -> Any:
            return t.first("inner", soon=lambda: t.sleep("soon", "1h"), late=lambda: t.sleep("late", "2h"))

        self.assertEqual(self.race(inner), ["work", "done", 2])

    def test_a_late_failure(self) -> None:
        def fail(t: Context) -> None:
            t.step("late", lambda: 1 / 0, retries=0)

        self.assertEqual(self.race(fail), ["work", "done", 2])

    def test_a_refund_in_the_winning_branch_is_still_work_after_the_failure(self) -> None:
        def handler(t: Context) -> None:
            def work() -> None:
                try:
                    t.step("ship", lambda: {2: "done"}[t.attempt], retry_delay=0)
                except quorate.StepError:
                    t.step("refund", self.note, "refund")
                    raise

            t.first("race", late=lambda: t.sleep("late", "1h"), work=work)

        self.start(self.task("flow", handler))
        self.assertEqual((self.outcome(), self.events), ("failed", ["refund"]))


class InMemory(Scenarios, harness.InMemory):
    pass


class OnCluster(Scenarios, harness.OnCluster):
    pass
