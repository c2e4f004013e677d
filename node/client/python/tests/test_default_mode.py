"""Programs that strict mode would reject or defer. chaos/e2e/applications runs them on a cluster."""

import asyncio
import importlib.util
import itertools
import time
import unittest
import uuid
from dataclasses import dataclass, field
from datetime import date
from multiprocessing.pool import ThreadPool
from typing import Annotated, Any
from urllib.error import HTTPError

import test_steps
from test_steps import TIMEOUT

import quorate


@dataclass
class Animal:
    name: str


@dataclass
class Dog(Animal):
    breed: str = "pug"


@dataclass
class Plant:
    name: str


@dataclass
class Stamped:
    at: int = field(init=False, default_factory=time.perf_counter_ns)


def replay(t: quorate.Context) -> None:
    if t.attempt == 1:
        raise KeyError("replay")


class Values(test_steps.Case):
    async def test_a_subclass_is_read_as_its_base(self) -> None:
        def echo(t: quorate.Context, animal: Animal) -> Animal:
            return Dog(animal.name)

        child = self.task(echo)
        name = await self.result(lambda t: t.call("c", child, Dog(t.step("s", Dog, "rex", returns=Animal).name)).name)
        self.assertEqual(name, "rex")

    async def test_a_field_is_computed_again(self) -> None:
        self.assertTrue(await self.result(lambda t: t.step("s", Stamped).at))

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs Pydantic")
    async def test_a_serializer_rounds_and_a_result_hides_its_secret(self) -> None:
        pydantic = importlib.import_module("pydantic")

        class Quote(pydantic.BaseModel):
            price: Annotated[float, pydantic.PlainSerializer(lambda price: round(price, 1))]
            secret: pydantic.SecretStr | None = None

        def handler(t: quorate.Context) -> Quote:
            return Quote(price=t.step("s", lambda: Quote(price=1.26), returns=Quote).price, secret="x")

        self.assertEqual((await self.result(handler)).price, 1.3)

    async def test_another_member_of_a_union_is_refused(self) -> None:
        await self.assert_fails(lambda t: t.step("s", Plant, "fern", returns=Animal | Plant), "is a Plant")

    async def test_a_loose_annotation_passes_the_json(self) -> None:
        def handler(t: quorate.Context, days: list[date]) -> list[date]:
            return days

        handle = await self.submit(self.task(handler), ["tomorrow", None])
        self.assertEqual(await handle.result_async(TIMEOUT), ["tomorrow", None])

    async def test_values_of_another_type_can_be_caught(self) -> None:
        def count(t: quorate.Context) -> int:
            return "many"

        def code_of(operation: Any, *args: Any, **options: Any) -> Any:
            try:
                return operation(*args, **options)
            except quorate.StepError as error:
                return error.code

        child = self.task(count)
        codes = await self.result(lambda t: [code_of(t.call, "c", child), code_of(t.step, "s", t.step, "in", str, returns=int)])
        self.assertEqual(codes, ["invalid_value"] * 2)


class Replays(test_steps.Case):
    async def test_a_rotating_credential(self) -> None:
        keys = itertools.cycle("ab")

        def handler(t: quorate.Context) -> list[str]:
            results = [t.step("poll", lambda api_key, page: f"{api_key} {page}", next(keys), page) for page in range(3)]
            replay(t)
            return results

        self.assertEqual(await self.result(handler), ["a 0", "b 1", "a 2"])

    async def test_a_question_with_a_signed_link(self) -> None:
        handle = await self.submit(self.task(lambda t: t.ask("ok", f"Send https://files.test/1?sig={uuid.uuid4()}?")))
        await self.suspended(handle)
        await handle.answer_async("ok", "yes")
        self.assertEqual(await handle.result_async(TIMEOUT), "yes")

    async def test_a_step_on_a_thread_of_unknown_origin(self) -> None:
        pool = self.enterContext(ThreadPool(1))
        self.assertEqual(await self.result(lambda t: t.step("outer", lambda: pool.apply(t.step, ("inner", str, 1)))), "1")


class RateLimits(test_steps.Case):
    def primary(self, _: object = None) -> str:
        self.calls["primary"] += 1
        if self.calls["primary"] == 1:
            raise HTTPError("", 429, "slow down", {"Retry-After": "1.1"}, None)
        return "primary"

    def with_fallback(self, t: quorate.Context) -> str:
        try:
            return t.step("primary", self.primary, retries=0)
        except quorate.StepError:
            return t.step("fallback", str, "fallback")

    async def test_a_caught_one_runs_the_fallback_in_every_run(self) -> None:
        self.assertEqual(await self.result(lambda t: (self.with_fallback(t), replay(t))[0]), "fallback")

    async def test_a_map_returns_it(self) -> None:
        step = await self.result(lambda t: (t.map("m", self.primary, "a", retries=0)[0].step, replay(t))[0])
        self.assertEqual(step, "m/0")

    async def test_an_uncaught_one_defers_the_task(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            outer = t.step("outer", lambda: t.step("primary", self.primary, retries=0))
            return [*await asyncio.gather(outer, t.step("other", str, 1)), t.attempt]

        self.assertEqual(await self.result(handler), ["primary", "1", 1])

    async def test_one_that_follows_the_deferral_is_not_saved(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            async def is_deferred() -> bool:
                return t._attempt.ending is not None

            async def late() -> str:
                self.calls["late"] += 1
                if self.calls["late"] == 1:
                    await self.until(is_deferred)
                    raise HTTPError("", 429, "slow down", {"Retry-After": "1.1"}, None)
                return "late"

            return await asyncio.gather(t.step("late", late, retries=0), t.step("primary", self.primary, retries=0))

        self.assertEqual(await self.result(handler), ["late", "primary"])

    async def test_the_proxy_defers_at_once(self) -> None:
        self.assertEqual(await self.result(lambda t: t.proxy("model") and self.with_fallback(t)), "primary")
