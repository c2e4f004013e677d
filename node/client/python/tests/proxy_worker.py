"""The Python worker of typescript/clients/tests/proxy.test.mjs. It needs openai-agents."""

import asyncio
import os
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager, suppress
from urllib.request import urlopen

import agents
import openai
from agents.mcp import MCPServerStreamableHttp
from mcp import ClientSession
from mcp.client.streamable_http import streamable_http_client

import quorate
from quorate import openai_agents

agents.set_tracing_disabled(True)
app = quorate.App(strict=True)
llm = app.proxy("openai")
crm = app.proxy("crm")
settings = {"base_url": f"{llm.base_url}/v1", "api_key": llm.token, "max_retries": 0}
model = openai.OpenAI(http_client=llm.http_client(), **settings)
agent_model = agents.OpenAIChatCompletionsModel("mock", openai.AsyncOpenAI(http_client=llm.async_http_client(), **settings))
server = MCPServerStreamableHttp(
    {"url": f"{crm.base_url}/mcp", "httpx_client_factory": crm.async_http_client},
    cache_tools_list=True,
    client_session_timeout_seconds=None,
)
loop = asyncio.new_event_loop()


@asynccontextmanager
async def connect(proxy):
    async with (
        streamable_http_client(f"{proxy.base_url}/mcp", http_client=proxy.async_http_client()) as (read, write, _),
        ClientSession(read, write) as session,
    ):
        await session.initialize()
        yield session


def gate(t, place):
    urlopen(f"{os.environ['GATE_URL']}/{t.id}/{place}").close()


async def use(t, name, session=None):
    return (await (session or server.session).call_tool(name, {"task": t.id})).content[0].text


def use_from_thread(t, name):
    return asyncio.run_coroutine_threadsafe(use(t, name), loop).result()


def ask(t, stream=False):
    response = model.chat.completions.create(model="mock", messages=[{"role": "user", "content": t.id}], stream=stream)
    return "".join(chunk.choices[0].delta.content for chunk in response) if stream else response.choices[0].message.content


@app.task("spend:steps")
async def spend(t, calls):
    await t.step("first", ask, t)
    await asyncio.to_thread(gate, t, "middle")
    await t.map("more", lambda i: ask(t, i % 2 == 0), range(calls))
    return await t.step("tool", use, t, "search")


@app.task("spend:stubborn")
def stubborn(t):
    ask(t)
    gate(t, "cancel")
    with suppress(BaseException):
        ask(t)
    with suppress(BaseException):
        use_from_thread(t, "search")
    gate(t, "end")


app.task("tool:handler")(use)
app.task("tool:map")(lambda t, name: t.map("tools", lambda each: use(t, each), [name])[0])


@app.task("tool:step")
async def in_step(t, name):
    await server.session.send_roots_list_changed()  # its failure must not end the shared session
    return await t.step("tool", use, t, name)


app.task("tool:impatient")(lambda t, name: t.step("tool", use, t, name))  # a broken stream needs no timeout here


@app.task("tool:thread")
async def on_thread(t, name):
    return await t.step("tool", use_from_thread, t, name)


@app.task("tool:http")
def without_mcp_client(t, name):
    message = {"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": {"name": name, "arguments": {"task": t.id}}}
    response = t.proxy("crm").http_client().post("/mcp", json=message, headers={"Accept": "application/json, text/event-stream"})
    return response.raise_for_status().json()["result"]["content"][0]["text"]


@app.task("tool:own-client")
async def own_client(t, name):
    async with connect(t.proxy("crm")) as session:
        return await t.step("tool", use, t, name, session)


@app.task("tool:sibling")
async def beside_sibling(t, name):
    async def call():
        with suppress(TimeoutError):
            return await asyncio.wait_for(use(t, name), 3)
        await asyncio.to_thread(gate, t, "timeout")

    return (await asyncio.gather(t.step("tool", call), t.step("sibling", gate, t, "sibling")))[0]


async def run_agent(t, name, tools=server):
    agent = agents.Agent(name="Clerk", model=agent_model, mcp_servers=[tools])
    return (await openai_agents.run(t, agent, f"{t.id} {name}")).final_output


app.task("tool:agent")(run_agent)


@app.task("tool:agent-with-own-client")
async def with_own_client(t, name):
    proxy = t.proxy("crm")
    params = {"url": f"{proxy.base_url}/mcp", "httpx_client_factory": proxy.async_http_client}
    async with MCPServerStreamableHttp(params, client_session_timeout_seconds=None) as tools:
        return await run_agent(t, name, tools)


@app.task("tool:agent-with-key")
async def with_key(t, name):
    proxy = t.proxy("crm")
    params = {
        "url": f"{proxy.base_url}/mcp",
        "headers": {"Authorization": f"Bearer {proxy.token}"},
        "httpx_client_factory": lambda **options: openai.DefaultAsyncHttpxClient(verify=proxy.ssl_context, **options),
    }
    async with MCPServerStreamableHttp(params, client_session_timeout_seconds=None) as tools:
        return await run_agent(t, name, tools)


@app.task("key:argument")
def key_as_argument(t):
    token = t.proxy("openai").token
    t.step("ask", lambda _: ask(t), token)
    t.sleep("replay", "2s")
    return token.endswith(f"~{t.id}~{t.epoch}~r")


cached_clients = {}


def ask_cached(t, name):
    if name not in cached_clients:
        p = t.proxy("openai")
        http = openai.DefaultHttpxClient(verify=p.ssl_context)
        cached_clients[name] = openai.OpenAI(
            base_url=f"{p.base_url}/v1", api_key=p.token, default_headers=p.headers, http_client=http, max_retries=0
        )
    gate(t, "ask")
    with suppress(openai.PermissionDeniedError):
        cached_clients[name].chat.completions.create(model="mock", messages=[{"role": "user", "content": t.id}])
    gate(t, "end")


app.task("cached:ask")(ask_cached)


@app.task("cached:thread")
async def ask_cached_on_thread(t, name):
    try:
        await (t.step("ask", lambda: ask_cached(t, name)) if name == "step" else asyncio.to_thread(ask_cached, t, name))
    finally:
        gate(t, "return")


async def main():
    loop.set_default_executor(ThreadPoolExecutor(16))
    async with server:
        await server.list_tools()
        await app.run_async(slots=8)


if __name__ == "__main__":
    loop.run_until_complete(main())
