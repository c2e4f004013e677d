"""Tests of what only the Python SDK has. chaos/e2e/applications runs them on a cluster; the conformance suite has the rest."""

import asyncio
import contextlib
import enum
import io
import json
import logging
import random
import tempfile
import threading
import unittest
import unittest.mock
import uuid
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from datetime import UTC, datetime
from pathlib import Path

import quorate
from quorate._core.config import resolve
from quorate._tasks.events import EventParser
from quorate._transport.cluster import Cluster
from quorate._transport.tls import Trust

TIMEOUT = 240


class Size(enum.Enum):
    SMALL = "small"


@dataclass
class Item:
    size: Size
    tags: tuple[str, ...] = ()


class Case(unittest.IsolatedAsyncioTestCase):
    """Each test has an app of its own, whose worker runs on a thread."""

    def setUp(self):
        self.app, self.calls, self.worker = quorate.App(), Counter(), None
        logging.getLogger("quorate").setLevel(logging.ERROR)
        logging.getLogger("asyncio").setLevel(logging.ERROR)

    def task(self, function, **options):
        return self.app.task(f"test:{uuid.uuid4().hex}", **{"retry_delay": 0.01, **options})(function)

    async def submit(self, task, input=None, **options):
        if not self.worker:
            self.worker = threading.Thread(target=lambda: self.app.run(drain=0), daemon=True)
            self.worker.start()
            self.addCleanup(self.app.stop)
        return await task.submit_async(input, **options)

    async def result(self, handler):
        return await (await self.submit(self.task(handler))).result_async(TIMEOUT)

    async def until(self, condition):
        async with asyncio.timeout(TIMEOUT):
            while not await condition():
                await asyncio.sleep(0.02)

    async def suspended(self, handle):
        async def condition():
            return (await handle.status_async())["state"] == "submitted" and await handle.steps_async()

        await self.until(condition)

    async def assert_differs(self, handle: quorate.Handle) -> None:
        async def condition() -> bool:
            status = await handle.status_async()
            self.assertNotIn("completed_at", status)
            return "step_differs" in status.get("error", "")

        await self.until(condition)

    async def assert_fails(self, handler, text):
        await self.assert_task_fails(self.task(handler), text)

    async def assert_task_fails(self, task, text):
        handle = await self.submit(task)
        with self.assertRaisesRegex(quorate.TaskFailedError, text):
            await handle.result_async(TIMEOUT)
        self.assertEqual((await handle.status_async())["attempts"], 1)


class Outage(Case):
    async def test_a_failure_is_saved_only_if_the_proxy_is_up(self):
        send = Cluster.send

        async def unreliable(cluster, node, method, path, *rest):
            if path.endswith("/renew") and self.calls["model"] == 1:
                raise quorate.QuorateError({"code": "no_answer", "retry": "later"})
            return await send(cluster, node, method, path, *rest)

        def model(t):
            t.proxy("model")
            self.calls["model"] += 1
            raise OSError(f"call {self.calls['model']}")

        with unittest.mock.patch.object(Cluster, "send", unreliable):
            await self.assert_fails(lambda t, _: t.step("model", lambda: model(t), retries=0), "call 2")


class Values(Case):
    async def test_annotated_types_return_on_replay(self):
        seen = []

        def load() -> list[Item]:
            self.calls["load"] += 1
            return [Item(Size.SMALL, ("a",))]

        async def load_async(size: Size) -> Item:
            self.calls["load_async"] += 1
            return Item(size)

        def plain(t):
            seen.append(
                (t.step("a", load), t.step("b", load_async, Size.SMALL), t.step("c", lambda: {"size": "small"}, returns=Item))
            )
            if t.attempt == 1:
                raise KeyError("replay")

        async def coroutine(t):
            steps = (
                t.step("a", load),
                t.step("b", load_async, Size.SMALL),
                t.step("c", lambda: load_async(Size.SMALL), returns=Item),
            )
            seen.append(tuple(await asyncio.gather(*steps)))
            if t.attempt == 1:
                raise KeyError("replay")

        for task in self.task(plain), self.task(coroutine):
            await (await self.submit(task)).result_async(TIMEOUT)
        self.assertEqual(seen, [([Item(Size.SMALL, ("a",))], Item(Size.SMALL), Item(Size.SMALL))] * 4)
        self.assertEqual(self.calls, {"load": 2, "load_async": 3})

    async def test_an_answer_must_match_its_type(self):
        async def handler(t) -> Item:
            return await t.ask("item", "Which?", returns=Item)

        handle = await self.submit(self.task(handler))
        with self.assertRaises(LookupError):
            await handle.answer_async("other", 1)
        async for event in handle.stream_async():
            if event.type == "question":
                with self.assertRaisesRegex(quorate.QuorateError, "invalid_answer"):
                    await handle.answer_async(event.step, {"size": "huge"})
                await handle.answer_async(event.step, Item(Size.SMALL))
        self.assertEqual(await handle.result_async(TIMEOUT), Item(Size.SMALL))
        self.assertEqual([e async for e in handle.stream_async(after=event.id)], [])

    async def test_every_kind_of_content(self):
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "source")
        path.write_text("é1")

        async def pieces():
            yield "é"
            yield b"1"

        async def later():
            return iter(["é", "1"])

        async def handler(t):
            sources = ["é1", "é1".encode(), path, io.BytesIO("é1".encode()), pieces(), pieces, later]
            return [(await t.file("dir/ü x.txt", source)).name for source in sources]

        handle = await self.submit(self.task(handler))
        contents = [await handle.file_async(name) for name in await handle.result_async(TIMEOUT)]
        self.assertEqual(contents, ["é1".encode()] * 7)

    async def test_a_failing_iterator_fails_only_the_attempt(self):
        def rows(attempt):
            yield "row"
            if attempt == 1:
                raise KeyError("broken")

        self.assertEqual(await self.result(lambda t: t.file("f", rows(t.attempt)).size), 3)

    async def test_a_file_over_the_limit(self):
        await self.assert_fails(lambda t: t.file("big", iter(lambda: bytes(1 << 20), None)), "big.*too large")

    async def test_a_result_in_place_of_a_function(self):
        async def handler(t):
            await t.step("call", asyncio.sleep(0))

        await self.assert_fails(handler, "'call' needs a function")

    async def test_an_invalid_argument_uses_one_attempt(self):
        child = self.task(lambda t: None)
        cases = [
            (lambda t: t.sleep("s", "soon"), "'s'.*not a duration"),
            (lambda t: t.signal("s", timeout=-1), "not a duration"),
            (lambda t: t.pause("soon"), "not a duration"),
            (lambda t: t.ask("s", object()), "not JSON"),
            (lambda t: t.step("s", int, retries=-1), "retries is -1"),
            (lambda t: t.call("s", child, colour=1), "unknown option"),
            (lambda t: t.call("s", child, session=object()), "not JSON"),
            (lambda t: t.map("s", str, [1], concurrency=0), "concurrency"),
            (lambda t: t.map("s", str, 1), "iterable"),
            (lambda t: t.map("s", None, [1]), "a task or a function"),
            (lambda t: t.map("s", child, [1], key="id"), "function of the item"),
            (lambda t: t.file("s", "", content_type=1), "content type"),
            (lambda t: t.first("s", a=1), "is a function"),
        ]
        for task, text in [(self.task(handler), text) for handler, text in cases]:
            with self.subTest(text):
                await self.assert_task_fails(task, text)

    async def test_more_steps_than_one_page(self):
        async def double(n: int) -> int:
            self.calls[n] += 1
            return 2 * n

        async def handler(t):
            values = await t.map("double", double, range(1200), concurrency=64)
            if t.attempt == 1:
                raise KeyError("replay")
            return sum(values)

        self.assertEqual(await self.result(handler), 1199 * 1200)
        self.assertEqual(set(self.calls.values()), {1})


class Concurrency(Case):
    async def test_plain_functions_run_on_threads(self):
        both = threading.Barrier(2, timeout=TIMEOUT)

        async def handler(t):
            async with asyncio.TaskGroup() as group:
                tasks = [group.create_task(t.step(name, both.wait)) for name in "ab"]
            return sorted(task.result() for task in tasks)

        self.assertEqual(await self.result(handler), [0, 1])

    async def test_a_step_error_in_a_task_group_is_permanent(self):
        async def handler(t):
            async with asyncio.TaskGroup() as group:
                group.create_task(t.step("divide", lambda: 1 / 0, retries=0))
                group.create_task(t.signal("never"))

        await self.assert_fails(handler, "divide.*ZeroDivisionError")

    async def test_a_caught_name_conflict_still_fails(self):
        async def handler(t):
            await asyncio.gather(t.step("a", int), t.step("a", int), return_exceptions=True)

        await self.assert_fails(handler, "concurrent")

    async def test_two_branches_cannot_share_a_name(self):
        async def coroutine(t, nested):
            done = asyncio.Event()

            async def late():
                slow = t.step("slow", done.wait)
                await (asyncio.gather(slow) if nested else slow)
                await asyncio.gather(t.step("fmt", str, "late"))

            async def early():
                await t.step("fmt", str, "early")
                done.set()

            await asyncio.gather(late(), early())

        def plain(t):
            both = threading.Barrier(2, timeout=TIMEOUT)

            def late():
                t.step("slow", lambda: (both.wait(), both.wait()))
                t.step("fmt", str, "late")

            with ThreadPoolExecutor(1) as pool:
                other = pool.submit(late)
                both.wait()
                t.step("fmt", str, "early")
                both.wait()
                other.result()

        for task, nested in (self.task(coroutine), False), (self.task(coroutine), True), (self.task(plain), None):
            with self.assertRaisesRegex(quorate.TaskFailedError, "two concurrent branches use the step name 'fmt'"):
                await (await self.submit(task, nested)).result_async(TIMEOUT)

    async def test_a_name_can_be_reused_after_a_join(self):
        async def coroutine(t):
            async def branch(name, i):
                await t.step(f"before {name}", t.step, "inner", int)
                return await t.step(name, int, i)

            values = []
            for i in range(3):
                values += await asyncio.gather(branch("a", i), branch("b", i))
                values += [await branch("a", i), await asyncio.wait_for(branch("b", i), TIMEOUT)]
            if t.attempt == 1:
                raise KeyError("replay")
            return values

        def plain(t):
            with ThreadPoolExecutor(3) as pool:
                values = [v for i in range(3) for _ in "12" for v in pool.map(lambda name, i=i: t.step(name, int, i), "ab")]
            if t.attempt == 1:
                raise KeyError("replay")
            return values

        for task in self.task(coroutine), self.task(plain):
            self.assertEqual(await (await self.submit(task)).result_async(TIMEOUT), [0] * 4 + [1] * 4 + [2] * 4)

    async def test_an_asyncio_timeout_keeps_the_lease(self):
        async def with_wait_for(t):
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(t.signal("never"), 2)
            return "timed out"

        async def with_timeout(t):
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(2):
                    await t.sleep("long", "1d")
            return "timed out"

        for handle in [await self.submit(task) for task in (self.task(with_wait_for), self.task(with_timeout))]:
            self.assertEqual(await handle.result_async(TIMEOUT), "timed out")

    async def test_other_timeouts_do_not_prevent_a_suspension(self):
        async def other(t):
            await asyncio.wait_for(t.signal("never"), 3600)

        async def handler(t):
            await asyncio.wait_for(t.step("a", int), 3600)
            await t.signal("never")

        first, second = self.task(other), self.task(handler)
        await self.until((await self.submit(first)).steps_async)
        await self.suspended(await self.submit(second))

    async def test_a_long_sleep_does_not_delay_another_branch(self):
        async def branch(t):
            await t.step("a", int)
            await t.sleep("until", datetime.now(UTC))
            return await t.step("b", str, 7)

        async def handler(t):
            sleep = asyncio.create_task(t.sleep("long", "1d"))
            try:
                return await branch(t)
            finally:
                sleep.cancel()

        self.assertEqual(await self.result(handler), "7")

    async def test_a_detached_child_outlives_its_parent(self):
        child = self.task(lambda t: t.signal("go"))
        handle = await self.submit(self.task(lambda t: t.start("next", child, detached=True)))
        await handle.result_async(TIMEOUT)
        started = self.app.handle((await handle.steps_async())[0].task_id)
        await started.signal_async("go", 5)
        self.assertEqual(await started.result_async(TIMEOUT), 5)


class Stops(Case):
    async def test_a_swallowed_suspension_cannot_complete_the_task(self):
        def plain(t):
            try:
                return t.signal("go")
            except BaseException as error:
                self.calls[type(error)] += 1
            with contextlib.suppress(BaseException):
                t.step("after", self.calls.update, ["after"])
            return "wrong"

        async def coroutine(t):
            try:
                return await t.signal("go")
            except BaseException as error:
                self.calls[type(error)] += 1
                return "wrong"

        for handle in [await self.submit(task) for task in (self.task(plain), self.task(coroutine))]:
            await self.suspended(handle)
            await handle.signal_async("go", "right")
            self.assertEqual(await handle.result_async(TIMEOUT), "right")
        self.assertEqual(set(self.calls), {quorate.Suspended, asyncio.CancelledError})

    async def stop_during(self, function):
        """Stops the worker while the function runs as a step of an async handler, and returns the saved steps."""
        running, cancelled = threading.Event(), threading.Event()

        def work(t):
            running.set()
            return function(t, cancelled)

        async def handler(t):
            try:
                await t.step("work", work, t)
            finally:
                cancelled.set()

        handle = await self.submit(self.task(handler))
        self.assertTrue(await asyncio.to_thread(running.wait, TIMEOUT))
        self.app.stop()
        await asyncio.to_thread(self.worker.join, TIMEOUT)
        return [(step.name, step.state) for step in await handle.steps_async()]

    async def test_a_thread_saves_its_value_during_a_stop(self):
        self.enterContext(unittest.mock.patch("quorate._worker.worker.STOP_SECONDS", TIMEOUT))  # the machine may be slow
        self.assertEqual(await self.stop_during(lambda t, cancelled: cancelled.wait()), [("work", "done")])

    async def test_a_function_that_saw_the_stop_is_not_saved(self):
        self.assertEqual(await self.stop_during(lambda t, cancelled: cancelled.wait() and t.cancelled), [])

    async def test_an_error_during_a_stop_is_not_saved(self):
        self.assertEqual(await self.stop_during(lambda t, cancelled: cancelled.wait() / 0), [])


class Declarations(Case):
    async def test_an_effect_without_a_context(self):
        class Bank:
            def refund(self, item: Item, currency: str = "EUR") -> str:
                raise TimeoutError(item.size.value + currency)

            async def find(self, item: Item) -> quorate.Verdict:
                return quorate.Verdict(True, item.size.value)

        pay = self.app.effect(f"pay:{uuid.uuid4().hex}", Bank().refund, verify=Bank().find)
        self.assertEqual(await self.result(lambda t: t.call("pay", pay, Item(Size.SMALL))), "small")

    async def test_an_effect_cannot_be_handed_off(self):
        errors = []

        def refund(t):
            self.calls["refund"] += 1
            try:
                t.hand_off({"task_description": "the rest"})
            except quorate.PermanentError as error:
                errors.append(str(error))
                raise

        pay = self.app.effect(f"pay:{uuid.uuid4().hex}", refund, verify=lambda t: quorate.Verdict(True, "verified"))
        self.assertEqual(await (await self.submit(pay)).result_async(TIMEOUT), "verified")
        self.assertEqual(self.calls, {"refund": 1})
        self.assertRegex(errors[0], "exactly_once task cannot be handed off")

    def test_bad_limits_and_schedules(self):
        for fields in [
            {},
            {"each": 1},
            {"running": 0},
            {"rate": "10"},
            {"rate": "1/0s"},
            {"rate": "1/..s"},
            {"key": "k", "rate": "1/s", "total_rate": "1/m"},
        ]:
            with self.subTest(fields), self.assertRaises(ValueError):
                quorate.Limit(**fields)
        with self.assertRaisesRegex(ValueError, "zone has no effect"):
            self.task(lambda t: None, zone="UTC")
        with self.assertRaisesRegex(ValueError, "'customer'"):
            self.task(lambda t: None, limit=quorate.Limit(key="customer", each=1)).submit({})


class DefaultAddress(unittest.TestCase):
    def hint(self, api: str | None) -> str:
        """Returns the hint for a connection that a mock refuses."""
        with (
            tempfile.TemporaryDirectory() as home,
            unittest.mock.patch.dict("os.environ", {"HOME": home, "APPDATA": home}, clear=True),
            unittest.mock.patch("asyncio.open_connection", side_effect=ConnectionRefusedError),
            self.assertLogs("quorate"),
            self.assertRaises(quorate.UnavailableError) as raised,
        ):
            settings = resolve(api, None, None, None)
            asyncio.run(Cluster(settings, Trust(settings), 0.001, discover=False).call("GET", "/v1/cluster"))
        return raised.exception.hint

    def test_refusal_is_explained_only_for_the_default(self) -> None:
        self.assertIn("`quorate dev`", self.hint(None))
        self.assertEqual(self.hint("node.invalid"), "")


class Parser(unittest.TestCase):
    def test_any_split_gives_the_same_events(self):
        texts = ["é\n\ndata: x", " ", "\u2028\r"]
        events = "".join(
            f": ping\n\nid: {i}\r\nevent: text\ndata: {json.dumps({'text': s}, ensure_ascii=False)}\n\n"
            for i, s in enumerate(texts)
        )
        data, numbers = f"event: new\ndata: ?\n\n{events}id: 9\nevent: end\n".encode(), random.Random(1)
        for _ in range(500):
            parser, cuts = EventParser(""), sorted(numbers.choices(range(len(data)), k=20))
            found = [e for a, b in zip([0, *cuts], [*cuts, None], strict=True) for e in parser.parse(data[a:b])]
            self.assertEqual([(e.id, e.text) for e in found], [(str(i), s) for i, s in enumerate(texts)])

    def test_random_input_raises_only_value_error(self):
        pieces, numbers = [b"event: text\n", b"data: ", b"{}", b"[]", b"\n", b"\n\n", b"\xff", b"id", b":"], random.Random(1)
        events = 0
        for _ in range(5000):
            with contextlib.suppress(ValueError):
                events += len(EventParser("").parse(b"".join(numbers.choices(pieces, k=8))))
        self.assertGreater(events, 0)
