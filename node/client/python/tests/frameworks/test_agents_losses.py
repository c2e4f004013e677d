"""A tool_state keeps the application's data beside real clients, and its errors name a remedy that works."""

import itertools
from typing import Any

import httpx
import openai
import scripted
from agents import RunContextWrapper as Run

from quorate import AsyncContext, openai_agents


class Shop(openai.AsyncOpenAI):
    def __init__(self, api_key: Any) -> None:
        transport = httpx.MockTransport(lambda _: httpx.Response(200, json={"data": []}, headers={"set-cookie": "a=secret"}))
        super().__init__(api_key=api_key, base_url="http://shop.invalid", http_client=httpx.AsyncClient(transport=transport))
        self.cart: list[str] = []


class Losses(scripted.Case):
    def test_a_cart_in_and_beside_real_clients(self) -> None:
        keys = itertools.count()

        async def new_key() -> str:
            return f"secret{next(keys)}"

        async def add(run: Run[Any], input: str) -> None:
            for client in run.context.values():
                await client.models.list()
            run.context["shop"].cart.append(input)

        async def handler(t: AsyncContext, _: None) -> list[str]:
            shop = Shop(new_key)
            state = {
                "shop": shop,
                "openai": openai.AsyncOpenAI(api_key=new_key, base_url=shop.base_url, http_client=shop._client),
            }
            for item in "tea", "jam":
                await openai_agents.run(t, self.agent(add), f"add:{item}", context=state, tool_state=state)
            await t.sleep("wait", "1h")
            return shop.cart

        run = self.start(handler)
        self.assertEqual(run.result(), ["tea", "jam"])
        self.assertNotRegex(repr(run.steps), r"secret\d|=secret")

    def test_a_retry_from_the_named_step_accepts_reloaded_data(self) -> None:
        stored = ["old"]

        def add(run: Run[Any], input: str) -> None:
            run.context.append(input)

        async def handler(t: AsyncContext, _: None) -> list[str]:
            cart = list(stored)
            await openai_agents.run(t, self.agent(add), "add:tea", context=cart, tool_state=cart)
            await t.signal("go")
            return cart

        run = self.start(handler)
        stored[0] = "new"
        self.assertIn("--from-step '", run.signal("go").resume().error)
        self.assertEqual(run.retry(run.error.split("'")[-2]).resume().result(), ["new", "tea"])
