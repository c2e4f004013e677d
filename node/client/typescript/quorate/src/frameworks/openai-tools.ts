// Invokes a function tool of the OpenAI Agents SDK, whose `tool()` hides both the application's function and its errors.

import v8 from "node:v8";
import { invokeFunctionTool, type Tool, ToolCallError } from "@openai/agents";
import { prepareFunctionToolInput } from "@openai/agents-core/utils/internal";
import { type Frame, frameOf } from "../frame.js";
import { callNestedTool, withNestedTools } from "./openai-nested.js";
import { canReflect, scopesOf } from "./reflection.js";
import { callTool, endsRun } from "./tool-calls.js";

type Invocation = Parameters<typeof invokeFunctionTool>[0];
type FunctionTool = Invocation["tool"];

/** The argument of `tool()`. */
interface Definition {
  execute?: unknown;
  errorFunction?: unknown;
}

const definitions = new WeakMap<object, Definition | undefined>();

/** Returns undefined for a tool with its own `invoke`. */
function definitionOf(tool: FunctionTool): Definition | undefined {
  if (!definitions.has(tool.invoke)) {
    const variables = [...scopesOf(tool.invoke)[0]?.variables.values() ?? []];
    definitions.set(tool.invoke, prepareFunctionToolInput(tool, "") && Object(variables.find((each) => typeof Object(each).execute === "function")));
  }
  return definitions.get(tool.invoke);
}

/** The last thing that `invoke` does synchronously is to attach `errorFunction` to the promise of the tool's outcome. */
function observed(tool: FunctionTool, onError: (error: unknown) => void): FunctionTool {
  return {
    ...tool,
    invoke(...args) {
      let outcome: Promise<unknown> | undefined;
      const stop = v8.promiseHooks.onInit((_, parent) => { outcome = parent ?? outcome; });
      try {
        return tool.invoke(...args);
      } finally {
        stop();
        outcome?.catch(onError);
      }
    },
  };
}

export interface Origin {
  /** The objects that contain the tool. An MCP tool has none, because its function is not the application's. */
  owners?: unknown[];
  /** The tool belongs to an agent that is itself a tool and not durable. */
  nested?: boolean;
}

/** `wrapNested` wraps the tools of an agent that is this tool. */
export async function invokeTool(root: Frame, invocation: Invocation, { owners, nested }: Origin, wrapNested: (tool: Tool) => Tool): Promise<unknown> {
  const { tool, runContext, input, details } = invocation;
  await canReflect;
  const definition = definitionOf(tool);
  const canObserve = definition && !("bun" in process.versions || "deno" in process.versions); // they have no promise hooks
  const isAgent = "on" in tool;
  const execute = definition ? definition.execute : tool.invoke;
  const data = { name: tool.name, context: runContext.context, execute: owners && !isAgent ? execute : undefined, owners: owners ?? [] };
  let substitute: { result: unknown } | undefined;
  const run = async (): Promise<unknown> => {
    const errors: unknown[] = [];
    substitute = undefined;
    const invoke = (): Promise<unknown> => invokeFunctionTool({ ...invocation, tool: canObserve ? observed(tool, (error) => errors.push(error)) : tool });
    const result = await (isAgent ? withNestedTools(wrapNested, invoke) : invoke());
    if (errors.length === 0) return result;
    const error = errors[0] instanceof ToolCallError && endsRun(errors[0].error) ? errors[0].error : errors[0];
    if (definition?.errorFunction || !endsRun(error)) substitute = { result };
    throw error;
  };
  const call = { id: details?.toolCall?.callId ?? tool.name, input, tool: data, signal: details?.signal, substitute: () => substitute };
  return nested ? callNestedTool(frameOf(root), call, run) : callTool(root, call, run);
}
