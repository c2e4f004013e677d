"""Graphs without tool_state keep the step names and the results of version 0.4."""

import asyncio
from datetime import timedelta
from typing import Any

import test_langgraph_tools
from graph_shop import CONFIG, agent, call
from langgraph.prebuilt import ToolNode
from langgraph.types import interrupt
from test_langgraph_tools import INPUT, texts

import quorate
from quorate.langgraph import durable

GRAPH = "graph.invoke:39200d1e8a8dbbb6"


class Names(test_langgraph_tools.Case):
    def ask(self, turns: list[list[Any]], answers: dict[str, str], **options: Any) -> Any:
        def handler(t: quorate.Context) -> Any:
            def order() -> Any:
                """Asks the same question in every call."""
                return t.ask("ok", "Order it?")

            graph = durable(agent(ToolNode([order]), turns, self.saver))
            return texts(graph.invoke(INPUT, CONFIG | {"max_concurrency": 1}, **options))

        run = self.start(handler)
        for name, answer in answers.items():
            self.assertEqual(run.waiting_for, [f"{GRAPH}/{name}"])
            run.answer(f"{GRAPH}/{name}", answer).resume()
        return run.result()

    def test_a_later_turn_gets_its_own_answer(self) -> None:
        self.assertEqual(self.ask([[call("order")]] * 2, {"ok": "yes", "ok~2": "no"}), ["yes", "no"])

    def test_a_skipped_call_keeps_its_answer(self) -> None:
        turns = [[call("order", id="1"), call("order", id="2")]]
        for durability in "sync", "exit":
            self.assertEqual(self.ask(turns, {"ok": "yes", "ok~2": "no"}, durability=durability), ["yes", "no"], durability)

    def test_each_turn_has_its_own_child_and_race(self) -> None:
        pay = self.app.task("test:pay")(lambda t, item: self.calls.update([item]) or item)

        def handler(t: quorate.Context) -> Any:
            def buy(item: str) -> Any:
                """Pays, unless that takes too long."""
                return t.first("race", paid=lambda: t.call("pay", pay, item), late=lambda: t.sleep("late", "1h"))[1]

            turns = [[call("buy", item=item)] for item in "abc"]
            return texts(durable(agent(ToolNode([buy]), turns, self.saver)).invoke(INPUT, CONFIG))

        run = self.start(handler)
        self.assertEqual((run.result(), self.calls), (list("abc"), dict.fromkeys("abc", 1)))
        self.assertIn(f"{GRAPH}/pay~3", [step.name for step in run.steps])

    def test_an_outage_repeats_no_call_that_has_steps(self) -> None:
        def handler(t: quorate.Context) -> Any:
            def mail() -> Any:
                """Saves a step, and then sends a mail."""
                t.step("draft", str)
                return self.mail()

            graph = agent(ToolNode([mail, self.stock]), [[call("mail"), call("stock")]], self.saver)
            return texts(durable(graph).invoke(INPUT, CONFIG))

        self.assertEqual((self.start(handler).result(), self.calls["mail"]), (["sent", "in stock"], 1))

    def test_a_graph_on_another_thread_finds_its_steps_when_it_starts_again(self) -> None:
        def handler(t: quorate.Context) -> Any:
            def mail() -> Any:
                """Sends a mail in a step."""
                return t.step("mail", self.mail)

            def delegate() -> Any:
                """Gives another agent its input, also in a later try."""
                inner = durable(agent(ToolNode([mail, self.stock]), [[call("mail")], [call("stock")]], self.saver))
                return texts(inner.invoke(INPUT, {"configurable": {"thread_id": "other"}}))[-1]

            return texts(durable(agent(ToolNode([delegate]), [[call("delegate")]], self.saver)).invoke(INPUT, CONFIG))

        self.assertEqual((self.start(handler).result(), self.calls["mail"]), (["in stock"], 1))

    def test_a_graph_runs_in_a_step_with_a_long_name(self) -> None:
        def handler(t: quorate.Context) -> Any:
            graph = durable(agent(ToolNode([self.mail]), [[call("mail", id="call_" + "x" * 24)]], self.saver))
            return t.step("n" * 180, lambda: texts(graph.invoke(INPUT, CONFIG)))

        async def concurrent(t: quorate.AsyncContext) -> Any:
            async def invoke() -> Any:
                return texts(await graph.ainvoke(INPUT, CONFIG))

            graph = durable(agent(ToolNode([self.mail]), [[call("mail", id="call_" + "x" * 24)]], self.saver))
            return await t.step("n" * 180, invoke)

        for each in handler, concurrent:
            self.setUp()
            with self.subTest(each.__name__), self.assertLogs("quorate", "WARNING") as logs:
                self.assertEqual((self.start(each).result(), self.calls), (["sent"], {"mail": 1}))
                self.assertIn("may run again", str(logs.output))

    def test_a_tools_checkpoint_belongs_to_the_graphs_step(self) -> None:
        def handler(t: quorate.Context) -> Any:
            def next_page() -> int:
                """Continues after the previous call."""
                t.save_step_checkpoint((t.step_checkpoint or 0) + 1)
                return t.step_checkpoint

            return texts(durable(agent(ToolNode([next_page]), [[call("next_page")]] * 2, self.saver)).invoke(INPUT, CONFIG))

        self.assertEqual(self.start(handler).result(), ["1", "2"])


class Nodes(test_langgraph_tools.Case):
    def test_a_subclass_keeps_its_attributes(self) -> None:
        class Audited(ToolNode):
            user = ""
            runs = 0

            def invoke(self, *args: Any, **options: Any) -> Any:
                self.runs += 1
                users.append(self.user)
                return super().invoke(*args, **options)

        users: list[str] = []
        node = Audited([self.mail])
        graph = durable(agent(node, [[call("mail")]], self.saver))
        node.user = "ann"
        self.assertEqual((self.invoke(graph), users, node.runs), (["sent"], ["ann"], 1))

    def test_the_copy_of_a_node_is_no_new_subclass_to_its_base(self) -> None:
        class Registered(ToolNode):
            def __init_subclass__(cls, team: str) -> None:
                teams.append(team)

        teams: list[str] = []

        class Billing(Registered, team="billing"):
            pass

        graph = durable(agent(Billing([self.mail]), [[call("mail")]], self.saver))
        self.assertEqual((self.invoke(graph), teams), (["sent"], ["billing"]))

    def beside_a_sleep(self, work: Any) -> Any:
        """Runs work in one tool, while another sleeps for a day."""

        async def handler(t: quorate.AsyncContext) -> Any:
            has_started = asyncio.Event()

            async def remind() -> None:
                """Sends a mail, and sleeps."""
                self.mail()
                has_started.set()
                await t.sleep("wait", "24h")

            async def check() -> Any:
                """Does the work."""
                await has_started.wait()
                return work()

            graph = durable(agent(ToolNode([remind, check]), [[call("remind"), call("check")]], self.saver))
            try:
                return "__interrupt__" in await graph.ainvoke(INPUT, CONFIG)
            except quorate.StepError as error:
                return error.matches(quorate.PermanentError)

        return self.start(handler)

    def test_an_error_or_an_interrupt_does_not_await_another_calls_wait(self) -> None:
        def refuse() -> None:
            raise quorate.PermanentError("refused")

        for work in refuse, lambda: interrupt("sure?"):
            self.setUp()
            run = self.beside_a_sleep(work)
            self.assertEqual((run.result(), run.elapsed), (True, timedelta()), work)

    def test_an_outage_does_not_abandon_a_waiting_call(self) -> None:
        self.outages = 2
        self.assertIs(self.beside_a_sleep(self.stock).result(), False)
        self.assertEqual((self.calls["mail"], self.calls["stock"]), (2, 1))  # the sleep itself causes one replay
