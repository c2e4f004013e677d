"""The worker of test_langgraph_workers. It also runs on released SDKs, and prints each piece of work that it does."""

import random
import sys
import threading
from typing import Annotated, Any

from graph_shop import agent, call
from langgraph.prebuilt import InjectedState, ToolNode

import quorate
from quorate.langgraph import QuorateSaver, durable

target, stalls = sys.argv[1:]
app = quorate.App(strict=True, outage_wait="10m")
saver = QuorateSaver(app, name=target)


def note(text):
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()
    return text


class Cart:
    def __init__(self):
        self.items = []

    def add(self, item: str) -> str:
        """Adds an item."""
        self.items.append(note(item))
        return "added"


@app.task(f"cart:{target}", retry_delay=0.01)
def shop(t):
    cart = Cart()

    def put(item):
        return cart.add(item)

    def wish(item: str) -> str:
        """Adds an item through a helper."""
        return put(item)

    def stock() -> str:
        """Never returns in a worker that is to be killed."""
        if stalls == "yes":
            note("stalled")
            threading.Event().wait()
        return note("stock")

    turns = [[call("add", item="tea")], [call("wish", item="jam"), call("stock")], [call("add", item="milk")]]
    graph = durable(agent(ToolNode([cart.add, wish, stock]), turns, saver), tool_state=cart)
    graph.invoke({"messages": ["go"]}, {"configurable": {"thread_id": t.key}})
    t.ask("ok", "Order it?")
    return cart.items


@app.task(f"order:{target}")
def order(t):
    def reserve(item: str) -> str:
        """Saves a step, and then waits in the middle of the graph."""
        return t.step(f"reserve-{item}", note, item) + " " + t.ask(f"ok-{item}", item)

    turns = [[call("reserve", item="tea")], [call("reserve", item="jam")]]
    state = durable(agent(ToolNode([reserve]), turns, saver)).invoke({"messages": ["go"]}, {"configurable": {"thread_id": t.key}})
    return [message.content for message in state["messages"] if message.type == "tool"]


@app.task(f"lookup:{target}")
def lookup(t: quorate.Context) -> None:
    record = random.Random(0).randbytes(600 << 10).hex()  # a step saves it in two parts

    def read() -> str:
        """Returns an internal record."""
        note("read")
        return record

    def confirm() -> Any:
        """Waits while the node is unfinished."""
        return t.ask("ok", "Go on?")

    def check(state: Annotated[dict[str, Any], InjectedState]) -> None:
        """Notes whether the graph has the whole record."""
        note("intact" if state["messages"][2].content == record else "damaged")

    graph = durable(agent(ToolNode([read, confirm, check]), [[call("read"), call("confirm")], [call("check")]], saver))
    graph.invoke({"messages": ["go"]}, {"configurable": {"thread_id": t.key}, "max_concurrency": 1}, output_keys=["items"])


@app.task(f"report:{target}")
def report(t: quorate.Context) -> None:
    text = random.Random(0).randbytes(600 << 10).hex()
    durable(agent(ToolNode([]), [], saver)).invoke({"messages": [text]}, {"configurable": {"thread_id": t.key}})


app.run()
