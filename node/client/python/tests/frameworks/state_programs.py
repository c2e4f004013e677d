"""Carts whose tools no search of closures can follow. As a worker, its argument is the target, and it prints each purchase."""

import sys
from collections.abc import Callable
from typing import Any

import agents
import scripted

import quorate
from quorate import openai_agents

Tool = Callable[[str], Any]
Buy = Callable[[str], str]
SCRIPT = "add:tea add:jam|add:milk"


class Shop:
    def __init__(self, state: dict[str, Any], buy: Buy) -> None:
        self._state = state
        self._buy = buy

    def add(self, input: str) -> None:
        self._state["cart"].append(self._buy(input))


def bound_method(state: dict[str, Any], buy: Buy) -> Tool:
    return Shop(state, buy).add


def inner_helper(state: dict[str, Any], buy: Buy) -> Tool:
    def append(item: str) -> None:
        state["cart"].append(item)

    def add(input: str) -> None:
        append(buy(input))

    return add


def factory(state: dict[str, Any], buy: Buy) -> Tool:
    def tools_for(cart: list[str]) -> Tool:
        def add(input: str) -> None:
            cart.append(buy(input))

        return add

    return tools_for(state["cart"])


FORMS = {form.__name__: form for form in (bound_method, inner_helper, factory)}


async def fill_cart(t: quorate.AsyncContext, form: str, buy: Buy) -> list[str]:
    state: dict[str, Any] = {"cart": []}
    agent = agents.Agent(name="clerk", model=scripted.model(), tools=[agents.function_tool(FORMS[form](state, buy))])
    await openai_agents.run(t, agent, SCRIPT, tool_state=state)
    await t.ask("ok", "Pay?")
    return sorted(state["cart"])


def buy_when_allowed(item: str) -> str:
    """Blocks at the last item until the standard input has a line, so that the test can kill the worker there."""
    sys.stdout.write(f"{item}\n")
    sys.stdout.flush()
    if item == "milk":
        sys.stdin.readline()
    return item


if __name__ == "__main__":
    app = quorate.App()

    @app.task(f"cart:{sys.argv[1]}", retry_delay=0.01)
    async def cart(t: quorate.AsyncContext, form: str) -> list[str]:
        return await fill_cart(t, form, buy_when_allowed)

    app.run()
