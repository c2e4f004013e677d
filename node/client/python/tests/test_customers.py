"""A task's customer, in the test runner and on a cluster."""

import unittest
from typing import Any

import harness

import quorate
from quorate import Context, testing


def customer_of(t: Context, _: object = None) -> str:
    return t.customer


def code_of(call: Any) -> Any:
    try:
        return call()
    except (quorate.StepError, quorate.QuorateError) as error:
        return error.code


class Scenarios(harness.Case):
    """The root has no customer, as a job that fans out over customers has none."""

    start: Any
    outcome: Any
    waits_for: Any
    deploy: Any
    flow: Any

    def run_for(self, customer: str, handler: Any) -> Any:
        inner = self.task("inner", handler)
        self.start(self.task("root", lambda t: t.call("inner", inner, customer=customer)))
        return self.outcome()

    def test_children_and_submissions_inherit(self) -> None:
        leaf = self.task("leaf", customer_of)

        def handler(t: Context) -> list[Any]:
            called = [t.call("call", leaf), t.call("own", leaf, 1, customer=t.customer), *t.map("map", leaf, [2])]
            return [t.customer, *called, leaf.submit().result()]

        self.assertEqual(self.run_for("a", handler), ["a"] * 5)

    def test_a_handler_cannot_name_another_customer(self) -> None:
        leaf = self.task("leaf", customer_of)

        def handler(t: Context) -> list[Any]:
            return [code_of(lambda: t.call("call", leaf, customer="b")), code_of(lambda: leaf.submit(customer="b"))]

        self.assertEqual(self.run_for("a", handler), ["customer_differs"] * 2)

    def test_each_item_has_its_own_customer(self) -> None:
        leaf = self.task("leaf", customer_of)

        def handler(t: Context) -> list[Any]:
            mapped = t.map("map", leaf, ["a", "b"], customer=lambda item: item)
            handles: list[Any] = leaf.submit_many(["c", "d", "c"], customer=lambda item: item)
            return [t.customer, *mapped, *(handle.result() for handle in handles)]

        self.start(self.task("root", handler))
        self.assertEqual(self.outcome(), ["", "a", "b", "c", "d", "c"])

    def test_a_key_does_not_join_two_customers(self) -> None:
        leaf = self.task("leaf", customer_of)

        def handler(t: Context) -> list[Any]:
            return [code_of(lambda name=name: t.call(name, leaf, key=self.target, customer=name)) for name in "ab"]

        self.start(self.task("root", handler))
        self.assertEqual(self.outcome(), ["a", "customer_differs"])

    def test_a_key_keeps_its_first_customer(self) -> None:
        def reply(t: Context, seen: list[str] | None = None) -> list[str]:
            t.signal("message")
            return [*(seen or []), t.customer]

        chat = self.task("chat", reply, keyed=True)

        def handler(t: Context) -> list[Any]:
            seen = [chat.send("k", "message", i, customer=name).result() for i, name in enumerate([None, "a", None])]
            try:
                chat.send("k", "message", customer="b")
            except quorate.StepError as error:
                return [seen[-1], "customer_differs" in str(error)]
            return seen

        self.start(self.task("root", handler))
        self.assertEqual(self.outcome(), [["", "a", "a"], True])

    def test_undo_tasks_have_the_customer_of_their_work(self) -> None:
        undo = self.task("undo", lambda t: self.note(t.customer))
        leaf = self.task("leaf", customer_of)

        def fail(t: Context) -> None:
            t.undo("work", undo)
            t.step("work", str)
            raise quorate.PermanentError("declined")

        inner = self.task("inner", fail)

        def handler(t: Context) -> None:
            t.call("leaf", leaf, customer="a", undo=undo)
            t.call("inner", inner, customer="b")

        self.start(self.task("root", handler))
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["b", "a"]))

    def declare_fan_out(self, customers: list[str | None]) -> quorate.Task[Any, Any]:
        self.new_app()
        leaf = self.task("leaf", lambda t, _=None: self.note(t.customer))

        def handler(t: Context) -> list[Any]:
            handles = [leaf.submit(customer=name) for name in customers]
            called = [t.call("call", leaf, customer=name) for name in customers]
            mapped = t.map("map", leaf, [1, 2], customer=customers[0] and "a")
            submitted = [handle.result() for handle in handles]
            t.signal("go")
            return [called, submitted, mapped]

        return self.task("root", handler)

    def redeploy(self, before: list[str | None], after: list[str | None]) -> Any:
        self.start(self.declare_fan_out(before))
        self.waits_for("go#1")
        self.declare_fan_out(after)
        self.deploy()
        self.flow.signal("go")
        outcome = self.outcome()
        self.assertEqual(len(self.events), 2 * len(before) + 2, "the number of tasks that have run")
        return outcome

    def test_a_replay_in_another_order_swaps_no_results(self) -> None:
        self.assertEqual(self.redeploy(["a", "b"], ["b", "a"]), [["b", "a"], ["b", "a"], ["a", "a"]])

    def test_a_deploy_that_adds_the_customer_repeats_nothing(self) -> None:
        self.assertEqual(self.redeploy([None], ["a"]), [[""], [""], ["", ""]])

    def declare_payments(self, customer: str | None) -> quorate.Task[Any, Any]:
        self.new_app()
        pay = self.app.effect(f"pay:{self.target}", lambda order: self.note(order))
        void = self.task("void", lambda t, order: self.note(f"void {order}"))

        def handler(t: Context) -> None:
            t.call("pay", pay, "a", key=self.target, customer=customer, undo=void)
            t.call("pay", pay, "b", customer=customer, undo=void)
            t.map("map", pay, ["c", "c"], customer=customer)
            t.signal("go")
            raise quorate.PermanentError("declined")

        return self.task("root", handler)

    def test_a_deploy_that_adds_the_customer_repeats_no_effect_or_undo(self) -> None:
        self.start(self.declare_payments(None))
        self.waits_for("go#1")
        self.declare_payments("a")
        self.deploy()
        self.flow.signal("go")
        self.assertEqual((self.outcome(), self.events), ("rolled_back", ["a", "b", "c", "c", "void b", "void a"]))


class InMemory(Scenarios, harness.InMemory):
    def test_the_test_names_the_customer(self) -> None:
        def pay(t: Context, _: object) -> None:
            raise TimeoutError

        effect = self.app.effect("pay:order", pay, verify=lambda t, _: bool(self.note(t.customer)))
        root = self.task("root", lambda t: [t.call("pay", effect, key="k"), t.customer])
        self.assertEqual((testing.run(self.app, root, customer="a").result(), self.events), ([None, "a"], ["a"]))

    def test_the_test_names_the_customer_of_a_key(self) -> None:
        chat = self.task("chat", lambda t, _=None: [t.signal("message"), t.customer], keyed=True)
        run = testing.Run(self.app, chat, customer="a").send("message", 1).send("message", 2).resume()
        self.assertEqual(run.replies, [[1, "a"], [2, "a"]])


class OnCluster(Scenarios, harness.OnCluster):
    pass


del Scenarios


class Options(harness.Case):
    def test_a_filter_refuses_a_missing_customer(self) -> None:
        values: list[Any] = ["", None, 81, ["a"], "x" * 129, "\ud800"]
        for value in values:
            for query in (self.app.tasks, self.app.count, lambda **filters: self.app.bulk("cancel", **filters)):
                with self.subTest(value=value), self.assertRaisesRegex(ValueError, "customer"):
                    query(customer=value, state="ready")

    def test_a_submission_refuses_an_empty_customer(self) -> None:
        task = self.app.remote("a:b")
        for submit in (task.submit, lambda **o: task.submit_many([1], **o), lambda **o: task.send("k", "m", **o)):
            with self.assertRaisesRegex(ValueError, "customer is ''"):
                submit(customer="")

    def test_a_request_without_a_customer_has_no_such_field(self) -> None:
        self.assertEqual(self.app.remote("a:b")._spec(1, {"customer": None}), {"action": "a", "target": "b", "input": 1})

    def test_only_a_schedule_declares_a_customer(self) -> None:
        with self.assertRaisesRegex(ValueError, "without cron"):
            self.task("job", customer_of, customer="a")
        task = self.task("job", customer_of, cron="@daily", customer="a")
        self.assertEqual(self.app._schedules[task.capability]["task"]["customer"], "a")
        self.assertEqual(testing.run(self.app, task).result(), "")


if __name__ == "__main__":
    unittest.main()
