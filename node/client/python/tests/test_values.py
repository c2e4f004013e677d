"""Values survive their round trip, or fail before they are saved. These tests need no cluster."""

import os
import subprocess
import sys
from dataclasses import dataclass, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from typing import Annotated, Any, Generic, Literal, NamedTuple, NewType, TypedDict, TypeVar
from uuid import UUID

import test_runner
from test_steps import Item, Size

from quorate._core import codec as _codec
from quorate._steps import identity as _identity

T = TypeVar("T")
NOW = datetime(2030, 1, 2, 3, 4, 5, 6, UTC)
Approve = make_dataclass("Approve", [("order", str)])
Hold = make_dataclass("Hold", [("order", str)])
Deny = make_dataclass("Deny", [("reason", str)], bases=(Approve,))


@dataclass
class Page(Generic[T]):
    items: list[T]


class Dates(Page[date]):
    pass


class Entry(NamedTuple):
    on: date
    amount: Decimal


class Row(TypedDict):
    at: datetime


class Case(test_runner.Case):
    def step(self, hint, value):
        self.received = []
        return self.start(lambda t: self.received.append(t.step("s", lambda: value, returns=hint)))

    def survives(self, hint, value, expected=None):
        self.step(hint, value).result()
        self.assertEqual(repr(self.received), repr([expected or value] * 2))

    def is_refused(self, hint, value):
        run = self.step(hint, value)
        self.assertIn("invalid_value", run.error)
        self.assertEqual(run.steps, [])
        return run.error


class Values(Case):
    def test_types_survive(self):
        for hint, value in [
            *((type(v), v) for v in (NOW, NOW.date(), NOW.time(), timedelta(1, 2, 3), Decimal("1.10"), UUID(int=1), b"\xff")),
            (set[int], {1, 2}),
            (Approve | Deny, Deny("o1", "fraud")),
            (list[Deny | Approve | None], [Approve("o1"), None]),
            (datetime | date, NOW.date()),
            (datetime | str, "2030-01-02"),
            (Page[Item], Page([Item(Size.SMALL)])),
            (Dates, Dates([NOW.date()])),
            (Entry, Entry(NOW.date(), Decimal(1))),
            (Row, {"at": NOW}),
            (dict[UUID, dict[Size, int]], {UUID(int=1): {Size.SMALL: 1}}),
            (Annotated[NewType("Day", date), "note"], NOW.date()),
            (Literal[Size.SMALL], Size.SMALL),
        ]:
            with self.subTest(hint):
                self.survives(hint, value)

    def test_harmless_conversions(self):
        self.survives(Any, (1, {"2": Item(Size.SMALL)}), [1, {"2": {"size": "small", "tags": []}}])
        self.survives(Item, {"size": "small", "new": 1}, Item(Size.SMALL))
        self.survives(Hold, Approve("o1"), Hold("o1"))
        self.assertEqual(_codec.decode(Approve | dict, {"order": "o1", "new": 1}, ""), Approve("o1"))

    def test_a_change_is_refused(self):
        for hint, value in [
            (Approve | Hold, Hold("o1")),
            (Page[Approve], Page([Deny("o1", "fraud")])),
            (Any, {"at": NOW}),
            (Any, {1}),
            (Any, {1: "a", "1": "b"}),
            (int, "one"),
        ]:
            with self.subTest(value):
                self.is_refused(hint, value)

    def test_inputs_and_results_are_checked(self):
        def handler(t, verdict: Approve) -> Approve | Hold:
            return Hold(verdict.order)

        self.assertIn("is a Hold", self.start(handler, Approve("o1")).error)
        with self.assertRaisesRegex(TypeError, "is a Deny"):
            self.start(handler, Deny("o1", "fraud"))

    def test_an_effect_that_happened_never_looks_failed(self):
        def send(valid: bool) -> Page[datetime]:
            return Page([NOW if valid else object()])

        def handler(t, valid):
            try:
                return t.call("pay", pay, valid).items == [NOW]
            except Exception:
                return "the payment failed"

        pay = self.app.effect("pay:order", send)
        self.assertIs(self.start(handler, True).result(), True)
        self.assertRegex(self.start(handler, False).error, "'pay' has succeeded.*invalid_value")


class Fingerprints(Case):
    def test_they_are_the_same_in_every_process(self):
        code = "from quorate._steps.identity import *; s = set('abcdef'); print(of_value([s, {(k,): object() for k in s}]))"
        outputs = {subprocess.check_output([sys.executable, "-c", code], env=os.environ | {"PYTHONHASHSEED": s}) for s in "12"}
        self.assertRegex(b"".join(outputs), rb"^py:[0-9a-f]{16}\s$")

    def test_they_accept_anything_and_consume_nothing(self):
        iterator, cycle = iter([1]), []
        cycle.append(cycle)
        self.assertTrue(_identity.of_value([iterator, cycle, float("nan"), "\ud800", {1: 1, "a": 2}, Item]))
        self.assertEqual(list(iterator), [1])

    def test_large_and_modified_variables_are_ignored(self):
        rows, seen = [0] * (_identity.MAX_CAPTURED_ITEMS + 1), []
        for function in (lambda: rows[0], lambda: seen.append(1)):
            self.assertEqual(_identity.of_call(function, (), {}), "")
