"""Plans a report, reads its sources in parallel, streams a draft, asks a person for an angle and revises."""

import codecs
import json
import os
from collections.abc import Iterator
from http.client import HTTPResponse
from urllib.request import Request, urlopen

import quorate

app = quorate.App(strict=True, outage_wait="10m")


def prompt(route: str, text: str) -> HTTPResponse:
    body = json.dumps({"prompt": text}).encode()
    response: HTTPResponse = urlopen(Request(os.environ["MODEL_URL"] + route, body, {"Content-Type": "application/json"}))
    return response


def complete(text: str) -> str:
    with prompt("/complete", text) as response:
        return str(json.load(response)["text"])


def write(notes: list[str]) -> Iterator[str]:
    with prompt("/stream", "write: " + "\n".join(notes)) as response:
        yield from codecs.iterdecode(iter(response.read1, b""), "utf-8")


@app.task("research:read", outage_wait=0)  # its caller decides how long to wait for a source
async def read(t: quorate.AsyncContext, url: str) -> str:
    return await t.step("read", complete, f"read: {url}")


@app.task("research:topic")
async def research(t: quorate.AsyncContext, topic: str) -> str:
    plan = await t.step("plan", complete, f"plan: {topic}")
    notes = await t.map("read", read, plan.split(), outage_wait="15s")  # a source that stays down is left out
    draft = await t.stream("draft", write, [note for note in notes if isinstance(note, str)])
    angle = await t.ask("angle", "Which angle?", returns=str, timeout="7d")
    return await t.step("final", complete, f"revise: {angle}\n{draft}")


if __name__ == "__main__":
    app.run()
