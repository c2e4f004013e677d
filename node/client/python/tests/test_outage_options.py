"""The app's outage_wait and is_outage, and the errors that they do not cover. They need no cluster."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from unittest import mock
from urllib.error import HTTPError

import test_runner
from test_outage_errors import caused

import quorate
from quorate import NotDoneError, PermanentError, StepError

OUTAGE = 13  # calls: one more than an ordinary error gets


class BusyError(Exception):
    pass


class Case(test_runner.Case):
    def setUp(self):
        super().setUp()
        self.enterContext(mock.patch("quorate._steps.store.TEST_IDLE_SECONDS", 0.01))
        self.use(outage_wait="10m")

    def use(self, **options):
        self.app = quorate.App("https://node.invalid", **options)
        self.calls.clear()

    def fail_with(self, error):
        if self.calls[self.echo("call")] <= OUTAGE:
            raise error


class BoundedParallelism(Case):
    def fetch(self, item):
        if item == 2:
            self.fail_with(HTTPError("", 503, "down", {}, None))
        return self.echo(item)

    def check(self, handler):
        run = self.start(handler)
        self.assertEqual((run.result(), run.attempts), (list(range(8)), 1))
        self.assertEqual([self.calls[item] for item in range(8)], [1] * 8)

    def test_a_semaphore(self):
        async def handler(t):
            gate = asyncio.Semaphore(2)

            async def one(item):
                async with gate:
                    return await t.step(f"get{item}", self.fetch, item)

            return await asyncio.gather(*map(one, range(8)))

        self.check(handler)

    def test_a_thread_pool(self):
        def handler(t):
            with ThreadPoolExecutor(2) as pool:
                return list(pool.map(lambda item: t.step(f"get{item}", self.fetch, item), range(8)))

        self.check(handler)


class Classifier(Case):
    def test_steps(self):
        def is_busy(error):
            return isinstance(error, BusyError) or None

        cases = {
            "its own error": (is_busy, BusyError(), "completed"),
            "a cause": (is_busy, caused(RuntimeError(), BusyError()), "completed"),
            "a group": (is_busy, ExceptionGroup("all", [BusyError(), ConnectionError()]), "completed"),
            "a group with a bug": (is_busy, ExceptionGroup("some", [BusyError(), KeyError()]), "failed"),
            "a denied outage": (lambda _: False, ConnectionError(), "failed"),
            "a denied rate limit": (lambda _: False, HTTPError("", 429, "no credit", {"Retry-After": "9"}, None), "failed"),
            "a client error": (lambda _: True, HTTPError("", 413, "full", {}, None), "completed"),
            "a permanent error": (lambda _: True, caused(PermanentError(), BusyError()), "failed"),
        }
        for name, (classifier, error, state) in cases.items():
            with self.subTest(name):
                self.use(outage_wait="10m", is_outage=classifier)
                self.assertEqual(self.state_after(error), state)

    def test_handlers_and_effects(self):
        self.use(is_outage=lambda error: isinstance(error, BusyError))
        self.assertEqual(self.start(lambda t: self.fail_with(BusyError())).attempts, OUTAGE + 1)
        self.calls.clear()
        pay = self.app.effect("pay:order", lambda t: self.fail_with(caused(NotDoneError(), BusyError())))
        self.assertEqual(self.start(lambda t: t.call("pay", pay, key="order")).state, "completed")

    def test_its_own_error_is_logged(self):
        self.use(is_outage=lambda error: error.missing)
        with self.assertLogs("quorate", "ERROR"):
            self.assertEqual(self.state_after(ConnectionError()), "completed")

    def test_invalid_options(self):
        for classifier in True, BusyError, asyncio.sleep:
            self.assertRaisesRegex(TypeError, "is_outage", self.use, is_outage=classifier)

    def state_after(self, error):
        return self.start(lambda t: t.step("call", lambda: self.fail_with(error))).state


class Streams(Case):
    def calls_for(self, first, error, **options):
        async def answer():
            self.echo("stream")
            yield first
            if not error:
                await asyncio.Event().wait()
            self.fail_with(error())

        self.calls.clear()
        self.start(lambda t: t.stream("answer", answer, **options))
        return self.calls["stream"]

    def test_a_failure_after_the_first_text_is_paid(self):
        for error in ConnectionResetError, KeyError:
            self.assertEqual(self.calls_for("a", error), 6, error)
        self.assertEqual(self.calls_for("a", None, timeout=0.2), 6)
        self.assertEqual(self.calls_for("a", ConnectionResetError, retries=8), 9)

    def test_an_earlier_outage_is_awaited(self):
        self.assertEqual(self.calls_for("", ConnectionResetError), OUTAGE + 1)


class Details(Case):
    def details(self, error):
        def handler(t):
            try:
                t.step("outer", lambda: t.step("inner", lambda: self.fail_with(error), retries=0))
            except StepError as failure:
                t.sleep("replay", "1h")
                return [failure.status, failure.error_code, failure.code, failure.matches(type(error))]

        return self.start(handler).result()

    def test_a_replay_has_the_status_and_the_code(self):
        coded = BusyError("status=500")
        coded.code = "no credit"
        self.assertEqual(self.details(coded), [None, "no credit", "", True])
        self.assertEqual(self.details(caused(KeyError(), HTTPError("", 404, "gone", {}, None))), [404, "", "", True])
        coded.code = "x" * 1000
        self.assertEqual(self.details(coded), [None, "", "", True])
