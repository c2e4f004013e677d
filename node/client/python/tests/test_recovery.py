"""Uncaught errors, timeouts, undo steps and retries. chaos/e2e/applications provides the cluster."""

import asyncio
import threading
from contextlib import suppress
from typing import Any
from unittest import mock

import harness
from test_steps import TIMEOUT

import quorate
from quorate import AsyncContext, Context
from quorate._transport.cluster import Cluster


class Scenarios:
    def run_flow(self, handler: Any, **options: Any) -> Any:
        self.start(self.task("flow", handler, **options))
        return self.outcome()

    def flaky(self, name: str, failures: int = 3) -> str:
        if self.events.count(self.note(name)) <= failures:
            raise ConnectionError(name)
        return name

    def undo_task(self) -> quorate.Task[str, str]:
        return self.task("undo", lambda t, name: self.note(f"undo {name}"))

    def test_an_uncaught_error_uses_the_attempts(self) -> None:
        def handler(t: Context) -> int:
            t.step("once", self.note, "once")
            with suppress(quorate.StepError):
                t.step("caught", self.flaky, "caught")
            try:
                t.step("outer", lambda: t.step("inner", self.flaky, "inner", 6))
            except quorate.StepError as error:
                raise RuntimeError("wrapped") from error
            return t.attempt

        self.assertEqual((self.run_flow(handler), self.events), (3, ["once"] + ["caught"] * 3 + ["inner"] * 7))

    def test_the_attempts_run_out(self) -> None:
        self.assertEqual(self.run_flow(lambda t: t.step("s", self.flaky, "s", 6), retries=1), "failed")
        self.flow.retry()
        self.assertEqual((self.outcome(), len(self.events)), ("s", 7))

    def test_explicit_retries_replace_the_attempts(self) -> None:
        self.assertEqual((self.run_flow(lambda t: t.step("s", self.flaky, "s", retries=1)), self.events), ("failed", ["s"] * 2))

    def test_a_permanent_error_of_the_handler_wins(self) -> None:
        def handler(t: Context) -> None:
            try:
                t.step("s", self.flaky, "s")
            except quorate.StepError:
                raise quorate.PermanentError("no") from None

        self.assertEqual((self.run_flow(handler), len(self.events)), ("failed", 3))

    def test_concurrent_failures_share_one_attempt(self) -> None:
        async def handler(t: AsyncContext) -> list[str]:
            return await asyncio.gather(*(t.step(name, self.flaky, name) for name in "abcdef"))

        self.assertEqual(self.run_flow(handler, retries=1), list("abcdef"))

    def test_a_concurrent_branch_is_not_work_after_the_failure(self) -> None:
        async def handler(t: AsyncContext) -> list[Any]:
            async def count() -> int:
                return sum([await t.step("n", asyncio.sleep, 0, 1) for _ in range(20)])

            return await asyncio.gather(t.step("s", self.flaky, "s", 6, retry_delay=0), count())

        self.assertEqual(self.run_flow(handler), ["s", 20])

    def test_a_running_function_is_saved_before_the_next_attempt(self) -> None:
        async def handler(t: AsyncContext) -> list[str]:
            async def slow() -> str:
                await ended.wait()
                return self.note("slow")

            ended = asyncio.Event()
            try:
                return await asyncio.gather(t.step("slow", slow), t.step("s", self.flaky, "s"))
            finally:
                ended.set()

        self.assertEqual((self.run_flow(handler), self.events), (["slow", "s"], ["s", "s", "s", "slow", "s"]))

    def test_a_map_and_a_race_repeat_their_failures(self) -> None:
        def handler(t: Context) -> list[Any]:
            for result in (results := t.map("m", self.flaky, "ab")):
                if isinstance(result, quorate.StepError):
                    raise result
            winner, _ = t.first("race", work=lambda: t.step("c", self.flaky, "c"), never=lambda: t.signal("never"))
            return [*results, winner, t.attempt]

        self.assertEqual(self.run_flow(handler), ["a", "b", "work", 3])

    def test_a_long_backoff_suspends_and_keeps_its_count(self) -> None:
        self.start(self.task("flow", lambda t: t.step("s", self.flaky, "s", retries=1, retry_delay=5)))
        self.waits_for("s/!try1")
        self.assertEqual((self.outcome(), self.events), ("failed", ["s"] * 2))

    def test_a_late_try_is_ignored(self) -> None:
        second, refused = threading.Event(), threading.Event()

        def work(t: Context) -> str:
            if self.note(len(self.events)):
                second.set()
                return "in time" if refused.wait(TIMEOUT) else "not refused"
            second.wait(TIMEOUT)
            try:
                t.step("inner", self.note, "late")
            except quorate.Cancelled:
                refused.set()
            return "late"

        self.assertEqual(self.run_flow(lambda t: t.step("s", work, t, timeout=1)), "in time")
        self.assertNotIn("late", self.events)

    def test_timeouts_have_a_code_and_allow_a_suspension(self) -> None:
        never = threading.Event()
        self.addCleanup(never.set)

        async def handler(t: AsyncContext) -> list[str]:
            options = {"timeout": 0.1, "retries": 0}
            errors = await asyncio.gather(
                t.step("async", asyncio.Event().wait, **options),
                t.stream("stream", never.wait, **options),
                t.file("file", never.wait, **options),
                return_exceptions=True,
            )
            errors += await t.map("map", never.wait, [None], **options)
            await t.signal("go")
            return [error.code for error in errors]

        self.start(self.task("flow", handler))
        self.waits_for("go#1")
        self.flow.signal("go")
        self.assertEqual(self.outcome(), ["timed_out"] * 4)

    def test_a_retry_repeats_undone_work_under_new_keys(self) -> None:
        pay = self.app.effect(f"pay:{self.target}", lambda t: self.note("pay" + t.key.removeprefix(self.target)))
        undo = self.task("undo", lambda t: self.note(f"undo {t.context['result']}"))

        def handler(t: Context) -> str:
            t.step("quote", self.note, "quote")
            t.undo("pay", undo)
            t.call("pay", pay, key=self.target)
            t.step("pack", self.note, "pack")
            t.undo("pack", undo)
            return t.step("ship", self.flaky, "ship", 1, retries=0) + t.key[-2:]

        self.assertEqual(self.run_flow(handler), "rolled_back")
        self.flow.retry()
        self.assertEqual(self.outcome(), "ship~2")
        self.assertEqual(self.events, ["quote", "pay", "pack", "ship", "undo pack", "undo pay", "pay~2", "pack", "ship"])

    def test_work_after_a_failure_needs_a_choice(self) -> None:
        def handler(t: Context) -> str:
            t.step("charge", self.note, "charge")
            try:
                return t.step("ship", self.flaky, "ship")
            except quorate.StepError:
                t.step("refund", self.note, "refund")
                raise

        self.assertEqual(self.run_flow(handler), "failed")
        with self.assertRaisesRegex(quorate.QuorateError, "retry_needs_choice.*refund"):
            self.flow.retry()
        self.flow.retry(force=True)
        self.assertEqual((self.outcome(), self.events[-2:]), ("ship", ["refund", "ship"]))

    def test_a_failed_refund_may_have_happened(self) -> None:
        def handler(t: Context) -> str:
            try:
                return t.step("ship", self.flaky, "ship")
            except quorate.StepError as first:
                try:
                    t.step("refund", self.flaky, "refund")
                except quorate.StepError as second:
                    raise ExceptionGroup("both", [first, second]) from None
                raise

        self.assertEqual(self.run_flow(handler), "failed")

    def test_a_retry_keeps_the_fallback(self) -> None:
        def handler(t: Context) -> str:
            with suppress(quorate.StepError):
                return t.step("card", self.flaky, "card")
            return t.step("wire", self.flaky, "wire")

        self.assertEqual(self.run_flow(handler, retries=0), "failed")
        self.flow.retry()
        self.assertEqual(self.outcome(), "wire")

    def test_a_retry_covers_a_failed_child(self) -> None:
        child = self.task("child", lambda t: t.step("a", self.note, "a") + t.step("b", self.flaky, "b", 1, retries=0))
        self.assertEqual(self.run_flow(lambda t: t.call("c", child)), "failed")
        self.flow.retry()
        self.assertEqual((self.outcome(), self.events), ("ab", list("abb")))

    def test_a_cancellation_undoes_functions_and_children(self) -> None:
        undo = self.undo_task()
        child = self.task("child", lambda t: [t.undo("s", undo, "child"), t.step("s", self.note, "child")])

        async def handler(t: AsyncContext) -> None:
            def tool() -> None:
                t.undo("any", undo, "tool")
                self.note("tool")

            await t.step("tool", tool)
            await t.call("c", child)
            await t.signal("go")

        self.start(self.task("flow", handler))
        self.waits_for("go#1")
        self.flow.cancel()
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["tool", "child", "undo child", "undo tool"]))
        self.flow.retry()
        self.flow.signal("go")
        self.assertEqual((self.outcome(), self.events[4:]), (None, ["tool", "child"]))

    def test_a_deadline_undoes_concurrent_steps(self) -> None:
        undo = self.undo_task()

        async def handler(t: AsyncContext) -> None:
            await asyncio.gather(*(t.undo("m", undo, name) for name in "ab"))
            await t.map("m", str, "ab")
            await t.signal("never")

        self.assertEqual((self.run_flow(handler, deadline=8), self.events), ("rolled_back", ["undo b", "undo a"]))

    def test_an_undo_waits_for_a_try_that_has_timed_out(self) -> None:
        undone = threading.Event()
        undo = self.task("undo", lambda t: [self.note("undo"), undone.set()])

        def handler(t: Context) -> None:
            t.undo("charge", undo)
            t.step("charge", lambda: [undone.wait(1), self.note("charge")], timeout=0.05, retries=0)

        self.assertEqual((self.run_flow(handler), self.events), ("rolled_back", ["charge", "undo"]))

    def test_reordered_undos_are_all_kept(self) -> None:
        undo = self.undo_task()

        def handler(t: Context) -> None:
            for name in "a" if t.attempt == 1 else "ba":
                t.undo("s", undo, name)
            raise KeyError("fails")

        self.assertEqual((self.run_flow(handler), sorted(self.events)), ("rolled_back", ["undo a", "undo b"]))

    def test_an_effect_that_did_not_happen_is_not_undone(self) -> None:
        undo = self.undo_task()
        pay = self.app.effect(f"pay:{self.target}", lambda t: quorate.NotDoneError(retry=False))
        self.assertEqual((self.run_flow(lambda t: [t.undo("pay", undo), t.call("pay", pay)]), self.events), ("rolled_back", []))

    def test_a_failed_undo_fails_the_task(self) -> None:
        undo = self.task("undo", lambda t: self.flaky("undo"), retries=0)
        outcome = self.run_flow(lambda t: [t.undo("s", undo), t.step("s", self.flaky, "s", retries=0)])
        self.assertEqual((outcome, self.events), ("failed", ["s", "undo"]))

    def test_declared_options_apply_to_a_remote_caller(self) -> None:
        self.task("mail", lambda t: self.flaky("mail"), retries=0)
        self.app.effect(f"pay:{self.target}", self.note)
        outcome = self.run_flow(
            lambda t: [t.call(name, self.app.remote(f"{name}:{self.target}"), name) for name in ("pay", "mail")]
        )
        self.assertEqual((outcome, self.events), ("failed", ["pay", "mail"]))


class InMemory(Scenarios, harness.InMemory):
    def test_warnings(self) -> None:
        undo = self.undo_task()
        pay = self.app.effect("pay:order", self.note)
        with self.assertLogs("quorate", "WARNING") as logs:
            self.run_flow(lambda t: [t.undo("typo", undo), t.undo("pay", undo), t.call("pay", pay), t.call("pay", pay)])
        self.assertRegex("\n".join(logs.output), r"^.*without a key.*(\n.*'typo'.*names no step.*)+$")


class OnCluster(Scenarios, harness.OnCluster):
    def test_an_undo_follows_the_running_function_without_waiting_for_the_lease(self) -> None:
        undo = self.undo_task()
        running, stopped = threading.Event(), threading.Event()

        async def handler(t: AsyncContext) -> None:
            await t.undo("s", undo, "s")
            try:
                await t.step("s", lambda: [running.set(), stopped.wait(TIMEOUT), self.note("s")])
            finally:
                stopped.set()

        self.start(self.task("flow", handler, lease=2 * TIMEOUT))
        self.assertTrue(running.wait(TIMEOUT))
        self.flow.cancel()
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["s", "undo s"]))

    def test_a_worker_declares_after_the_upgrade(self) -> None:
        send, declared = Cluster.send, threading.Event()

        async def upgrading(cluster: Cluster, node: Any, method: str, path: str, *rest: Any) -> Any:
            if path == "/v1/declarations":
                if not self.events:
                    raise quorate.QuorateError({"code": "upgrade_not_finished", "status": 503, "retry": "later"})
                declared.set()
            return await send(cluster, node, method, path, *rest)

        with mock.patch.object(Cluster, "send", upgrading), mock.patch("quorate._worker.worker.DECLARE_SECONDS", 0.05):
            self.assertEqual(self.run_flow(lambda t: self.note("works")), "works")
            self.assertTrue(declared.wait(TIMEOUT))
