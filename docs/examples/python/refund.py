"""A model judges a refund, a person approves it, and a bank without idempotency keys pays it once."""

import json
import os
from dataclasses import dataclass
from typing import Any
from urllib.error import HTTPError
from urllib.parse import quote
from urllib.request import Request, urlopen

import quorate

app = quorate.App(strict=True, outage_wait="10m")


@dataclass
class Order:
    id: str
    cents: int


def fetch(url: str, body: object = None) -> Any:
    data = None if body is None else json.dumps(body).encode()
    with urlopen(Request(url, data, {"Content-Type": "application/json"}), timeout=30) as response:
        return json.load(response)


def judge(order: Order) -> bool:
    return bool(fetch(os.environ["MODEL_URL"] + "/complete", {"prompt": f"judge: {order.id}"})["text"] == "approve")


def send_refund(order: Order) -> str:
    return str(fetch(os.environ["BANK_URL"] + "/refunds", {"order": order.id, "cents": order.cents})["receipt"])


def find_refund(order: Order) -> quorate.Verdict:
    try:
        return quorate.Verdict(True, fetch(f"{os.environ['BANK_URL']}/refunds/{quote(order.id, safe='')}")["receipt"])
    except HTTPError as error:
        if error.code != 404:
            raise
        return quorate.Verdict(False)


pay = app.effect("pay:refund", send_refund, verify=find_refund, approvers=1)


@app.task("refund:order")
async def refund(t: quorate.AsyncContext, order: Order) -> str | None:
    if not await t.step("judge", judge, order):
        return None
    return await t.call("pay", pay, order, key=order.id)


if __name__ == "__main__":
    app.run()
