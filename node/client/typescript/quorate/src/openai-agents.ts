// Makes the model and tool calls of the OpenAI Agents SDK durable steps. `quorate help frameworks` is the manual.
//
//   const result = await run(agent, input, { toolState: { cart } }); // or durableRunner(t, config).run(…)
//
// - A tool is a step. A replay restores its changes to `toolState`, and to nothing else. To keep the changes to a
//   run's context, pass it as `toolState` too. Handoffs, guardrails and agents that are tools inherit the option.
// - An agent that is used as a tool is one step. Use `durableAgent(t, agent).asTool(…)` to make each of its tool
//   calls a step too. It must ask with `t.ask`, not with `needsApproval`.
// - To handle `needsApproval` in other agents, ask with `t.ask`, call `result.state.approve`, and run the state
//   again.
// - Guardrails, hooks and `onHandoff` run again in a replay, like the rest of the handler.
// - Sandbox agents fail the task.
// - A replayed stream has the text and the final response, but not the provider's raw events.
//
// adapters/common/calls.ts lists the steps, and the rules that the adapters share.

import {
  type Agent, type AgentInputItem, type FunctionTool, Handoff, type Model, type ModelRequest, type NonStreamRunOptions, type RunConfig, Runner,
  type RunResult, RunState, type Session, StreamedRunResult, type StreamEvent, type StreamRunOptions, type Tool, Usage,
} from "@openai/agents";
import { callingRoot, rootOf } from "./adapters/common/calls.js";
import { callModel, type StreamFormat, streamModel } from "./adapters/common/model-calls.js";
import { listTools } from "./adapters/common/tool-calls.js";
import { durableSession } from "./adapters/openai-agents/sessions.js";
import { invokeTool, type Origin } from "./adapters/openai-agents/tools.js";
import { PermanentError } from "./core/errors.js";
import { requireKnown } from "./core/options.js";
import type { Context } from "./core/types.js";
import { currentAgentOf, internal, mcpToolsGetterOf, modelNameOf, runContextOf } from "./introspection/openai-internals.js";
import { guardPipes, watchServer } from "./introspection/openai-objects.js";
import { agentsPackage, warnIfUntested } from "./introspection/private-members.js";
import { checkToolResult } from "./proxy/tool-waits.js";
import type { Frame } from "./steps/frame.js";
import { declareState, inheriting, type ToolStateOption } from "./steps/tool-state/named.js";
import { enableSearch, prepareReplay } from "./steps/tool-state/restore.js";

enableSearch();

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- the SDK's own bound for agents of any context and output
type AnyAgent = Agent<any, any>;

type Input<A extends AnyAgent, C> = string | AgentInputItem[] | RunState<C, A>;

/** The SDK's `run`, with the option toolState. */
export interface DurableRun {
  <A extends AnyAgent, C = undefined>(agent: A, input: Input<A, C>, options?: NonStreamRunOptions<C, A> & ToolStateOption): Promise<RunResult<C, A>>;
  <A extends AnyAgent, C = undefined>(agent: A, input: Input<A, C>, options?: StreamRunOptions<C, A> & ToolStateOption): Promise<StreamedRunResult<C, A>>;
}

/** For each attempt, the durable copy of each agent, tool and model, by the toolState of its durableAgent or else by the attempt's root. */
const copies = new WeakMap<Frame, WeakMap<object, WeakMap<object, object>>>();
/** The attempt and the original of each copy. */
const originals = new WeakMap<object, { root: Frame; original: object }>();

const isCopy = (root: Frame, value: object): boolean => originals.get(value)?.root === root;

/** Replaces the SDK's `run` in a handler, and in the tools and guardrails that it calls. */
export const run = (async (agent: AnyAgent, input: unknown, options?: ToolStateOption) => {
  const t = callingRoot()?.attempt.context;
  if (!t) throw new TypeError('call this run inside a handler; elsewhere, use the one from "@openai/agents"');
  if (input instanceof RunState && !isCopy(rootOf(t), currentAgentOf(input))) {
    if (!options?.toolState) prepareReplay(rootOf(t));
    const context = runContextOf(input);
    input = await RunState.fromStringWithContext(durableAgent(t, agent), input.toString(), context);
  }
  return Reflect.apply(durableRunner(t).run, undefined, [agent, input, options]);
}) as DurableRun;

/** Returns a runner whose model calls are the steps `model`, `model~2`…, and whose function and MCP tool calls are the steps `tool/CALL_ID`.
 * This covers every agent that a run reaches through handoffs. */
export function durableRunner(t: Context, config: Partial<RunConfig> & ToolStateOption = {}): Runner & { run: DurableRun } {
  const { toolState, ...runConfig } = config;
  const root = rootOf(t);
  declareState(toolState);
  warnIfUntested(root, agentsPackage);
  const { modelProvider } = new Runner(runConfig).config;
  const runner = new Runner({
    ...runConfig,
    model: typeof config.model === "object" ? modelOf(root, config.model) : config.model,
    modelProvider: { getModel: async (name) => modelOf(root, await modelProvider.getModel(name)) },
  });
  const original = runner.run.bind(runner) as (agent: AnyAgent, input: unknown, options: unknown) => Promise<unknown>;
  runner.run = (async (agent: AnyAgent, input: unknown, given?: { session?: Session } & ToolStateOption) => {
    const { toolState: ofRun, ...options } = given ?? {};
    const state = declareState(ofRun) ?? toolState;
    if (input instanceof RunState && !isCopy(root, currentAgentOf(input))) {
      throw new PermanentError("the run state refers to agents that are not durable; restore it with RunState.fromString(durableAgent(t, agent), text)");
    }
    if (!state) prepareReplay(root);
    if (options.session) options.session = durableSession(root, options.session);
    const result = await inheriting(root, state, () => original(agentOf(root, agent), input, options));
    if (result instanceof StreamedRunResult) guardPipes(root, result);
    return result;
  }) as Runner["run"];
  return runner;
}

/** Returns the copy of an agent that a durable runner uses. Call `asTool` on it to make the calls of a nested agent steps too. */
export function durableAgent<A extends AnyAgent>(t: Context, agent: A, options: ToolStateOption = {}): A {
  const root = rootOf(t);
  requireKnown(options, ["toolState"]);
  const state = declareState(options.toolState);
  return agentOf(root, state && isCopy(root, agent) ? originals.get(agent)?.original as A : agent, state);
}

/** `finish` runs after the copy is registered, because handoffs may form a cycle. */
function copyOf<T extends object>(root: Frame, state: object | undefined, original: T, make: () => T, finish?: (copy: T) => void): T {
  if (isCopy(root, original)) return original;
  const byState = copies.get(root) ?? new WeakMap<object, WeakMap<object, object>>();
  const known = byState.get(state ?? root) ?? new WeakMap<object, object>();
  copies.set(root, byState.set(state ?? root, known));
  if (!known.has(original)) {
    const copy = make();
    known.set(original, copy);
    originals.set(copy, { root, original });
    finish?.(copy);
  }
  return known.get(original) as T;
}

/** The copy is not made with `clone`, which drops event listeners and a subclass's methods. */
function agentOf<A extends AnyAgent>(root: Frame, agent: A, toolState?: object): A {
  if ("capabilities" in agent) throw new PermanentError(`${agent.name} is a sandbox agent, whose commands a replay would repeat; run it inside one t.step`);
  agent.mcpServers.forEach((server) => watchServer(server, checkToolResult));
  const getMcpTools = mcpToolsGetterOf(agent);
  return copyOf<A>(root, toolState, agent, () => Object.assign(Object.create(Object.getPrototypeOf(agent)), agent, {
    model: typeof agent.model === "object" ? modelOf(root, agent.model) : agent.model,
    tools: agent.tools.map((tool) => toolOf(root, tool, { owners: [tool, agent.tools, agent], toolState })),
    getMcpTools: async (...args: Parameters<A["getMcpTools"]>) => (await listTools<Tool[]>(root, () => Reflect.apply(getMcpTools, agent, args))).map((tool) => toolOf(root, tool, { toolState })),
  }), (copy) => {
    copy.handoffs = agent.handoffs.map((target) => (target instanceof Handoff
      ? target.clone({ agent: agentOf(root, target.agent, toolState), agentName: target.agentName, onInvokeHandoff: async (...args) => agentOf(root, await target.onInvokeHandoff(...args), toolState) })
      : agentOf(root, target, toolState)));
  });
}

function toolOf(root: Frame, tool: Tool, origin: Origin): Tool {
  if (tool.type === "computer" || tool.type === "apply_patch" || (tool.type === "shell" && tool.shell)) {
    throw new PermanentError(`a replay would repeat the actions of the ${tool.type} tool "${tool.name}"; use a function tool, or run the agent inside one t.step`);
  }
  if (tool.type !== "function") return tool; // the provider runs it as part of a model call
  return copyOf(root, origin.toolState, tool, () => wrapTool(root, tool, origin));
}

function wrapTool(root: Frame, tool: Extract<Tool, { type: "function" }>, origin: Origin): typeof tool {
  const wrapNested = (inner: Tool): Tool => (inner.type !== "function" || isCopy(root, inner) ? inner : wrapTool(root, inner, { owners: [inner], nested: true }));
  return {
    ...tool,
    timeoutMs: undefined, // it is enforced inside the step, so that a replay sees the same timeout
    needsApproval: approvalOf(tool),
    invoke: (runContext, input, details) => invokeTool(root, { tool, runContext, input, details }, origin, wrapNested),
  };
}

/** The SDK parses the arguments for an approval policy only if `invoke` is the original, and a policy must see what the tool will get. */
function approvalOf(tool: Extract<Tool, { type: "function" }>): FunctionTool["needsApproval"] {
  if (!internal("hasDynamicFunctionToolApprovalPolicy")(tool)) return tool.needsApproval;
  return async (context, input, callId) => {
    const parsed = internal("prepareFunctionToolInput")(tool, JSON.stringify(input))?.result ?? { success: true, value: input };
    return !parsed.success || tool.needsApproval(context, internal("getFunctionToolApprovalInput")(parsed.value), callId);
  };
}

function lastResults(input: ModelRequest["input"]): string[] {
  const ids: string[] = [];
  for (const item of typeof input === "string" ? [] : input) {
    if (item.type === "function_call_result") ids.push(item.callId);
    else ids.length = 0;
  }
  return ids;
}

function modelOf(root: Frame, model: Model): Model {
  const identify = (r: ModelRequest) => ({
    model, content: [r.input, r.systemInstructions, r.tools, r.outputType, modelNameOf(model)], continues: lastResults(r.input), signal: r.signal,
  });
  return copyOf<Model>(root, undefined, model, () => ({
    supportsPromptModelSelection: model.supportsPromptModelSelection,
    getRetryAdvice: model.getRetryAdvice?.bind(model),
    async getResponse(request) {
      const response = await callModel(root, identify(request), (signal) => model.getResponse({ ...request, signal }));
      return { ...response, usage: new Usage(response.usage) };
    },
    async *getStreamedResponse(request) {
      const { parts } = await streamModel(root, identify(request), format, async (signal) => ({ head: null, parts: model.getStreamedResponse({ ...request, signal }) }));
      yield* parts;
    },
  }));
}

/** The provider's raw events are passed on but not saved. */
const format: StreamFormat<StreamEvent> = {
  text: (event) => (event.type === "output_text_delta" ? event.delta : ""),
  paid: (event) => event.type === "output_text_delta" || (event.type === "model" && typeof event.event?.delta === "string"),
  decisive: (event) => event.type === "response_done",
  record(saved, event) {
    const last = saved.at(-1);
    if (event.type === "response_done") saved.push(event);
    else if (event.type === "response_started") saved.push({ type: event.type });
    else if (event.type !== "output_text_delta") return;
    else if (last?.type === event.type && last.itemId === event.itemId) last.delta += event.delta;
    else saved.push({ type: event.type, itemId: event.itemId, delta: event.delta });
  },
};
