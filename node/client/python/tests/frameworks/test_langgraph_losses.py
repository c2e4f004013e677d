"""A task never completes without the changes to its tool_state, unless the worker has warned."""

import io
import itertools
import threading

import httpx
import test_langgraph_tools as base
from graph_shop import CONFIG, TIMEOUT, State, agent, call
from langgraph.graph import START, StateGraph
from langgraph.prebuilt import ToolNode
from test_langgraph_tools import INPUT

from quorate import PermanentError
from quorate.langgraph import durable


class Shop:
    def __init__(self):
        self.cart = []
        self.total = 0
        self.is_connected = False
        self.http = httpx.Client(transport=httpx.MockTransport(lambda _: httpx.Response(200, headers={"set-cookie": "a=secret"})))
        self._lock = threading.Lock()
        self._tokens = []

    def __enter__(self):
        return self._lock.__enter__()

    def __exit__(self, *error):
        return self._lock.__exit__(*error)


class Clients(base.Case):
    def replayed(self, *changes):
        """Returns the state as the last replay has it. Each change is a tool call."""
        states = []

        def handler(t):
            state = {"shop": Shop(), "log": io.StringIO()}

            def change(number: str):
                """Changes the state."""
                changes[int(number)](state)

            turns = [[call("change", number=str(number))] for number in range(len(changes))]
            durable(agent(ToolNode([change]), turns, self.saver), tool_state=state).invoke(INPUT, CONFIG)
            t.sleep("wait", "1h")
            states.append(state)

        run = self.start(handler)
        run.result()
        self.assertNotIn("secret", repr(run.steps))
        return states[-1]

    def test_the_cart_of_a_context_manager_is_restored(self):
        def add(state):
            with (shop := state["shop"]):
                shop.http.get("http://shop.invalid")
                shop.cart.append("tea")
                shop.total += 3

        with self.assertNoLogs("quorate", "WARNING"):
            shop = self.replayed(add, add)["shop"]
        self.assertEqual((shop.cart, shop.total), (["tea", "tea"], 6))

    def test_unsaved_changes_get_a_warning(self):
        with self.assertLogs("quorate", "WARNING") as logs:
            self.replayed(lambda state: state["shop"]._tokens.append("secret"), lambda state: state["log"].write("secret"))
        self.assertRegex(str(logs.output), "tool_state.shop: a client.*private attributes.*tool_state.log: StringIO")

    def test_a_flag_is_not_restored_without_its_connection(self):
        with self.assertLogs("quorate", "WARNING") as logs:
            state = self.replayed(lambda state: vars(state["shop"]).update(_connection=threading.Lock(), is_connected=True))
        self.assertIn("tool_state.shop.is_connected", str(logs.output))
        self.assertFalse(state["shop"].is_connected)

    def test_a_client_that_a_tool_has_created_is_not_saved(self):
        state = self.replayed(
            lambda state: state.update(new=Shop()), lambda state: vars(state.get("new", Shop())).update(total=1)
        )
        self.assertNotIn("new", state)


class Retries(base.Case):
    def failed(self, is_nested=False):
        """Returns a task that has filled its cart, and then has failed once."""
        self.is_fixed = False
        self.config = CONFIG

        def handler(t):
            cart = t.step("load", list)

            def add(item: str):
                """Adds an item."""
                cart.append(item)

            graph = agent(
                ToolNode([add]), [[call("add", item="tea")], [call("add", item="jam")]], None if is_nested else self.saver
            )
            if is_nested:
                graph = StateGraph(State).add_node("inner", graph).add_edge(START, "inner").compile(self.saver)
            durable(graph, tool_state=cart).invoke(INPUT, self.config)
            t.step("after", list)
            if not self.is_fixed:
                raise PermanentError("broken")
            return cart

        run = self.start(handler)
        self.is_fixed = True
        return run

    def test_a_retry_that_deletes_changes_stops(self):
        for step, is_nested in ("/tool/add-tea", False), ("/tool/add-jam", True), ("load", False):
            with self.subTest(step):
                self.setUp()
                run = self.failed(is_nested)
                run.retry(next(each.name for each in run.steps if step in each.name)).resume()
                self.assertRegex(run.error, "a retry has deleted step .*add-jam.*a new thread ID")
                self.config = {"configurable": {"thread_id": "new"}}
                self.assertEqual(run.retry(force=True).resume().result(), ["tea", "jam"])

    def test_a_retry_after_the_graph_keeps_the_changes(self):
        self.assertEqual(self.failed().retry("after").resume().result(), ["tea", "jam"])

    def test_a_task_that_continues_keeps_its_thread(self):
        def handler(t, cart: list[str] | None):
            cart = list(cart or [])

            def add(item: str):
                """Adds an item."""
                cart.append(item)

            durable(agent(ToolNode([add]), [[call("add", item="tea")]], self.saver), tool_state=cart).invoke(INPUT, CONFIG)
            return cart if len(cart) == 3 else t.continue_with(cart)

        self.assertEqual(self.start(handler).result(), ["tea"] * 3)


class Advice(base.Case):
    def test_reloaded_data_needs_a_new_task(self):
        loads = itertools.count()

        def handler(t):
            cart = [next(loads)]

            def add():
                """Adds an item."""
                cart.append("tea")

            durable(agent(ToolNode([add]), [[call("add")]], self.saver), tool_state=cart).invoke(INPUT, CONFIG)

        self.assertRegex(self.start(handler).error, "step_differs.*submit a new task")

    def test_a_change_that_may_count_twice_in_a_plain_handler(self):
        barrier = threading.Barrier(2, timeout=TIMEOUT)
        numbers = itertools.count()
        self.outages = 1

        def handler(t):
            cart = {"items": [], "total": 0}

            def add(item: str):
                """Changes the cart while its sibling runs."""
                self.calls[item] += 1
                if self.calls[item] == 1:
                    barrier.wait()
                cart["items"].append(next(numbers))
                cart["total"] += 1
                if self.calls[item] == 1:
                    barrier.wait()
                return self.stock() if item == "jam" else "added"

            turns = [[call("add", item="tea"), call("add", item="jam")]]
            durable(agent(ToolNode([add]), turns, self.saver), tool_state=cart).invoke(INPUT, CONFIG)

        with self.assertLogs("quorate", "WARNING") as logs:
            self.start(handler).result()
        self.assertRegex(str(logs.output), "tool_state.total of task task-1 may count a change twice.*max_concurrency=1")
