"""Runs an agent of the OpenAI Agents SDK in steps, so that a crash or a wait repeats no finished model or tool call.

    @app.task("support:ticket")
    async def support(t: quorate.AsyncContext, text: str) -> str:
        order = await t.step("load", load_order, text)
        return (await openai_agents.run(t, agent, text, context=order, tool_state=order)).final_output

Model calls are the steps model, model~2 and so on. Function, MCP and agent tools are the steps tool/CALL_ID.
Runs may be concurrent. This module needs the package openai-agents.

- A question `manager` inside a tool is the step `tool/CALL_ID/manager`. Each value may have up to 1 MiB, and so may a
  session's history. The saved changes of a task's tools may have 16 MiB.
- A model call is tried three times, and a tool once. An error that ends the run uses an attempt of the task,
  and the next attempt makes that call again. An outage is retried like that of any step, but in `quorate.testing`
  a model's outage uses the task's ordinary retries, so that a mock can end the run with twelve errors.
- With outage_wait, a tool waits out an outage before the model gets its error. A tool's PermanentError ends the run.
- A tool is a step. A replay restores its changes to tool_state, and to nothing else. Pass {} if tools change nothing.
  Agent tools and handoffs share the run's tool_state. `quorate help introspection` describes a run without the option.
- If a changed field starts a replay with another value, the task stops with step_differs, so load the state in a step.
- For a run inside t.step, t.stream or t.map, pass the state as an argument of that step's function.
- The state consists of containers, dataclasses, Pydantic models and the application's own classes. Clients and other
  library objects are left alone. If a tool stores a library object, the worker warns. A replay leaves the place of a
  client, a private attribute or a cached property empty; the handler's use of any other such object fails the task.
- A deploy may remove a field that a tool has changed. If it also adds a field, which may be a renaming, the task fails.
- A tool calls `t.undo` to say what undoes it.
- Guardrails, hooks and on_handoff run again in a replay. A guardrail's own Runner.run saves the steps guardrail/model.
- `run_streamed` replaces `Runner.run_streamed`. To send its text to the task's readers, iterate over it in a
  generator for `t.stream`. A stream that breaks after its first text is a paid call, and uses an attempt.
"""

import contextvars
import copy
import dataclasses
import functools
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from agents import (
    Agent,
    FunctionTool,
    Handoff,
    Model,
    RunConfig,
    RunContextWrapper,
    Runner,
    RunResult,
    RunResultStreaming,
    RunState,
)
from agents.tool import ApplyPatchTool, ComputerTool, LocalShellTool
from agents.tool_context import ToolContext

from ._adapters.openai_agents.model import DurableModel, DurableProvider, user_messages
from ._adapters.openai_agents.session import DurableSession
from ._adapters.openai_agents.steps import RunSteps
from ._adapters.openai_agents.tool import ToolCall
from ._context import AsyncContext, Context
from ._core.blocking import drive
from ._core.frames import Frame
from ._errors import PermanentError
from ._introspection.agents_captures import Variables
from ._introspection.agents_members import AGENTS, check_run_state, check_tools, wrap_default_runner
from ._introspection.objects import application_packages
from ._steps import identity as _identity
from ._steps.steps import Steps
from ._steps.tool_state.journal import Journal, Run
from ._steps.tool_state.option import ToolState

__all__ = ["run", "run_sync", "run_streamed"]  # noqa: RUF022


async def run(
    t: AsyncContext,
    agent: Agent[Any],
    input: Any,
    *,
    run_config: RunConfig | None = None,
    tool_state: object = None,
    **options: Any,
) -> RunResult:
    """Like Runner.run. tool_state is the object whose changes by tools a replay restores. The agent is not modified."""
    adapter = _Adapter(_async_steps(t), agent, input, options | {"run_config": run_config}, tool_state)
    return await Runner.run(**adapter.arguments)


def run_sync(
    t: Context, agent: Agent[Any], input: Any, *, run_config: RunConfig | None = None, tool_state: object = None, **options: Any
) -> RunResult:
    """Like Runner.run_sync, in a plain handler. A tool that uses t must be a plain function."""
    if not isinstance(t, Context):
        raise TypeError("the first argument must be the context of a plain handler; in an async handler, await run")
    arguments = _Adapter(t._steps, agent, input, options | {"run_config": run_config}, tool_state).arguments
    result: RunResult = drive(t._steps._runner.call(lambda: Runner.run(**arguments), False, lambda value: value))
    return result


def run_streamed(
    t: AsyncContext,
    agent: Agent[Any],
    input: Any,
    *,
    run_config: RunConfig | None = None,
    tool_state: object = None,
    **options: Any,
) -> RunResultStreaming:
    """Like Runner.run_streamed. A saved model call yields only its text and its completed response."""
    adapter = _Adapter(_async_steps(t), agent, input, options | {"run_config": run_config}, tool_state)
    return Runner.run_streamed(**adapter.arguments)


def _async_steps(t: AsyncContext) -> Steps:
    if not isinstance(t, AsyncContext):
        raise TypeError("the first argument must be the context of an async handler; in a plain handler, call run_sync")
    return t._steps


@dataclasses.dataclass(frozen=True)
class _Host:
    """An agent tool or a guardrail, which calls the framework's Runner itself."""

    steps: Steps
    frame: Frame | None
    is_guardrail: bool
    outermost: Frame | None  # of directly nested agent tools


_host: contextvars.ContextVar[_Host | None] = contextvars.ContextVar("quorate_agent_host", default=None)
# The tool_state of the run whose tool or guardrail is executing. A run that starts there inherits it.
_inherited: contextvars.ContextVar[tuple[Steps, object] | None] = contextvars.ContextVar("quorate_tool_state", default=None)


class _NestedRunner:
    """Wraps the framework's default runner, and adapts only the runs that a _Host starts outside any further step."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner

    def __getattr__(self, name: str) -> Any:
        member = getattr(self._inner, name)
        host = _host.get()
        if name not in ("run", "run_streamed") or not host or host.steps.operations.parent() is not host.frame:
            return member

        def start(agent: Agent[Any], input: Any, **options: Any) -> Any:
            if "_quorate_original" in vars(agent):  # the host has called this module
                return member(agent, input, **options)
            return member(**_Adapter(host.steps, agent, input, options, None, host).arguments)

        return start


class _Proxy:
    """Stands for hooks or a guardrail, and passes some of their methods through a wrapper."""

    def __init__(self, target: Any, is_wrapped: Callable[[str], bool], wrapper: Callable[..., Any]) -> None:
        self._quorate_original = _original(target)
        self._is_wrapped = is_wrapped
        self._wrapper = wrapper

    @property  # type: ignore[misc]
    def __class__(self) -> type:  # the framework checks the class of hooks
        return type(self._quorate_original)

    def __getattr__(self, name: str) -> Any:
        member = getattr(object.__getattribute__(self, "_quorate_original"), name)
        return functools.partial(self._wrapper, member) if self._is_wrapped(name) else member


def _original(part: Any) -> Any:
    """A result's last agent and its state consist of an earlier run's copies."""
    return getattr(part, "__dict__", {}).get("_quorate_original", part)


def _copy(part: Any) -> Any:
    duplicate = copy.copy(part)
    duplicate._quorate_original = _original(part)
    return duplicate


class _Adapter:
    """Builds the arguments of one run from copies whose calls are steps."""

    def __init__(
        self, steps: Steps, agent: Agent[Any], input: Any, options: dict[str, Any], tool_state: object, host: _Host | None = None
    ) -> None:
        AGENTS.warn_if_untested()
        if isinstance(input, RunState):
            check_run_state(input)
        owner, inherited = _inherited.get() or (None, None)
        self._tool_state = inherited if tool_state is None and owner is steps else tool_state
        self._host = host
        self._agent_tool = host.outermost if host else None
        self._variables = Variables(steps._runner._owner) if self._tool_state is None else None
        self._copies: dict[int, tuple[Agent[Any], Agent[Any]]] = {}  # holds each original, so that its ID stays unique
        messages = user_messages(input=input._original_input if isinstance(input, RunState) else input)
        instructions = agent.instructions if isinstance(agent.instructions, str) else None
        model = agent.model if isinstance(agent.model, str) else None
        context = options.get("context")
        if context is None and isinstance(input, RunState):
            context = input._context
        if isinstance(context, RunContextWrapper):
            context = context.context
        details = [agent.name, instructions, model, None if host else _identity.of_value(context)]
        self._steps = RunSteps(steps, messages, details, bool(host and host.is_guardrail))
        self._run = self._begin(steps, context)
        self.arguments = options | {
            "starting_agent": self._agent(agent),
            "input": input,
            "run_config": self._config(options.get("run_config") or RunConfig()),
            "hooks": self._hooks(options.get("hooks")),
        }
        if options.get("session") is not None:
            self.arguments["session"] = DurableSession(self._steps, options["session"])
        if isinstance(input, RunState):
            self._resume(input)

    def _begin(self, steps: Steps, context: object) -> Run:
        if not self._variables:
            return ToolState(steps, self._tool_state, context).run
        if id(context) not in steps.journals:
            steps.journals[id(context)] = Journal(steps, context, application_packages(context))
        journal: Journal = steps.journals[id(context)]
        journal.shared |= self._variables.shared
        return journal.begin(context)

    def _resume(self, state: RunState[Any]) -> None:
        """A state has its own agent and pending calls. An older SDK has not adapted those that were read from JSON."""
        agent = state._current_agent
        if not agent or (agent is _original(agent) and self._steps.has_untagged("model")):
            return
        state._current_agent = self._agent(agent)
        if pending := state._last_processed_response:
            for call in pending.functions:
                call.function_tool = self._tool(call.function_tool, agent)
            for transfer in pending.handoffs:
                transfer.handoff = self._handoff(transfer.handoff)

    def _config(self, config: RunConfig) -> RunConfig:
        return dataclasses.replace(
            config,
            model=self._model(config.model),
            model_provider=DurableProvider(self._steps, config.model_provider),
            input_guardrails=self._input_guardrails(config.input_guardrails),
            output_guardrails=self._guardrails(config.output_guardrails),
        )

    def _model(self, model: Any) -> Any:
        return DurableModel(self._steps, model) if isinstance(model, Model) else model  # the provider resolves a name

    def _agent(self, given: Agent[Any]) -> Agent[Any]:
        original = _original(given)

        async def tools(context: Any) -> list[Any]:
            return [self._tool(tool, original) for tool in await original.get_all_tools(context)]

        if id(given) not in self._copies:  # handoffs can form a cycle
            agent = _copy(given)
            self._copies[id(given)] = given, agent
            agent.model = self._model(given.model)
            agent.get_all_tools = tools
            agent.hooks = self._hooks(given.hooks)
            agent.input_guardrails = self._input_guardrails(given.input_guardrails)
            agent.output_guardrails = self._guardrails(given.output_guardrails)
            agent.handoffs = [self._handoff(h) if isinstance(h, Handoff) else self._agent(h) for h in given.handoffs]
        return self._copies[id(given)][1]

    def _handoff(self, given: Handoff[Any, Any]) -> Any:
        async def invoke(context: Any, arguments: str) -> Agent[Any]:
            return self._agent(await self._callback(_original(given).on_invoke_handoff, context, arguments))

        handoff = _copy(given)
        handoff.on_invoke_handoff = invoke
        return handoff

    def _tool(self, given: Any, agent: Agent[Any]) -> Any:
        original = _original(given)
        is_local = isinstance(original, ApplyPatchTool | ComputerTool | LocalShellTool) or getattr(original, "executor", None)
        if is_local and not self._host:  # in an agent tool, it is part of that step
            raise PermanentError(f"a replay would repeat the actions of the local tool {original.name}; use a function tool")
        if not isinstance(original, FunctionTool):  # the provider runs it within the model call
            return original
        if self._host and self._host.is_guardrail:  # it runs again, like the rest of the guardrail
            return original
        check_tools(is_searched=bool(self._variables))
        is_mcp = bool(agent.mcp_servers) and not any(tool is original for tool in agent.tools)

        async def invoke(context: ToolContext[Any], arguments: str) -> Any:
            call = (self._steps, self._run, original, context, arguments)
            with self._passing_state():
                return await ToolCall(*call, self._hosting, is_mcp, self._variables, self._agent_tool).run()

        tool = _copy(original)
        tool.on_invoke_tool = invoke
        tool.timeout_seconds = None  # the timeout applies inside the step, which saves it
        tool.tool_input_guardrails = self._guardrails(original.tool_input_guardrails)
        tool.tool_output_guardrails = self._guardrails(original.tool_output_guardrails)
        return tool

    def _hooks(self, hooks: Any) -> Any:
        return hooks and _Proxy(hooks, lambda name: name.startswith("on_"), self._callback)

    def _guardrails(self, guardrails: list[Any] | None) -> Any:
        return guardrails and [_Proxy(guardrail, lambda name: name == "run", self._guard) for guardrail in guardrails]

    def _input_guardrails(self, guardrails: list[Any] | None) -> Any:
        """They precede the model call in a replay, if that could send a blocked input again."""
        proxies = self._guardrails(guardrails)
        if proxies and self._steps.was_abandoned():
            for proxy in proxies:
                proxy.run_in_parallel = False
        return proxies

    async def _callback(self, function: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        """A replay calls it again, so its changes to the context must not be saved with a tool that runs beside it."""
        return await self._run.journal.watch(function(*args, **options))

    async def _guard(self, function: Callable[..., Any], /, *args: Any, **options: Any) -> Any:
        with self._hosting(is_guardrail=True), self._passing_state():
            return await self._callback(function, *args, **options)

    @contextmanager
    def _passing_state(self) -> Iterator[None]:
        outer = _inherited.get()
        _inherited.set((self._steps.core, self._tool_state))
        try:
            yield
        finally:
            _inherited.set(outer)

    @contextmanager
    def _hosting(self, is_guardrail: bool = False) -> Iterator[None]:
        wrap_default_runner(_NestedRunner)
        outer = _host.get()
        frame = self._steps.core.operations.parent()
        _host.set(_Host(self._steps.core, frame, is_guardrail, self._agent_tool or frame))
        try:
            yield
        finally:
            _host.set(outer)
