"""Copies a graph, so that its ToolNodes pass each call to tools.py. The original stays as it is.

The copies override ToolNode._run_one and _arun_one. The public wrap_tool_call does not fit, because with
handle_tool_errors a node gives every error that passes through a wrapper to the model, even an interrupt.
"""

import copy
import functools
import sys
from types import MethodType
from typing import Any

from langchain_core.runnables import RunnableSequence, RunnableWithFallbacks
from langchain_core.runnables.base import RunnableBindingBase
from langgraph.pregel import Pregel

from ..._core.blocking import drive
from ..._introspection.langgraph_members import LANGGRAPH
from .tools import NodeRun, running_node

_PARTS = {  # the public fields in which a runnable holds others
    RunnableBindingBase: ("bound",),
    RunnableWithFallbacks: ("runnable", "fallbacks"),
    RunnableSequence: ("first", "middle", "last"),
}


class _DurableToolNode:
    """Precedes a node's own class."""

    def __init_subclass__(cls) -> None:
        """Hides the copy's class from the hook of the node's class, which may register it or require arguments."""

    @property
    def tools_by_name(self) -> Any:
        original: Any = super()
        run = running_node.get()
        return run.state.watched(original.tools_by_name) if run and run.state else original.tools_by_name

    def invoke(self, input: Any, config: Any = None, **options: Any) -> Any:
        original: Any = super()
        with NodeRun.enter(config, is_async=False) as run:
            if run:
                LANGGRAPH.member(type(self).__bases__[-1], "_run_one")
            return original.invoke(input, run.config if run else config, **options)

    async def ainvoke(self, input: Any, config: Any = None, **options: Any) -> Any:
        original: Any = super()
        with NodeRun.enter(config, is_async=True) as run:
            if run:
                LANGGRAPH.member(type(self).__bases__[-1], "_arun_one")
            try:
                return await original.ainvoke(input, run.config if run else config, **options)
            except Exception as error:
                if run:
                    await run.await_other_calls(error)
                raise

    def _run_one(self, call: Any, *args: Any, **options: Any) -> Any:
        original: Any = super()
        if run := running_node.get():
            return drive(run.call(call, lambda: original._run_one(call, *args, **options), is_threaded=True))
        return original._run_one(call, *args, **options)

    async def _arun_one(self, call: Any, *args: Any, **options: Any) -> Any:
        original: Any = super()
        if run := running_node.get():
            is_threaded = getattr(original.tools_by_name.get(call["name"]), "coroutine", None) is None
            return await run.call(call, lambda: original._arun_one(call, *args, **options), is_threaded)
        return await original._arun_one(call, *args, **options)


def copy_as(mixin: type, original: Any, **attributes: Any) -> Any:
    """Returns a shallow copy whose class has the mixin before the original's class, and the attributes."""
    kind = type(original)
    bases = (kind,) if issubclass(kind, mixin) else (mixin, kind)
    duplicate: Any = object.__new__(type(kind.__name__, bases, attributes))
    vars(duplicate).update(vars(original))
    return duplicate


def durable_nodes(graph: Any) -> dict[str, Any]:
    """Returns the graph's nodes, with a copy of each one that contains a ToolNode."""
    nodes = dict(graph.nodes)
    for name, node in nodes.items():
        if (bound := _durable(node.bound)) is not node.bound:
            nodes[name] = node.copy({"bound": bound})
    return nodes


def _durable(value: Any) -> Any:
    """Returns the value itself unless it contains a ToolNode. A function is opaque."""
    prebuilt = sys.modules.get("langgraph.prebuilt")  # a program with a ToolNode has imported it
    if not prebuilt or isinstance(value, _DurableToolNode):
        return value
    if isinstance(value, prebuilt.ToolNode):
        return _copy_tool_node(value)
    if isinstance(value, list | tuple):
        items = [_durable(item) for item in value]
        return value if all(new is old for new, old in zip(items, value, strict=True)) else items
    if isinstance(value, Pregel):
        nodes = durable_nodes(value)
        parts = {} if nodes == value.nodes else {"nodes": nodes}
    else:
        fields = next((names for kind, names in _PARTS.items() if isinstance(value, kind)), ())
        parts = {name: part for name in fields if (part := _durable(getattr(value, name))) is not getattr(value, name)}
    if not parts:
        return value
    duplicate = copy.copy(value)
    vars(duplicate).update(parts)
    return duplicate


def _copy_tool_node(node: Any) -> Any:
    """The copy shares the node's attributes, which a program may set or read later."""
    methods = {  # the node calls itself through these
        name: property(functools.partial(MethodType, value.__func__))
        for name, value in vars(node).items()
        if isinstance(value, MethodType) and value.__self__ is node
    }
    duplicate = copy_as(_DurableToolNode, node, **methods)
    duplicate.__dict__ = vars(node)
    return duplicate
