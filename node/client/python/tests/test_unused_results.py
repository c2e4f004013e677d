"""The test runner warns about a supplied result that replaces nothing."""

import logging
import unittest
import warnings
from unittest import mock

import quorate
from quorate import testing


class UnusedResults(unittest.TestCase):
    def setUp(self) -> None:
        self.enterContext(warnings.catch_warnings(action="error"))
        self.warning = self.enterContext(mock.patch.object(logging.getLogger("quorate"), "warning"))
        self.app = quorate.App("https://node.invalid")
        self.ship = self.app.task("ship:order")(lambda t: "shipped")
        self.refund = self.app.remote("refund:order")

        @self.app.task("test:flow")
        def flow(t: quorate.Context) -> list[object]:
            done: list[object] = [t.step("mail", lambda: "real"), *t.map("read", str, [1])]
            if t.ask("ok", "Ship?"):
                t.undo("ship", self.refund)
                done.append(t.call("ship", self.ship))
            return done

        self.flow = flow

    def warnings(self) -> list[str]:
        return [message % tuple(arguments) for (message, *arguments), _ in self.warning.call_args_list]

    def test_a_result_for_a_function(self) -> None:
        for name in "mail", "read", "read/0":
            self.warning.reset_mock()
            run = testing.run(self.app, self.flow, results={name: "stub"})
            self.assertEqual((run.state, len(self.warnings())), ("waiting", 1), name)
            self.assertEqual(run.answer("ok", True).resume().resume().result(), ["real", "1", "shipped"])
            (warning,) = self.warnings()
            self.assertRegex(warning, f"'{name}'.*only children and effects.*mock the function")

    def test_a_misspelled_name_is_reported_at_the_end(self) -> None:
        run = testing.run(self.app, self.flow, results={"ship:ordre": "stub"})
        self.assertEqual(self.warnings(), [])
        self.assertEqual(run.answer("ok", True).resume().result()[-1], "shipped")
        (warning,) = self.warnings()
        self.assertRegex(warning, "'ship:ordre' has replaced nothing.*full step name")

    def test_results_that_match_a_child_or_an_undo(self) -> None:
        results = {"ship": "stub", "ship:order": "shadowed", "ship!undo": None, "refund:order": None}
        run = testing.run(self.app, self.flow, answers={"ok": True}, results=results)
        self.assertEqual((run.result()[-1], self.warnings()), ("stub", []))

    def test_a_declared_task_on_another_branch(self) -> None:
        run = testing.run(self.app, self.flow, answers={"ok": False}, results={"ship:order": "stub", self.refund: None})
        self.assertEqual((run.result(), self.warnings()), (["real", "1"], []))

    def test_a_key_may_use_a_result_in_a_later_run(self) -> None:
        @self.app.task("test:key", keyed=True)
        def orders(t: quorate.Context, state: object) -> object:
            return t.signal("order") and t.call("ship", self.ship)

        for name, reply, count in ("ship", "stub", 0), ("shpi", "shipped", 1):
            run = testing.Run(self.app, orders).supply(name, "stub").send("order", False).resume()
            self.assertEqual(self.warnings(), [])
            self.assertEqual((run.send("order", True).resume().replies[-1], len(self.warnings())), (reply, count))
