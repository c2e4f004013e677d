"""Calls and values that only strict mode rejects."""

import unittest
from datetime import datetime

import quorate
from quorate import testing


class Customer:
    def __init__(self, name):
        self.name = name


class Account(Customer):
    def total(self):
        return self.name


def declare(handler):
    app = quorate.App()
    return app, app.task("flow:test")(handler)


def deploy(before, after, **supplied):
    run = testing.run(*declare(lambda t: [before(t), t.signal("deployed")]), **supplied)
    return run.signal("deployed").resume(declare(after)[0])


def bill(cls, names):
    return lambda t: [t.step("bill", lambda who: who.name, cls(name)) for name in names]


class Strict(unittest.TestCase):
    def test_a_plain_record_identifies_its_call(self):
        self.assertEqual(deploy(bill(Customer, "ab"), bill(Customer, "ba")).result(), ["b", "a"])

    def test_calls_that_a_replay_cannot_tell_apart(self):
        for handler in bill(Account, "ab"), lambda t: [t.step("s", lambda: 1), t.step("s", lambda: 2)]:
            self.assertIn("cannot compare", testing.run(*declare(handler)).error)
        client = Account("a")
        self.assertEqual(testing.run(*declare(lambda t: [t.step("poll", client.total) for _ in "12"])).result(), ["a", "a"])

    def test_a_key_does_not_become_text(self):
        self.assertIn("would be read as text", testing.run(*declare(lambda t: t.step("s", lambda: {1: "a"}))).error)

    def test_an_untyped_step_is_told_which_type_to_pass(self):
        day = datetime.fromisoformat("2026-01-02T03:04:05Z")
        self.assertRegex(testing.run(*declare(lambda t: t.step("s", lambda: day))).error, "; pass returns=datetime$")
        self.assertEqual(testing.run(*declare(lambda t: t.step("s", lambda: day, returns=datetime).year)).result(), 2026)
        for handler in lambda t: t.step("s", lambda: [day]), lambda t: day:
            self.assertNotRegex(testing.run(*declare(handler)).error, "returns=datetime|union")

    def test_an_accepted_signal_is_not_rejected_later(self):
        def picky(t):
            try:
                return t.signal("go", returns=int)
            except quorate.StepError:
                return "rejected"

        self.assertIn("cannot read", deploy(lambda t: t.signal("go"), picky, signals={"go": ["x"]}).error)
        self.assertEqual(deploy(picky, picky, signals={"go": ["x"]}).result(), "rejected")
