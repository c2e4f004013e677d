"""What a handler learns when a step's value or error has lost its class, and handles that are made from a key."""

import uuid
from dataclasses import dataclass
from typing import Any
from unittest import mock

import test_runner
import test_steps
from test_steps import TIMEOUT

import quorate
from quorate import Context, StepError


@dataclass
class Completion:
    choices: list[str]


class OutOfStockError(KeyError):
    pass


def reserve() -> None:
    raise OutOfStockError("socks")


class Values(test_runner.Case):
    def test_a_lost_class_is_logged_once(self) -> None:
        name = uuid.uuid4().hex

        def handler(t: Context) -> list[bool]:
            t.step("typed", lambda: Completion([]), returns=Completion)
            t.step("plain", lambda: {"choices": []})
            t.map(f"{name}-map", lambda text: [Completion([text])], "ab", concurrency=1)
            return [type(t.step(name, lambda: Completion([]))) is dict for _ in range(2)]

        with self.assertLogs("quorate", "WARNING") as logs:
            self.assertEqual(self.start(handler).result(), [True, True])
        self.assertRegex("\n".join(logs.output), f"^.*Completion.*'{name}-map'.*returns=.*\n.*Completion.*'{name}'.*returns=.*$")

    def test_an_attribute_of_a_plain_value_names_the_remedy(self) -> None:
        def read(t: Context) -> Any:
            return t.step("m", lambda: [Completion(["hi"])])[0].choices

        for handler in read, lambda t: t.step("outer", read, t, retries=0):
            self.assertRegex(self.start(handler).error, r"no attribute 'choices'; the value of step '(outer/)?m' .* returns=")
        self.assertNotIn("returns=", self.start(lambda t: [t.step("m", dict, {"a": 1}), {"b": 1}.choices]).error)


class Errors(test_runner.Case):
    def test_an_error_matches_its_classes_in_every_run(self) -> None:
        kinds = OutOfStockError, KeyError, LookupError, Exception, ValueError
        cases = {
            "function": (lambda t: t.step("s", reserve), [True, True, True, True, False]),
            "nested": (lambda t: t.step("outer", lambda: t.step("s", reserve)), [True, True, True, True, False]),
            "built in": (lambda t: t.step("s", {}.pop, "socks"), [False, True, True, True, False]),
            "child": (lambda t: t.call("c", child), [True, False, False, True, False]),
        }
        child = self.task(lambda t: reserve())
        for name, (operation, right) in cases.items():
            seen = []

            def handler(t: Context, _: None, operation: Any = operation, seen: list[Any] = seen) -> None:
                try:
                    operation(t)
                except StepError as error:
                    seen.append([error.matches(kind) for kind in kinds])
                    self.assertNotIn("LookupError", error.message + error.traceback)
                t.step("later", int)

            self.start(handler).result()
            self.assertEqual(seen, [right] * max(len(seen), 2), name)


class Handles(test_steps.Case):
    async def test_a_key_stands_for_the_id(self) -> None:
        key = f"order/{uuid.uuid4().hex}"
        task = self.task(lambda t: [t.publish(stage="waiting"), t.signal("never")])
        submitted = await self.submit(task, key=key)
        self.assertEqual(await self.app.handle(key).wait_async("stage", timeout=TIMEOUT), "waiting")
        handle = task.handle(key)
        self.assertEqual((await handle.cancel_async(), handle.id), ("cancelled", submitted.id))
        self.assertEqual([event.type for event in task.handle(key).stream()][-1], "end")
        for unknown in task.handle(uuid.uuid4().hex), self.app.remote("other:task").handle(submitted.id[1:]):
            with self.assertRaisesRegex(quorate.QuorateError, "bad_task_id"):
                await unknown.status_async()

    async def test_result_logs_the_error_of_a_retried_task(self) -> None:
        handle = await self.submit(self.task(lambda t: reserve(), retry_delay="1h"))

        async def has_failed() -> bool:
            return "error" in await handle.status_async()

        await self.until(has_failed)
        with (
            mock.patch("quorate._tasks.long_poll.LONG_POLL_SECONDS", 0.01),
            self.assertLogs("quorate", "WARNING") as logs,
            self.assertRaisesRegex(quorate.WaitTimeoutError, "OutOfStockError"),
        ):
            await handle.result_async(2)
        self.assertEqual(sum("is being retried after: OutOfStockError" in line for line in logs.output), 1)
        await handle.cancel_async()
