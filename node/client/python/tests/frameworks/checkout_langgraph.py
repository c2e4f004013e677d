"""The worker of checkout on LangGraph."""

import operator
from typing import Annotated

from checkout_app import app, pay, post, target, version
from langchain_core.messages import ToolMessage, convert_to_openai_messages
from langchain_core.tools import InjectedToolCallId, tool
from langgraph.graph import START, MessagesState, StateGraph
from langgraph.prebuilt import ToolNode
from langgraph.types import Command, Send, interrupt

from quorate.langgraph import QuorateSaver


class State(MessagesState):
    items: Annotated[list[str], operator.add]
    total: Annotated[int, operator.add]
    answer: str


@tool
def add(item: str, call: Annotated[str, InjectedToolCallId]) -> Command:
    """Adds an item to the cart."""
    return Command(update={"items": [item], "total": post("/price", item), "messages": [ToolMessage("added", tool_call_id=call)]})


def model(state):
    messages = [{"role": "system", "content": f"Prompt {version}"}, *convert_to_openai_messages(state["messages"])]
    return {"messages": [post("/chat/completions", {"messages": messages})["choices"][0]["message"]]}


graph = (
    StateGraph(State)
    .add_node(model)
    .add_node("tools", ToolNode([add]))
    .add_node("review", lambda state: {"answer": interrupt(f"Pay {state['total']}?")})
    .add_edge(START, "model")
    .add_conditional_edges(
        "model", lambda state: [Send("tools", [call]) for call in state["messages"][-1].tool_calls] or "review"
    )
    .add_edge("tools", "model")
    .compile(checkpointer=QuorateSaver(app))
)


@app.task(f"shop:{target}", retry_delay=0.01)
def shop(t, wish):
    config = {"configurable": {"thread_id": t.key}}

    def fill():
        input = None if graph.get_state(config).created_at else {"messages": [wish]}
        return graph.invoke(input, config, durability="sync")["__interrupt__"][0].value

    def resume(answer):
        state = graph.invoke(Command(resume=answer), config, durability="sync")
        return state["answer"] == "yes" and {"items": state["items"], "total": state["total"]}

    if cart := t.step("resume", resume, t.ask("ok", t.step("fill", fill))):
        return t.call("pay", pay, cart, key=f"pay-{t.key}")


app.run(version=version)
