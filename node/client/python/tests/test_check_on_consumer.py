"""t.check on a queue's consumer, which has the context of the task that started it."""

import contextvars
import unittest

import quorate
from quorate import testing


class CheckOnConsumer(unittest.TestCase):
    def test_the_starters_wait_for_a_tool_does_not_suspend_another_task(self) -> None:
        app = quorate.App()
        consumers: list[contextvars.Context] = []

        @app.task("start:consumer")
        def start(t: quorate.Context) -> None:
            consumers.append(contextvars.copy_context())
            t._attempt.awaits_tool = True

        @app.task("send:mail")
        def send(t: quorate.Context) -> str:
            consumers[0].run(t.check)
            return "sent"

        testing.run(app, start)
        self.assertEqual(testing.run(app, send).result(), "sent")
