"""A model behind the real OpenAI client. Its prompt is its script: "add:tea add:jam|confirm:x" has two turns of tool calls."""

import json
import logging
import unittest
from collections import Counter

import agents
import httpx
import openai

import quorate
from quorate import testing

agents.set_tracing_disabled(True)
logging.getLogger("openai.agents").setLevel(logging.CRITICAL)


def reply(messages):
    """After the script, it repeats the tools' results. Without a script, it repeats the user's messages."""
    start = max(i for i, message in enumerate(messages) if message["role"] == "user")
    script = messages[start]["content"]
    turns = script.split("|") if ":" in script and not script.startswith("{") else []
    turn = sum(message["role"] == "assistant" for message in messages[start:])
    if turn >= len(turns):
        repeated = [m for m in messages[start:] if m["role"] == "tool"] or [m for m in messages if m["role"] == "user"]
        return {"content": " ".join(str(message["content"]) for message in repeated)}
    calls = []
    for index, call in enumerate(turns[turn].split()):
        name, _, input = call.partition(":")
        function = {"name": name, "arguments": json.dumps({"input": input.replace(">", "|")})}
        calls.append({"index": index, "id": f"c{turn}{index}", "type": "function", "function": function})
    return {"tool_calls": calls}


def response(message, is_streamed):
    choice = {"index": 0, "delta" if is_streamed else "message": {"role": "assistant", **message}}
    text = json.dumps({"id": "r", "created": 1, "model": "mock", "choices": [choice]})
    if is_streamed:
        return httpx.Response(200, text=f"data: {text}\n\n", headers={"Content-Type": "text/event-stream"})
    return httpx.Response(200, text=text, headers={"Content-Type": "application/json"})


def model(before=lambda request: None):
    """before gets each request's JSON, and may return another response."""

    def respond(request):
        body = json.loads(request.content)
        return before(body) or response(reply(body["messages"]), body.get("stream"))

    http = httpx.AsyncClient(transport=httpx.MockTransport(respond))
    client = openai.AsyncOpenAI(base_url="http://model.invalid", api_key="none", http_client=http, max_retries=0)
    return agents.OpenAIChatCompletionsModel("mock", client)


class Case(unittest.TestCase):
    """The test runner replays the handler after each step."""

    def setUp(self):
        logging.getLogger("quorate").setLevel(logging.ERROR)
        self.calls = Counter()

    def agent(self, *tools, name="clerk", **options):
        tools = [agents.function_tool(tool) if callable(tool) else tool for tool in tools]
        options.setdefault("model", model(lambda _: self.calls.update(["model"])))
        return agents.Agent(name=name, tools=tools, **options)

    def declare(self, handler, outage_wait="10m"):
        app = quorate.App("https://node.invalid", outage_wait=outage_wait)
        return app, app.task("test:agent")(handler)

    def start(self, handler, **options):
        return testing.run(*self.declare(handler, **options))

    def result(self, handler):
        """Answers every question with yes."""
        run = self.start(handler)
        while run.waiting_for:
            run.answer(run.waiting_for[0], "yes").resume()
        return run.result()

    def fetch(self, name, failures=0):
        self.calls[name] += 1
        status = 503 if self.calls[name] <= failures else 200
        httpx.Response(status, request=httpx.Request("GET", "http://shop.invalid")).raise_for_status()
        return name
