"""Each call of a ToolNode is a step. The test runner replays the handler after every step."""

import asyncio
import logging
import os
import threading
import unittest
from collections import Counter
from datetime import date
from typing import Annotated
from unittest import mock

from graph_shop import CONFIG, TIMEOUT, State, agent, call, scripted
from langchain_core.language_models import BaseChatModel
from langchain_core.messages import ToolMessage
from langchain_core.outputs import ChatGeneration, ChatResult
from langchain_core.runnables import RunnableLambda
from langchain_core.tools import InjectedToolCallId, tool
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.config import get_stream_writer
from langgraph.func import task
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import InjectedState, ToolNode, ToolRuntime, create_react_agent
from langgraph.types import Command, RetryPolicy, Send, interrupt

import quorate
from quorate import testing
from quorate.langgraph import QuorateSaver, durable

BOTH = [call("mail"), call("stock")]
INPUT = {"messages": ["go"]}


def texts(state):
    return [message.content for message in state["messages"] if isinstance(message, ToolMessage)]


class Case(unittest.TestCase):
    def setUp(self):
        self.enterContext(mock.patch.object(logging.getLogger("quorate"), "level", logging.ERROR))
        self.app = quorate.App("https://node.invalid", strict=True, outage_wait="10m")
        self.saver = QuorateSaver(self.app)
        self.calls = Counter()
        self.outages = 7

    def mail(self) -> str:
        """Sends a mail."""
        self.calls["mail"] += 1
        return "sent"

    def stock(self) -> str:
        """Reads the stock."""
        if self.outages:
            self.outages -= 1
            raise ConnectionRefusedError
        self.calls["stock"] += 1
        return "in stock"

    def start(self, handler):
        return testing.run(self.app, self.app.task(f"test:{os.urandom(4).hex()}")(handler))

    def invoke(self, graph, *inputs, is_async=False, config=CONFIG):
        """Returns the tools' messages after the last input."""
        graph = durable(graph)

        def plain(t):
            return [texts(graph.invoke(input, config)) for input in inputs or [INPUT]][-1]

        async def concurrent(t):
            return [texts(await graph.ainvoke(input, config)) for input in inputs or [INPUT]][-1]

        self.flow = self.start(concurrent if is_async else plain)
        return self.flow.result()


class Outages(Case):
    def check(self, build):
        for is_async in False, True:
            with self.subTest(is_async=is_async):
                self.setUp()
                result = self.invoke(build(ToolNode([self.mail, self.stock])), is_async=is_async)
                self.assertEqual((result, self.calls), (["sent", "in stock"], {"mail": 1, "stock": 1}))

    def test_an_outage_repeats_no_other_tool(self):
        self.check(lambda node: agent(node, [BOTH], self.saver))
        names = [step.name.partition("/")[2].partition("@")[0] for step in self.flow.steps if "/tool/" in step.name]
        self.assertEqual(names, ["tool/mail", "tool/stock"])

    def test_a_send_for_each_call(self):
        self.check(lambda node: agent(node, [BOTH], self.saver, sends=True))

    def test_a_subgraph(self):
        def build(node):
            return StateGraph(State).add_node("inner", agent(node, [BOTH])).add_edge(START, "inner").compile(self.saver)

        self.check(build)

    def test_a_node_inside_other_runnables(self):
        def unreachable(state):
            raise AssertionError

        def wrap(node):
            guarded = node.with_config(tags=["tools"]).with_fallbacks([RunnableLambda(unreachable)], exceptions_to_handle=())
            return guarded | (lambda update: update)

        self.check(lambda node: agent(wrap(node), [BOTH], self.saver))

    def test_a_prebuilt_agent(self):
        class Model(BaseChatModel):
            _llm_type = "scripted"

            def bind_tools(self, tools):
                return self

            def _generate(self, messages, *_, **__):
                return ChatResult(generations=[ChatGeneration(message=scripted([BOTH], messages))])

        def build(node):
            with self.assertWarns(DeprecationWarning):
                return create_react_agent(Model(), node, checkpointer=self.saver, version=version)

        for version in "v1", "v2":  # noqa: B007
            self.check(build)

    def test_a_retry_policy_sees_the_original_error(self):
        policy = RetryPolicy(initial_interval=0, jitter=False, max_attempts=8, retry_on=ConnectionRefusedError)
        self.check(lambda node: agent(node, [BOTH], self.saver, retry_policy=policy))
        self.assertEqual({step.kind for step in self.flow.steps}, {"value"})

    def test_a_slow_async_tool_is_not_abandoned(self):
        async def mail():
            """Is still running when the other tool fails."""
            self.mail()
            await failed.wait()
            await asyncio.sleep(0.05)  # the error would reach the graph meanwhile
            return "sent"

        async def stock():
            """Fails at once."""
            failed.set()
            return self.stock()

        for sends in False, True:
            self.setUp()
            failed = asyncio.Event()
            result = self.invoke(agent(ToolNode([mail, stock]), [BOTH], self.saver, sends=sends), is_async=True)
            self.assertEqual((result, self.calls["mail"]), (["sent", "in stock"], 1), sends)

    def test_the_next_attempt_repeats_only_the_failed_tool(self):
        self.app = quorate.App("https://node.invalid", strict=True)
        self.outages = 4
        result = self.invoke(agent(ToolNode([self.mail, self.stock]), [BOTH], QuorateSaver(self.app)))
        self.assertEqual((result, self.calls["mail"]), (["sent", "in stock"], 1))

    def test_ids_may_repeat(self):
        turns = [[call("mail", id="0")], [call("mail", id="0"), call("mail", id="0"), call("stock", id="0")]]
        result = self.invoke(agent(ToolNode([self.mail, self.stock]), turns, self.saver), INPUT, INPUT)
        self.assertEqual((result, self.calls), (["sent", "sent", "sent", "in stock"] * 2, {"mail": 6, "stock": 2}))


class Results(Case):
    def test_commands_artifacts_and_injected_state(self):
        large = os.urandom(2 << 20)

        @tool(response_format="content_and_artifact")
        def scan(state: Annotated[dict, InjectedState]):
            """Returns an artifact that is large, and is not JSON."""
            self.calls["scan"] += 1
            return state["messages"][0].content, {"image": large, "day": date(2020, 1, 2)}

        def add(id: Annotated[str, InjectedToolCallId]):
            """Changes the graph's state."""
            self.calls["add"] += 1
            return Command(update={"items": ["tea"], "messages": [ToolMessage("added", tool_call_id=id)]})

        graph = durable(agent(ToolNode([scan, add, self.stock]), [[call("scan"), call("add"), call("stock")]], self.saver))

        def handler(t):
            state = graph.invoke(INPUT, CONFIG)
            return texts(state), state["items"], state["messages"][2].artifact == {"image": large, "day": date(2020, 1, 2)}

        self.assertEqual(self.start(handler).result(), [["go", "added", "in stock"], ["tea"], True])
        self.assertEqual(self.calls, {"scan": 1, "add": 1, "stock": 1})

    def test_commands_for_the_parent_graph_are_merged(self):
        def hand_off(item: str):
            """Sends the item to the parent graph."""
            if item == "jam":
                self.stock()
            return Command(graph=Command.PARENT, goto=[Send("pack", item)])

        def pack(item):
            return {"messages": [ToolMessage(item, tool_call_id=item)]}

        inner = agent(ToolNode([hand_off]), [[call("hand_off", item="tea"), call("hand_off", item="jam")]])
        outer = StateGraph(State).add_node("inner", inner).add_node(pack).add_edge(START, "inner")
        self.assertEqual(self.invoke(outer.compile(self.saver)), ["tea", "jam"])

    def test_handled_errors_reach_the_model_once(self):
        def bounce():
            """Sends a mail, and then fails."""
            raise KeyError(self.mail())

        def handle(error: KeyError):
            return "bounced"

        node = ToolNode([bounce, self.stock], handle_tool_errors=handle)
        result = self.invoke(agent(node, [[call("bounce"), call("stock")]], self.saver))
        self.assertEqual((result, self.calls["mail"]), (["bounced", "in stock"], 1))
        self.outages = 1
        node = ToolNode([self.mail, self.stock], handle_tool_errors="closed")
        self.assertEqual(self.invoke(agent(node, [BOTH], self.saver)), ["sent", "closed"])

    def test_the_wrapper_of_a_node_is_part_of_the_step(self):
        def twice(request, execute):
            execute(request)
            return execute(request)

        result = self.invoke(agent(ToolNode([self.mail, self.stock], wrap_tool_call=twice), [BOTH], self.saver))
        self.assertEqual((result, self.calls), (["sent", "in stock"], {"mail": 2, "stock": 2}))

    def test_a_stream_has_the_chunks_of_a_finished_call_once(self):
        def mail(runtime: ToolRuntime):
            """Reports its progress in both ways."""
            get_stream_writer()("writing")
            runtime.stream_writer(self.mail())
            return "sent"

        def plain(t):
            return list(graph.stream(INPUT, CONFIG, stream_mode="custom"))

        async def concurrent(t):
            return [chunk async for _, chunk in graph.astream(INPUT, CONFIG, stream_mode=["custom"])]

        for handler in plain, concurrent:
            self.setUp()
            graph = durable(agent(ToolNode([mail, self.stock]), [BOTH], self.saver))
            self.assertEqual((self.start(handler).result(), self.calls["mail"]), (["writing", "sent"], 1), handler.__name__)

    def test_the_original_graph_is_unchanged(self):
        node = ToolNode([self.mail])
        graph = agent(node, [[call("mail")]], self.saver)
        before = dict(vars(node)), dict(graph.nodes)
        self.invoke(graph)
        self.assertEqual((vars(node), graph.nodes), before)
        run = self.start(lambda t: texts(graph.invoke(INPUT, CONFIG)))
        self.assertEqual((run.result(), run.steps), (["sent"], []))

    def test_a_copy_works_outside_a_handler(self):
        graph = durable(agent(ToolNode([self.mail]), [[call("mail")]], self.saver)).copy({"checkpointer": InMemorySaver()})
        self.assertEqual(texts(graph.invoke(INPUT, CONFIG)), ["sent"])
        self.assertEqual(texts(asyncio.run(graph.ainvoke(INPUT, CONFIG))), ["sent", "sent"])

    def test_a_run_from_an_earlier_checkpoint_calls_the_tools_again(self):
        graph = durable(agent(ToolNode([self.mail]), [[call("mail")]], self.saver))

        def handler(t):
            graph.invoke(INPUT, CONFIG, interrupt_before=["tools"])
            earlier = graph.get_state(CONFIG).config
            return [texts(graph.invoke(None, earlier)) for _ in range(2)]

        self.assertEqual((self.start(handler).result(), self.calls["mail"]), ([["sent"], ["sent"]], 2))

    def test_tools_leave_room_for_the_other_steps(self):
        turns = [[call("mail")]] * 6 + [BOTH]
        for limit, value in ("MAX_EAGER_STEPS", 3), ("MAX_EAGER_BYTES", 500):
            for is_async in False, True:
                with self.subTest(limit, is_async=is_async), mock.patch(f"quorate._adapters.langgraph.tools.{limit}", value):
                    self.setUp()
                    result = self.invoke(agent(ToolNode([self.mail, self.stock]), turns, self.saver), is_async=is_async)
                    self.assertEqual((result, self.calls["mail"]), (["sent"] * 7 + ["in stock"], 7))
                    self.assertIn(sum("/tool/" in step.name for step in self.flow.steps), range(2, 5))


class Positions(Case):
    """LangGraph finds the answers, tasks and subgraphs of a node by position, and a skipped tool must not shift those."""

    def in_order(self, work):
        """Runs work for tea, and then for jam, which first meets an outage."""
        has_tea = threading.Event()

        def order(item: str):
            """Orders an item."""
            if item == "jam":
                self.assertTrue(has_tea.wait(TIMEOUT))
                self.stock()
            result = work(item)
            self.calls[item] += 1
            has_tea.set()
            return result

        graph = agent(ToolNode([order]), [[call("order", item="tea"), call("order", item="jam")]], self.saver)
        return self.invoke(graph)

    def test_an_answer_reaches_only_its_tool(self):
        def order(item: str):
            """Asks before it orders."""
            if item == "jam" and self.calls["tea"]:
                self.stock()
            answer = interrupt(item)
            self.calls[item] += 1
            return f"{item} {answer}"

        graph = agent(ToolNode([order]), [[call("order", item="tea"), call("order", item="jam")]], self.saver)
        inputs = INPUT, Command(resume="yes"), Command(resume="no")
        result = self.invoke(graph, *inputs, config=CONFIG | {"max_concurrency": 1})
        self.assertEqual((result, self.calls["tea"], self.calls["jam"]), (["tea yes", "jam no"], 1, 1))

    def test_an_interrupt_repeats_no_other_tool(self):
        def ask():
            """Asks twice."""
            return interrupt("first") + interrupt("second")

        for is_async in False, True:
            self.setUp()
            graph = agent(ToolNode([self.mail, ask], handle_tool_errors=True), [[call("mail"), call("ask")]], self.saver)
            result = self.invoke(graph, INPUT, Command(resume="a"), Command(resume="b"), is_async=is_async)
            self.assertEqual((result, self.calls["mail"]), (["sent", "ab"], 1), is_async)

    def test_tasks(self):
        upper = task(name="upper")(lambda item: item.upper())
        self.assertEqual((self.in_order(lambda item: upper(item).result()), self.calls["tea"]), (["TEA", "JAM"], 1))

    def test_subgraphs(self):
        inner = StateGraph(State).add_node("upper", lambda state: {"items": [state["items"][0].upper()]})
        graph = inner.add_edge(START, "upper").compile()
        result = self.in_order(lambda item: graph.invoke({"items": [item]})["items"][-1])
        self.assertEqual((result, self.calls["tea"]), (["TEA", "JAM"], 1))


class InnerSteps(Case):
    def test_each_call_has_its_own_names(self):
        def handler(t):
            def order(item: str):
                """Uses the same names in every call."""
                price = t.step("price", lambda item: self.calls.update([item]) or len(item), item)
                return f"{price} {t.ask('ok', item)}"

            turns = [[call("order", item="tea"), call("order", item="milk"), call("stock")], [call("order", item="bread")]]
            return texts(durable(agent(ToolNode([order, self.stock]), turns, self.saver), tool_state={}).invoke(INPUT, CONFIG))

        run = self.start(handler)
        while questions := [step for step in run.steps if (step.kind, step.state) == ("question", "open")]:
            run.answer(questions[0].name, "yes").resume()
        self.assertEqual(run.result(), ["3 yes", "4 yes", "in stock", "5 yes"])
        self.assertEqual(self.calls, {"tea": 1, "milk": 1, "bread": 1, "stock": 1})

    def test_the_next_attempt_repeats_a_failed_inner_step(self):
        self.app = quorate.App("https://node.invalid", strict=True)
        self.outages = 4

        def handler(t):
            def stock():
                """Reads the stock in a step."""
                return t.step("read", self.stock)

            return texts(durable(agent(ToolNode([self.mail, stock]), [BOTH], saver)).invoke(INPUT, CONFIG))

        saver = QuorateSaver(self.app)
        self.assertEqual((self.start(handler).result(), self.calls["mail"]), (["sent", "in stock"], 1))
