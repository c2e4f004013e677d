"""Tests of quorate.testing, and of replays on it. They need no cluster."""

import asyncio
import concurrent.futures
import functools
import logging
import threading
import unittest
import uuid
from collections import Counter
from datetime import timedelta
from multiprocessing.pool import ThreadPool
from unittest import mock
from urllib.error import HTTPError

from test_steps import TIMEOUT

import quorate
from quorate import testing


class Case(unittest.TestCase):
    def setUp(self):
        self.app, self.calls = quorate.App("https://node.invalid"), Counter()
        logging.getLogger("quorate").setLevel(logging.ERROR)

    def task(self, function, **options):
        return self.app.task(f"test:{uuid.uuid4().hex}", **options)(function)

    def start(self, handler, input=None, **options):
        return testing.run(self.app, self.task(handler), input, **options)

    def echo(self, value):
        self.calls[value] += 1
        return value

    def limited(self, value):
        if self.calls[self.echo(value)] == 1:
            raise RuntimeError("wrapped") from HTTPError("", 429, "slow down", {"Retry-After": "120"}, None)
        return value

    def deploy(self, old, new, **options):
        """Runs the old code up to a wait, and resumes with the new code."""
        versions = [old]
        run = self.start(lambda t: (versions[-1](t), t.signal("go"))[0], **options)
        self.assertEqual(run.state, "waiting", run.error)
        versions.append(new)
        return run.signal("go").resume()


class Runner(Case):
    def test_every_kind_of_step(self):
        child = self.task(lambda t, x: t.step("inner", self.echo, x), limit=quorate.Limit(running=1))
        pay, remote = self.app.effect("pay:order", self.echo), self.app.remote("other:program")

        async def handler(t):
            t.log("begins")
            await t.sleep("month", "30d")
            t.log("woke")
            await t.file("a/b.txt", await t.stream("text", lambda: iter("ab")))
            values = [await t.call("pay", pay, "o1", key="o1") for _ in range(2)]
            values += await t.map("kids", child, "xy")
            values += [(await t.map("bad", child, "z"))[0].code, await t.call("remote", remote, 2)]
            return [*values, await t.ask("ok", "Sure?"), await t.signal("go"), await t.start("last", remote, 0), t.step_count]

        run = self.start(handler, signals={"go": [1, 2]}, results={remote: lambda n: 2 * n, "bad": KeyError()})
        with self.assertRaisesRegex(testing.WaitingError, "waits for ok"):
            run.result()
        self.assertEqual(run.answer("ok", True).resume().result(), ["o1", "o1", "x", "y", "failed", 4, True, 1, "task-7", 12])
        self.assertEqual((run.elapsed, run.unread_signals, run.file("a/b.txt")), (timedelta(30), [("go", 2)], b"ab"))
        self.assertEqual(run.effects, [testing.Effect("pay:order", "o1", "completed", "o1")])
        self.assertEqual((self.calls, run.logs()), (Counter(["o1", "x", "y"]), "begins\nwoke\n"))

    def test_it_replays_after_every_step(self):
        self.start(lambda t: [self.echo("run"), *(t.step("s", self.echo, x) for x in "abc")]).result()
        self.assertEqual(self.calls, {"run": 4, "a": 1, "b": 1, "c": 1})
        self.assertIn("step_differs", self.start(lambda t: t.step("s", str, uuid.uuid4())).error)
        self.start(lambda t: t.step("s", str, uuid.uuid4(), identity="any")).result()

    def test_virtual_time_can_be_limited(self):
        run = self.start(lambda t: t.ask("ok", "Sure?", timeout="7d"), within="1d")
        self.assertEqual((run.waiting_for, run.elapsed.days), (["ok"], 1))
        self.assertIn("timed_out", run.resume().error)

    def test_an_effect_waits_fails_and_is_verified(self):
        def send(t, order):
            t.sleep("settle", "1h")
            return t.step("send", self.limited, order)

        run = testing.run(self.app, self.app.effect("pay:order", send, verify=lambda order: False), "o1")
        self.assertEqual((run.result(), run.elapsed.seconds), ("o1", 3601))

    def test_a_submission_does_not_reach_the_cluster(self):
        self.assertIn("does not support", self.start(lambda t: self.app.remote("a:b").submit()).error)

    def test_continuing_keeps_unread_signals(self):
        async def handler(t, seen: list[int]):
            winner, value = await t.first("next", message=t.signal("message"), idle=t.sleep("idle", "1h"))
            return seen if winner == "idle" else t.continue_with([*seen, value])

        self.assertEqual(self.start(handler, [], signals={"message": [1, 2, 3]}).result(), [1, 2, 3])
        self.assertIn("handler itself", self.start(lambda t: t.step("s", t.continue_with)).error)


class Identity(Case):
    def test_reordered_calls_keep_their_values(self):
        child = self.task(lambda t, x: self.echo(x))
        styles = {
            "argument": lambda t, x: t.step("s", self.echo, x),
            "closure": lambda t, x: t.step("s", lambda: self.echo(x)),
            "default": lambda t, x: t.step("s", lambda y=x: self.echo(y)),
            "partial": lambda t, x: t.step("s", functools.partial(self.echo, value=x)),
            "stream": lambda t, x: t.stream("s", self.echo, x),
            "map": lambda t, x: t.map("s", self.echo, [x])[0],
            "child": lambda t, x: t.call("s", child, x),
        }
        for style, call in styles.items():
            with self.subTest(style):
                self.calls.clear()
                run = self.deploy(lambda t, f=call: [f(t, x) for x in "ab"], lambda t, f=call: [f(t, x) for x in "bac"])
                self.assertEqual((run.result(), self.calls), (list("bac"), Counter("abc")))

    def test_map_items_match_by_content(self):
        for target in self.echo, self.app.effect("pay:order", self.echo):
            self.calls.clear()
            run = self.deploy(lambda t, f=target: t.map("m", f, "aab"), lambda t, f=target: t.map("m", f, "nbaa"))
            self.assertEqual((run.result(), self.calls), (list("nbaa"), Counter("nbaa")))

    def test_an_answer_belongs_to_its_question(self):
        def asks(*texts):
            return lambda t: [t.ask("ok", text) for text in texts]

        self.assertIn("step_differs", self.deploy(asks("Send?"), asks("Delete?")).answer("ok", 1).resume().error)
        self.assertEqual(self.deploy(asks("a", "b"), asks("b", "a"), answers={"ok": 1, "ok~2": 2}).result(), [2, 1])
        self.assertEqual(self.start(lambda t: t.ask("ok", uuid.uuid4().hex, identity=1), answers={"ok": 1}).result(), 1)

    def test_an_unfinished_step_has_an_identity(self):
        def books(offer):
            return lambda t: t.step("book", lambda _: t.ask("ok", "Book it?"), offer)

        self.assertIn("step_differs", self.deploy(books("A"), books("B")).answer("book/ok", True).resume().error)

    def test_a_refactoring_repeats_no_effect(self):
        pay = self.app.effect("pay:order", self.echo)
        child = self.task(lambda t: t.call("pay", pay, "o1"))
        for new, payments in [
            (lambda t: t.step("wrap", lambda: t.call("charge", pay, "o1")), 1),
            (lambda t: t.call("child", child), 1),
            (lambda t: [t.call(name, pay, "o1") for name in ("first", "pay")], 2),
        ]:
            run = self.deploy(lambda t: t.call("pay", pay, "o1"), new)
            self.assertEqual((run.state, len(run.effects)), ("completed", payments))

    def test_a_thread_gets_the_prefix_or_an_error(self):
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))

        def on_thread(work):
            thread = threading.Thread(target=work)
            thread.start()
            thread.join()

        def run_with(spawn):
            return self.start(lambda t: [t.step(x, spawn, lambda: t.step("inner", int)) for x in "AB"])

        for spawn in on_thread, lambda work: pool.submit(work).result():
            self.assertEqual([step.name for step in run_with(spawn).steps], ["A/inner", "A", "B/inner", "B"])
        self.assertIn("may or may not", run_with(self.enterContext(ThreadPool(1)).apply).error)


class Order(Case):
    def test_an_asyncio_race_keeps_its_winner(self):
        async def handler(t):
            async def fast():
                await asyncio.wait_for(t.step("prepare", int), TIMEOUT)
                return await t.step("B", str, "B")

            async def slow():
                await decided.wait()
                return "A"

            decided = asyncio.Event()
            offers = [asyncio.create_task(offer) for offer in (t.step("A", slow), fast())]
            done, _ = await asyncio.wait(offers, return_when=asyncio.FIRST_COMPLETED)
            decided.set()
            await asyncio.gather(*offers)
            return [offer.result() for offer in done]

        self.assertEqual(self.start(handler).result(), ["B"])

    def test_captured_data_counts_beside_arguments(self):
        def invoices(names):
            return lambda t: {who: t.map("bill", lambda month, who=who: who + month, ["1"]) for who in names}

        self.assertEqual(self.deploy(invoices("ab"), invoices("ba")).result(), {"a": ["a1"], "b": ["b1"]})

    def test_items_without_data_are_rejected(self):
        self.assertIn("identity=", self.start(lambda t: t.map("m", id, [object(), object()])).error)

    @mock.patch.multiple("quorate._steps.order", HEAD_START_SECONDS=2, PATIENCE_SECONDS=10)
    def test_a_thread_race_keeps_its_winner(self):
        def handler(t):
            both, decided = threading.Barrier(2, timeout=TIMEOUT), threading.Event()

            def quote(name):
                both.wait()
                return name == "B" or not decided.wait(TIMEOUT)

            with concurrent.futures.ThreadPoolExecutor(2) as pool:
                winner = next(concurrent.futures.as_completed([pool.submit(t.step, name, quote, name) for name in "AB"]))
                decided.set()
            return winner.result()

        self.assertTrue(self.start(handler).result())

    def test_dropped_steps_do_not_block_a_branch(self):
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(1))

        def steps(names):
            return lambda t: pool.submit(lambda: [t.step(name, int, i) for i in range(20) for name in names]).result()

        self.assertEqual(self.deploy(steps("ab"), steps("b")).result(), list(range(20)))


class Errors(Case):
    def test_a_step_error_is_the_same_in_a_replay(self):
        seen = []

        def load_customer():
            raise KeyError("id") from OSError("refused")

        def handler(t):
            try:
                t.step("load", load_customer, retries=0)
            except quorate.StepError as e:
                seen.append((e.message, e.error_type, e.cause, "load_customer" in e.traceback, e.traceback in str(e.__cause__)))

        self.start(handler).result()
        self.assertEqual(seen, [("KeyError: 'id'", "KeyError", "OSError: refused", True, True)] * 2)

    def test_a_rate_limit_defers_the_task(self):
        def swallows(t):
            try:
                return t.step("outer", lambda: t.map("m", self.limited, "a"))[0]
            except BaseException:
                return "wrong"

        for handler in swallows, lambda t: self.limited("a"):
            self.calls.clear()
            run = self.start(handler)
            self.assertEqual((run.result(), run.elapsed.seconds, self.calls), ("a", 120, {"a": 2}))
