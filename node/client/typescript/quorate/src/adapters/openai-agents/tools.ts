// Invokes a function tool of the OpenAI Agents SDK, whose `tool()` hides both the application's function and its errors.

import { invokeFunctionTool, type Tool, tool as defineTool, ToolCallError } from "@openai/agents";
import { frameOf } from "../../core/current.js";
import { hasHooks } from "../../introspection/async-hooks.js";
import { definitionOf, isDefinedBySdk, observed, withNestedTools } from "../../introspection/openai-internals.js";
import type { Frame } from "../../steps/frame.js";
import { inheritedState } from "../../steps/tool-state/named.js";
import { callTool, endsRun } from "../common/tool-calls.js";
import { callNestedTool } from "./nested.js";

type Invocation = Parameters<typeof invokeFunctionTool>[0];

/** Returns the result into which a tool without an `errorFunction` turns the error. */
function defaultResultOf(error: unknown, { tool, runContext }: Invocation): Promise<unknown> {
  const parameters = { type: "object" as const, properties: {}, required: [], additionalProperties: false as const };
  return defineTool({ name: tool.name, description: "", parameters, execute: () => Promise.reject(error) }).invoke(runContext, "{}");
}

export interface Origin {
  /** The objects that contain the tool. An MCP tool has none, because its function is not the application's. */
  owners?: unknown[];
  /** The tool belongs to an agent that is itself a tool and not durable. */
  nested?: boolean;
  /** That of the tool's durableAgent. */
  toolState?: object;
}

/** `wrapNested` wraps the tools of an agent that is this tool. */
export async function invokeTool(root: Frame, invocation: Invocation, { owners, nested, toolState }: Origin, wrapNested: (tool: Tool) => Tool): Promise<unknown> {
  const { tool, runContext, input, details } = invocation;
  const isDefined = isDefinedBySdk(tool);
  const canObserve = isDefined && hasHooks;
  const isAgent = "on" in tool;
  const isNamed = (toolState ?? inheritedState(root)) !== undefined;
  const execute = (): unknown => (isDefined ? definitionOf(tool).execute : tool.invoke);
  const data = { name: tool.name, context: runContext.context, toolState, code: () => ({ execute: owners && !isAgent ? execute() : undefined, owners: owners ?? [] }) };
  const hasErrorFunction = async (error: unknown, result: unknown): Promise<boolean> =>
    (isNamed ? result !== await defaultResultOf(error, invocation) : Boolean(definitionOf(tool).errorFunction));
  let substitute: { result: unknown } | undefined;
  const run = async (): Promise<unknown> => {
    const errors: unknown[] = [];
    substitute = undefined;
    const invoke = (): Promise<unknown> => invokeFunctionTool({ ...invocation, tool: canObserve ? observed(tool, (error) => errors.push(error)) : tool });
    const result = await (isAgent ? withNestedTools(wrapNested, invoke) : invoke());
    if (errors.length === 0) return result;
    const error = errors[0] instanceof ToolCallError && endsRun(errors[0].error) ? errors[0].error : errors[0];
    if (!endsRun(error) || await hasErrorFunction(error, result)) substitute = { result };
    throw error;
  };
  const call = { id: details?.toolCall?.callId ?? tool.name, input, tool: data, signal: details?.signal, substitute: () => substitute };
  return nested ? callNestedTool(frameOf(root), call, run) : callTool(root, call, run);
}
