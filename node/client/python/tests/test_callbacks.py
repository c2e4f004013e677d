"""t.callback in the test runner. The conformance suite covers it on a cluster."""

import os
import unittest
from collections.abc import Callable
from typing import Any
from unittest import mock

import harness

import quorate
from quorate import AsyncContext, Context, testing


def read_outcome(t: Context, events: str) -> Any:
    while (event := t.signal(events)) in (None, "pending"):
        pass
    return event


class Callbacks(harness.InMemory):
    def order(self, start: Callable[[Context], str]) -> testing.Run[Any]:
        def handler(t: Context) -> str:
            if read_outcome(t, start(t)) == "declined":
                raise quorate.PermanentError("declined")
            return "shipped"

        return testing.run(self.app, self.task("order", handler))

    def test_each_new_body_is_one_signal(self) -> None:
        async def start(url: str, video: str) -> object:
            self.note((url.partition("=")[0], video))
            return object()  # it is not saved

        async def handler(t: AsyncContext) -> list[Any]:
            events = await t.callback("encode", start, "a.mov")
            return [await t.signal(events) for _ in range(3)]

        run = testing.Run(self.app, self.task("encode", handler))
        for value in None, "pending", "pending":
            run.callback("encode", value)
        self.assertEqual(run.resume().state, "waiting")
        self.assertEqual(run.callback("encode", "done").resume().result(), [None, "pending", "done"])
        self.assertEqual(self.events, [("https://quorate.invalid/v1/callback?ticket", "a.mov")])
        self.assertRaisesRegex(RuntimeError, "accepts no callback", run.callback, "encode")

    def test_every_try_and_attempt_has_the_same_url(self) -> None:
        def start(url: str) -> None:
            self.note(url)
            if len(self.events) < 5:
                raise ValueError("the provider has failed")

        run = self.order(lambda t: t.callback("pay", start))
        self.assertEqual(run.callback("pay", "paid").resume().result(), "shipped")
        self.assertEqual((len(self.events), len(set(self.events)), run.attempts), (5, 1, 2))

    def test_a_repeated_name_has_its_own_url(self) -> None:
        def handler(t: Context) -> list[Any]:
            names = [t.callback("job", lambda url, n: self.note(url), n) for n in (1, 2)]
            return [read_outcome(t, name) for name in names]

        run = testing.Run(self.app, self.task("jobs", handler)).callback("job~2", "second").callback("job", "first")
        self.assertEqual((run.resume().result(), len(set(self.events))), (["first", "second"], 2))

    def test_an_undone_order_reads_the_second_answer(self) -> None:
        charge = self.app.effect(f"pay:{self.target}", lambda url: self.note(url))
        void = self.task("void", lambda t, url: None)
        run = self.order(lambda t: t.callback("pay", lambda url: t.call("charge", charge, url, key="o1", undo=void)))
        self.assertEqual(run.callback("pay", "declined").resume().state, "rolled_back")
        self.assertEqual(run.retry().resume().state, "waiting")
        self.assertEqual(run.callback("pay", "paid").resume().result(), "shipped")
        self.assertEqual((len(set(self.events)), run.unread_signals), (2, []))

    def test_a_retry_does_not_replace_the_url_of_a_standing_effect(self) -> None:
        charge = self.app.effect(f"pay:{self.target}", lambda url: self.note(url))
        run = self.order(lambda t: t.callback("pay", lambda url: t.call("charge", charge, url, key="o1")))
        run.callback("pay", "declined").resume()
        self.assertRaisesRegex(quorate.QuorateError, "has received the URL", run.retry, "pay")
        self.assertIn("declined", run.retry("pay", force=True).resume().error)
        self.assertEqual(len(self.events), 1)

    def test_a_continuation_discards_unread_calls(self) -> None:
        def handler(t: Context, is_last: bool) -> None:
            if not is_last:
                t.callback("job", self.note)
                t.continue_with(True)

        run = testing.Run(self.app, self.task("job", handler), False).callback("job", "unread").resume()
        self.assertEqual((run.state, run.unread_signals), ("completed", []))

    def test_a_plain_step_is_not_taken_for_a_callback(self) -> None:
        run = self.order(lambda t: t.step("pay", lambda: "job-1"))
        self.new_app()
        self.task("order", lambda t: t.callback("pay", self.note))
        self.assertIn("saved without a callback", run.signal("job-1", "paid").resume(self.app).error)


class PublicURL(unittest.TestCase):
    def test_an_invalid_one_is_rejected(self) -> None:
        for url in "hooks.example.com", "ftp://a", "https://", "https://a?b=c", "https://a/#b", "https://u:p@a", "https://a b":
            with self.subTest(url):
                self.assertRaisesRegex(ValueError, "such as https://", quorate.App, public_url=url)
        quorate.App(public_url="http://[::1]:8080/hooks/")

    def test_an_app_without_callbacks_ignores_the_variable(self) -> None:
        with mock.patch.dict(os.environ, QUORATE_PUBLIC_URL="quorate.example.com"):
            app = quorate.App()
        self.assertEqual(testing.run(app, app.task("add:one")(lambda t, n: n + 1), 1).result(), 2)
