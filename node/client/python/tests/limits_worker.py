"""The Python worker of typescript/clients/tests/limits.test.mjs. It needs openai-agents."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from datetime import timedelta
from typing import Any

import httpx
import openai
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

import quorate

app = quorate.App(outage_wait="10m")


@asynccontextmanager
async def connect(t: quorate.AsyncContext, credential: str) -> AsyncIterator[ClientSession]:
    proxy = t.proxy(credential)
    async with (
        streamable_http_client(f"{proxy.base_url}/mcp", http_client=proxy.async_http_client()) as streams,
        ClientSession(*streams[:2]) as session,
    ):
        await session.initialize()
        yield session


def refunder(session: ClientSession) -> Any:
    async def refund(order: str) -> str:
        return (await session.call_tool("refund", {"task": order})).content[0].text

    return refund


@app.task("refund:steps")
async def in_steps(t: quorate.AsyncContext, orders: list[str]) -> list[str]:
    async with connect(t, "crm") as session:
        return [await t.step(order, refunder(session), order) for order in orders]


@app.task("refund:map")
async def in_map(t: quorate.AsyncContext, orders: list[str]) -> list[str]:
    async with connect(t, "crm") as session:
        return await t.map("refunds", refunder(session), orders)


@app.task("refund:stepless")
async def without_steps(t: quorate.AsyncContext, orders: list[str]) -> list[str]:
    async with connect(t, "crm") as session:
        return [await refunder(session)(order) for order in orders]


@app.task("refund:step")
async def in_one_step(t: quorate.AsyncContext, orders: list[str]) -> list[str]:
    async with connect(t, "crm") as session:

        async def refund_all() -> list[str]:
            return [await refunder(session)(order) for order in orders]

        return await t.step("refunds", refund_all)


@app.task("refund:concurrent")
async def concurrently(t: quorate.AsyncContext, orders: list[str]) -> list[str]:
    async with connect(t, "crm") as session:

        async def refund_all() -> list[str]:
            return await asyncio.gather(*map(refunder(session), orders))

        return await t.step("refunds", refund_all)


@app.task("refund:gateway")
async def behind_gateway(t: quorate.AsyncContext) -> str:
    async with connect(t, "gateway") as session:
        return await t.step("refund", refunder(session), t.id)


@app.task("ask:stream")
def ask(t: quorate.Context, prompt: str) -> str:
    proxy = t.proxy("openai")
    model = openai.OpenAI(base_url=f"{proxy.base_url}/v1", api_key=proxy.token, http_client=proxy.http_client(), max_retries=0)

    def read() -> str:
        chunks = model.chat.completions.create(model="mock", messages=[{"role": "user", "content": prompt}], stream=True)
        return "".join(chunk.choices[0].delta.content for chunk in chunks)

    return t.step("ask", read)


@app.task("refund:timed-step")
async def in_timed_step(t: quorate.AsyncContext) -> list[object]:
    async with connect(t, "crm") as session:

        async def both() -> list[object]:
            return [await refunder(session)(t.id), (await session.call_tool("search", {})).isError]

        return await t.step("both", both, timeout="10s")


@app.task("refund:timed-call")
async def with_timed_call(t: quorate.AsyncContext) -> None:
    """Fails if the wait for a paused tool ends at the client's timeout."""
    async with connect(t, "crm") as session:
        await refunder(session)(t.id)
        with suppress(TimeoutError):
            await asyncio.wait_for(session.call_tool("search", {}, read_timeout_seconds=timedelta(seconds=5)), 6)


@app.task("refund:impatient")
async def impatient(t: quorate.AsyncContext, caller: str) -> None:
    async with connect(t, "crm") as session:

        async def both() -> None:
            await refunder(session)(t.id)
            await asyncio.wait_for(session.call_tool("search", {}), 3)

        await (t.step("both", both) if caller == "step" else both())


@app.task("refund:then-search")
async def then_search(t: quorate.AsyncContext) -> list[object]:
    async with connect(t, "crm") as session:
        return [await refunder(session)(t.id), (await session.call_tool("search", {})).isError]


@app.task("refund:then-flaky")
async def then_flaky(t: quorate.AsyncContext) -> str:
    async with connect(t, "crm") as session:

        async def both() -> str:
            tries_by_task[t.id] += 1
            if tries_by_task[t.id] > 1:
                return "retried"
            await refunder(session)(t.id)
            with suppress(TimeoutError):
                await asyncio.wait_for(session.call_tool("search", {}), 3)
            raise OSError("the disk is busy")

        return await t.step("both", both)


@app.task("ask:then-search")
async def ask_then_search(t: quorate.AsyncContext) -> str:
    async with connect(t, "crm") as session:

        async def both() -> str:
            body = {"model": "mock", "messages": [{"role": "user", "content": "plan"}], "stream": True}
            await t.proxy("openai").async_http_client().post("/v1/chat/completions", json=body)
            try:
                return str(await asyncio.wait_for(session.call_tool("search", {}), 3))
            except TimeoutError:
                return "gave up"

        return await t.step("both", both)


@app.task("ask:impatient")
async def ask_impatiently(t: quorate.AsyncContext) -> bool:
    async with connect(t, "crm") as session:

        async def both() -> bool:
            body = {"model": "mock", "messages": [{"role": "user", "content": "plan"}], "stream": True}
            await t.proxy("openai").async_http_client().post("/v1/chat/completions", json=body)
            return (await asyncio.wait_for(session.call_tool("search", {}), 3)).isError

        return await t.step("both", both)


tries_by_task: Counter[str] = Counter()


@app.task("ask:optional")
def ask_and_store(t: quorate.Context, store: str) -> str:
    def both() -> str:
        body = {"model": "mock", "messages": [{"role": "user", "content": "cut"}], "stream": True}
        with suppress(httpx.ReadError):
            t.proxy("openai").http_client().post("/v1/chat/completions", json=body)
        tries_by_task[t.id] += 1
        if tries_by_task[t.id] <= 3:
            httpx.get(store).raise_for_status()
        return "stored"

    return t.step("store", both)


if __name__ == "__main__":
    app.run(slots=4)
