"""The worker warns once about work that an interrupt repeats, and about changes that a replayed tool call loses."""

import logging
import re
import threading
import uuid
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import test_langgraph_tools as base
from graph_shop import CONFIG, TIMEOUT, State, agent, call
from langgraph.func import task
from langgraph.graph import END, START, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, interrupt
from test_langgraph_tools import INPUT

import quorate
from quorate import testing
from quorate.langgraph import QuorateSaver, durable

REPEAT = "runs again"
LOSS = "without tool_state"


class Case(base.Case):
    def setUp(self) -> None:
        super().setUp()
        self.warning = self.enterContext(mock.patch.object(logging.getLogger("quorate"), "warning"))

    def warnings(self, about: str = "") -> list[str]:
        messages = (message % tuple(arguments) for (message, *arguments), _ in self.warning.call_args_list)
        return [message for message in messages if about in message]

    def chain(self, *nodes: Callable[[Any], Any], is_inner: bool = False) -> Any:
        builder = StateGraph(State).add_sequence([(f"n{i}", node) for i, node in enumerate(nodes)]).add_edge(START, "n0")
        return builder.compile(None if is_inner else self.saver)


class Interrupts(Case):
    def approve(self, build: Callable[[quorate.Context], Any], tool_state: object = None, **options: Any) -> None:
        """Runs two tasks of one handler, which answers every interrupt."""

        def handler(t: quorate.Context) -> None:
            graph = durable(build(t), tool_state=tool_state)
            state = graph.invoke(INPUT, CONFIG, **options)
            while "__interrupt__" in state:
                state = graph.invoke(Command(resume="yes"), CONFIG, **options)

        declared = self.app.task("test:approve")(handler)
        for _ in range(2):
            testing.run(self.app, declared).result()

    def asking(self, work: Callable[[], object]) -> Callable[[Any], None]:
        def node(state: Any) -> None:
            work()
            interrupt("sure?")

        return node

    def assert_warns(self, step: str) -> None:
        (warning,) = self.warnings(REPEAT)
        self.assertRegex(warning, rf"graph.invoke:\w+/.*{step}.*interrupt\(\).*earlier node.*t\.ask")

    def test_a_step_before_an_interrupt(self) -> None:
        for durability in "sync", "async", "exit":
            self.setUp()
            self.approve(lambda t: self.chain(self.asking(lambda: t.step("draft", self.mail))), durability=durability)
            self.assert_warns("draft")
            self.assertEqual(self.calls["mail"], 4)

    def test_an_async_stream(self) -> None:
        async def handler(t: quorate.AsyncContext) -> None:
            async def review(state: Any) -> None:
                await t.step("draft", self.mail)
                interrupt("sure?")

            graph = durable(self.chain(review))
            for input in INPUT, Command(resume="yes"):
                async for _ in graph.astream(input, CONFIG):
                    pass

        self.start(handler).result()
        self.assertRegex(str(self.warnings(REPEAT)), r"graph.stream:\w+/draft")

    def test_a_node_of_a_subgraph(self) -> None:
        self.approve(lambda t: self.chain(self.chain(self.asking(lambda: t.map("draft", str, [1])), is_inner=True)))
        self.assert_warns("draft")

    def test_a_node_that_calls_an_interrupted_graph(self) -> None:
        inner = self.chain(self.asking(list), is_inner=True)
        self.approve(lambda t: self.chain(lambda state: t.step("draft", self.mail) and inner.invoke(state)))
        self.assert_warns("draft")

    def test_an_effect_needs_a_key(self) -> None:
        def run(**options: Any) -> None:
            pay = self.app.effect("pay:order", lambda _: self.mail())
            self.approve(lambda t: self.chain(self.asking(lambda: t.call("pay", pay, 1, **options))))

        run(key="order")
        self.assertEqual((self.warnings(REPEAT), self.calls["mail"]), ([], 2))
        self.setUp()
        run()
        self.assert_warns("pay")

    def test_only_the_interrupted_tool_repeats_its_step(self) -> None:
        def build(t: quorate.Context) -> Any:
            def send(step: str) -> None:
                """Saves a step, and may ask."""
                t.step(step, self.calls.update, [step])
                if step == "draft":
                    interrupt("sure?")

            return agent(ToolNode([send]), [[call("send", step="sibling"), call("send", step="draft")]], self.saver)

        for tool_state in None, {}:
            self.setUp()
            self.approve(lambda t: build(t).with_config(max_concurrency=1), tool_state)
            self.assert_warns("draft")
            self.assertEqual(self.calls, {"sibling": 2, "draft": 4})

    def test_a_loop_that_repeats_nothing(self) -> None:
        def build(t: quorate.Context) -> Any:
            def write(state: Any) -> Any:
                return {"items": [t.step("draft", self.mail, identity=len(state["items"]))]}

            def review(state: Any) -> None:
                t.publish(stage="review")
                interrupt("sure?")
                t.step("send", self.mail, identity=len(state["items"]))

            builder = StateGraph(State).add_sequence([write, review]).add_edge(START, "write")
            builder.add_conditional_edges("review", lambda state: END if len(state["items"]) == 3 else "write")
            return builder.compile(self.saver)

        self.approve(build)
        self.assertEqual((self.warnings(), self.calls["mail"]), ([], 12))

    def test_a_step_in_a_task_of_langgraph_runs_once(self) -> None:
        self.approve(lambda t: self.chain(self.asking(lambda: task(name="draft")(lambda: t.step("draft", self.mail))().result())))
        self.assertEqual((self.warnings(), self.calls["mail"]), ([], 2))

    def test_the_remedies_for_a_tool(self) -> None:
        def build(t: quorate.Context) -> Any:
            def in_task() -> Any:
                """Leaves the draft to LangGraph."""
                return interrupt(task(name="draft")(lambda: t.step("draft", self.mail))().result())

            def with_wait() -> Any:
                """Waits inside the graph's step."""
                t.step("draft", self.mail)
                return t.sleep("wait", "1h")

            return agent(ToolNode([in_task, with_wait]), [[call("in_task")], [call("with_wait")]], self.saver)

        self.approve(build, tool_state={})
        self.assertEqual((self.warnings(), self.calls["mail"]), ([], 4))

    def test_the_guide_continues_with_the_approved_draft(self) -> None:
        page = (Path(__file__).parents[5] / "docs/develop/langgraph.md").read_text()
        program = re.findall(r"```python\n(.*?)```", page, re.DOTALL)[-1]
        printed = mock.Mock()
        example: dict[str, Any] = {"__name__": __name__, "print": printed}
        exec(program, example)
        run = testing.run(example["app"], example["post"], "tides")
        (question,) = [step.question for step in run.steps if step.kind == "question"]
        draft = run.answer("ok", "yes").resume().result()
        self.assertEqual((question["text"], printed.call_count, self.warnings()), (f"Publish {draft}?", 1, []))


class ReplayedCalls(Case):
    def collect(self, has_tool_state: bool) -> list[list[str]]:
        """Returns the results of two tasks, in which one tool changes a list and its sibling waits."""

        def handler(t: quorate.Context) -> list[str]:
            sources: list[str] = []

            def search() -> None:
                """Changes the handler's list."""
                sources.append("doc1")

            def confirm() -> Any:
                """Waits."""
                return t.sleep("wait", "1h")

            graph = agent(ToolNode([search, confirm]), [[call("search"), call("confirm")]], self.saver)
            durable(graph, tool_state=sources if has_tool_state else None).invoke(INPUT, CONFIG | {"max_concurrency": 1})
            return sources

        declared = self.app.task("test:collect")(handler)
        return [testing.run(self.app, declared).result() for _ in range(2)]

    def test_a_lost_change(self) -> None:
        self.assertEqual(self.collect(has_tool_state=False), [[], []])
        (warning,) = self.warnings()
        self.assertRegex(warning, rf"tool/search@.*{LOSS}.*durable\(graph, tool_state=")

    def test_a_restored_change(self) -> None:
        self.assertEqual((self.collect(has_tool_state=True), self.warnings()), ([["doc1"]] * 2, []))

    def test_a_graph_with_an_empty_tool_state(self) -> None:
        graph = durable(agent(ToolNode([self.mail, self.stock]), [base.BOTH], self.saver), tool_state={})
        self.assertEqual((self.invoke(graph), self.warnings(LOSS)), (["sent", "in stock"], []))

    def test_a_run_that_has_made_the_call_still_has_its_change(self) -> None:
        app = quorate.App(strict=True)

        @app.task(f"test:{uuid.uuid4().hex}")
        def handler(t: quorate.Context) -> list[str]:
            sources: list[str] = []

            def search() -> None:
                """Changes the handler's list."""
                sources.append("doc1")

            def confirm() -> Any:
                """Interrupts the node."""
                return interrupt("sure?")

            graph = durable(agent(ToolNode([search, confirm]), [[call("search"), call("confirm")]], QuorateSaver(app)))
            for input in INPUT, Command(resume="yes"):
                graph.invoke(input, {"configurable": {"thread_id": t.key}})
            return sources

        worker = threading.Thread(target=app.run, daemon=True)
        worker.start()
        self.addCleanup(worker.join, TIMEOUT)
        self.addCleanup(app.stop)
        self.assertEqual((handler.submit().result(TIMEOUT), self.warnings(LOSS)), (["doc1"], []))
