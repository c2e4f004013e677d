// Makes LangChain tools durable steps. `ToolNode` would hand an outage to the model, and it checkpoints parallel tools only together.

import { MemorySaver } from "@langchain/langgraph-checkpoint";
import { frameOf } from "../../core/current.js";
import { requireKnown } from "../../core/options.js";
import { type NodeConfig, requireInterruptCounter, withInterruptPositions } from "../../introspection/langgraph-internals.js";
import { graphPackage, warnIfUntested } from "../../introspection/private-members.js";
import type { Frame } from "../../steps/frame.js";
import { digest, kept, save } from "../../steps/saved-calls.js";
import { declareState, type ToolStateOption } from "../../steps/tool-state/named.js";
import { callingRoot } from "../common/calls.js";
import { callTool, endAttempt, endsRun } from "../common/tool-calls.js";

interface Tool {
  name: string;
  invoke(input: never, config?: never): Promise<unknown>;
}

interface Config extends NodeConfig {
  signal?: AbortSignal;
}

/** LangGraph gives a node's answers to its `interrupt` calls by position. A tool must keep its positions when it is tried
 * again, and when a replay skips it, or else another tool of the node would get its answers. */
class InterruptPositions {
  private readonly taken: number[] = [];

  constructor(private readonly frame: Frame, private readonly callId: string, private readonly config?: Config) {
    requireInterruptCounter(config);
  }

  configForTry(): Config | undefined {
    return withInterruptPositions(this.config, this.taken, (position) => {
      const owner = kept(this.frame, this.nameOf(position));
      return !owner || Object(owner).result === this.callId;
    });
  }

  async save(): Promise<void> {
    for (const name of this.taken.map((position) => this.nameOf(position))) {
      if (!kept(this.frame, name)) await save(this.frame, name, { result: this.callId }, undefined);
    }
  }

  private nameOf(position: number): string {
    return `${this.frame.prefix}!interrupt:${digest(`${this.config?.configurable?.checkpoint_ns} ${position}`)}`;
  }
}

/** Returns copies of the tools. In a handler, each call by a model is the step `tool/CALL_ID@GRAPH_STEP`, and waits out an outage.
 * A PermanentError fails the task. Elsewhere, the copies behave like the originals.
 * If tools change the handler's data, call this in the handler, as in `durableTools(tools, { toolState: { cart } })`. */
export function durableTools<T extends Tool>(tools: readonly T[], options: ToolStateOption = {}): T[] {
  requireKnown(options, ["toolState"]);
  const toolState = declareState(options.toolState);
  return tools.map((tool) => Object.assign(Object.create(Object.getPrototypeOf(tool)), tool, { invoke: (input: unknown, config?: Config) => invoke(tool, toolState, input, config) }));
}

async function invoke(tool: Tool, toolState: object | undefined, input: unknown, config?: Config): Promise<unknown> {
  const run = (options = config): Promise<unknown> => Reflect.apply(tool.invoke, tool, [input, options]);
  const root = callingRoot();
  const { type, id, args } = Object(input);
  if (!root || type !== "tool_call" || !id) return run();
  const { Command, isCommand, isGraphBubbleUp } = await import("@langchain/langgraph"); // the checkpointer alone does not need this package
  const { serde } = new MemorySaver();
  const call = {
    id: `${id}@${config?.metadata?.langgraph_step ?? 0}`, // a checkpoint skips earlier calls, and a provider may repeat an ID
    input: args, tool: { name: tool.name, toolState }, signal: config?.signal, caught: true, pauses: isGraphBubbleUp,
  };
  warnIfUntested(root, graphPackage);
  try {
    const positions = new InterruptPositions(frameOf(root), id, config);
    const [format, bytes] = await callTool(root, call, async () => {
      const output = await run(positions.configForTry()).finally(() => positions.save());
      return serde.dumpsTyped(isCommand(output) ? { command: { ...output } } : { output });
    }) as [string, Uint8Array];
    const { command, output } = await serde.loadsTyped(format, bytes);
    return command ? new Command(command) : output;
  } catch (error) {
    if (endsRun(error)) return endAttempt(root, error);
    throw error;
  }
}
