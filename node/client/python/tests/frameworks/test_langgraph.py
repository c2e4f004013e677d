"""Tests QuorateSaver with the real LangGraph, on a cluster."""

import asyncio
import operator
import os
import re
import threading
import unittest
import uuid
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Annotated, TypedDict
from unittest import mock

import checkout
from langgraph.checkpoint.base import empty_checkpoint
from langgraph.checkpoint.memory import InMemorySaver
from langgraph.func import entrypoint, task
from langgraph.graph import START, StateGraph
from langgraph.types import Command, Send, interrupt

import quorate
from quorate import langgraph, testing
from quorate._adapters.langgraph import thread as _langgraph_thread
from quorate.langgraph import QuorateSaver

CONFIG = {"configurable": {"thread_id": "thread é", "user": "ann"}}


class State(TypedDict):
    log: Annotated[list, operator.add]


def build(saver):
    """Fans out, and then has two interrupts in a subgraph."""
    inner = StateGraph(State).add_node("ask", lambda _: {"log": [interrupt("first"), interrupt("second")]}).add_edge(START, "ask")
    outer = StateGraph(State).add_node("item", lambda i: {"log": [i]}).add_node("inner", inner.compile())
    outer.add_conditional_edges(START, lambda _: [Send("item", i) for i in range(5)]).add_edge("item", "inner")
    return outer.compile(checkpointer=saver)


def summary(state):
    return state.values, state.next, [i.value for i in state.interrupts], state.metadata["step"], bool(state.parent_config)


def put(saver, value, config=CONFIG):
    return saver.put(config, empty_checkpoint() | {"channel_values": {"value": value}}, {}, {})


def values(checkpoints):
    return [saved.checkpoint["channel_values"]["value"] for saved in checkpoints]


class Saver(unittest.TestCase):
    def setUp(self):
        self.app = quorate.App()
        self.name = uuid.uuid4().hex

    def saver(self):
        """Each one has an empty cache, like another process."""
        return QuorateSaver(self.app, name=self.name)

    def test_it_agrees_with_the_saver_of_langgraph(self):
        def observe(saver):
            build(saver()).invoke({"log": [b"\xff"]}, CONFIG)
            yield summary(build(saver()).get_state(CONFIG, subgraphs=True).tasks[0].state)
            for answer in "ab":
                yield build(saver()).invoke(Command(resume=answer), CONFIG)["log"]
            graph = build(saver())
            history = list(graph.get_state_history(CONFIG))
            yield graph.invoke(None, graph.update_state(history[1].config, {"log": ["fork"]}, as_node="inner"))
            for options in {}, {"limit": 2}, {"before": history[1].config}, {"filter": {"source": "loop", "user": "ann"}}:
                yield list(map(summary, graph.get_state_history(CONFIG, **options)))
            yield summary(graph.get_state(history[0].config)), len(list(saver().list(None)))
            saver().delete_thread("thread é")
            yield graph.get_state(CONFIG).values, list(saver().list(None))
            yield graph.invoke({"log": []}, CONFIG)["log"]

        memory = InMemorySaver()
        self.assertEqual(list(observe(self.saver)), list(observe(lambda: memory)))

    def test_async_graphs(self):
        async def observe(saver):
            graph = build(saver)
            for input in {"log": []}, Command(resume="a"), Command(resume="b"):
                await graph.ainvoke(input, CONFIG)
            history = [summary(state) async for state in graph.aget_state_history(CONFIG)]
            await saver.adelete_thread("thread é")
            return history, await saver.aget_tuple(CONFIG)

        self.assertEqual(asyncio.run(observe(self.saver())), asyncio.run(observe(InMemorySaver())))

    def test_a_finished_task_does_not_run_again(self):
        calls = []
        draft = task(name="draft")(lambda: calls.append("draft") or "text")

        @entrypoint(checkpointer=self.saver())
        def flow(_):
            return draft().result(), interrupt("ok?")

        config = {"configurable": {"thread_id": uuid.uuid4()}}
        flow.invoke(0, config)
        self.assertEqual((flow.invoke(Command(resume="yes"), config), calls), (("text", "yes"), ["draft"]))

    @mock.patch.multiple(_langgraph_thread, HEAD_STEPS=4, SEGMENT_STEPS=4)
    def test_concurrent_writers_fill_several_segments(self):
        with ThreadPoolExecutor() as pool:
            savers = [self.saver() for _ in range(3)]
            configs = list(pool.map(lambda i: put(savers[i % 3], i), range(24)))
        order = sorted(range(24), key=lambda i: configs[i]["configurable"]["checkpoint_id"], reverse=True)
        saver = self.saver()
        self.assertEqual(values(saver.list(CONFIG)), order)
        self.assertEqual(values(saver.list(CONFIG, before=configs[order[10]])), order[11:])
        for value in "old", "new":
            saver.put_writes(configs[0], [("log", value), ("__error__", value)], "task")
        self.assertEqual(savers[0].get_tuple(configs[0]).pending_writes, [("task", "__error__", "new"), ("task", "log", "old")])
        saver.delete_thread("thread é")
        states = [task["state"] for task in self.app.request("GET", f"/v1/tasks?target={self.name}")["tasks"]]
        self.assertEqual((set(states), len(states) > 3), ({"cancelled"}, True))
        put(savers[1], "again")
        self.assertEqual(values(savers[2].list(CONFIG)), ["again"])

    @mock.patch.object(langgraph, "_CACHED_THREADS", 2)
    def test_limits(self):
        saver = self.saver()
        large = os.urandom(2 << 20)
        for thread_id, value in enumerate([large, 1, 2]):
            put(saver, value, {"configurable": {"thread_id": thread_id}})
        self.assertEqual(list(saver._threads._caches[self.app._link.cluster]), ["1", "2"])
        self.assertEqual(sorted(saver.threads()), ["0", "1", "2"])
        self.assertTrue(values(saver.list({"configurable": {"thread_id": "0"}})) == [large])
        self.assertRaisesRegex(ValueError, "exceeds 32 MiB", put, saver, bytes(33 << 20))
        self.assertRaisesRegex(ValueError, "thread_id", saver.get_tuple, {})
        self.assertRaisesRegex(ValueError, "invalid", QuorateSaver, name="a:b")


class Applications(checkout.Case):
    def test_checkout(self):
        self.check_checkout("checkout_langgraph.py")

    def test_a_graph_stops_with_its_task(self):
        app = quorate.App("https://node.invalid")
        visited = []
        ended = threading.Event()

        @app.task("test:graph")
        def handler(t):
            def first(state):
                t._attempt.stop("the task was cancelled")

            nodes = [first, ("second", visited.append)]
            graph = StateGraph(State).add_sequence(nodes).add_edge(START, "first").compile(checkpointer=QuorateSaver(app))
            if not ended.is_set():
                ended.set()
                graph.invoke({"log": []}, CONFIG, durability="sync")

        testing.run(app, handler)
        self.assertEqual((ended.is_set(), visited), (True, []))

    def test_the_example_of_the_guide(self):
        page = (Path(__file__).parents[5] / "docs/develop/langgraph.md").read_text()
        example = {"__name__": __name__}
        exec(re.search(r"```python\n(.*?)```", page, re.DOTALL)[1], example)
        run = testing.run(example["app"], example["order"], "tea", answers={"ok": "yes"}, results={"pay": "receipt"})
        self.assertEqual((run.result(), [effect.input for effect in run.effects]), ("receipt", [["tea"]]))
