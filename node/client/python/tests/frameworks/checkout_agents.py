"""The worker of checkout on the OpenAI Agents SDK."""

from dataclasses import dataclass, field

from agents import Agent, OpenAIChatCompletionsModel, RunContextWrapper, function_tool, set_tracing_disabled
from checkout_app import app, pay, post, services, target, version
from openai import AsyncOpenAI

from quorate import openai_agents


@dataclass
class Cart:
    items: list[str] = field(default_factory=list)
    total: int = 0


@function_tool
def add(run: RunContextWrapper[Cart], item: str) -> None:
    price = post("/price", item)
    run.context.items.append(item)
    run.context.total += price


set_tracing_disabled(True)
model = OpenAIChatCompletionsModel("mock", AsyncOpenAI(base_url=services, api_key="mock", max_retries=0))
agent = Agent(name="shopper", instructions=f"Prompt {version}", model=model, tools=[add])


@app.task(f"shop:{target}", retry_delay=0.01)
async def shop(t, wish):
    cart = Cart()
    await openai_agents.run(t, agent, wish, context=cart)
    if await t.ask("ok", f"Pay {cart.total}?") == "yes":
        return await t.call("pay", pay, cart, key=f"pay-{t.key}")


app.run(version=version)
