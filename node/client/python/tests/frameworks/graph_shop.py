"""The usual graph of a LangGraph agent, with a scripted model."""

import operator
from typing import Annotated

from langchain_core.messages import AIMessage
from langgraph.graph import END, START, MessagesState, StateGraph
from langgraph.prebuilt import tools_condition
from langgraph.types import Send

CONFIG = {"configurable": {"thread_id": "thread"}}
TIMEOUT = 60


class State(MessagesState):
    items: Annotated[list[str], operator.add]


def call(name, id=None, **args):
    return {"name": name, "args": args, "id": id or "-".join([name, *args.values()])}


def scripted(turns, messages):
    """Makes the calls of each turn after the user's latest message, and then ends."""
    kinds = [message.type for message in reversed(messages)]
    turn = kinds[: kinds.index("human")].count("ai")
    return AIMessage("", tool_calls=turns[turn] if turn < len(turns) else [])


def agent(tools, turns, saver=None, sends=False, **options):
    def send_each(state):
        return [Send("tools", [each]) for each in state["messages"][-1].tool_calls] or END

    builder = StateGraph(State).add_node("model", lambda state: {"messages": [scripted(turns, state["messages"])]})
    builder.add_node("tools", tools, **options).add_edge(START, "model").add_edge("tools", "model")
    return builder.add_conditional_edges("model", send_each if sends else tools_condition).compile(saver)
