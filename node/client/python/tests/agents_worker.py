"""A worker with the OpenAI Agents SDK. Its arguments are its target and the address of the test's mock."""

import asyncio
import sys
from urllib.request import urlopen

from agents import Agent, OpenAIProvider, RunConfig, RunContextWrapper, function_tool, handoff
from openai import AsyncOpenAI

import quorate
from quorate import openai_agents

target, mock = sys.argv[1:]
app = quorate.App()
provider = OpenAIProvider(openai_client=AsyncOpenAI(base_url=mock, api_key="mock", max_retries=0), use_responses=False)
config = RunConfig(model_provider=provider, tracing_disabled=True)


@function_tool
def lookup(name: str) -> str:
    with urlopen(f"{mock}/lookup/{name}") as response:
        return response.read().decode()


@function_tool
async def confirm(context: RunContextWrapper[quorate.AsyncContext], name: str) -> str:
    return await context.context.ask("ok", f"Confirm {name}?", returns=str)


clerk = Agent(name="clerk", model=provider.get_model("mock"), tools=[confirm])
triage = Agent(name="triage", model="mock", tools=[lookup], handoffs=[handoff(clerk)])
clerk.handoffs.append(triage)


@app.task(f"agent:{target}", retry_delay=0.01)
async def support(t: quorate.AsyncContext, streamed: bool) -> str:
    async def text():
        async for event in openai_agents.run_streamed(t, triage, "help", context=t, run_config=config).stream_events():
            if event.type == "raw_response_event" and event.data.type == "response.output_text.delta":
                yield event.data.delta

    if streamed:
        return await t.stream("reply", text)
    return (await openai_agents.run(t, triage, "help", context=t, run_config=config)).final_output


asyncio.run(app.run_async())
