"""The adapter changes nothing when it is imported, and fails clearly if the framework lacks a private member."""

import importlib
import runpy
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any
from unittest import mock

import agents
import scripted
from mcp.client import streamable_http

from quorate import AsyncContext, openai_agents
from quorate._introspection import agents_members as _agents_members
from quorate._introspection import mcp_client
from quorate._introspection import private_members as _private_members

TESTED = r", which Quorate needs; install a tested version of openai-agents \(0\.10\.x\)"
IMPORTED = {  # by the module of the adapter
    "_adapters.openai_agents.model": ["usage.deserialize_usage", "usage.serialize_usage"],
    "_introspection.agents_members": ["run.get_default_agent_runner", "run.set_default_agent_runner"],
    "_adapters.openai_agents.tool": [
        "agent_tool_state.consume_agent_tool_run_result",
        "agent_tool_state.get_agent_tool_state_scope",
        "agent_tool_state.peek_agent_tool_run_result",
        "tool.invoke_function_tool",
        "tool.resolve_function_tool_failure_error_function",
        "tool.set_function_tool_failure_error_function",
    ],
}
IMPORT_PROGRAM = """
import atexit, signal, sys, threading
import agents, mcp.client.streamable_http

def members():
    modules = [module for name, module in list(sys.modules.items()) if name != "__main__"]
    classes = [value for module in modules for value in vars(module).values() if type(value) in (type, type(agents.Model))]
    return {(id(owner), name): (owner, value) for owner in modules + classes for name, value in vars(owner).items()}

def process():
    return threading.enumerate(), [signal.getsignal(number) for number in signal.valid_signals()], atexit._ncallbacks()

before = members(), process()
import quorate.openai_agents
after = members(), process()
changed = [(owner, key[1]) for key, (owner, value) in before[0].items() if after[0].get(key, (0, 0))[1] is not value]
assert not changed, changed
assert before[1] == after[1], (before[1], after[1])
"""


@contextmanager
def without(owner: object, name: str) -> Iterator[None]:
    with mock.patch.object(owner, name):
        value = vars(owner)[name]
        delattr(owner, name)
        try:
            yield
        finally:
            setattr(owner, name, value)


def echo(input: str) -> str:
    return input


class Members(scripted.Case):
    def error(self, input: Any = "echo:tea", **options: Any) -> str:
        async def handler(t: AsyncContext) -> None:
            await openai_agents.run(t, self.agent(echo), input, **options)

        _agents_members.check_tools.cache_clear()
        return str(self.start(handler).error)

    def test_importing_changes_nothing(self) -> None:
        result = subprocess.run([sys.executable, "-c", IMPORT_PROGRAM], capture_output=True, text=True)
        self.assertEqual(result.returncode, 0, result.stderr)

    def test_a_missing_function(self) -> None:
        for adapter, names in IMPORTED.items():
            for name in names:
                module, function = name.split(".")
                expected = self.assertRaisesRegex(RuntimeError, rf"openai-agents \d\S+ has no agents.{name}{TESTED}")
                with self.subTest(name), without(importlib.import_module(f"agents.{module}"), function), expected:
                    runpy.run_path(str(sys.modules[f"quorate.{adapter}"].__file__), run_name=f"quorate.{adapter}_copy")

    def test_a_missing_member_of_a_tool(self) -> None:
        def sample(change: Callable[[Any], object]) -> Any:
            tool = agents.function_tool(_agents_members._sample)
            change(tool)
            return mock.patch.object(_agents_members, "function_tool", return_value=tool)

        for name in "_is_agent_tool", "_agent_instance":
            with sample(lambda tool, name=name: delattr(tool, name)), without(agents.FunctionTool, name):
                self.assertRaisesRegex(
                    RuntimeError, f"FunctionTool.{name}{TESTED}", _agents_members.check_tools.__wrapped__, True
                )
        with without(type(agents.function_tool(echo).on_invoke_tool), _agents_members.HANDLES_ERRORS):
            self.assertRegex(self.error(), _agents_members.HANDLES_ERRORS + TESTED)
        with mock.patch("agents.tool._SYNC_FUNCTION_TOOL_MARKER", "renamed"):
            self.assertRegex(self.error(), _agents_members.IS_SYNC + TESTED)
        with sample(lambda tool: delattr(tool.on_invoke_tool, "_invoke_tool_impl")):
            self.assertRegex(self.error(), f"_invoke_tool_impl{TESTED}")
        with sample(lambda tool: setattr(tool.on_invoke_tool, "_invoke_tool_impl", echo)):
            self.assertRegex(self.error(), f"the_func in function_tool{TESTED}")
            self.assertEqual(self.calls["model"], 0)
            self.assertEqual(self.error(tool_state={}), "")  # only the search needs it

    def test_a_missing_member_of_a_run_state_or_a_session(self) -> None:
        for name in "_context", "_current_agent", "_last_processed_response", "_original_input":
            state = mock.NonCallableMock(agents.RunState, _original_input="hi")
            delattr(state, name)
            self.assertRegex(self.error(state), name + TESTED)
        session = agents.SQLiteSession("chat")
        session.close()
        del session._is_memory_db
        self.assertRegex(self.error(session=session), f"SQLiteSession._is_memory_db{TESTED}")

    def test_a_missing_member_of_mcp(self) -> None:
        def request_context(metadata: object, session_message: object) -> None:
            pass

        removals = {
            "StreamableHTTPTransport._handle_post_request": without(
                streamable_http.StreamableHTTPTransport, "_handle_post_request"
            ),
            "RequestContext.read_stream_writer": mock.patch.object(streamable_http, "RequestContext", request_context),
        }
        for name, removal in removals.items():
            with removal, mock.patch.object(mcp_client, "_wrap_client", mcp_client._wrap_client.__wrapped__):
                self.assertRegex(self.error(), rf"mcp \d\S+ has no {name}, .*tested version of mcp \(1\.x\)")

    def test_an_untested_version_gets_one_warning(self) -> None:
        with (
            mock.patch.object(_private_members, "_installed_version", return_value="0.100.1"),
            self.assertLogs("quorate") as logs,
        ):
            self.assertEqual(self.error(), "")
        self.assertEqual(len(logs.output), 1)
        self.assertRegex(logs.output[0], r"not tested with openai-agents 0\.100\.1.*0\.10\.x")
