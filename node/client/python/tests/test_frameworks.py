"""Tests with the real packages pydantic and openai-agents. chaos/e2e/applications runs them against a cluster."""

import asyncio
import json
import os
import subprocess
import sys
import threading
import uuid
from collections import Counter
from datetime import date
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Generic, TypeVar

import agents
import httpx
import openai
import pydantic
import test_runner
import test_steps
import test_values
from test_steps import TIMEOUT

import quorate
from quorate import openai_agents, testing

# The mock model's text and tool calls, by the number of tool results in its input.
TURNS = {
    0: ("Looking. ", [("lookup", name) for name in "abcde"]),
    5: ("", [("transfer_to_clerk", "")]),
    6: ("", [("confirm", "x")]),
    7: ("", [("confirm", "y")]),
}


class Mock(BaseHTTPRequestHandler):
    """A chat completions API, and the service behind the tool lookup."""

    def do_GET(self):
        name = self.path.rpartition("/")[2]
        self.server.calls[name] += 1
        if name == "e" and not self.server.killed.is_set():
            self.server.killed.wait(TIMEOUT)
            return
        self.respond("text/plain", name.upper())

    def do_POST(self):
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        results = [message["content"] for message in request["messages"] if message["role"] == "tool"]
        self.server.calls[len(results)] += 1
        text, tools = TURNS.get(len(results), (" ".join(results[:5] + results[6:]), []))
        message = {"role": "assistant", "content": text, "tool_calls": []}
        for index, (tool, name) in enumerate(tools):
            function = {"name": tool, "arguments": json.dumps({"name": name} if name else {})}
            message["tool_calls"].append({"index": index, "id": f"call_{name}", "type": "function", "function": function})
        usage = {"prompt_tokens": 3, "completion_tokens": 2, "total_tokens": 5}
        choice = {"index": 0, "finish_reason": "stop", "delta" if request.get("stream") else "message": message}
        body = json.dumps(
            {"id": "c", "created": 1, "model": "mock", "object": "chat.completion", "choices": [choice], "usage": usage}
        )
        if request.get("stream"):
            self.respond("text/event-stream", f"data: {body}\n\ndata: [DONE]\n\n")
        else:
            self.respond("application/json", body)

    def respond(self, content_type, text):
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


class Frameworks(test_steps.Case):
    async def test_pydantic_models_return_on_replay(self):
        class Day(pydantic.BaseModel):
            on: date

        class Trip(pydantic.BaseModel):
            days: list[Day]

        trip, seen = Trip(days=[Day(on=date(2030, 1, 2))]), []

        def plan() -> list[Trip]:
            self.calls["plan"] += 1
            return [trip]

        async def handler(t) -> Trip:
            seen.append(await t.step("plan", plan))
            return await t.ask("trip", "Which trip?", returns=Trip)

        handle = await self.submit(self.task(handler))
        await self.suspended(handle)
        with self.assertRaisesRegex(Exception, "invalid_answer"):
            await handle.answer_async("trip", {"days": [{}]})
        await handle.answer_async("trip", trip)
        self.assertEqual(await handle.result_async(TIMEOUT), trip)
        self.assertEqual((seen, self.calls), ([[trip], [trip]], {"plan": 1}))

    async def test_a_local_shell_tool_is_refused(self):
        async def handler(t):
            agent = agents.Agent(name="shell", tools=[agents.ShellTool(executor=lambda _: "")])
            await openai_agents.run(t, agent, "list files", run_config=agents.RunConfig(tracing_disabled=True))

        await self.assert_fails(handler, "would repeat")

    async def test_an_agent_survives_a_kill_and_two_waits(self):
        for streamed, prefix, start in (False, "", ""), (True, "reply/", "Looking. "):
            with self.subTest(streamed=streamed):
                handle = await self.run_agent(streamed, prefix)
                self.assertEqual(await handle.result_async(TIMEOUT), f"{start}A B C D E yes to x yes to y")
                self.assertEqual(self.mock.calls, Counter([0, 5, 6, 7, 8, *"abcdee"]))
                names = {step.name.removeprefix(prefix) for step in await handle.steps_async()}
                self.assertLessEqual({"model", "model~5", "tool/call_a", "tool/call_y/ok"}, names)

    async def run_agent(self, streamed, prefix):
        mock = self.mock = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Mock))
        mock.calls, mock.killed = Counter(), threading.Event()
        threading.Thread(target=mock.serve_forever, daemon=True).start()
        self.addCleanup(mock.shutdown)
        target = uuid.uuid4().hex

        def start_worker():
            argv = [sys.executable, "agents_worker.py", target, f"http://127.0.0.1:{mock.server_port}"]
            worker = self.enterContext(subprocess.Popen(argv, env=os.environ | {"OPENAI_AGENTS_DISABLE_TRACING": "1"}))
            self.addCleanup(worker.kill)
            return worker

        async def four_tools_are_saved():
            return mock.calls["e"] and sum("tool/" in step.name for step in await handle.steps_async()) == 4

        worker = start_worker()
        handle = await self.app.remote(f"agent:{target}").submit_async(streamed)
        await self.until(four_tools_are_saved)
        worker.kill()
        await asyncio.to_thread(worker.wait)
        mock.killed.set()
        start_worker()
        async with asyncio.timeout(TIMEOUT):
            async for event in handle.stream_async():
                if event.type == "question":
                    await self.suspended(handle)
                    await handle.answer_async(event.step, f"yes to {event.step.removeprefix(f'{prefix}tool/call_')[0]}")
        return handle


class Models(test_values.Case):
    def test_models_survive(self):
        item = TypeVar("item")

        class Options(pydantic.BaseModel, extra="forbid", strict=True):
            dry_run: bool = pydantic.Field(False, serialization_alias="dryRun")
            force: bool = pydantic.Field(False, validation_alias="Force")
            on: date = pydantic.Field(alias="On")

            @pydantic.computed_field
            def year(self) -> int:
                return self.on.year

        class Page(pydantic.BaseModel, Generic[item]):
            items: list[item] | None

        class Approve(pydantic.BaseModel):
            order: str

        class Deny(Approve):
            reason: str

        options = Options(dry_run=True, Force=True, On=date(2030, 1, 2))
        self.survives(Options, options)
        self.survives(Page[Options], Page[Options](items=[options]))
        self.survives(Approve | Deny, Deny(order="o1", reason="fraud"))
        self.is_refused(Approve, Deny(order="o1", reason="fraud"))
        self.is_refused(Page[Approve], Page[Approve](items=[Deny(order="o1", reason="fraud")]))
        self.assertEqual(self.step(dict, options).result(), None)
        self.assertEqual(self.received[0], {"dryRun": True, "force": True, "On": "2030-01-02", "year": 2030})

    def test_a_secret_is_refused(self):
        class Login(pydantic.BaseModel):
            password: pydantic.SecretStr

        self.assertNotIn("hunter2", self.is_refused(Login, Login(password="hunter2")))


class RateLimits(test_runner.Case):
    def test_a_model_and_a_tool_defer_the_task(self):
        def respond(request):
            self.calls["model"] += 1
            self.assertEqual(
                (request.url.path, request.headers["X-Quorate-Task"]), ("/v1/proxy/llm/v1/chat/completions", "task-1")
            )
            if self.calls["model"] == 1:
                return httpx.Response(429, headers={"Retry-After": "600"})
            last = json.loads(request.content)["messages"][-1]
            call = {"id": "c", "type": "function", "function": {"name": "lookup", "arguments": "{}"}}
            message = {"content": last["content"]} if last["role"] == "tool" else {"tool_calls": [call]}
            return httpx.Response(200, json={"choices": [{"index": 0, "message": {"role": "assistant", **message}}]})

        @agents.function_tool
        def lookup() -> str:
            return self.limited("found")

        async def handler(t):
            proxy, http = t.proxy("llm"), httpx.AsyncClient(transport=httpx.MockTransport(respond))
            client = openai.AsyncOpenAI(
                base_url=f"{proxy.base_url}/v1",
                api_key=proxy.token,
                default_headers=proxy.headers,
                http_client=http,
                max_retries=0,
            )
            agent = agents.Agent(name="clerk", model=agents.OpenAIChatCompletionsModel("mock", client), tools=[lookup])
            return (await openai_agents.run(t, agent, "help", run_config=agents.RunConfig(tracing_disabled=True))).final_output

        run = testing.run(self.app, self.task(handler))
        self.assertEqual((run.result(), run.elapsed.seconds, self.calls), ("found", 720, {"model": 3, "found": 2}))


class Recovery(test_runner.Case):
    def respond(self, request: httpx.Request) -> httpx.Response:
        """Calls two tools in turn, and is then overloaded for self.calls["outage"] requests."""
        done = sum(message["role"] == "tool" for message in json.loads(request.content)["messages"])
        if done == 2 and self.calls["outage"]:
            self.calls["outage"] -= 1
            return httpx.Response(529)
        call = {"id": f"c{done}", "type": "function", "function": {"name": ["hotel", "car", ""][done], "arguments": "{}"}}
        message = {"content": "booked"} if done == 2 else {"tool_calls": [call]}
        return httpx.Response(200, json={"choices": [{"index": 0, "message": {"role": "assistant", **message}}]})

    def trip(self, outage: int) -> tuple[testing.Run[str], list[str]]:
        events: list[str] = []
        cancel = self.task(lambda t, what: events.append(f"cancel {what}"))

        async def handler(t: quorate.AsyncContext) -> str:
            @agents.function_tool
            async def hotel() -> None:
                await t.undo("book", cancel, "hotel")
                events.append("hotel")

            @agents.function_tool
            def car() -> None:
                t.undo("book", cancel, "car")
                events.append("car")

            http = httpx.AsyncClient(transport=httpx.MockTransport(self.respond))
            client = openai.AsyncOpenAI(base_url="http://model.invalid", api_key="none", http_client=http, max_retries=0)
            agent = agents.Agent(name="clerk", model=agents.OpenAIChatCompletionsModel("mock", client), tools=[hotel, car])
            return (await openai_agents.run(t, agent, "book", run_config=agents.RunConfig(tracing_disabled=True))).final_output

        self.calls["outage"] = outage
        return self.start(handler), events

    def test_an_outage_repeats_no_tool(self) -> None:
        run, events = self.trip(outage=7)
        self.assertEqual((run.result(), run.attempts, events), ("booked", 3, ["hotel", "car"]))

    def test_tools_are_undone_and_repeated(self) -> None:
        run, events = self.trip(outage=12)
        self.assertEqual((run.state, events), ("rolled_back", ["hotel", "car", "cancel car", "cancel hotel"]))
        self.assertEqual((run.retry().resume().result(), events[4:]), ("booked", ["hotel", "car"]))
