// Reaches the private parts of the OpenAI Agents SDK: its internal functions and fields, the inside of `tool()`, and its class Agent.

import { AsyncLocalStorage } from "node:async_hooks";
import v8 from "node:v8";
import { Agent, type invokeFunctionTool, type Model, type RunContext, type RunState, type Tool } from "@openai/agents";
import * as internals from "@openai/agents-core/utils/internal";
import { agentsPackage, missingMember, privateMember } from "./private-members.js";
import { scopesOf } from "./reflection.js";

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- the SDK's own bound for agents of any context and output
type AnyAgent = Agent<any, any>;
type FunctionTool = Parameters<typeof invokeFunctionTool>[0]["tool"];

export const internal = <Name extends keyof typeof internals>(name: Name): typeof internals[Name] => privateMember(agentsPackage, internals, name);
export const currentAgentOf = (state: RunState<unknown, AnyAgent>): AnyAgent => privateMember(agentsPackage, state, "_currentAgent");
export const runContextOf = (state: RunState<unknown, AnyAgent>): RunContext => privateMember(agentsPackage, state, "_context");
export const mcpToolsGetterOf = (agent: AnyAgent): AnyAgent["getMcpTools"] => privateMember(agentsPackage, agent, "getMcpTools");
export const modelNameOf = (model: Model): string => String(Reflect.get(model, "_model"));

/** The argument of `tool()`. */
interface Definition {
  execute?: unknown;
  errorFunction?: unknown;
}

const definitions = new WeakMap<object, Definition>();
const defined = new WeakMap<object, boolean>();

/** Returns false for a tool with its own `invoke`. */
export function isDefinedBySdk(tool: FunctionTool): boolean {
  if (!defined.has(tool.invoke)) defined.set(tool.invoke, privateMember(agentsPackage, internals, "prepareFunctionToolInput")(tool, "") !== undefined);
  return defined.get(tool.invoke) === true;
}

/** It reads a closure, so it is only for a run without toolState. */
export function definitionOf(tool: FunctionTool): Definition {
  if (!definitions.has(tool.invoke)) {
    const variables = [...scopesOf(tool.invoke)[0]?.variables.values() ?? []];
    definitions.set(tool.invoke, Object(variables.find((each) => typeof Object(each).execute === "function")));
  }
  return definitions.get(tool.invoke) as Definition;
}

/** The last thing that `invoke` does synchronously is to attach `errorFunction` to the promise of the tool's outcome. */
export function observed(tool: FunctionTool, onError: (error: unknown) => void): FunctionTool {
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

const wrapping = new AsyncLocalStorage<(tool: Tool) => Tool>();
let isInstalled = false;

/** Wraps the tools of the agents that `run` starts. `asTool` gives no access to its agent, so this extends the class. */
export function withNestedTools<T>(wrap: (tool: Tool) => Tool, run: () => T): T {
  if (!isInstalled) {
    const getAllTools = privateMember(agentsPackage, Agent.prototype, "getAllTools");
    isInstalled = true;
    Agent.prototype.getAllTools = function (...args) {
      const wrapper = wrapping.getStore();
      const tools = getAllTools.apply(this, args);
      return wrapper ? tools.then((list) => list.map(wrapper)) : tools;
    };
  }
  return wrapping.run(wrap, run);
}
