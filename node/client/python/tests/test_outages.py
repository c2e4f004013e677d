"""Runs the table of outage_programs, and checks the long waits in virtual time. chaos/e2e/applications provides the cluster."""

import logging
import threading
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any
from unittest import mock

import outage_programs as table
import test_runner
from outage_programs import LASTING, PROGRAMS, Program, down, responds
from test_steps import TIMEOUT

import quorate
from quorate import Context, StepError, testing


class Table(unittest.TestCase):
    def setUp(self) -> None:
        logging.getLogger("quorate").setLevel(logging.ERROR)
        table.calls.clear()
        table.notes.clear()

    def check(self, programs: dict[str, Program], run: Callable[[str, Program], tuple[Any, int]]) -> None:
        with ThreadPoolExecutor(len(programs)) as pool:
            runs = {name: pool.submit(run, name, program) for name, program in programs.items()}
        for name, program in programs.items():
            with self.subTest(name):
                outcome, attempts = runs[name].result()
                got = outcome, table.notes[name], program.calls and table.calls[name], program.attempts and attempts
                self.assertEqual(got, (program.right, program.notes, program.calls, program.attempts))

    def test_in_memory(self) -> None:
        def run(name: str, program: Program) -> tuple[Any, int]:
            ended = testing.run(program.app, program.task, name)
            return ended.result() if ended.state == "completed" else ended.state, ended.attempts

        self.check({name: program for name, program in PROGRAMS.items() if program.in_strict_mode}, run)

    def test_on_a_cluster(self) -> None:
        def run(name: str, program: Program) -> tuple[Any, int]:
            handle = program.task.submit(name)
            try:
                outcome = handle.result(TIMEOUT)
            except quorate.TaskFailedError as error:
                outcome = error.state
            return outcome, handle.status()["attempts"]

        # On a busy machine, a late renewal would count as a crash of the proxy's node, and repeat a step's tries.
        self.enterContext(mock.patch("quorate._tasks.attempt.PROBE_SECONDS", TIMEOUT))
        for app in table.app, table.waiting_app:
            threading.Thread(target=app.run, kwargs={"slots": 64, "drain": 0}, daemon=True).start()
            self.addCleanup(app.stop)
        self.check(PROGRAMS, run)


class VirtualTime(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        table.calls.clear()
        self.enterContext(mock.patch("quorate._steps.store.TEST_IDLE_SECONDS", 0.01))  # a parent suspends in each of 35 attempts

    def falls_back(self, *call: Any, within: Any = None, task: Any = None, **options: Any) -> testing.Run[Any]:
        handler = self.task(lambda t: table.falls_back(t, *call, **options), **(task or {}))
        return testing.run(self.app, handler, within=within)

    def test_a_lasting_outage_fails_after_30_minutes(self) -> None:
        child = self.task(lambda t: t.step("call", down, "child", LASTING))
        for handler in lambda t: t.step("call", down, "step", LASTING), lambda t: t.call("child", child):
            run = self.start(handler)
            self.assertEqual((run.state, run.attempts, run.elapsed.seconds // 60), ("failed", 36, 30))
        self.assertEqual(table.calls, {"step": 3 + 35, "child": 12 + 35})

    def test_progress_starts_the_30_minutes_again(self) -> None:
        child = self.task(lambda t: [t.step(name, down, f"child {name}", 35) for name in "ab"])
        self.assertEqual(self.start(lambda t: [t.step(name, down, name, 35) for name in "ab"]).result(), ["ok"] * 2)
        self.assertEqual(self.start(lambda t: t.call("child", child)).result(), ["ok"] * 2)

    def test_a_started_child_outlasts_an_outage(self) -> None:
        child = self.task(lambda t: self.echo(down("child", 30)))
        self.start(lambda t: [t.start("child", child), t.sleep("hour", "1h")]).result()
        self.assertEqual(self.calls, {"ok": 1})

    def test_outage_wait_lasts_across_replays_and_deploys(self) -> None:
        run = self.falls_back(down, "call", LASTING, outage_wait="10m", within="5m")
        self.assertRegex(run.waiting_for[0], r"^large/!try\d+$")
        deployed = quorate.App("https://node.invalid")
        deployed.task(run._task.capability)(lambda t: table.falls_back(t, down, "call", LASTING, outage_wait="10m"))
        self.assertEqual(run.resume(deployed).result(), "small")
        self.assertAlmostEqual(run.elapsed.total_seconds(), 600, delta=10)  # the tries take real time
        self.assertGreater(table.calls["call"], 600 / 30)

    def test_outage_wait_stops_before_the_deadline(self) -> None:
        run = self.falls_back(down, "call", LASTING, task={"outage_wait": "10m", "deadline": "1m"})
        self.assertEqual(run.result(), "small")
        self.assertGreater(run.elapsed, timedelta(seconds=20))

    def test_resets_are_awaited_for_a_minute(self) -> None:
        run = self.falls_back(responds, "call", LASTING, 503, 20)
        self.assertEqual((run.result(), run.elapsed.seconds, table.calls["call"]), ("small", 60, 6))

    def test_a_longer_reset_must_end_within_outage_wait(self) -> None:
        for reset, right in (300, ("ok", 300)), (900, ("small", 0)):
            run = self.falls_back(responds, str(reset), 3 if reset > 600 else 1, 503, reset, outage_wait="10m")
            self.assertEqual((run.result(), run.elapsed.seconds), right)

    def test_an_uncaught_reset_delays_the_next_attempt_by_at_most_a_minute(self) -> None:
        self.assertEqual(self.start(lambda t: responds("call", 1, 503, 3600)).elapsed.seconds, 60)

    def test_a_map_waits_once_and_within_the_step_limit(self) -> None:
        def handler(t: Context) -> int:
            results = t.map("embed", lambda i: down("call", LASTING), range(60), outage_wait="2m", concurrency=20)
            return sum(isinstance(result, StepError) for result in results)

        for limit, is_durable in (1000, True), (70, False):
            with mock.patch("quorate._steps.backoffs.MAX_STEPS", limit), mock.patch("quorate._memory.cluster.MAX_STEPS", limit):
                run = self.start(handler)
            self.assertEqual(run.result(), 60)
            self.assertTrue(0 < run.elapsed.total_seconds() < 150 and len(run.steps) < 100, (run.elapsed, len(run.steps)))
            self.assertEqual(run.elapsed.total_seconds() > 110, is_durable)

    def test_a_map_waits_again_in_a_second_outage(self) -> None:
        def embed(item: str) -> str:
            return down(item, 8, item)  # it needs over a quarter of the wait

        self.assertEqual(
            self.start(lambda t: t.map("embed", embed, "abcd", outage_wait="40s", concurrency=1)).result(), list("abcd")
        )

    def test_a_retry_ends_a_backoff(self) -> None:
        for options in {}, {"outage_wait": "10m"}:
            task = self.task(lambda t: t.step("call", lambda: down("call", 0 if self.calls["fixed"] else LASTING)), **options)
            self.calls.clear()
            run = testing.run(self.app, task, within="10s")
            self.echo("fixed")
            self.assertEqual(run.retry().resume(within=0).result(), "ok")

    def test_an_effect_inherits_no_wait(self) -> None:
        self.app = quorate.App("https://node.invalid", outage_wait="10m")
        pay = self.app.effect("pay:order", lambda t: t.step("send", down, "send", LASTING))
        run = self.start(lambda t: t.call("pay", pay, key="order"))
        self.assertEqual((run.effects[0].state, table.calls["send"]), ("unknown", 1))

    def test_a_handled_outage_names_outage_wait_once(self) -> None:
        def returns(t: Context) -> None:
            t.map("large", lambda _: down("call", LASTING), "ab")

        cases = {
            "twice": (lambda t: [table.falls_back(t, down, "call", LASTING) for _ in range(2)], 1),
            "returns": (returns, 1),
            "own retries": (lambda t: table.falls_back(t, down, "call", LASTING, retries=0), 0),
            "has waited": (lambda t: table.falls_back(t, down, "call", LASTING, outage_wait=1), 0),
            "uncaught": (lambda t: t.step("large", down, "uncaught", 3), 0),
        }
        for name, (handler, count) in cases.items():
            with self.subTest(name), self.assertLogs("quorate", "WARNING") as logs:
                self.start(handler).result()
            self.assertEqual(sum("outage_wait" in line for line in logs.output), count, name)

    def test_a_retry_from_a_step_repeats_the_later_submissions(self) -> None:
        mail = self.task(lambda t, text: self.echo(text))

        def handler(t: Context) -> None:
            for name in "ab":
                mail.submit(name)
                t.step(name, int)
            raise quorate.PermanentError

        self.start(handler).retry("a").resume()
        self.assertEqual(self.calls, {"a": 1, "b": 2})
