"""Runs one call of a function tool, an MCP tool or an agent tool of the OpenAI Agents SDK as a step."""

import copy
import functools
from collections.abc import Callable
from contextlib import AbstractContextManager, nullcontext
from typing import Any

from agents import FunctionTool
from agents.tool import ToolOutputFileContent, ToolOutputImage, ToolOutputText
from agents.tool_context import ToolContext

from ..._core import codec as _codec
from ..._core.config import log
from ..._core.frames import Frame
from ..._errors import PermanentError, RestartError, StepError, causes, describe
from ..._introspection.agents_captures import Variables, captures
from ..._introspection.agents_members import AGENTS, HANDLES_ERRORS, IS_SYNC
from ..._proxy import mcp_calls as _mcp_calls
from ..._proxy.tool_waits import in_adapter, is_tool_outage
from ..._steps.runners import resolve
from ..._steps.tool_state.journal import Call, Run
from ..._steps.tool_state.unsaved import SHARED, warning_of_changes
from ..._steps.uncaught import Uncaught
from .questions import adopt_questions, pass_questions
from .steps import RunSteps, Unsaved, is_tagged

consume_agent_tool_run_result = AGENTS.imported("agents.agent_tool_state", "consume_agent_tool_run_result")
get_agent_tool_state_scope = AGENTS.imported("agents.agent_tool_state", "get_agent_tool_state_scope")
peek_agent_tool_run_result = AGENTS.imported("agents.agent_tool_state", "peek_agent_tool_run_result")
invoke_function_tool = AGENTS.imported("agents.tool", "invoke_function_tool")
resolve_function_tool_failure_error_function = AGENTS.imported("agents.tool", "resolve_function_tool_failure_error_function")
set_function_tool_failure_error_function = AGENTS.imported("agents.tool", "set_function_tool_failure_error_function")


class _WatchedContext(ToolContext[Any]):
    _on_read: Callable[[], None] | None = None

    def __getattribute__(self, name: str) -> Any:
        if name == "context" and self._on_read:
            self._on_read()
        return super().__getattribute__(name)


class ToolCall:
    """nested encloses an agent tool, and makes its run durable. agent_tool is the outermost one around this call.

    variables is None if the run has tool_state.
    """

    def __init__(
        self,
        steps: RunSteps,
        run: Run,
        tool: FunctionTool,
        context: ToolContext[Any],
        arguments: str,
        nested: Callable[[], AbstractContextManager[None]],
        is_mcp: bool,
        variables: Variables | None,
        agent_tool: Frame | None,
    ) -> None:
        self._steps = steps
        self._run = run
        self._journal = run.journal
        self._tool = tool
        self._context = context
        self._arguments = arguments
        self._nested = nested
        self._is_mcp = is_mcp
        self._captures = captures(tool, variables.local, run.journal.packages) if variables else {}
        self._globals = [(name, SHARED, read) for name, read in variables.globals_of(tool).items()] if variables else []
        self._agent_tool = agent_tool
        self._name = f"tool/{context.tool_call_id}"
        self._waits = bool(steps.core._outage_wait(self._name, {}))
        is_handled = hasattr(tool.on_invoke_tool, HANDLES_ERRORS)  # a custom FunctionTool's error ends the run
        self._explain = resolve_function_tool_failure_error_function(tool) if is_handled else None
        self._failed: Call | None = None  # the latest try, if an outage has ended it
        self._outage: Exception | None = None

    async def run(self) -> Any:
        _mcp_calls.track_callers()  # outside the step, which would save its error
        try:
            output = await self._step(self._name, self._try)
        except Unsaved as unsaved:
            return unsaved.outcome
        except StepError as error:
            has_waited = self._waits and error._outage and not self._steps.core._store.is_probing()
            if not (has_waited and self._explain):
                raise
            return await self._step(f"{self._name}!error", functools.partial(self._report, self._outage or error))
        self._interrupted_run(consume_agent_tool_run_result)  # a replay has skipped its resumption
        return output

    async def _step(self, name: str, function: Callable[[], Any]) -> Any:
        full_name = ""

        def note_name(opened: str) -> None:
            nonlocal full_name
            full_name = opened
            self._journal.open(opened, self._run, self._captures)
            if self._agent_tool:
                pass_questions(self._steps.core, self._frame())
                adopt_questions(self._steps.core, self._frame(), self._agent_tool)

        try:
            return await self._steps.step(name, function, self._arguments, retry_at_once=False, opened=note_name)
        finally:
            self._journal.close(full_name)

    def _frame(self) -> Frame:
        frame = self._steps.core.operations.parent()
        assert frame
        return frame

    async def _try(self) -> Any:
        frame = self._frame()
        is_stale = self._failed and (self._failed.changes or self._is_mcp)
        if is_stale and self._steps.attempt.repeatable:  # only the handler can create the context and the connections again
            await self._steps.restart(f"the tool {self._tool.name} is tried again after an outage")
        is_current = is_tagged(frame.fingerprint)  # an older SDK has named the steps inside differently
        if not is_current and self._steps.core._store.history.has(f"{frame.name}/{self._name}"):
            return await self._step(self._name, self._try)  # it has wrapped the tools of result.last_agent twice
        is_threaded = getattr(self._tool.on_invoke_tool, IS_SYNC, False)
        nested = self._nested() if self._tool._is_agent_tool and is_current else nullcontext()
        try:
            with self._journal.call(frame, is_threaded) as call, nested:
                output = _tool_output(await self._invoke(call))
        except Exception as error:
            if self._waits and self._steps.attempt.outage_of(error):
                self._failed = call
                self._outage = error
            elif not any(inner.retryable for inner in Uncaught(error).errors):  # a later step would make that failure final
                self._journal.save(call)
            raise
        if self._interrupted_run(peek_agent_tool_run_result):
            raise Unsaved(output)
        self._journal.save(call)
        return output

    async def _invoke(self, call: Call) -> Any:
        context: Any = copy.copy(self._context)
        context.__class__ = _WatchedContext
        context._on_read = functools.partial(self._journal.note_read, call)
        tool = set_function_tool_failure_error_function(copy.copy(self._tool), self._on_error)
        invoke = tool.on_invoke_tool

        async def watched(*args: Any) -> Any:
            return await self._journal.watch(invoke(*args))

        tool.on_invoke_tool = watched
        in_adapter.set(True)  # the framework gives each call its own asyncio task
        with warning_of_changes(tool.name, self._globals + self._journal.unsaved()):
            return await invoke_function_tool(function_tool=tool, context=context, arguments=self._arguments)

    def _interrupted_run(self, get: Callable[..., Any]) -> bool:
        """Returns whether an agent tool awaits approval. The framework keeps its run only in memory."""
        if not (self._tool._is_agent_tool and self._context.tool_call):
            return False
        result = get(self._context.tool_call, scope_id=get_agent_tool_state_scope(self._context))
        return bool(result and result.interruptions)

    def _on_error(self, context: Any, error: Exception) -> Any:
        """Returns the text for the model, or None to raise the error in the step."""
        attempt = self._steps.attempt
        defers = attempt.defers_at_once() and attempt.rate_limit(error)
        waits = self._waits and attempt.outage_of(error)
        task_waits = attempt.repeatable and attempt.outage_wait is None and is_tool_outage(error)
        if any((defers, waits, task_waits)) or self._ends_run(error):
            return None
        if self._explain and not self._waits and Uncaught(error).outage(attempt):
            self._warn(error, 'to wait instead, set outage_wait="10m"')
        return self._explain(context, error) if self._explain else None

    def _ends_run(self, error: Exception) -> bool:
        if not self._tool._is_agent_tool:
            return isinstance(error, PermanentError) and not isinstance(error, StepError)
        is_cut = any(isinstance(cause, RestartError) for cause in causes(error))
        return is_cut or any(inner.matches(PermanentError) for inner in Uncaught(error).errors)

    async def _report(self, error: Exception) -> Any:
        assert self._explain
        self._warn(error, "it has outlasted outage_wait")
        with self._journal.call(self._frame(), is_threaded=False) as call:
            call.changes |= self._failed.changes if self._failed else {}
            output = _tool_output(await resolve(self._explain(self._context, error)))
        self._journal.save(call)
        return output

    def _warn(self, error: Exception, advice: str) -> None:
        message = "the model of task %s gets an outage as the result of the tool %s; %s: %s"
        log.warning(message, self._steps.attempt.id, self._tool.name, advice, " ".join(describe(error).split()))


def _tool_output(output: Any) -> Any:
    """Returns JSON that gives the model the same input as the output would."""
    structured = ToolOutputText | ToolOutputImage | ToolOutputFileContent
    if isinstance(output, structured):
        return output.model_dump(mode="json", exclude_none=True)
    if isinstance(output, list | tuple) and any(isinstance(item, structured) for item in output):
        return [_tool_output(item) for item in output]
    try:
        return output if _codec.encode(output) == output else str(output)
    except (TypeError, ValueError):
        return str(output)
