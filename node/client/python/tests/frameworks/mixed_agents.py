"""A worker for any SDK that restores tools' changes. Its arguments are the target, and "named" to pass tool_state."""

import sys
from typing import Any

import agents
import scripted

import quorate
from quorate import openai_agents

app = quorate.App()


@app.task(f"mixed:{sys.argv[1]}")
async def mixed(t: quorate.AsyncContext, program: str) -> list[list[str]]:
    context: dict[str, list[str]] = {"items": []}
    captured: dict[str, list[str]] = {"items": []}

    def to_context(run: agents.RunContextWrapper[Any], input: str) -> None:
        run.context["items"].append(input)

    def to_captured(input: str) -> None:
        captured["items"].append(input)

    agent = agents.Agent(name="clerk", model=scripted.model(), tools=[*map(agents.function_tool, (to_context, to_captured))])
    options = {"tool_state": context if program == "context" else captured} if "named" in sys.argv else {}
    await openai_agents.run(t, agent, f"to_{program}:tea|to_{program}:jam", context=context, **options)
    await t.ask("ok", "Pay?")
    return [context["items"], captured["items"]]


app.run()
