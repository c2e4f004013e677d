"""Compares a durable graph with a plain one. The test runner replays the handler after every step."""

import operator
import os
import unittest
from typing import Annotated, TypedDict

from langgraph.checkpoint.memory import InMemorySaver
from langgraph.errors import GraphRecursionError
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import Command, interrupt

import quorate
from quorate import testing
from quorate._adapters.langgraph import calls as _langgraph_calls
from quorate.langgraph import QuorateSaver, durable

CONFIG = {"configurable": {"thread_id": "thread"}}


class State(TypedDict):
    log: Annotated[list, operator.add]


class Service:
    """With outages, every other call fails."""

    def __init__(self, has_outages):
        self.has_outages = has_outages
        self.is_down = False
        self.calls = []

    def __call__(self, name):
        self.is_down = self.has_outages and not self.is_down
        if self.is_down:
            raise ConnectionRefusedError
        self.calls.append(name)
        return {"log": [name]}


def chain(saver, service, **options):
    nodes = [("a", lambda _: service("a")), ("b", lambda _: service("b"))]
    return StateGraph(State).add_sequence(nodes).add_edge(START, "a").compile(saver, **options)


def questions(saver, service):
    def ask(_):
        return {"log": [service(interrupt("first")), interrupt("second")]}

    return StateGraph(State).add_node(ask).add_edge(START, "ask").compile(saver)


def nested_questions(saver, service):
    return StateGraph(State).add_node("inner", questions(None, service)).add_edge(START, "inner").compile(saver)


def functional(saver, service):
    call = task(name="call")(lambda name: service(name))

    @entrypoint(checkpointer=saver)
    def flow(_):
        return [call(name).result() for name in "ab"]

    return flow


class Calls(unittest.TestCase):
    def setUp(self):
        self.app = quorate.App("https://node.invalid", strict=True, outage_wait="10m")

    def run_handler(self, handler):
        return testing.run(self.app, self.app.task(f"test:{os.urandom(4).hex()}")(handler)).result()

    def compare(self, build, use, has_outages=True):
        healthy = Service(False)
        failing = Service(has_outages)
        graph = durable(build(QuorateSaver(self.app), failing)).with_config(tags=["copy"])

        def handler(t):
            result = repr(use(graph))
            t.sleep("wait", "1h")
            return result

        self.assertEqual(self.run_handler(handler), repr(use(build(InMemorySaver(), healthy))))
        self.assertEqual(failing.calls, healthy.calls)

    def test_turns_and_state(self):
        def turn(graph):
            result = graph.invoke({"log": ["hi"]}, CONFIG, version="v2")
            graph.update_state(CONFIG, {"log": ["edit"]})
            return result, graph.get_state(CONFIG).values, graph.get_state(CONFIG).next

        self.compare(chain, lambda graph: [turn(graph), turn(graph)])

    def test_streams(self):
        modes = {}, {"stream_mode": "values"}, {"stream_mode": ["values", "updates"]}, {"subgraphs": True}, {"version": "v2"}
        for build in chain, functional:
            with self.subTest(build.__name__):
                self.compare(build, lambda graph: [list(graph.stream({"log": []}, CONFIG, **mode)) for mode in modes])

    def test_an_answer_reaches_one_interrupt(self):
        def use(graph):
            inputs = {"log": []}, Command(resume="yes", update={"log": ["edit"]}), Command(resume="no")
            results = [graph.invoke(input, CONFIG) for input in inputs]
            return [(result["log"], [each.value for each in result.get("__interrupt__", [])]) for result in results]

        for build in questions, nested_questions:
            with self.subTest(build.__name__):
                self.compare(build, use)

    def test_a_second_try_stops_at_a_breakpoint(self):
        class Unacknowledged(QuorateSaver):
            def put(self, config, checkpoint, metadata, new_versions):
                super().put(config, checkpoint, metadata, new_versions)
                raise ConnectionResetError

        def check(**options):
            graph = durable(chain(Unacknowledged(self.app), Service(False), **options))
            result = self.run_handler(lambda t: [graph.invoke(input, CONFIG)["log"] for input in ({"log": []}, None)])
            self.assertEqual(result, [["a"], ["a", "b"]], options)

        check(interrupt_before=["b"])
        check(interrupt_after=["a"])

    def test_concurrent_async_calls(self):
        service = Service(True)
        graph = durable(chain(QuorateSaver(self.app), service))

        async def converse(thread):
            config = {"configurable": {"thread_id": thread}}
            await graph.ainvoke({"log": [thread]}, config)
            nodes = [node async for chunk in graph.astream({"log": []}, config) for node in chunk]
            return "".join((await graph.aget_state(config)).values["log"] + nodes)

        async def handler(t):
            return await t.map("threads", converse, "xy")

        self.assertEqual((self.run_handler(handler), len(service.calls)), (["xababab", "yababab"], 8))

    def test_limits_and_mistakes(self):
        def recurse(graph):
            self.assertRaises(GraphRecursionError, graph.invoke, {"log": []}, CONFIG | {"recursion_limit": 1})

        self.compare(chain, recurse, has_outages=False)
        large = os.urandom(3 * _langgraph_calls.PART_CHARS)
        self.compare(chain, lambda graph: graph.invoke({"log": [large]}, CONFIG)["log"][0] == large)
        self.assertRaisesRegex(TypeError, "no QuorateSaver", durable, chain(InMemorySaver(), None))
        graph = durable(chain(QuorateSaver(self.app), None))
        self.assertRaisesRegex(Exception, "no thread ID", self.run_handler, lambda t: graph.invoke({}))
