"""The worker of TestCallbacksThroughKills. worker.ts and worker/main.go are the same program."""

import json
import os
from typing import Any
from urllib.request import Request, urlopen

import quorate

app = quorate.App()


def start_encoding(url: str, job: int) -> None:
    body = json.dumps({"url": url, "job": job, "language": "python"}).encode()
    with urlopen(Request(os.environ["PROVIDER_URL"], body)) as response:
        response.read()


@app.task("encode:video")
def encode(t: quorate.Context, job: int) -> list[Any]:
    events = t.callback("encode", start_encoding, job)
    bodies = [t.signal(events)]
    while bodies[-1]["status"] != "done":
        bodies.append(t.signal(events))
    return bodies


app.run(slots=16)
