"""The worker of test_langgraph_workers. It also runs on released SDKs, and prints each piece of work that it does."""

import sys
import threading

from graph_shop import agent, call
from langgraph.prebuilt import ToolNode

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


app.run()
