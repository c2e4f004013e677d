"""A tool call of the OpenAI Agents SDK waits behind a lock. The model sees no wait, and no other tool runs twice."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import agents
import crm
import scripted
from agents.mcp import MCPServerStreamableHttp
from crm import LARGE, TIMEOUT, message, refunded, text

import quorate
from quorate import openai_agents

AMOUNTS = [LARGE, 1, 2]
SCRIPT = " ".join(f"refund:{amount}" for amount in AMOUNTS)


class Agents(crm.Case):
    def agent(self, *tools: Callable[..., Any], **options: Any) -> agents.Agent:
        model = scripted.model(lambda _: self.calls.update(["model"]))
        return agents.Agent(name="clerk", model=model, tools=list(map(agents.function_tool, tools)), **options)

    def async_refund(self, t: Any) -> Callable[..., Any]:
        lock = asyncio.Lock()

        async def refund(input: str) -> str:
            async with lock:
                try:
                    return text(await t.proxy(self.crm).async_http_client().post(**message(int(input))))
                except Exception as error:
                    self.calls["fallback"] += 1
                    return str(error)

        return refund

    def plain_refund(self, t: Any) -> Callable[..., Any]:
        lock = threading.Lock()

        def refund(input: str) -> str:
            with lock:
                return text(t.proxy(self.crm).http_client().post(**message(int(input))))

        return refund

    def check(self, handler: Callable[..., Any], models: int = 2) -> None:
        handle = self.start(handler)
        self.approve(handle)
        self.assertEqual(handle.result(TIMEOUT), " ".join(refunded(AMOUNTS)))
        self.assertEqual((sorted(self.refunds), self.calls), (sorted(AMOUNTS), {"model": models}))

    def test_an_async_tool(self) -> None:
        async def handler(t: quorate.AsyncContext) -> str:
            return (await openai_agents.run(t, self.agent(self.async_refund(t)), SCRIPT, tool_state={})).final_output

        self.check(handler)

    def test_a_plain_tool(self) -> None:
        async def handler(t: quorate.AsyncContext) -> str:
            return (await openai_agents.run(t, self.agent(self.plain_refund(t)), SCRIPT, tool_state={})).final_output

        self.check(handler)

    def test_a_plain_handler(self) -> None:
        self.check(lambda t: openai_agents.run_sync(t, self.agent(self.async_refund(t)), SCRIPT, tool_state={}).final_output)

    def test_a_streamed_run_inside_a_step(self) -> None:
        async def handler(t: quorate.AsyncContext) -> str:
            async def run() -> str:
                result = openai_agents.run_streamed(t, self.agent(self.async_refund(t)), SCRIPT, tool_state={})
                async for _ in result.stream_events():
                    pass
                return result.final_output

            return await t.step("run", run)

        self.check(handler)

    def test_whole_runs_behind_a_lock(self) -> None:
        async def handler(t: quorate.AsyncContext) -> str:
            lock = asyncio.Lock()

            async def run(amount: int) -> str:
                async with lock:
                    result = await openai_agents.run(t, self.agent(self.async_refund(t)), f"refund:{amount}", tool_state={})
                return result.final_output

            return " ".join(await t.map("runs", run, AMOUNTS))

        self.check(handler, models=2 * len(AMOUNTS))

    def test_the_tools_of_an_mcp_server(self) -> None:
        class OneAtATime(MCPServerStreamableHttp):
            lock = asyncio.Lock()

            async def call_tool(self, name: str, arguments: dict[str, str], **options: Any) -> Any:
                async with self.lock:
                    return await super().call_tool(name, {"amount": int(arguments["input"])}, **options)

        async def handler(t: quorate.AsyncContext) -> str:
            proxy = t.proxy(self.crm)
            params = {"url": f"{proxy.base_url}/mcp", "httpx_client_factory": proxy.async_http_client}
            async with OneAtATime(params, client_session_timeout_seconds=None) as server:
                return (await openai_agents.run(t, self.agent(mcp_servers=[server]), SCRIPT, tool_state={})).final_output

        handle = self.start(handler)
        self.approve(handle)
        self.assertRegex(handle.result(TIMEOUT), ".*".join(refunded(AMOUNTS)))
        self.assertEqual((sorted(self.refunds), self.calls), (sorted(AMOUNTS), {"model": 2}))
