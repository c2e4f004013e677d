"""The test runner undoes an effect that several tasks share only once."""

from unittest import mock

import harness

import quorate
from quorate import Context
from quorate._memory.cluster import MemoryCluster


class SharedUndo(harness.InMemory):
    def test_children_that_share_an_effect_undo_it_once(self) -> None:
        pay = self.app.effect(f"pay:{self.target}", lambda t: self.note("pay"))
        refund = self.task("undo", lambda t: self.note("refund"))
        order = self.task("order", lambda t, n: [t.undo("pay", refund), t.call("pay", pay, key="o1")])

        def handler(t: Context) -> None:
            t.call("first", order, 1)
            t.call("second", order, 2)
            raise quorate.PermanentError("out of stock")

        self.start(self.task("flow", handler))
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["pay", "refund"]))

    def test_a_call_and_its_undo_share_one_request(self) -> None:
        order = "x" * 600_000  # the two steps exceed a batch
        pay = self.app.effect(f"pay:{self.target}", lambda t, order: self.note("pay"))
        refund = self.task("undo", lambda t, order: self.note(f"refund {len(order)}"))

        def handler(t: Context) -> None:
            t.call("pay", pay, order, key="o1", undo=refund)
            t.sleep("pack", "1h")
            raise quorate.PermanentError("out of stock")

        with mock.patch.object(MemoryCluster, "_save", autospec=True, side_effect=MemoryCluster._save) as save:
            self.start(self.task("flow", handler))
            self.assertEqual((self.outcome(), self.events), ("rolled_back", ["pay", "refund 600000"]))
        requests = [[step["name"] for step in call.args[2]["steps"]] for call in save.call_args_list]
        self.assertEqual([names for names in requests if names], [["pay!undo", "pay"], ["pack"]])

    def test_new_code_adds_an_undo_to_a_saved_call(self) -> None:
        def declare(has_undo: bool) -> quorate.Task[None, None]:
            self.new_app()
            pay = self.app.effect(f"pay:{self.target}", lambda t: self.note("pay"))
            options = {"undo": self.task("undo", lambda t: self.note("refund"))} if has_undo else {}

            def handler(t: Context) -> None:
                t.call("pay", pay, key="o1", **options)
                t.sleep("pack", "1h")
                raise quorate.PermanentError("out of stock")

            return self.task("flow", handler)

        self.start(declare(has_undo=False))
        self.waits_for("pack")
        declare(has_undo=True)
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["pay", "refund"]))
