"""Checks the private members of the OpenAI Agents SDK that the adapter uses, and wraps its default runner."""

import functools

from agents import function_tool

from .agents_captures import _function
from .private_members import Framework

AGENTS = Framework("openai-agents", ("0.10",))
HANDLES_ERRORS = "__agents_bind_function_tool__"  # on the invoker of a tool whose errors go to the model
IS_SYNC = "__agents_sync_function_tool__"  # on the invoker of a tool that runs on a thread


_get_default_runner = AGENTS.imported("agents.run", "get_default_agent_runner")
_set_default_runner = AGENTS.imported("agents.run", "set_default_agent_runner")


def wrap_default_runner(wrapper: type) -> None:
    """Replaces the framework's global runner with wrapper(runner), unless that has been done."""
    runner = _get_default_runner()
    if not isinstance(runner, wrapper):
        _set_default_runner(wrapper(runner))


def check_run_state(state: object) -> None:
    for name in "_context", "_current_agent", "_last_processed_response", "_original_input":
        AGENTS.member(state, name)


@functools.cache
def check_tools(is_searched: bool) -> None:
    """Examines a sample, because a program's own tool may rightly lack these members. is_searched means without tool_state."""
    tool = function_tool(_sample, use_docstring_info=False)
    AGENTS.member(tool, "_is_agent_tool")
    AGENTS.member(tool.on_invoke_tool, HANDLES_ERRORS)
    AGENTS.member(tool.on_invoke_tool, IS_SYNC)
    if is_searched:
        AGENTS.member(tool, "_agent_instance")
        AGENTS.member(tool.on_invoke_tool, "_invoke_tool_impl")
        if _function(tool) is not _sample:
            raise AGENTS.missing("variable the_func in function_tool")


def _sample() -> None:
    pass
