"""Signals after a cancelled wait. chaos/e2e/applications provides the cluster."""

import asyncio
from contextlib import suppress

import harness
from test_steps import TIMEOUT

from quorate import testing


class Scenarios:
    def check(self, wait):
        """The first wait times out. The replay after the signal must not sit through that timeout again."""

        async def handler(t):
            with suppress(TimeoutError):
                return ["first", await wait(t, 10 * TIMEOUT if self.events else 0.05)]
            return ["second", await t.signal("reply")]

        self.start(self.task("remind", handler))
        self.waits_for("reply#1")
        self.note("sent")
        self.flow.signal("reply", "yes")
        self.assertEqual(self.outcome(), ["second", "yes"])

    def test_wait_for(self):
        self.check(lambda t, seconds: asyncio.wait_for(t.signal("reply"), seconds))

    def test_timeout(self):
        async def wait(t, seconds):
            async with asyncio.timeout(seconds):
                return await t.signal("reply")

        self.check(wait)

    def test_a_cancelled_race(self):
        self.check(lambda t, _: asyncio.wait_for(t.first("race", reply=t.signal("reply"), stop=t.signal("stop")), 0.2))


class InMemory(Scenarios, harness.InMemory):
    def test_a_keyed_run_is_retried_on_a_new_state(self):
        broken = {"a"}

        async def handler(t, state=""):
            text = await t.signal("m")
            stop = asyncio.create_task(t.signal("stop"))
            await t.step("think", int)
            stop.cancel()
            await asyncio.wait([stop])
            await t.step("reply", int)
            if text in broken:
                raise RuntimeError("down")
            return state + text

        chat = testing.Run(self.app, self.task("chat", handler, keyed=True, retries=0), key="ann")
        chat.send("m", "a")
        chat.send("m", "b")
        chat.resume()
        broken.clear()
        self.assertEqual(chat.retry().resume().key_state, "ba")


class OnCluster(Scenarios, harness.OnCluster):
    def test_a_late_message_starts_the_next_run(self):
        async def handler(t, state):
            message = await t.signal("message")
            with suppress(TimeoutError):
                await asyncio.wait_for(t.signal("message"), 0.2)
            if message == "a":
                await t.step("late", lambda: bool(chat.send("ann", "message", "b")))
            await t.publish(**{message: True})
            return message

        chat = self.task("chat", handler, keyed=True)
        self.deploy()
        self.assertEqual(chat.send("ann", "message", "a").result(TIMEOUT), "a")
        self.assertTrue(chat.handle(key="ann").wait("b", timeout=TIMEOUT))
