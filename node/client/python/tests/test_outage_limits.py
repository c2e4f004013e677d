"""The edges of the outage rule: effects, timeouts, the log, and the test runner's copy of the ledger. They need no cluster."""

import asyncio
import concurrent.futures
import errno
import socket
from typing import Any
from unittest import mock

import outage_programs as table
import test_runner
from outage_programs import LASTING, down
from test_outage_errors import error_of

from quorate import AsyncContext, Context, testing
from quorate._transport.outages import outage_of


def throw(error: BaseException) -> None:
    raise error


class Limits(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        table.calls.clear()
        self.enterContext(mock.patch("quorate._steps.store.TEST_IDLE_SECONDS", 0.01))

    def test_a_step_of_an_effect_cannot_wait(self) -> None:
        pay = self.app.effect("pay:order", lambda t: t.step("send", down, "send", 1, outage_wait="1m"))
        run = testing.run(self.app, pay)
        self.assertEqual(table.calls["send"], 0)
        self.assertIn("outage_wait could repeat the effect", run.error)

    def test_only_the_timeout_of_a_connection_is_an_outage(self) -> None:
        near, far = socket.socketpair()
        with near, far:
            near.settimeout(0.001)
            of_socket = error_of(lambda: near.recv(1))
        for error, is_outage in (
            (of_socket, True),
            (error_of(throw, TimeoutError(errno.ETIMEDOUT, "no response")), True),
            (error_of(throw, TimeoutError("the job did not finish")), False),
            (error_of(throw, TimeoutError("timed out")), False),
            (error_of(throw, concurrent.futures.TimeoutError()), False),
        ):
            self.assertEqual(outage_of(error) is not None, is_outage, repr(error))

    def test_a_verified_effect_outlasts_an_outage(self) -> None:
        for name, (send, state) in {
            "plain": (lambda t: table.responds("plain", 8, 503), "completed"),
            "step": (lambda t: t.step("send", down, "step", 8), "completed"),
            "paid": (lambda t: table.broken("paid", 8, table.APITimeoutError), "failed"),
        }.items():
            pay = self.app.effect(f"pay:{name}", send, verify=lambda t: False)
            self.assertEqual(testing.run(self.app, pay).state, state, name)

    def test_an_outage_logs_single_lines(self) -> None:
        for handler, lines in (lambda t: t.step("call", down, "step", 5), 4), (lambda t: down("plain", 2), 2):
            with self.assertLogs("quorate", "WARNING") as logs:
                self.start(handler).result()
            self.assertEqual("\n".join(logs.output).count("\n") + 1, lines, logs.output)

    def test_a_concurrent_chain_makes_no_failure_final(self) -> None:
        async def handler(t: AsyncContext) -> Any:
            async def chain(name: str, failures: int) -> Any:
                await t.step(f"first {name}", down, name, failures)
                return await t.step(f"second {name}", down, name, 0)

            return await asyncio.gather(chain("up", 2), chain("down", 3))

        with self.assertLogs("quorate", "WARNING") as logs:
            state = self.start(handler).state
        self.assertEqual(any("final" in line for line in logs.output), state == "failed", logs.output)

    def test_a_step_has_all_its_tries_after_another_outage(self) -> None:
        child = self.task(lambda t: down("child", 4))

        def handler(t: Context, place: str) -> Any:
            if t.attempt == 1:
                return t.call("child", child) if place == "child" else down(place, 1)
            return t.step("call", down, f"after {place}", 2)

        for place in "outside", "child":
            self.assertEqual(self.start(handler, place).attempts, 2, place)

    def test_a_child_under_a_new_name_is_no_progress(self) -> None:
        child = self.task(lambda t, _: down("child", LASTING))
        parent = self.task(lambda t: t.call(f"part{t.attempt}", child, t.attempt) if t.attempt < 5 else None, retries=1)
        run = testing.run(self.app, parent)
        self.assertEqual((run.state, run.attempts), ("failed", 2))

    def test_a_child_is_resumed_with_its_first_input(self) -> None:
        child = self.task(lambda t, n: [t.step("pay", self.echo, n), t.step("ship", down, "ship", 13)])
        self.assertEqual(self.start(lambda t: t.call("part", child, t.attempt)).result(), [1, "ok"])
        self.assertEqual(self.calls, {1: 1})
