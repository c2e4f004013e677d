"""Recipes for a web backend: a limit for each customer, a signed webhook, and an outbox."""

import hmac
import json
import sqlite3
from dataclasses import dataclass

import quorate

app = quorate.App(strict=True, outage_wait="10m")

SCHEMA = """
CREATE TABLE IF NOT EXISTS orders (id TEXT PRIMARY KEY, customer TEXT NOT NULL, topic TEXT NOT NULL);
CREATE TABLE IF NOT EXISTS outbox (order_id TEXT PRIMARY KEY REFERENCES orders, error TEXT);
"""


@dataclass
class Order:
    customer: str
    topic: str


def write(topic: str) -> str:
    return f"A report on {topic}"


@app.task("write:report", limit=quorate.Limit(key="customer", each=2))
def report(t: quorate.Context, order: Order) -> str:
    return t.step("write", write, order.topic)


def receive_webhook(body: bytes, signature: str, secret: bytes) -> int:
    expected = hmac.new(secret, body, "sha256").hexdigest()
    if not hmac.compare_digest(signature.encode(), expected.encode()):
        return 401
    event = json.loads(body)
    order = Order(event["customer"], event["topic"])
    report.submit(order, key=f"event/{event['id']}", customer=order.customer)
    return 200


def place_order(db: sqlite3.Connection, order_id: str, order: Order) -> None:
    with db:  # one transaction
        db.execute("INSERT INTO orders VALUES (?, ?, ?)", (order_id, order.customer, order.topic))
        db.execute("INSERT INTO outbox (order_id) VALUES (?)", (order_id,))


def relay(db: sqlite3.Connection) -> None:
    unsent = db.execute("SELECT id, customer, topic FROM outbox JOIN orders ON id = order_id WHERE error IS NULL")
    for order_id, customer, topic in unsent.fetchall():
        with db:
            try:
                report.submit(Order(customer, topic), key=f"order/{order_id}", customer=customer)
                db.execute("DELETE FROM outbox WHERE order_id = ?", (order_id,))
            except quorate.QuorateError as error:
                if error.retry != "no" or error.status in (401, 403):
                    raise  # not this order's fault, so the next call submits it again
                db.execute("UPDATE outbox SET error = ? WHERE order_id = ?", (str(error), order_id))
