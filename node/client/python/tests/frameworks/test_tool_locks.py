"""A tool call that must wait blocks no step behind a lock or a queue. It needs mcp and httpx."""

import asyncio
import os
import queue
import threading
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any
from unittest import mock

import crm
from crm import LARGE, TIMEOUT, admin, message, refunded, text
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

import quorate
from quorate._proxy import tool_waits
from quorate._proxy.calls import Exchange
from quorate._proxy.wait_checks import WaitCheck
from quorate._steps import store
from quorate._tasks.attempt import Attempt

DEFAULT_GRACE_SECONDS = store.UNWIND_GRACE_SECONDS
EIGHT = list(range(1, 9))
FIRST_IS_LARGE = [LARGE, 1, 2, 3]
Refund = Callable[[int], Awaitable[str]]


class Consumer:
    """Runs all jobs on one thread, which its first caller starts. Only an Exception leaves it alive."""

    def __init__(self) -> None:
        self._jobs: queue.Queue[tuple[Callable[[], Any], Future[Any]]] = queue.Queue()
        self._lock = threading.Lock()
        self.thread = threading.Thread(target=self._consume, daemon=True)

    def run(self, job: Callable[[], Any]) -> Any:
        outcome: Future[Any] = Future()
        with self._lock:
            self._jobs.put((job, outcome))
            if not self.thread.ident:
                self.thread.start()
        return outcome.result()

    def _consume(self) -> None:
        while True:
            job, outcome = self._jobs.get()
            try:
                outcome.set_result(job())
            except Exception as error:
                outcome.set_exception(error)


@asynccontextmanager
async def queued() -> AsyncIterator[Callable[[Callable[[], Awaitable[str]]], Awaitable[str]]]:
    """Yields a function that runs a job on an asyncio task with the handler's context."""
    jobs: asyncio.Queue[tuple[Callable[[], Awaitable[str]], asyncio.Future[str]]] = asyncio.Queue()

    async def consume() -> None:
        while True:
            job, outcome = await jobs.get()
            try:
                outcome.set_result(await job())
            except Exception as error:
                outcome.set_exception(error)

    async def run(job: Callable[[], Awaitable[str]]) -> str:
        outcome = asyncio.get_running_loop().create_future()
        jobs.put_nowait((job, outcome))
        return await outcome

    consumer = asyncio.create_task(consume())
    try:
        yield run
    finally:
        consumer.cancel()


class Case(crm.Case):
    def setUp(self) -> None:
        super().setUp()
        self.was_refused = threading.Event()

    @asynccontextmanager
    async def connect(self, t: quorate.AsyncContext) -> AsyncIterator[Refund]:
        async def note(response: Any) -> None:
            if "quorate-wait" in response.headers:
                self.was_refused.set()

        proxy = t.proxy(self.crm)
        client = proxy.async_http_client(event_hooks={"response": [note]})
        async with (
            streamable_http_client(f"{proxy.base_url}/mcp", http_client=client) as (read, write, *_),
            ClientSession(read, write) as session,
        ):

            async def refund(amount: int) -> str:
                return (await session.call_tool("refund", {"amount": amount})).content[0].text

            await session.initialize()
            yield refund

    def post(self, t: Any, amount: int) -> str:
        return text(t.proxy(self.crm).http_client().post(**message(amount)))

    def start_steps(self, step: Callable[[quorate.AsyncContext, Refund, int], Awaitable[str]], amounts: list[int]) -> Any:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            async with self.connect(t) as refund:
                return await asyncio.gather(*(t.step(f"r{amount}", step, t, refund, amount) for amount in amounts))

        return self.start(handler)

    def start_map(self, item: Callable[[quorate.Context, int], str], amounts: list[int]) -> Any:
        """All items have begun before the first one calls."""
        barriers = [threading.Barrier(len(amounts))]

        def handler(t: quorate.Context) -> list[Any]:
            barrier = barriers.pop() if barriers else threading.Barrier(1)

            def run(amount: int) -> str:
                barrier.wait(TIMEOUT)
                return item(t, amount)

            return t.map("refunds", run, amounts)

        return self.start(handler)

    def raise_budget_twice(self, handle: Any) -> None:
        """The first two limits leave refunds unmade even if a new minute begins."""
        self.await_release(handle, "the limit is 2 ")
        self.allow(4)
        self.await_release(handle, "the limit is 4 ")
        self.allow(1000)
        self.expect_refunds(handle, EIGHT)

    def approve_first(self, handle: Any, has_left_worker: bool = True) -> None:
        self.approve(handle, has_left_worker)
        self.expect_refunds(handle, FIRST_IS_LARGE)


class Locks(Case):
    def behind(self, lock: Any) -> Callable[[quorate.AsyncContext, Refund, int], Awaitable[str]]:
        async def step(t: quorate.AsyncContext, refund: Refund, amount: int) -> str:
            async with lock:
                return await refund(amount)

        return step

    def test_a_budget_behind_a_semaphore(self) -> None:
        self.allow(2)
        self.raise_budget_twice(self.start_steps(self.behind(asyncio.Semaphore(2)), EIGHT))

    def test_a_budget_behind_a_threading_semaphore(self) -> None:
        semaphore = threading.Semaphore(2)

        def item(t: quorate.Context, amount: int) -> str:
            with semaphore:
                return self.post(t, amount)

        self.allow(2)
        self.raise_budget_twice(self.start_map(item, EIGHT))

    def test_a_budget_behind_a_thread_pool(self) -> None:
        pool = self.enterContext(ThreadPoolExecutor(2))
        self.allow(2)
        self.raise_budget_twice(self.start_map(lambda t, amount: pool.submit(self.post, t, amount).result(), EIGHT))

    def test_an_approval_behind_a_lock(self) -> None:
        self.approve_first(self.start_steps(self.behind(asyncio.Lock()), FIRST_IS_LARGE))

    def test_a_pause_behind_a_lock(self) -> None:
        admin("pause", "--capability", f"{self.crm}:refund")
        handle = self.start_steps(self.behind(asyncio.Lock()), EIGHT)
        self.await_release(handle, "paused")
        admin("resume", "--capability", f"{self.crm}:refund")
        self.expect_refunds(handle, EIGHT)

    def test_a_plain_function_of_an_async_handler(self) -> None:
        lock = threading.Lock()

        async def handler(t: quorate.AsyncContext) -> list[Any]:
            loop = asyncio.get_running_loop()
            async with self.connect(t) as refund:

                def item(amount: int) -> str:
                    with lock:
                        return asyncio.run_coroutine_threadsafe(refund(amount), loop).result()

                return await t.map("refunds", item, FIRST_IS_LARGE)

        self.approve_first(self.start(handler))

    def test_a_step_with_a_timeout_and_its_own_session(self) -> None:
        lock = asyncio.Lock()

        async def handler(t: quorate.AsyncContext) -> list[Any]:
            async def item(amount: int) -> str:
                async with lock, self.connect(t) as refund:
                    return await refund(amount)

            return await t.map("refunds", item, FIRST_IS_LARGE, timeout="10m")

        self.approve_first(self.start(handler))

    def test_a_long_timeout_inside_the_lock(self) -> None:
        lock = asyncio.Lock()

        async def step(t: quorate.AsyncContext, refund: Refund, amount: int) -> str:
            async with lock:
                return await asyncio.wait_for(refund(amount), 10 * TIMEOUT)

        self.approve_first(self.start_steps(step, FIRST_IS_LARGE))

    def test_a_lock_of_an_enclosing_step(self) -> None:
        lock = asyncio.Lock()

        async def outer(t: quorate.AsyncContext, refund: Refund, amount: int) -> str:
            async with lock:
                return await t.step("inner", refund, amount)

        self.approve_first(self.start_steps(outer, FIRST_IS_LARGE))

    def test_a_threading_lock_of_an_enclosing_step(self) -> None:
        lock = threading.Lock()

        def outer(t: quorate.Context, amount: int) -> str:
            with lock:
                return t.step("inner", self.post, t, amount)

        self.allow(2)
        self.raise_budget_twice(self.start_map(outer, EIGHT))

    def test_an_enclosing_step_lets_its_other_steps_finish(self) -> None:
        lock = asyncio.Lock()
        has_unwound = asyncio.Event()

        async def slow() -> None:
            self.calls["slow"] += 1
            await has_unwound.wait()
            await asyncio.sleep(0)

        async def outer(t: quorate.AsyncContext, refund: Refund, amount: int) -> str:
            async def inner() -> str:
                try:
                    return await refund(amount)
                finally:
                    has_unwound.set()

            async with lock, asyncio.TaskGroup() as group:
                group.create_task(t.step("slow", slow))
                result = group.create_task(t.step("inner", inner))
            return result.result()

        self.approve_first(self.start_steps(outer, FIRST_IS_LARGE))
        self.assertEqual(self.calls["slow"], len(FIRST_IS_LARGE))

    def test_a_refused_model_call_below_the_lock_of_an_enclosing_step(self) -> None:
        lock = asyncio.Lock()
        model = self.put_model()

        async def handler(t: quorate.AsyncContext) -> list[Any]:
            async def ask() -> int:
                return (await t.proxy(model).async_http_client().post("/chat", json={})).raise_for_status().status_code

            async def outer(_: int) -> int:
                async with lock:
                    return await t.step("ask", ask)

            return await t.map("questions", outer, EIGHT)

        admin("budget", "set", model, "--credential", model, "--calls", "2")
        handle = self.start(handler)
        self.until(handle, lambda status: status["state"] == "submitted" and status.get("error"))
        admin("budget", "set", model, "--credential", model, "--calls", "1000")
        self.assertEqual((handle.result(TIMEOUT), self.calls["proxied model"]), ([200] * len(EIGHT), len(EIGHT)))

    def test_a_lock_that_the_handler_holds_around_a_call(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            lock = asyncio.Lock()
            async with self.connect(t) as refund:
                step = self.behind(lock)
                steps = (t.step(f"r{amount}", step, t, refund, amount) for amount in FIRST_IS_LARGE[1:])
                return await asyncio.gather(step(t, refund, LARGE), *steps)

        self.approve_first(self.start(handler), has_left_worker=False)

    def test_a_lock_that_a_step_shares_with_its_inner_steps(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            lock = asyncio.Lock()
            async with self.connect(t) as refund:
                step = self.behind(lock)

                async def outer() -> list[str]:
                    steps = (t.step(f"r{amount}", step, t, refund, amount) for amount in FIRST_IS_LARGE[1:])
                    return await asyncio.gather(step(t, refund, LARGE), *steps)

                return await t.step("outer", outer)

        self.approve_first(self.start(handler), has_left_worker=False)

    def test_a_client_whose_session_ends_with_any_failed_request(self) -> None:
        """Like mcp 2, it sends each request from a background task that has the caller's context."""

        async def handler(t: quorate.AsyncContext) -> list[Any]:
            lock = asyncio.Lock()
            client = t.proxy(self.crm).async_http_client(headers={"MCP-Protocol-Version": "2025-06-18"})
            session = asyncio.current_task()
            assert session

            async def item(amount: int) -> str:
                async with lock:
                    request = asyncio.create_task(client.post(**message(amount)))
                    request.add_done_callback(lambda _: (request.cancelled() or request.exception()) and session.cancel())
                    return text(await asyncio.shield(request))

            return await t.map("refunds", item, FIRST_IS_LARGE)

        handle = self.start(handler)
        self.until(handle, lambda status: status.get("tool_requests") and status["state"] == "submitted")
        self.assertEqual([step.state for step in handle.steps()], ["done"] * 3)
        self.approve_first(handle)

    def test_a_reservation_around_steps_stays_with_the_task(self) -> None:
        lock = asyncio.Lock()

        async def outer(t: quorate.AsyncContext, refund: Refund, amount: int) -> str:
            async with lock, t.reserve(f"{self.crm}-{amount}"):
                return await t.step("inner", refund, amount)

        def rival(t: quorate.Context) -> str:
            with suppress(quorate.WaitTimeoutError), t.reserve(f"{self.crm}-{LARGE}", timeout=0.1):
                return "free"
            return "reserved"

        rival_task = self.declare(rival)
        handle = self.start_steps(outer, FIRST_IS_LARGE)
        self.until(handle, lambda status: status.get("tool_requests") and status["state"] == "submitted")
        self.assertEqual(self.submit(rival_task).result(TIMEOUT), "reserved")
        self.approve_first(handle)


class Reruns(Case):
    """The attempt cannot end, because another step needs the refused one."""

    def setUp(self) -> None:
        super().setUp()
        self.has_unwound = threading.Event()

    def finish(self, handler: Callable[..., Any], /, **expected: int) -> None:
        handle = self.start(handler)
        self.assertTrue(self.has_unwound.wait(TIMEOUT))
        self.approve(handle, has_left_worker=False)
        self.assertEqual(handle.result(TIMEOUT), refunded([LARGE, LARGE]))
        self.assertEqual((self.refunds, self.calls), ([LARGE], expected))

    def with_sibling(
        self, call: Callable[[quorate.AsyncContext, Refund], Awaitable[str]], timeout: float = 10 * TIMEOUT
    ) -> Callable[..., Any]:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            self.calls["handler"] += 1
            outcome: asyncio.Future[str | None] = asyncio.Future()
            async with self.connect(t) as refund:

                async def step() -> str | None:
                    self.calls["step"] += 1
                    try:
                        outcome.set_result(await asyncio.wait_for(call(t, refund), timeout))
                    except TimeoutError:
                        outcome.set_result(None)
                    finally:
                        self.has_unwound.set()
                    return outcome.result()

                async def sibling() -> str | None:
                    return await outcome

                return await asyncio.gather(t.step("sibling", sibling), t.step("refund", step))

        return handler

    def test_a_sibling_that_awaits_the_steps_outcome(self) -> None:
        self.finish(self.with_sibling(lambda t, refund: refund(LARGE)), handler=1, step=2)

    def test_saved_inner_steps_are_replayed(self) -> None:
        async def call(t: quorate.AsyncContext, refund: Refund) -> str:
            await t.step("draft", lambda: self.calls.update(["draft"]))
            return await t.step("inner", refund, LARGE, timeout="10m")

        self.finish(self.with_sibling(call), handler=1, step=2, draft=1)

    def test_a_sibling_inside_the_same_step(self) -> None:
        outer = self.with_sibling(lambda t, refund: refund(LARGE))

        async def handler(t: quorate.AsyncContext) -> Any:
            return await t.step("outer", outer, t)

        self.finish(handler, handler=1, step=2)

    def test_a_sibling_thread(self) -> None:
        pool = self.enterContext(ThreadPoolExecutor(1))
        outcome: Future[str] = Future()

        def handler(t: quorate.Context) -> list[Any]:
            def step() -> str:
                self.calls["step"] += 1
                try:
                    outcome.set_result(pool.submit(self.post, t, LARGE).result(10 * TIMEOUT))
                finally:
                    self.has_unwound.set()
                return outcome.result()

            return t.map("branches", lambda name: step() if name == "refund" else outcome.result(TIMEOUT), ["sibling", "refund"])

        self.finish(handler, step=2)

    def test_a_lock_around_one_step_and_inside_another(self) -> None:
        """A third step starts during the wait."""

        async def handler(t: quorate.AsyncContext) -> list[Any]:
            self.calls["handler"] += 1
            lock = asyncio.Lock()
            async with self.connect(t) as refund:

                async def call() -> str:
                    try:
                        return await refund(LARGE)
                    finally:
                        self.has_unwound.set()

                async def around() -> str:
                    async with lock:
                        return await t.step("refund", call)

                async def inside() -> str:
                    async with lock:
                        return f"refunded {LARGE}"

                async def late() -> None:
                    await asyncio.to_thread(self.has_unwound.wait, TIMEOUT)
                    await t.step("late", lambda: self.calls.update(["late"]))

                return list(await asyncio.gather(around(), t.step("inside", inside), late()))[:2]

        self.finish(handler, handler=1, late=1)

    def test_an_unsaved_model_call_is_repeated_once(self) -> None:
        model = self.put_model()

        async def call(t: quorate.AsyncContext, refund: Refund) -> str:
            await t.proxy(model).async_http_client().post("/chat", json={})
            return await refund(LARGE)

        self.finish(self.with_sibling(call), handler=1, step=2, **{"proxied model": 2})

    def outlast(self, handler: Callable[..., Any], end_wait: Callable[[], object], amount: int) -> None:
        """Ends the wait after the proxy has answered a check."""
        was_checked = threading.Event()
        is_over = WaitCheck.is_over

        async def note_check(check: WaitCheck, attempt: Attempt) -> bool:
            try:
                return await is_over(check, attempt)
            finally:
                was_checked.set()

        self.enterContext(mock.patch.object(WaitCheck, "is_over", note_check))
        handle = self.start(handler)
        self.assertTrue(was_checked.wait(TIMEOUT))
        end_wait()
        self.assertEqual(handle.result(TIMEOUT), refunded([amount, amount]))

    def test_a_pause_after_a_model_call_of_the_enclosing_step(self) -> None:
        model = self.put_model()

        async def call(t: quorate.AsyncContext, refund: Refund) -> str:
            await t.proxy(model).async_http_client().post("/chat", json={})
            return await t.step("inner", refund, 1)

        tool = "--capability", f"{self.crm}:refund"
        admin("pause", *tool)
        self.outlast(self.with_sibling(call), lambda: admin("resume", *tool), 1)
        self.assertEqual((self.refunds, self.calls), ([1], {"handler": 1, "step": 2, "proxied model": 2}))

    def test_a_budget_that_is_raised(self) -> None:
        """The limit leaves refunds unmade even if a new minute begins."""

        async def call(t: quorate.AsyncContext, refund: Refund) -> str:
            return [await t.step(f"r{amount}", refund, amount) for amount in EIGHT][-1]

        self.allow(2)
        self.outlast(self.with_sibling(call), lambda: self.allow(1000), EIGHT[-1])
        self.assertEqual((self.refunds, self.calls["handler"]), (EIGHT, 1))

    def test_an_enclosing_step_with_an_unsaved_tool_call_keeps_running(self) -> None:
        tool = "--capability", f"{self.crm}:refund"

        async def call(t: quorate.AsyncContext, refund: Refund) -> str:
            async def inner() -> str:
                try:
                    return await refund(2)
                finally:
                    self.has_unwound.set()

            await refund(1)
            await t.step("pause", admin, "pause", *tool)
            return await t.step("inner", inner)

        self.outlast(self.with_sibling(call), lambda: admin("resume", *tool), 2)
        self.assertEqual((self.refunds, self.calls), ([1, 2], {"handler": 1, "step": 1}))

    def test_a_wait_without_a_check_lets_the_functions_timeout_expire(self) -> None:
        """An older node offers no check."""
        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        handle = self.start(self.with_sibling(lambda t, refund: refund(LARGE), timeout=10 * self.unwind_grace))
        self.assertTrue(self.has_unwound.wait(TIMEOUT))
        self.approve(handle, has_left_worker=True)
        self.assertEqual(handle.result(TIMEOUT), [None, f"refunded {LARGE}"])
        self.assertEqual(self.refunds, [LARGE])


class Queues(Case):
    def test_a_consumer_thread_with_each_steps_client(self) -> None:
        consumer = Consumer()

        def item(t: quorate.Context, amount: int) -> str:
            client = t.proxy(self.crm).http_client()
            return consumer.run(lambda: text(client.post(**message(amount))))

        self.allow(2)
        self.raise_budget_twice(self.start_map(item, EIGHT))
        self.assertTrue(consumer.thread.is_alive())

    def test_without_unwinding_a_consumers_call_waits_in_place(self) -> None:
        self.app = quorate.App(unwind_waits=False)
        self.outlast_budget(self.start_on_asyncio_consumer)

    def test_without_a_check_an_asyncio_consumers_call_waits_in_place(self) -> None:
        """A quota and an older node offer no check."""
        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        self.outlast_budget(self.start_on_asyncio_consumer)

    def test_without_a_check_a_consumer_threads_call_waits_in_place(self) -> None:
        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        consumer = Consumer()

        def item(t: quorate.Context, amount: int) -> str:
            client = t.proxy(self.crm).http_client()
            return consumer.run(lambda: text(client.post(**message(amount))))

        self.outlast_budget(lambda: self.start_map(item, EIGHT))

    def test_without_a_check_a_consumer_goes_on_after_another_steps_refusal(self) -> None:
        """Both kinds of step exceed the budget, even if a new minute begins."""
        consumer = Consumer()
        is_ending = threading.Event()
        interrupt = store.StepStore.interrupt
        hold = tool_waits.ToolWaiter._hold

        def note_interruption(*arguments: Any) -> None:
            interrupt(*arguments)
            is_ending.set()

        def note_consumers_refusal(*arguments: Any) -> Any:
            if threading.current_thread() is consumer.thread:
                self.was_refused.set()
            return hold(*arguments)

        def item(t: quorate.Context, amount: int) -> str:
            if amount <= 5:
                return self.post(t, amount)
            client = t.proxy(self.crm).http_client()
            is_ending.wait(TIMEOUT)
            return consumer.run(lambda: text(client.post(**message(amount))))

        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        self.enterContext(mock.patch.object(store.StepStore, "interrupt", note_interruption))
        self.enterContext(mock.patch.object(tool_waits.ToolWaiter, "_hold", note_consumers_refusal))
        self.allow(2)
        handle = self.start_map(item, EIGHT)
        self.assertTrue(self.was_refused.wait(TIMEOUT))
        self.allow(1000)
        self.expect_refunds(handle, EIGHT)

    def test_without_a_check_another_steps_timeout_frees_the_consumer(self) -> None:
        """A timeout abandons every held call, so the call's step must unwind."""
        self.time_out_beside_held_call()

    def test_without_a_check_an_abandoned_call_frees_the_consumer_at_once(self) -> None:
        """The steps behind it could time out in a grace period. This one would outlast the test."""
        self.enterContext(mock.patch.object(store, "UNWIND_GRACE_SECONDS", 10 * TIMEOUT))
        self.time_out_beside_held_call()

    def time_out_beside_held_call(self) -> None:
        consumer = Consumer()
        is_held = threading.Event()
        has_timed_out = threading.Event()
        all_began = threading.Barrier(len(EIGHT))
        pause = store.StepStore.pause
        abandon = store.StepStore.abandon_held

        @contextmanager
        def note_pause(*arguments: Any) -> Iterator[Any]:
            with pause(*arguments) as ended:
                is_held.set()
                yield ended

        def note_abandonment(steps: store.StepStore, *frame: Any) -> None:
            abandon(steps, *frame)
            if has_timed_out.is_set() and not frame:
                self.was_refused.set()

        def item(t: quorate.Context, amount: int) -> str:
            if not has_timed_out.is_set():
                all_began.wait(TIMEOUT)
            if amount == 1 and not has_timed_out.is_set():
                is_held.wait(TIMEOUT)
                has_timed_out.set()
                raise TimeoutError
            client = t.proxy(self.crm).http_client()
            return consumer.run(lambda: text(client.post(**message(amount))))

        def handler(t: quorate.Context) -> list[Any]:
            return t.map("refunds", lambda amount: item(t, amount), EIGHT)

        self.enterContext(mock.patch("quorate._proxy.tool_resends.CHECK_HEADER", "absent"))
        self.enterContext(mock.patch.object(store.StepStore, "pause", note_pause))
        self.enterContext(mock.patch.object(store.StepStore, "abandon_held", note_abandonment))
        self.allow(2)
        handle = self.start(handler)
        self.assertTrue(self.was_refused.wait(TIMEOUT))
        self.allow(1000)
        self.expect_refunds(handle, EIGHT)

    def start_on_asyncio_consumer(self) -> Any:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            async with queued() as run:

                async def item(amount: int) -> str:
                    client = t.proxy(self.crm).async_http_client()
                    return text(await run(lambda: client.post(**message(amount))))

                return await t.map("refunds", item, EIGHT)

        return self.start(handler)

    def outlast_budget(self, start: Callable[[], Any]) -> None:
        send = Exchange.send

        async def note_refusal(*arguments: Any) -> Any:
            response = await send(*arguments)
            if "quorate-wait" in response.headers:
                self.was_refused.set()
            return response

        self.enterContext(mock.patch.object(Exchange, "send", note_refusal))
        self.allow(2)
        handle = start()
        self.assertTrue(self.was_refused.wait(TIMEOUT))
        self.allow(1000)
        self.expect_refunds(handle, EIGHT)

    def test_a_consumer_thread_serves_other_tasks_during_an_approval(self) -> None:
        consumer = Consumer()

        def handler(t: quorate.Context, amount: int) -> str:
            def step() -> str:
                client = t.proxy(self.crm).http_client()
                return consumer.run(lambda: text(client.post(**message(amount))))

            return t.step("refund", step)

        task = self.declare(handler)
        waiting = self.submit(task, LARGE)
        self.until(waiting, lambda status: status.get("tool_requests"))
        self.assertEqual(self.submit(task, 1).result(TIMEOUT), "refunded 1")
        self.approve(waiting)
        self.assertEqual((waiting.result(TIMEOUT), self.refunds), (f"refunded {LARGE}", [1, LARGE]))

    def test_a_consumer_thread_that_calls_t_proxy(self) -> None:
        consumer = Consumer()
        handle = self.start_map(lambda t, amount: consumer.run(lambda: self.post(t, amount)), FIRST_IS_LARGE)
        self.approve_first(handle, has_left_worker=False)

    def test_an_asyncio_consumer_with_each_steps_client(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            async with queued() as run:

                async def item(amount: int) -> str:
                    client = t.proxy(self.crm).async_http_client()
                    return text(await run(lambda: client.post(**message(amount))))

                return await t.map("refunds", item, EIGHT)

        self.allow(2)
        self.raise_budget_twice(self.start(handler))

    def start_queued(self, amounts: list[int], **options: Any) -> Any:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            async with self.connect(t) as refund, queued() as run:

                async def step(amount: int) -> str:
                    return await run(lambda: refund(amount))

                return await asyncio.gather(*(t.step(f"r{amount}", step, amount, **options) for amount in amounts))

        return self.start(handler)

    def test_an_approval_behind_a_queue_with_the_handlers_session(self) -> None:
        self.approve_first(self.start_queued(FIRST_IS_LARGE), has_left_worker=False)

    def test_six_refunds_behind_a_queue_outlast_a_pause(self) -> None:
        """QUORATE_TEST_PAUSE_SECONDS prolongs the pause."""
        admin("pause", "--capability", f"{self.crm}:refund")
        handle = self.start_queued(EIGHT[:6])
        self.assertTrue(self.was_refused.wait(TIMEOUT))
        time.sleep(float(os.environ.get("QUORATE_TEST_PAUSE_SECONDS", 0)))
        admin("resume", "--capability", f"{self.crm}:refund")
        self.expect_refunds(handle, EIGHT[:6])

    def test_steps_that_time_out_behind_a_queue_repeat_no_refund(self) -> None:
        self.approve_first(self.start_queued(FIRST_IS_LARGE, timeout="3s"))


class AgentLoops(Case):
    """A sibling keeps the attempt running while the loop unwinds. Only the run after the approval may get past the call."""

    def setUp(self) -> None:
        super().setUp()
        self.has_unwound = threading.Event()

    def sibling(self) -> None:
        self.calls["sibling"] += 1
        self.assertTrue(self.has_unwound.wait(TIMEOUT))

    def check(self, loop: Callable[[quorate.AsyncContext, Refund], Awaitable[object]], **expected: int) -> None:
        async def handler(t: quorate.AsyncContext) -> None:
            async with self.connect(t) as refund:

                async def step() -> None:
                    try:
                        await loop(t, refund)
                    finally:
                        self.has_unwound.set()

                await asyncio.gather(t.step("sibling", self.sibling), t.step("loop", step))

        self.finish(self.start(handler), expected)

    def finish(self, handle: Any, expected: dict[str, int]) -> None:
        self.approve(handle)
        handle.result(TIMEOUT)
        self.assertEqual((self.refunds, self.calls), ([LARGE], {"sibling": 1, **expected}))

    def test_except_exception(self) -> None:
        async def loop(t: quorate.AsyncContext, refund: Refund) -> None:
            with suppress(Exception):
                await refund(LARGE)
            self.calls["model"] += 1

        self.check(loop, model=1)

    def test_a_short_timeout_still_expires(self) -> None:
        self.enterContext(mock.patch.object(store, "UNWIND_GRACE_SECONDS", DEFAULT_GRACE_SECONDS))

        async def loop(t: quorate.AsyncContext, refund: Refund) -> None:
            try:
                await asyncio.wait_for(refund(LARGE), 3)
            except TimeoutError:
                self.calls["timeout"] += 1

        self.check(loop, timeout=1)

    def test_gather_that_returns_exceptions(self) -> None:
        async def loop(t: quorate.AsyncContext, refund: Refund) -> None:
            await asyncio.gather(refund(LARGE), return_exceptions=True)
            self.calls["model"] += 1

        self.check(loop, model=1)

    def test_gather_that_returns_the_exceptions_of_inner_steps(self) -> None:
        async def loop(t: quorate.AsyncContext, refund: Refund) -> None:
            await asyncio.gather(t.step("tool", refund, LARGE), return_exceptions=True)
            self.calls["model"] += 1

        self.check(loop, model=1)

    def test_a_loop_that_catches_everything(self) -> None:
        model = self.put_model()

        async def loop(t: quorate.AsyncContext, refund: Refund) -> None:
            with suppress(BaseException):
                await refund(LARGE)
            with suppress(BaseException):
                await t.proxy(model).async_http_client().post("/chat", json={})
            with suppress(BaseException):
                await t.step("mail", self.calls.update, ["mail"])
            with suppress(BaseException):
                t.check()
                self.calls["checked"] += 1
            self.calls["uncancelled"] += not t.cancelled

        self.check(loop, **{"proxied model": 1, "mail": 1, "checked": 1, "uncancelled": 1})

    def test_a_plain_loop_that_catches_everything(self) -> None:
        model = self.put_model()
        pool = self.enterContext(ThreadPoolExecutor(1))

        def handler(t: quorate.Context) -> None:
            def loop() -> None:
                with suppress(BaseException):
                    self.post(t, LARGE)
                with suppress(BaseException):
                    t.proxy(model).http_client().post("/chat", json={})
                with suppress(BaseException):
                    t.step("mail", self.calls.update, ["mail"])
                pool.submit(lambda: t.cancelled or self.calls.update(["uncancelled"])).result()
                self.has_unwound.set()

            t.map("branches", lambda name: loop() if name == "loop" else self.sibling(), ["sibling", "loop"])

        self.finish(self.start(handler), {"proxied model": 1, "mail": 1, "uncancelled": 1})

    def test_a_handler_that_gives_up_a_call_outside_its_steps(self) -> None:
        async def handler(t: quorate.AsyncContext) -> None:
            async with self.connect(t) as refund:
                sibling = asyncio.create_task(t.step("sibling", self.sibling))
                with suppress(TimeoutError):
                    await asyncio.wait_for(refund(LARGE), 3)
                self.has_unwound.set()
                await t.step("mail", self.calls.update, [f"mail after {len(self.refunds)} refund"])
                await sibling

        self.finish(self.start(handler), {"mail after 1 refund": 1})

    def test_a_step_that_gives_up_its_own_thread(self) -> None:
        def handler(t: quorate.Context) -> None:
            def give_up() -> None:
                def call() -> None:
                    with suppress(quorate.Cancelled):
                        self.post(t, LARGE)

                thread = threading.Thread(target=call)
                thread.start()
                thread.join(TIMEOUT if self.has_unwound.is_set() else 3)
                with suppress(quorate.Cancelled):
                    t.check()
                    self.calls["checked"] += 1
                self.has_unwound.set()

            t.map("branches", lambda name: give_up() if name == "thread" else self.sibling(), ["sibling", "thread"])

        self.finish(self.start(handler), {"checked": 1})


class Refusals(Case):
    def test_a_refusal_outside_the_tasks_context_is_logged(self) -> None:
        """The call names no task. If another worker's task could have made it, the proxy would refuse it as ambiguous."""
        tool_waits._warn_about_unknown_task.cache_clear()
        admin("credential", "put", self.crm, "--keep", "--while", "registered", "--agent", f"{self.crm}-*")
        admin("pause", "--capability", f"{self.crm}:refund")
        client = self.app.proxy(self.crm).http_client()
        consumer = Consumer()
        consumer.run(int)
        with self.assertLogs("quorate", "WARNING") as logs:
            self.start(lambda t: consumer.run(lambda: text(client.post(**message(1))))).result(TIMEOUT)
        self.assertIn("use a client from t.proxy", "".join(logs.output))
        self.assertEqual(self.refunds, [])

    def test_a_refusal_that_becomes_the_result_is_logged_once(self) -> None:
        def handler(t: quorate.Context) -> list[str]:
            def step() -> list[str]:
                self.post(t, 1)
                admin("pause", "--capability", f"{self.crm}:refund")
                return [self.post(t, 2), self.post(t, 3)]

            return t.step("refunds", step, timeout="10m")

        with self.assertLogs("quorate", "WARNING") as logs:
            self.start(handler).result(TIMEOUT)
        warnings = [line for line in logs.output if "its result is the refusal" in line]
        self.assertEqual((len(warnings), self.refunds), (1, [1]), logs.output)
        self.assertIn("isError", warnings[0])
