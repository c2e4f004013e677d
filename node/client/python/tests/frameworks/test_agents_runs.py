"""Outages, concurrent runs and the common patterns of the OpenAI Agents SDK."""

import asyncio
import itertools
import json
import random
import re
import sys
import tempfile
from pathlib import Path

import agents
import httpx
import mcp_server
import pydantic
import scripted
from agents import RunContextWrapper as Run
from agents.mcp import MCPServerStdio, MCPServerStreamableHttp

import quorate
from quorate import openai_agents, testing


class Outages(scripted.Case):
    def ask(self, agent, script, **options):
        async def handler(t):
            return (await openai_agents.run(t, agent, script)).final_output

        return self.start(handler, **options)

    def shop(self, failures):
        def find(input: str):
            return self.fetch(input, failures)

        return self.agent(find)

    def test_a_tool_waits(self):
        run = self.ask(self.shop(5), "find:tea")
        self.assertEqual((run.result(), run.attempts, self.calls), ("tea", 1, {"tea": 6, "model": 2}))

    def test_an_agent_tool_waits_for_its_model_and_its_tools(self):
        statuses = [httpx.Response(503) for _ in range(4)]
        inner = self.shop(2).clone(model=scripted.model(lambda _: statuses and statuses.pop()))
        self.assertEqual(self.ask(self.agent(inner.as_tool("buyer", "")), "buyer:find:tea").result(), "tea")

    def test_the_model_gets_the_error_with_a_warning(self):
        for wait, advice in (0, "set outage_wait"), ("5s", "outlasted outage_wait"):
            with self.subTest(wait), self.assertLogs("quorate", "WARNING") as logs:
                self.assertIn("503", self.ask(self.shop(1000), "find:tea", outage_wait=wait).result())
                self.assertIn(advice, str(logs.output))

    def test_only_a_permanent_error_ends_the_run(self):
        def fail(input: str):
            raise (quorate.PermanentError if input == "fraud" else ValueError)(self.fetch(input))

        self.assertIn("typo", self.ask(self.agent(fail), "fail:typo").result())
        self.assertEqual(self.ask(self.agent(fail), "fail:fraud").state, "failed")
        self.assertEqual(self.ask(self.agent(self.agent(fail).as_tool("inner", "")), "inner:fail:fraud").state, "failed")
        self.assertEqual((self.calls["typo"], self.calls["fraud"]), (1, 2))

    def test_an_mcp_tool_outlasts_its_server(self):
        marker = Path(self.enterContext(tempfile.TemporaryDirectory()), "crashed")
        command = {"command": sys.executable, "args": [str(Path(__file__).with_name("mcp_server.py")), str(marker)]}

        async def handler(t):
            async with MCPServerStdio(command, client_session_timeout_seconds=60) as server:
                return (await openai_agents.run(t, self.agent(mcp_servers=[server]), "find:tea")).final_output

        self.assertIn("found tea", self.result(handler))
        self.assertEqual((marker.exists(), self.calls["model"]), (True, 2))

    def test_an_mcp_tool_outlasts_an_http_outage(self):
        def respond(request):
            body = json.loads(request.content)
            if "id" not in body:
                return httpx.Response(202)
            self.fetch(body["method"], failures=6 if body["method"] == "tools/call" else 1)
            return httpx.Response(200, json={"jsonrpc": "2.0", "id": body["id"], "result": mcp_server.RESULTS[body["method"]]})

        def connect(**_):
            return httpx.AsyncClient(transport=httpx.MockTransport(respond))

        async def handler(t):
            async with MCPServerStreamableHttp({"url": "http://shop.invalid", "httpx_client_factory": connect}) as server:
                return (await openai_agents.run(t, self.agent(mcp_servers=[server]), "find:tea")).final_output

        self.assertIn("found tea", self.result(handler))
        self.assertEqual(self.calls["model"], 2)

    def test_only_a_stream_with_text_is_paid(self):
        async def chunks(text):
            self.calls[text] += 1
            yield scripted.response({"content": text}, True).content
            if self.calls[text] < 8:
                raise httpx.ReadTimeout("stalled")

        for text, outcome in ("Hello", ("failed", 4)), ("", ("completed", 8)):
            agent = self.agent(model=scripted.model(lambda _, text=text: httpx.Response(200, content=chunks(text))))

            async def handler(t, _, agent=agent):
                return len([event async for event in openai_agents.run_streamed(t, agent, "hi").stream_events()])

            self.assertEqual((self.start(handler).state, self.calls[text]), outcome)


class Concurrency(scripted.Case):
    def test_identical_runs_keep_their_own_results(self):
        numbers = itertools.count()

        def draw(input: str):
            return next(numbers)

        async def handler(t):
            async def branch(i):
                output = (await openai_agents.run(t, self.agent(draw), "draw:|draw:")).final_output
                return await t.step(f"note{i}", str, output)  # fails in a replay with another argument

            return await asyncio.gather(*map(branch, range(3)))

        self.assertEqual((sorted(" ".join(self.result(handler)).split()), self.calls["model"]), (list("012345"), 9))

    def test_runs_start_in_any_order(self):
        shuffler = random.Random(1)

        def whose(run: Run, input: str):
            return run.context

        async def handler(t):
            async def branch(name):
                return name, (await openai_agents.run(t, self.agent(whose), "whose:", context=name)).final_output

            return dict(await asyncio.gather(*map(branch, shuffler.sample("abcd", 4))))

        self.assertEqual((self.result(handler), self.calls["model"]), ({name: name for name in "abcd"}, 8))

    def test_a_deploy_edits_prompts_and_agents(self):
        def version(name, *prompts):
            async def handler(t):
                results = await asyncio.gather(*(openai_agents.run(t, self.agent(name=name), prompt) for prompt in prompts))
                await t.signal("go")
                return [result.final_output for result in results]

            return handler

        run = self.start(version("old", "a", "b", "c")).signal("go").resume(self.declare(version("new", "x", "b", "z"))[0])
        self.assertEqual((run.result(), self.calls["model"]), (["a", "b", "c"], 3))

    def test_guardrails_call_their_model_once(self):
        async def adapted(run, agent, input):
            result = await openai_agents.run(run.context, self.agent(name="judge"), input)
            return agents.GuardrailFunctionOutput(result.final_output, False)

        async def unchanged(run, agent, input):
            result = await agents.Runner.run(self.agent(name="judge"), input, context=run.context)
            return agents.GuardrailFunctionOutput(result.final_output, input == "rude")

        checks = [agents.input_guardrail(adapted), agents.input_guardrail(unchanged)]
        agent = self.agent(input_guardrails=checks, output_guardrails=[agents.output_guardrail(unchanged)])

        async def handler(t):
            outputs = [(await openai_agents.run(t, agent, "kind", context=t)).final_output]
            outputs.append(await t.step("calls", lambda: self.calls["model"]))
            try:
                await openai_agents.run(t, agent, "rude", context=t)
            except agents.InputGuardrailTripwireTriggered as tripped:
                outputs.append(tripped.guardrail_result.output.output_info)
            outputs.append((await openai_agents.run(t, agent, "sorry", context=t)).final_output)
            await t.sleep("wait", "1h")
            return outputs

        self.assertEqual(self.result(handler), ["kind", 4, "rude", "sorry"])

    def test_a_replay_does_not_send_a_blocked_input(self):
        async def stall(request):
            self.calls["model"] += 1
            await asyncio.Event().wait()

        @agents.input_guardrail
        async def block(run, agent, input):
            while not self.calls["model"]:
                await asyncio.sleep(0)
            await asyncio.sleep(0.1)  # a slow check, which the model's request overtakes
            return agents.GuardrailFunctionOutput(None, True)

        async def handler(t):
            with self.assertRaises(agents.InputGuardrailTripwireTriggered):
                await openai_agents.run(t, self.agent(model=scripted.model(stall), input_guardrails=[block]), "rude")
            await t.ask("ok", "Ban the user?")

        self.result(handler)
        self.assertEqual(self.calls["model"], 1)


class Patterns(scripted.Case):
    def test_the_example_of_the_guide(self):
        page = (Path(__file__).parents[5] / "docs/develop/frameworks.md").read_text()
        example = {"__name__": __name__}
        exec(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1], example)
        call = {"id": "c", "type": "function", "function": {"name": "ask_manager", "arguments": '{"question": "Refund?"}'}}
        responses = [scripted.response({"tool_calls": [call]}, False)]
        example["agent"].model = scripted.model(lambda _: responses and responses.pop())
        self.assertEqual(testing.run(example["app"], example["support"], "help", answers={"tool/c/manager": "no"}).result(), "no")

    def test_questions_in_an_agent_tool_are_named_after_that_tool(self):
        async def confirm(run: Run, input: str):
            answer = await run.context.ask("ok", "Go on?")
            return self.fetch(input, failures=1) + answer

        async def handler(t):
            agent = self.agent(self.agent(confirm).as_tool("inner", ""))
            return (await openai_agents.run(t, agent, "inner:confirm:a>confirm:b", context=t)).final_output

        run = testing.run(*self.declare(handler), answers={"tool/c00/ok": "1", "tool/c00/ok~2": "2"})
        self.assertEqual((run.result(), self.calls["a"]), ("a1 b2", 2))

    def test_a_handoff_and_its_last_agent(self):
        def note(run: Run, input: str):
            run.context.append(input)

        billing = self.agent(note, name="billing")
        triage = self.agent(note, handoffs=[agents.handoff(billing, on_handoff=lambda run: run.context.append("handoff"))])

        async def handler(t):
            notes = []
            result = await openai_agents.run(t, triage, "note:a|transfer_to_billing:|note:b", context=notes)
            await openai_agents.run(t, result.last_agent, "note:c", context=notes)
            await t.sleep("wait", "1h")
            return notes

        self.assertEqual((self.result(handler), self.calls["model"]), (["a", "handoff", "b", "c"], 6))

    def test_structured_output_in_a_plain_handler(self):
        class City(pydantic.BaseModel):
            name: str

        def confirm(run: Run, input: str):
            return json.dumps({"name": run.context.ask("name", "Which city?")})

        def handler(t):
            return openai_agents.run_sync(t, self.agent(confirm, output_type=City), "confirm:", context=t).final_output.name

        self.assertEqual((self.result(handler), self.calls["model"]), ("yes", 2))

    def test_a_session_gets_each_item_once(self):
        for path in ":memory:", Path(self.enterContext(tempfile.TemporaryDirectory()), "chat.db"):

            async def handler(t, _, path=path):
                session = agents.SQLiteSession("chat", path)
                await openai_agents.run(t, self.agent(), "one", session=session)
                await t.sleep("wait", "1h")
                result = openai_agents.run_streamed(t, self.agent(), "two", session=session)
                async for _ in result.stream_events():
                    pass
                await t.sleep("wait", "1h")
                return [result.final_output, len(await session.get_items())]

            with self.subTest(path):
                self.assertEqual(self.result(handler), ["one two", 4])

    def test_an_approved_tool_runs_once(self):
        @agents.function_tool(needs_approval=True)
        def pay(input: str):
            return self.fetch(input)

        agent = self.agent(pay, self.agent(pay, name="inner").as_tool("inner", ""))
        for script in "pay:state", "pay:json", "inner:pay:nested", "inner:pay:nestedjson":

            async def handler(t, _, script=script):
                result = await openai_agents.run(t, agent, script)
                state = result.to_state()
                if script.endswith("json"):
                    state = await agents.RunState.from_json(agent, state.to_json())
                await t.ask("ok", f"Allow {result.interruptions[0].name}?")
                state.approve(result.interruptions[0])
                result = await openai_agents.run(t, agent, state)
                await t.sleep("wait", "1h")
                return result.final_output

            name = script.rpartition(":")[2]
            with self.subTest(script):
                self.assertEqual((self.result(handler), self.calls[name]), (name, 1))
