"""A call of a ToolNode waits behind a lock. The model sees no wait, and no other tool runs twice."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import crm
from crm import LARGE, message, text
from graph_shop import State, call, scripted
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolNode, tools_condition

import quorate
from quorate.langgraph import QuorateSaver, durable

AMOUNTS = [LARGE, 1, 2]
INPUT = {"messages": ["go"]}


def results(state: State) -> list[str]:
    return [each.content for each in state["messages"] if each.type == "tool"]


def thread(name: str) -> dict[str, Any]:
    return {"configurable": {"thread_id": name}}


class LangGraph(crm.Case):
    def graph(self, refund: Callable[..., Any], amounts: list[int] = AMOUNTS) -> Any:
        def model(state: State) -> dict[str, Any]:
            self.calls["model"] += 1
            return {"messages": [scripted([[call("refund", amount=str(amount)) for amount in amounts]], state["messages"])]}

        builder = StateGraph(State).add_node("model", model).add_node("tools", ToolNode([refund], handle_tool_errors=True))
        builder.add_edge(START, "model").add_edge("tools", "model").add_conditional_edges("model", tools_condition)
        return durable(builder.compile(QuorateSaver(self.app)), tool_state={})

    def async_refund(self, t: Any) -> Callable[..., Any]:
        lock = asyncio.Lock()

        async def refund(amount: str) -> str:
            """Refunds an amount."""
            async with lock:
                return text(await t.proxy(self.crm).async_http_client().post(**message(int(amount))))

        return refund

    def plain_refund(self, t: Any) -> Callable[..., Any]:
        lock = threading.Lock()

        def refund(amount: str) -> str:
            """Refunds an amount."""
            with lock:
                return text(t.proxy(self.crm).http_client().post(**message(int(amount))))

        return refund

    def check(self, handler: Callable[..., Any], models: int = 2) -> None:
        handle = self.start(handler)
        self.approve(handle)
        self.expect_refunds(handle, AMOUNTS)
        self.assertEqual(self.calls, {"model": models})

    def test_an_async_tool(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            return results(await self.graph(self.async_refund(t)).ainvoke(INPUT, thread(t.id)))

        self.check(handler)

    def test_a_plain_tool(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[str]:
            return results(await self.graph(self.plain_refund(t)).ainvoke(INPUT, thread(t.id)))

        self.check(handler)

    def test_a_plain_handler(self) -> None:
        self.check(lambda t: results(self.graph(self.plain_refund(t)).invoke(INPUT, thread(t.id))))

    def test_whole_graphs_behind_a_lock(self) -> None:
        async def handler(t: quorate.AsyncContext) -> list[Any]:
            lock = asyncio.Lock()

            async def run(amount: int) -> str:
                async with lock:
                    state = await self.graph(self.async_refund(t), [amount]).ainvoke(INPUT, thread(f"{t.id}-{amount}"))
                return results(state)[0]

            return await t.map("graphs", run, AMOUNTS)

        self.check(handler, models=2 * len(AMOUNTS))
