"""A saga: an order is charged and shipped. If it fails, is cancelled or times out, the cluster refunds it."""

import json
import os
from dataclasses import dataclass
from urllib.request import Request, urlopen

import quorate

app = quorate.App(strict=True, outage_wait="10m")


@dataclass
class Order:
    id: str
    cents: int


def post(path: str, key: str, order: Order) -> str:
    """The shop ignores a request whose key it has seen, and the reversal of a request that it has not."""
    body = json.dumps({"key": key, "order": order.id, "cents": order.cents}).encode()
    with urlopen(
        Request(f"{os.environ['BANK_URL']}/shop/{path}", body, {"Content-Type": "application/json"}), timeout=10
    ) as response:
        return str(json.load(response)["receipt"])


@app.task("refund:charge")
def refund(t: quorate.Context, order: Order) -> str:
    return post("refund", t.context["idempotency_key"], order)  # the workflow's t.key


@app.task("recall:parcel")
def recall(t: quorate.Context, order: Order) -> str:
    return post("recall", t.context["idempotency_key"], order)


@app.task("place:order", retries=1)
def place(t: quorate.Context, order: Order) -> str:
    t.undo("charge", refund, order)
    t.step("charge", post, "charge", t.key, order)  # the retry of a rollback has a new t.key
    t.undo("ship", recall, order)  # a request that fails may still have arrived
    return t.step("ship", post, "ship", t.key, order, timeout="30s", outage_wait="3s")  # short, to show the refund


if __name__ == "__main__":
    app.run()
