"""The option tool_state of durable, and the checks of LangGraph's private members."""

import asyncio
import dataclasses
import logging
import subprocess
import sys
from unittest import mock

import test_langgraph_tools as base
from graph_shop import CONFIG, State, agent, call
from langchain_core.messages import ToolMessage
from langchain_core.runnables import RunnableConfig, RunnableLambda
from langgraph.checkpoint.base import WRITES_IDX_MAP
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, RetryPolicy, interrupt
from test_langgraph_tools import INPUT

import quorate
from quorate._introspection import langgraph_members as _langgraph_members
from quorate.langgraph import durable

TURNS = [[call("add", item="tea")], [call("stock")], [call("add", item="jam")]]


@dataclasses.dataclass
class Cart:
    items: list[str] = dataclasses.field(default_factory=list)
    total: int = 0

    def add(self, item: str) -> str:
        """Adds an item."""
        self.items.append(item)
        self.total += len(item)
        return "added"


class ToolState(base.Case):
    def shop(self, build, *inputs, is_async=False):
        """Returns the cart before and after a wait. build takes the cart, and returns the graph."""
        seen = []

        def plain(t):
            cart = Cart()
            graph = durable(build(cart), tool_state=cart).with_config(tags=["copy"])
            for input in inputs or [INPUT]:
                graph.invoke(input, CONFIG)
            seen.append(repr(cart))
            t.sleep("wait", "1h")
            return cart.items, cart.total

        async def concurrent(t):
            cart = Cart()
            for input in inputs or [INPUT]:
                _ = [chunk async for chunk in durable(build(cart), tool_state=cart).astream(input, CONFIG)]
            seen.append(repr(cart))
            await t.sleep("wait", "1h")
            return cart.items, cart.total

        result = self.start(concurrent if is_async else plain).result()
        self.assertEqual(len(set(seen)), 1, seen)
        return result

    def check(self, build, items, *inputs):
        for is_async in False, True:
            with self.subTest(is_async=is_async):
                self.setUp()
                self.assertEqual(self.shop(build, *inputs, is_async=is_async), [items, len("".join(items))])

    def test_a_bound_method(self):
        self.check(lambda cart: agent(ToolNode([cart.add, self.stock]), TURNS, self.saver), ["tea", "jam"] * 2, INPUT, INPUT)

    def test_a_helper_in_a_subgraph(self):
        def build(cart):
            def put(item):
                return cart.add(item)

            def add(item: str):
                """Calls a helper."""
                return put(item)

            inner = agent(ToolNode([add, self.stock]), TURNS)
            return durable(StateGraph(State).add_node("inner", inner).add_edge(START, "inner").compile(self.saver))

        self.check(build, ["tea", "jam"])

    def test_an_outage_of_a_parallel_call(self):
        turns = [[call("add", item="tea"), call("stock")]]
        self.check(lambda cart: agent(ToolNode([cart.add, self.stock]), turns, self.saver), ["tea"])

    def test_parallel_async_calls_that_change_the_state_before_an_outage(self):
        def build(cart):
            async def add(item: str, config: RunnableConfig):
                """Adds an item, and then needs the stock for jam."""
                self.assertEqual(config["configurable"]["thread_id"], "thread")
                cart.add(item)
                await asyncio.sleep(0)
                return self.stock() if item == "jam" else "added"

            return agent(ToolNode([add]), [[call("add", item="jam"), call("add", item="tea")]], self.saver)

        items, total = self.shop(build, is_async=True)
        self.assertEqual((sorted(items), total), (["jam", "tea"], 6))

    def eager(self, cart, then):
        def add(item: str):
            """Changes the cart before it may raise."""
            cart.add(item)
            return then(item)

        return ToolNode([add, self.mail])

    def test_a_call_that_is_tried_again_changes_the_state_once(self):
        for options in {}, {"retry_policy": RetryPolicy(initial_interval=0, jitter=False)}:
            turns = [[call("add", item="tea")]]
            self.check(lambda cart: agent(self.eager(cart, lambda _: self.stock()), turns, self.saver, **options), ["tea"])  # noqa: B023

    def test_a_call_that_is_interrupted_changes_the_state_once(self):
        turns = [[call("add", item="tea")], [call("add", item="jam")]]
        inputs = INPUT, Command(resume="yes"), Command(resume="yes")
        self.check(lambda cart: agent(self.eager(cart, interrupt), turns, self.saver), ["tea", "jam"], *inputs)

    def test_the_change_of_a_call_whose_error_has_a_fallback_is_dropped(self):
        def build(cart):
            fallback = RunnableLambda(lambda _: {"messages": [ToolMessage("failed", tool_call_id="add-tea")]})
            node = self.eager(cart, lambda item: {"jam": "added"}[item]).with_fallbacks([fallback])
            return agent(node, [[call("add", item="tea")], [call("add", item="jam")]], self.saver)

        self.check(build, ["jam"])

    def test_a_handler_that_catches_the_failure_has_the_finished_changes(self):
        def look_up(item):
            self.calls[item] += 1
            return {"tea": "added"}[item]

        def handler(t):
            cart = Cart()
            graph = agent(self.eager(cart, look_up), [[call("add", item="tea")], [call("add", item="jam")]], self.saver)
            with self.assertRaisesRegex(quorate.StepError, "KeyError"):
                durable(graph, tool_state=cart).invoke(INPUT, CONFIG)
            self.assertEqual(cart.items, ["tea"])
            t.sleep("wait", "1h")
            return cart.items

        self.assertEqual((self.start(handler).result(), self.calls), (["tea"], {"tea": 1, "jam": 3}))

    def test_a_graph_inside_a_step_and_beyond_the_budget(self):
        def fill(cart):
            durable(agent(ToolNode([cart.add, self.stock]), TURNS, self.saver), tool_state=cart).invoke(INPUT, CONFIG)

        def handler(t):
            cart = Cart()
            t.step("fill", fill, cart, identity=None)
            t.sleep("wait", "1h")
            return cart.items

        with mock.patch("quorate._adapters.langgraph.tools.MAX_EAGER_STEPS", 0):
            self.assertEqual(self.start(handler).result(), ["tea", "jam"])

    def waiting_run(self, options):
        """Returns a run that has filled the cart. options takes the cart, and returns those of durable."""

        def handler(t):
            cart = Cart(list(self.stored))
            durable(agent(ToolNode([cart.add, self.stock]), TURNS, self.saver), **options(cart)).invoke(INPUT, CONFIG)
            t.signal("go")
            return cart.items

        self.stored = []
        return self.start(handler)

    def test_without_the_option_nothing_is_restored(self):
        run = self.waiting_run(lambda cart: {})
        self.assertEqual(run.signal("go").resume().result(), [])
        self.assertEqual([step.name for step in run.steps if "!context" in step.name], [])

    def test_a_replay_stops_if_the_state_starts_with_another_value(self):
        run = self.waiting_run(lambda cart: {"tool_state": cart})
        self.stored = ["milk"]
        self.assertRegex(run.signal("go").resume().error, "step_differs.*items.*load that data in a step")

    def test_a_replay_stops_if_the_option_is_removed(self):
        names = ["tool_state"]
        run = self.waiting_run(lambda cart: dict.fromkeys(names, cart))
        names.clear()
        self.assertRegex(run.signal("go").resume().error, "step_differs.*pass tool_state as before")

    def test_a_change_outside_a_tool_node_gets_a_warning(self):
        def handler(t):
            cart = []
            graph = StateGraph(State).add_node("tools", lambda _: cart.append("tea")).add_edge(START, "tools")
            durable(graph.compile(self.saver), tool_state=cart).invoke(INPUT, CONFIG)

        with self.assertLogs("quorate", logging.WARNING) as logs:
            self.start(handler).result()
        self.assertEqual(sum("outside the calls of a ToolNode" in line for line in logs.output), 1, logs.output)
        self.outages = 0
        with self.assertNoLogs("quorate", logging.WARNING):
            self.shop(lambda cart: agent(ToolNode([cart.add, self.stock]), TURNS, self.saver))

    def test_mistakes(self):
        graph = agent(ToolNode([self.mail]), [], self.saver)
        self.assertRaisesRegex(TypeError, "put the data in a dict", durable, graph, tool_state=0)
        outer = StateGraph(State).add_node("inner", durable(graph, tool_state=[])).add_edge(START, "inner").compile(self.saver)
        self.assertRaisesRegex(quorate.TaskFailedError, "pass it to the outermost", self.invoke, outer)


class PrivateMembers(base.Case):
    def check(self, member, is_async=False):
        graph = agent(ToolNode([self.mail]), [[call("mail")]], self.saver)
        with self.assertRaisesRegex(quorate.TaskFailedError, rf"langgraph \d\S+ has no \S*{member}.*\(1\.1\.x\)"):
            self.invoke(graph, is_async=is_async)
        self.assertEqual(self.calls["mail"], 0)

    def test_the_methods_of_a_tool_node(self):
        for name in "_run_one", "_arun_one":
            with self.subTest(name), mock.patch.object(ToolNode, name):
                delattr(ToolNode, name)
                self.check(name, is_async=name == "_arun_one")
                setattr(ToolNode, name, None)  # the patch restores the original

    def test_the_scratchpad(self):
        with mock.patch.object(_langgraph_members, "SCRATCHPAD", "renamed_scratchpad"):
            self.check("renamed_scratchpad")
        for name in _langgraph_members.COUNTERS:
            renamed = [f"renamed_{each}" if each == name else each for each in _langgraph_members.COUNTERS]
            with self.subTest(name), mock.patch.object(_langgraph_members, "COUNTERS", renamed):
                self.check(f"renamed_{name}")

    def test_the_runtime(self):
        graph = durable(agent(ToolNode([self.mail]), [[call("mail")]], self.saver))
        with mock.patch.object(_langgraph_members, "RUNTIME", "renamed_runtime"):
            run = self.start(lambda t: list(graph.stream(INPUT, CONFIG, stream_mode="custom")))
        self.assertRegex(run.error, r"has no configurable.renamed_runtime.*\(1\.1\.x\)")

    def test_the_channel_of_answers(self):
        with mock.patch.dict(WRITES_IDX_MAP):
            del WRITES_IDX_MAP["__resume__"]
            self.check("channel __resume__")

    def test_importing_the_adapter_changes_nothing(self):
        subprocess.run([sys.executable, "-c", IMPORT], check=True)


IMPORT = """
import sys, threading, types
import langgraph.graph, langgraph.prebuilt

def members():
    owners = [module for name, module in sys.modules.items() if name in names]
    owners += [value for module in owners for value in vars(module).values() if isinstance(value, type)]
    found = {(id(owner), name): value for owner in owners for name, value in vars(owner).items()}
    return {key: value for key, value in found.items() if not isinstance(value, types.ModuleType)}

names = {name for name in sys.modules if name.startswith(("lang", "asyncio", "threading", "concurrent", "subprocess"))}
before = members()
threads = threading.enumerate()
import quorate.langgraph
changed = [key[1] for key, value in members().items() if before.get(key, value) is not value]
assert not changed and threading.enumerate() == threads, changed
"""
