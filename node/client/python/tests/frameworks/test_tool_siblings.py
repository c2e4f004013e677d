"""A tool call that must wait loses no work of its step, and repeats none of the other steps. It needs mcp and httpx."""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any
from unittest import mock

import crm
import test_tool_locks
from crm import LARGE, TIMEOUT, refunded

import quorate
from quorate._proxy import tool_waits
from quorate._proxy.wait_checks import WaitCheck
from quorate._steps import reruns, store
from quorate._tasks.attempt import Attempt

CHECK_SECONDS = 0.05
QUIET_SECONDS = 2  # for many checks and grace periods, in which something must not happen


class Case(test_tool_locks.Case):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch.object(reruns, "CHECK_SECONDS", CHECK_SECONDS))
        self.enterContext(mock.patch.object(tool_waits, "RESEND_SECONDS", CHECK_SECONDS))
        self.has_unwound = threading.Event()
        self.may_finish = threading.Event()
        self.addCleanup(self.may_finish.set)

    def sibling(self) -> None:
        self.calls["sibling"] += 1
        self.assertTrue(self.may_finish.wait(TIMEOUT))


class WithoutRetries(Case):
    def check(self, run: Callable[[quorate.AsyncContext, Callable[[], Any]], Any]) -> None:
        """The approval arrives while a sibling keeps the attempt running."""
        has_rerun = threading.Event()

        async def handler(t: quorate.AsyncContext) -> Any:
            amounts = [LARGE, 1, 2]
            async with self.connect(t) as refund:

                async def refund_all() -> list[str]:
                    if self.has_unwound.is_set():
                        has_rerun.set()
                    results = []
                    try:
                        while amounts:
                            results.append(await refund(amounts.pop(0)))
                    finally:
                        self.has_unwound.set()
                    return results

                return (await asyncio.gather(t.step("sibling", self.sibling), run(t, refund_all)))[1]

        handle = self.start(handler)
        self.assertTrue(self.has_unwound.wait(TIMEOUT))
        self.approve(handle, has_left_worker=False)
        has_rerun.wait(QUIET_SECONDS)
        self.may_finish.set()
        self.expect_refunds(handle, [LARGE, 1, 2])

    def test_the_step_does_not_run_again_in_place(self) -> None:
        self.check(lambda t, work: t.step("refunds", work, retries=0))

    def test_an_enclosing_step_does_not_run_again_in_place(self) -> None:
        async def outer(t: quorate.AsyncContext, work: Callable[[], Any]) -> Any:
            return await t.step("refunds", work, retries=0)

        self.check(lambda t, work: t.step("outer", outer, t, work))

    def test_a_saved_inner_step_allows_the_rerun(self) -> None:
        async def handler(t: quorate.AsyncContext) -> Any:
            async with self.connect(t) as refund:

                async def outer() -> list[str]:
                    await t.step("draft", lambda: self.calls.update(["draft"]), retries=0)
                    try:
                        result = await refund(LARGE)
                    finally:
                        self.has_unwound.set()
                    self.may_finish.set()
                    return [result]

                return (await asyncio.gather(t.step("sibling", self.sibling), t.step("outer", outer)))[1]

        handle = self.start(handler)
        self.assertTrue(self.has_unwound.wait(TIMEOUT))
        self.approve(handle, has_left_worker=False)
        self.expect_refunds(handle, [LARGE])
        self.assertEqual(self.calls, {"draft": 1, "sibling": 1})


class WithoutUnwinding(Case):
    def setUp(self) -> None:
        super().setUp()
        self.app = quorate.App(unwind_waits=False)

    def check(self, run: Callable[[quorate.AsyncContext, Callable[[], Any]], Any]) -> None:
        """The approval arrives while a sibling keeps the attempt running."""
        checks = self.enterContext(mock.patch.object(WaitCheck, "is_over", autospec=True, side_effect=WaitCheck.is_over))

        async def handler(t: quorate.AsyncContext) -> Any:
            async with self.connect(t) as refund:

                async def work() -> list[str]:
                    try:
                        return [await refund(LARGE)]
                    finally:
                        self.has_unwound.set()

                return (await asyncio.gather(t.step("sibling", self.sibling), run(t, work)))[1]

        handle = self.start(handler)
        self.approve(handle, has_left_worker=False)
        self.assertFalse(self.has_unwound.wait(QUIET_SECONDS), "the call has ended before the sibling")
        self.may_finish.set()
        self.expect_refunds(handle, [LARGE])
        self.assertEqual((self.calls, checks.call_count), ({"sibling": 1}, 0))

    def test_a_steps_call_stays_pending_until_its_sibling_has_finished(self) -> None:
        self.check(lambda t, work: t.step("refund", work))

    def test_a_call_outside_steps_is_not_sent_again_in_place(self) -> None:
        self.check(lambda _, work: work())


class Reservations(Case):
    def test_a_block_without_steps_keeps_its_reservation_until_the_rerun_ends(self) -> None:
        def rival(t: quorate.Context) -> str:
            with suppress(quorate.WaitTimeoutError), t.reserve(self.crm, timeout=0.1):
                return "free"
            return "reserved"

        async def handler(t: quorate.AsyncContext) -> list[str]:
            async with self.connect(t) as refund:

                async def step() -> str:
                    try:
                        async with t.reserve(self.crm):
                            return await refund(LARGE)
                    finally:
                        self.has_unwound.set()

                return list(await asyncio.gather(t.step("sibling", self.sibling), t.step("refund", step)))[1:]

        rival_task = self.declare(rival)
        handle = self.start(handler)
        self.assertTrue(self.has_unwound.wait(TIMEOUT))
        self.assertEqual(self.submit(rival_task).result(TIMEOUT), "reserved")
        self.approve(handle, has_left_worker=False)
        self.until(handle, lambda _: any(step.name == "refund" for step in handle.steps()))
        self.assertEqual(self.submit(rival_task).result(TIMEOUT), "free")
        self.may_finish.set()
        self.expect_refunds(handle, [LARGE])


class CallsInFlight(Case):
    unwind_grace = 1  # the sibling must return within it

    def check(self, slow_part: str, starter: str = "ask") -> None:
        """Both steps await one asyncio task, whose model call outlasts the grace period."""
        model = self.put_model()
        has_arrived = threading.Event()
        reply = crm.Origin._reply

        def reply_slowly(origin: crm.Origin, status: int, value: object) -> None:
            if origin.path == "/mcp":
                return reply(origin, status, value)
            head = b"HTTP/1.0 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: {}\n\n"
            if slow_part == "body":
                origin.wfile.write(head)
            has_arrived.set()
            self.was_refused.wait(TIMEOUT)
            self.has_unwound.wait(self.unwind_grace + QUIET_SECONDS)
            with suppress(OSError):
                origin.wfile.write(b"data: {}\n\n" if slow_part == "body" else head)

        async def handler(t: quorate.AsyncContext) -> list[str]:
            shared: list[asyncio.Task[Any]] = []

            async def join(name: str) -> list[asyncio.Task[Any]]:
                if name == starter and not has_arrived.is_set():
                    shared.append(asyncio.create_task(t.proxy(model).async_http_client().post("/chat", json={})))
                await asyncio.to_thread(has_arrived.wait, TIMEOUT)
                return shared

            async with self.connect(t) as refund:

                async def ask() -> None:
                    self.calls["ask"] += 1
                    await asyncio.gather(*await join("ask"))

                async def step() -> str:
                    try:
                        return (await asyncio.gather(*await join("refund"), refund(LARGE)))[-1]
                    finally:
                        self.has_unwound.set()

                return list(await asyncio.gather(t.step("ask", ask), t.step("refund", step)))[1:]

        self.enterContext(mock.patch.object(crm.Origin, "_reply", reply_slowly))
        handle = self.start(handler)
        self.approve(handle)
        self.expect_refunds(handle, [LARGE])
        self.assertEqual(self.calls, {"proxied model": 1, "ask": 1})

    def test_a_sibling_that_awaits_a_response(self) -> None:
        self.check("head")

    def test_a_sibling_that_reads_a_stream(self) -> None:
        self.check("body")

    def test_a_call_that_the_refused_step_has_started(self) -> None:
        self.check("head", starter="refund")


class OutsideSteps(Case):
    def setUp(self) -> None:
        super().setUp()
        self.pauses = self.enterContext(
            mock.patch.object(store.StepStore, "pause", autospec=True, side_effect=store.StepStore.pause)
        )

    def start_beside_sibling(self, is_gathered: bool) -> Any:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            async with self.connect(t) as refund:
                sibling = asyncio.create_task(t.step("sibling", self.sibling))
                results = await asyncio.gather(refund(LARGE)) if is_gathered else [await refund(LARGE)]
                await sibling
                return results

        return self.start(handler)

    def expect_pauses(self, handle: Any, count: int) -> None:
        """A held call pauses once after each refusal."""
        self.assertTrue(self.was_refused.wait(TIMEOUT))
        self.may_finish.set()
        self.approve(handle)
        self.expect_refunds(handle, [LARGE])
        self.assertEqual(self.pauses.call_count, count)

    def test_a_held_call_is_checked_and_not_resent(self) -> None:
        checks = threading.Semaphore(0)
        is_over = WaitCheck.is_over

        async def count_check(check: WaitCheck, attempt: Attempt) -> bool:
            checks.release()
            return await is_over(check, attempt)

        self.enterContext(mock.patch.object(WaitCheck, "is_over", count_check))
        handle = self.start_beside_sibling(is_gathered=True)
        for _ in range(3):
            self.assertTrue(checks.acquire(timeout=TIMEOUT))
        self.expect_pauses(handle, 1)

    def test_an_approval_without_a_check_is_not_held(self) -> None:
        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        self.expect_pauses(self.start_beside_sibling(is_gathered=True), 0)

    def test_the_handlers_own_call_is_not_held(self) -> None:
        self.expect_pauses(self.start_beside_sibling(is_gathered=False), 0)

    def test_a_later_wait_does_not_repeat_a_held_call(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            self.calls["handler"] += 1
            has_passed = asyncio.Event()
            async with self.connect(t) as refund:

                async def first() -> str:
                    result = await refund(LARGE)
                    self.was_refused.clear()
                    has_passed.set()
                    self.may_finish.set()
                    return result

                async def second() -> str:
                    await has_passed.wait()
                    return await refund(LARGE + 1)

                return list(await asyncio.gather(t.step("second", second), first()))

        handle = self.start(handler)
        self.approve(handle, has_left_worker=False)
        self.assertTrue(self.may_finish.wait(TIMEOUT) and self.was_refused.wait(TIMEOUT))
        self.approve(handle, has_left_worker=False)
        self.assertEqual(handle.result(TIMEOUT), refunded([LARGE + 1, LARGE]))
        self.assertEqual((self.refunds, self.calls), ([LARGE, LARGE + 1], {"handler": 1}))
