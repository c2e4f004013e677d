"""The worker of TestKills. worker.ts and worker/main.go are the same program."""

import json
import os
from urllib.error import HTTPError
from urllib.request import Request, urlopen

import quorate

app = quorate.App()


def fetch(path, body=None):
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(os.environ["BANK_URL"] + path, data, {"Language": "python"})) as response:
        return json.load(response)


def find(order: str):
    try:
        return quorate.Verdict(True, fetch(f"/refunds/{order}")["receipt"])
    except HTTPError:
        return False


pay = app.effect(
    "pay:order",
    lambda order: fetch("/refunds", {"order": order})["receipt"],
    verify=find,
    retries=100,
    retry_delay=0.05,
    lease=10,
)
app.task("tick:second")(lambda t: None)


@app.task("ship:order")
def ship(t, order: str):
    def work(name, full_name):
        report = {"task": t.id, "step": full_name, "epoch": t.epoch}
        fetch("/returned", {**report, "value": t.step(name, fetch, "/run", report)})

    for full_name in "pack", "pack~2", "pack~3":
        work("pack", full_name)
    receipt = t.call("pay", pay, order, key=order)
    work("label", "label")
    t.sleep("wait", 1.5)
    work("send", "send")
    return receipt


app.run(slots=2)
