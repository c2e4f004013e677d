"""The recipes of the guide to web applications, and the loop that skips an invalid signal."""

import hmac
import json
import runpy
import sqlite3
import threading
import unittest
import uuid
from dataclasses import dataclass
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import harness
from test_steps import TIMEOUT

import quorate

SOURCE = Path(__file__).parents[4] / "docs/examples/python/recipes.py"
SECRET = b"secret"


class Recipes(unittest.TestCase):
    def setUp(self):
        self.recipes = SimpleNamespace(**runpy.run_path(str(SOURCE)))
        self.customer = uuid.uuid4().hex
        self.addCleanup(self.recipes.app.bulk, "cancel", customer=self.customer)
        self.db = sqlite3.connect(":memory:")
        self.addCleanup(self.db.close)
        self.db.executescript(self.recipes.SCHEMA)

    def runs(self):
        return self.recipes.app.count(customer=self.customer)

    def deliver(self, secret, **fields):
        body = json.dumps({"customer": self.customer, "topic": "tides", **fields}).encode()
        return self.recipes.receive_webhook(body, hmac.new(secret, body, "sha256").hexdigest(), SECRET)

    def place(self, order_id, customer=None):
        self.recipes.place_order(self.db, f"{self.customer}/{order_id}", self.recipes.Order(customer or self.customer, "tides"))

    def test_a_webhook_submits_each_signed_event_once(self):
        self.assertEqual((self.deliver(b"other", id=self.customer), self.runs()), (401, 0))
        self.assertEqual(self.recipes.receive_webhook(b"{}", "é", SECRET), 401)
        self.assertEqual([self.deliver(SECRET, id=self.customer, sent_at=second) for second in range(3)], [200] * 3)
        self.assertEqual(self.runs(), 1)
        self.assertEqual((self.deliver(SECRET, id=f"{self.customer}-2"), self.runs()), (200, 2))

    def test_an_outbox_submits_only_committed_orders(self):
        self.db.execute("CREATE TRIGGER full BEFORE INSERT ON outbox BEGIN SELECT RAISE(ABORT, 'full'); END")
        self.assertRaises(sqlite3.IntegrityError, self.place, "a")
        self.recipes.relay(self.db)
        self.assertEqual((self.runs(), self.db.execute("SELECT * FROM orders").fetchall()), (0, []))

    def test_an_outbox_submits_once_despite_a_crash_after_the_submission(self):
        self.place("a")
        self.db.execute("CREATE TRIGGER crash BEFORE DELETE ON outbox BEGIN SELECT RAISE(ABORT, 'crash'); END")
        self.assertRaises(sqlite3.IntegrityError, self.recipes.relay, self.db)
        self.db.execute("DROP TRIGGER crash")
        self.recipes.relay(self.db)
        self.assertEqual((self.runs(), self.db.execute("SELECT * FROM outbox").fetchall()), (1, []))

    def test_an_outbox_keeps_its_orders_through_an_outage(self):
        self.place("a")
        for problem in ({"code": "no_leader", "retry": "later"}, {"code": "token_missing", "retry": "no", "status": 401}):
            with mock.patch.object(self.recipes.report, "submit", side_effect=quorate.QuorateError(problem)):
                self.assertRaises(quorate.QuorateError, self.recipes.relay, self.db)
        self.recipes.relay(self.db)
        self.assertEqual(self.runs(), 1)

    def test_a_rejected_order_blocks_no_other(self):
        self.place("a" * 600)
        self.place("b")
        self.recipes.relay(self.db)
        [(error,)] = self.db.execute("SELECT error FROM outbox").fetchall()
        self.assertIn("invalid_task", error)
        self.assertEqual(self.runs(), 1)

    def test_a_backlog_delays_no_other_customer(self):
        app, report, order = self.recipes.app, self.recipes.report, self.recipes.Order
        started, release = threading.Semaphore(0), threading.Event()

        def write(topic):
            if topic == "slow":
                started.release()
                release.wait(TIMEOUT)
            return topic

        self.enterContext(mock.patch.dict(self.recipes.relay.__globals__, write=write))
        for _ in range(10):
            report.submit(order(self.customer, "slow"), customer=self.customer)
        worker = threading.Thread(target=app.run, kwargs={"slots": 3, "drain": 0}, daemon=True)
        worker.start()
        self.addCleanup(worker.join, TIMEOUT)
        self.addCleanup(app.stop)
        self.addCleanup(release.set)
        self.assertTrue(started.acquire(timeout=TIMEOUT) and started.acquire(timeout=TIMEOUT))
        self.assertEqual(report.submit(order("other", "quick"), customer="other").result(timeout=TIMEOUT), "quick")
        self.assertEqual(app.count(customer=self.customer, state="completed"), 0)
        self.assertFalse(started.acquire(blocking=False))


@dataclass
class Payment:
    cents: int


def await_payment(t):
    while True:
        try:
            return t.signal("paid", returns=Payment)
        except quorate.StepError as error:
            if error.code != "invalid_value":
                raise


class InvalidSignal(harness.OnCluster):
    def test_a_loop_skips_it_also_in_a_replay(self):
        self.start(self.task("order", lambda t: [await_payment(t).cents, t.signal("ship")]))
        self.flow.signal("paid", "ping")
        self.flow.signal("paid", {"cents": 5})
        self.waits_for("ship#1")
        self.deploy()
        self.flow.signal("ship", "now")
        self.assertEqual(self.outcome(), [5, "now"])
