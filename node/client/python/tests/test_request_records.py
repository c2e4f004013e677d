"""Submissions around a checkpoint, and the flags of a failed step's request. They need no cluster."""

import urllib.error
from contextlib import suppress
from email.message import Message
from unittest import mock

import test_runner

from quorate import Context, StepError, testing
from quorate._steps.operations import Operations


class Records(test_runner.Case):
    def setUp(self) -> None:
        super().setUp()
        self.enterContext(mock.patch("quorate._steps.store.TEST_IDLE_SECONDS", 0.01))

    def test_each_round_of_a_checkpoint_submits_one_task(self) -> None:
        tick = self.app.task("tick:clock")(lambda t: 0)
        ids: set[str] = set()

        def rounds(t: Context, order: str) -> None:
            for n in range(t.checkpoint["n"] if t.checkpoint else 0, 4):
                for action in order.split():
                    if action == "submit":
                        ids.add(tick.submit().id)
                    elif action == "sleep":
                        t.sleep(f"z{n}", "8s")
                    else:
                        t.save({"n": n + (action == "save"), "a": "<"})

        task = self.app.task("run:clock")(rounds)
        for order in ("submit sleep save", "submit save sleep", "save submit sleep", "save-start submit sleep"):
            with self.subTest(order):
                ids.clear()
                testing.run(self.app, task, order).result()
                self.assertEqual(len(ids), 4)

    def test_a_client_error_is_always_saved(self) -> None:
        def call(status: int) -> None:
            raise urllib.error.HTTPError("", status, "no", Message(), None)

        def handler(t: Context) -> None:
            for status in (400, 408, 429, 501):
                with suppress(StepError):
                    t.step(f"s{status}", call, status)

        with mock.patch.object(Operations, "save", autospec=True, side_effect=Operations.save) as save:
            testing.run(self.app, self.app.task("call:model")(handler)).result()
        requests = [each.args[1] for each in save.call_args_list]
        flags = {r["name"]: r.get("retryable") for r in requests if r.get("permanent")}
        self.assertEqual(flags, {"s400": True})
