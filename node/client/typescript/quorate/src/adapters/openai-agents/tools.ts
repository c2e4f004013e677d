// Invokes a function tool of the OpenAI Agents SDK, whose `tool()` hides both the application's function and its errors.

import v8 from "node:v8";
import { invokeFunctionTool, type Tool, tool as defineTool, ToolCallError } from "@openai/agents";
import * as internals from "@openai/agents-core/utils/internal";
import type { Frame } from "../../steps/frame.js";
import { inheritedState } from "../../steps/tool-state/named.js";
import { callNestedTool, withNestedTools } from "./nested.js";
import { agentsPackage, missingMember, privateMember } from "../../introspection/private-members.js";
import { scopesOf } from "../../introspection/reflection.js";
import { hasHooks } from "../../steps/tool-state/timeline.js";
import { callTool, endsRun } from "../common/tool-calls.js";
import { frameOf } from "../../core/current.js";

type Invocation = Parameters<typeof invokeFunctionTool>[0];
type FunctionTool = Invocation["tool"];

/** The argument of `tool()`. */
interface Definition {
  execute?: unknown;
  errorFunction?: unknown;
}

const definitions = new WeakMap<object, Definition>();
const defined = new WeakMap<object, boolean>();

/** Returns false for a tool with its own `invoke`. */
function isDefinedBySdk(tool: FunctionTool): boolean {
  if (!defined.has(tool.invoke)) defined.set(tool.invoke, privateMember(agentsPackage, internals, "prepareFunctionToolInput")(tool, "") !== undefined);
  return defined.get(tool.invoke) === true;
}

/** It reads a closure, so it is only for a run without toolState. */
function definitionOf(tool: FunctionTool): Definition {
  if (!definitions.has(tool.invoke)) {
    const variables = [...scopesOf(tool.invoke)[0]?.variables.values() ?? []];
    definitions.set(tool.invoke, Object(variables.find((each) => typeof Object(each).execute === "function")));
  }
  return definitions.get(tool.invoke) as Definition;
}

/** Returns the result into which a tool without an `errorFunction` turns the error. */
function defaultResultOf(error: unknown, { tool, runContext }: Invocation): Promise<unknown> {
  const parameters = { type: "object" as const, properties: {}, required: [], additionalProperties: false as const };
  return defineTool({ name: tool.name, description: "", parameters, execute: () => Promise.reject(error) }).invoke(runContext, "{}");
}

/** The last thing that `invoke` does synchronously is to attach `errorFunction` to the promise of the tool's outcome. */
function observed(tool: FunctionTool, onError: (error: unknown) => void): FunctionTool {
  return {
    ...tool,
    invoke(...args) {
      let outcome: Promise<unknown> | undefined;
      const stop = v8.promiseHooks.onInit((_, parent) => { outcome = parent ?? outcome; });
      let result: ReturnType<FunctionTool["invoke"]>;
      try {
        result = tool.invoke(...args);
      } finally {
        stop();
      }
      if (outcome) outcome.catch(onError);
      else missingMember(agentsPackage, "the promise of a tool's outcome"); // the task fails when the tool has ended
      return result;
    },
  };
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
