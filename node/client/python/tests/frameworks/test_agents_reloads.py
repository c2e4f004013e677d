"""Without tool_state, a replay keeps the data that the handler has loaded again, and warns."""

import functools
import itertools
from collections import deque
from collections.abc import Callable
from types import SimpleNamespace
from typing import Any

import scripted
from agents import RunContextWrapper as Run

from quorate import AsyncContext, openai_agents


class Reloads(scripted.Case):
    def resume(self, handler: Callable[..., Any], change: Callable[[], object], kept: str, expected: object) -> None:
        with self.assertLogs("quorate", "WARNING") as logs:
            run = self.start(handler)
            change()
            self.assertEqual(run.signal("go").resume().result(), expected)
        self.assertRegex(str(logs.output), f"a replay keeps {kept} ")

    def test_a_reloaded_order_keeps_its_status(self) -> None:
        for in_step in False, True:
            store = {"status": "new"}

            async def handler(t: AsyncContext, _: None, store: Any = store, in_step: bool = in_step) -> list[str]:
                def accept(run: Run[Any], input: str) -> None:
                    run.context.status = "accepted"
                    run.context.note = input
                    store["status"] = "accepted"

                async def decide() -> None:
                    await openai_agents.run(t, self.agent(accept), "accept:gift", context=order)

                order = SimpleNamespace(note="", **store)
                await (t.step("decide", decide, identity=None) if in_step else decide())
                await t.signal("go")
                return [order.status, order.note]

            with self.subTest(in_step=in_step):
                self.resume(handler, functools.partial(store.update, status="cancelled"), "context.status", ["cancelled", "gift"])

    def test_a_row_that_the_store_gives_an_id_is_not_added_twice(self) -> None:
        store: list[dict[str, Any]] = []

        async def handler(t: AsyncContext) -> list[dict[str, Any]]:
            def add(input: str) -> None:
                rows.append({"item": input})
                store.append({"item": input, "id": len(store)})

            rows = [dict(row) for row in store]
            await openai_agents.run(t, self.agent(add), "add:tea|add:jam")
            await t.signal("go")
            return rows

        self.resume(handler, lambda: None, "rows", [{"item": "tea", "id": 0}, {"item": "jam", "id": 1}])

    def test_a_later_change_to_the_added_row_is_skipped_too(self) -> None:
        store: list[dict[str, str]] = []

        def add(run: Run[Any], input: str) -> None:
            run.context.append({"status": "new"})

        def accept(run: Run[Any], input: str) -> None:
            run.context[0]["status"] = "accepted"

        async def handler(t: AsyncContext) -> list[dict[str, str]]:
            rows = [dict(row) for row in store]
            await openai_agents.run(t, self.agent(add, accept), "add:|accept:", context=rows)
            await t.signal("go")
            return rows

        self.resume(handler, lambda: store.append({"status": "sold"}), "context", [{"status": "sold"}])

    def test_a_cart_whose_first_item_varies_is_restored_with_one_warning(self) -> None:
        clock = itertools.count()

        async def handler(t: AsyncContext) -> list[Any]:
            def add(input: str) -> None:
                cart.append(input)

            cart: list[Any] = [next(clock)]
            await openai_agents.run(t, self.agent(add), "add:tea|add:jam")
            await t.sleep("wait", "1h")
            return cart[1:]

        with self.assertLogs("quorate", "WARNING") as logs:
            self.assertEqual(self.result(handler), ["tea", "jam"])
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], "captured variable cart.*tool_state=cart")

    def test_the_handlers_changes_between_runs_are_no_reload(self) -> None:
        def add(run: Run[Any], input: str) -> None:
            run.context.append(input)

        async def handler(t: AsyncContext) -> list[str]:
            async def buy(script: str) -> None:
                await openai_agents.run(t, self.agent(add, self.agent(add).as_tool("inner", "")), script, context=cart)

            cart: list[str] = []
            await t.step("none", buy, "inner:hello")
            cart.append("a")
            await t.step("one", buy, "add:b")
            cart.append("c")
            await buy("add:d")
            await t.sleep("wait", "1h")
            return cart

        with self.assertNoLogs("quorate", "WARNING"):
            self.assertEqual(self.result(handler), list("abcd"))

    def test_a_deque_whose_first_item_varies_is_restored(self) -> None:
        clock = itertools.count()

        def add(run: Run[Any], input: str) -> None:
            run.context.append(input)

        async def handler(t: AsyncContext) -> list[Any]:
            cart = deque([next(clock)])
            await openai_agents.run(t, self.agent(add), "add:tea", context=cart)
            await t.sleep("wait", "1h")
            return list(cart)[1:]

        self.assertEqual(self.result(handler), ["tea"])

    def test_a_steps_change_to_its_argument_is_no_reload(self) -> None:
        def accept(run: Run[Any], input: str) -> None:
            run.context["status"] = "accepted"

        async def handler(t: AsyncContext) -> list[Any]:
            async def decide(order: dict[str, Any]) -> None:
                order["status"] = "in review"
                await openai_agents.run(t, self.agent(accept), "accept:", context=order)

            orders = [{"id": number, "status": "new"} for number in range(3)]
            await t.step("first", decide, orders[0])
            await t.map("others", decide, orders[1:])
            await t.sleep("wait", "1h")
            return [order["status"] for order in orders]

        with self.assertNoLogs("quorate", "WARNING"):
            self.assertEqual(self.result(handler), ["accepted"] * 3)
