"""Programs that get a right result with the released SDKs. The argument is the target. It prints each call of note."""

import asyncio
import os
import sys
import threading
import uuid
from types import SimpleNamespace

import agents
import httpx
import openai
import scripted
from agents import RunContextWrapper as Run

import quorate
from quorate import openai_agents

app = quorate.App()


@agents.function_tool
def note(input: str):
    sys.stdout.write(f"{input}\n")
    sys.stdout.flush()
    return input


@agents.function_tool
async def confirm(run: Run, input: str):
    return await run.context.t.ask("ok", "Go on?")


@agents.function_tool
async def note_in_step(run: Run, input: str):
    await run.context.t.step("note", os.write, 1, f"{input}\n".encode())
    return input


class Api:
    def __init__(self):
        self.lock = threading.Lock()


@agents.function_tool
def connect(run: Run, input: str):
    run.context.lock = run.context.lock or threading.Lock()
    run.context.unused = object()
    run.context.api = run.context.api or Api()
    with run.context.lock, run.context.api.lock:
        return "connected"


@agents.input_guardrail
async def lenient(run, agent, input):
    await agents.Runner.run(clerk, "judge")
    try:
        await agents.Runner.run(clerk.clone(model=scripted.model(lambda _: httpx.Response(503))), "judge")
    except openai.InternalServerError:
        return agents.GuardrailFunctionOutput(None, False)


clerk = agents.Agent(name="clerk", model=scripted.model(), tools=[note, note_in_step, confirm, connect])


@app.task(f"released:{sys.argv[1]}")
async def released(t, program):
    context = SimpleNamespace(t=t, lock=None, api=None)

    async def run(script, agent=clerk):
        return (await openai_agents.run(t, agent, script, context=context)).final_output

    match program:
        case "sequence":
            output = await run("note:a") + await run("note:b|confirm:|note:c") + await run("note:d")
        case "map":
            output = " ".join(await t.map("runs", run, ["note:e", "note:f|confirm:"]))
        case "varying":
            output = await asyncio.create_task(run(f"note:g|confirm:{uuid.uuid4()}"))
        case "last_agent":
            output = await run("note:h|confirm:", (await openai_agents.run(t, clerk, "hi")).last_agent)
        case "agent_tool":
            output = await run("inner:confirm:", clerk.clone(tools=[clerk.as_tool("inner", "")]))
        case "agent_tool_steps":
            script = "inner:note_in_step:j>note_in_step:k>confirm:>note_in_step:l"
            output = await run(script, clerk.clone(tools=[clerk.as_tool("inner", "")]))
        case "guardrail":
            output = await run("note:i|confirm:", clerk.clone(input_guardrails=[lenient]))
        case "client":
            output = await run("connect:|confirm:|connect:")
    await t.ask("end", "End?")
    return output


app.run()
