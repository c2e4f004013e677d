// Makes LangChain tools durable steps. `ToolNode` would hand an outage to the model, and it checkpoints parallel tools only together.

import { MemorySaver } from "@langchain/langgraph-checkpoint";
import { callingRoot } from "./calls.js";
import { callTool, endAttempt, endsRun } from "./tool-calls.js";

interface Tool {
  name: string;
  invoke(input: never, config?: never): Promise<unknown>;
}

interface Config {
  signal?: AbortSignal;
  metadata?: { langgraph_step?: number };
}

/** Returns copies of the tools. In a handler, each call by a model is the step `tool/CALL_ID@GRAPH_STEP`, and waits out an outage.
 * A PermanentError fails the task. Elsewhere, the copies behave like the originals. */
export function durableTools<T extends Tool>(tools: readonly T[]): T[] {
  return tools.map((tool) => Object.assign(Object.create(Object.getPrototypeOf(tool)), tool, { invoke: (input: unknown, config?: Config) => invoke(tool, input, config) }));
}

async function invoke(tool: Tool, input: unknown, config?: Config): Promise<unknown> {
  const run = (): Promise<unknown> => Reflect.apply(tool.invoke, tool, [input, config]);
  const root = callingRoot();
  const { type, id, args } = Object(input);
  if (!root || type !== "tool_call" || !id) return run();
  const { Command, isCommand, isGraphBubbleUp } = await import("@langchain/langgraph"); // the checkpointer alone does not need this package
  const { serde } = new MemorySaver();
  const call = {
    id: `${id}@${config?.metadata?.langgraph_step ?? 0}`, // a checkpoint skips earlier calls, and a provider may repeat an ID
    input: args, tool: { name: tool.name, owners: [] }, signal: config?.signal, caught: true, pauses: isGraphBubbleUp,
  };
  try {
    const [format, bytes] = await callTool(root, call, async () => {
      const output = await run();
      return serde.dumpsTyped(isCommand(output) ? { command: { ...output } } : { output });
    }) as [string, Uint8Array];
    const { command, output } = await serde.loadsTyped(format, bytes);
    return command ? new Command(command) : output;
  } catch (error) {
    if (endsRun(error)) return endAttempt(root, error);
    throw error;
  }
}
