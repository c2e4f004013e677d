// One way to give each adapter its tools and their toolState. The models are in the process, and call the tools of each turn in parallel.

import { AIMessage } from "@langchain/core/messages";
import { tool as graphTool } from "@langchain/core/tools";
import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ToolNode, toolsCondition } from "@langchain/langgraph/prebuilt";
import * as agents from "@openai/agents";
import * as ai from "ai";
import { MockLanguageModelV4 } from "ai/test";
import type { Context } from "quorate";
import { durable } from "quorate/ai";
import { durable as durableGraph, durableTools, QuorateSaver } from "quorate/langgraph";
import { durableRunner } from "quorate/openai-agents";
import { z } from "zod";

export interface Setup {
  tools: Record<string, (input: object, options: never) => unknown>;
  toolState?: object;
  context?: unknown;
}

/** Starts a run. Each argument is a turn, with the names of its tools. */
export type Start = (...turns: string[][]) => Promise<unknown>;
export type Adapter = (t: Context, setup: Setup) => Start;

const noInput = z.object({});

/** Returns the tools of the turn that follows so many results. */
function nextTurn(turns: string[][], results: number): string[] {
  return turns.find((_, i) => turns.slice(0, i).flat().length === results) ?? [];
}

export function vercelWith(wrap: typeof durable): Adapter {
  return (t, { tools, toolState, context }) => {
    const model = new MockLanguageModelV4({
      async doGenerate({ prompt }) {
        const results = prompt.filter(({ role }) => role === "tool").flatMap(({ content }) => content).length;
        const names = nextTurn(JSON.parse(prompt[0].content[0].text), results);
        const content = names.map((name) => ({ type: "tool-call", toolCallId: name, toolName: name, input: "{}" }));
        return { content, finishReason: { unified: names.length > 0 ? "tool-calls" : "stop" }, usage: { inputTokens: {}, outputTokens: {} }, warnings: [] };
      },
    });
    const each = (make: (name: string) => unknown) => Object.fromEntries(Object.keys(tools).map((name) => [name, make(name)]));
    const settings = wrap(t, { model, tools: each((name) => ai.tool({ inputSchema: noInput, execute: tools[name] })), toolState });
    return (...turns) => ai.generateText({ ...settings, toolsContext: each(() => context), prompt: JSON.stringify(turns), stopWhen: ai.stepCountIs(20) }).then(() => null);
  };
}

export function agentOf(name: string, tools: agents.Tool[], turns: string[][], handoffs: agents.Agent[] = []): agents.Agent {
  const own = turns.flat();
  const getResponse = async ({ input }) => {
    const names = nextTurn(turns, input.filter((item) => item.type === "function_call_result" && own.includes(item.callId)).length);
    const calls = names.map((each) => ({ type: "function_call", callId: each, name: each, arguments: '{"input":"go"}' }));
    const answer = { type: "message", role: "assistant", status: "completed", content: [{ type: "output_text", text: "done" }] };
    return { usage: new agents.Usage(), output: names.length > 0 ? calls : [answer] };
  };
  return new agents.Agent({ name, instructions: name, tools, handoffs, model: { getResponse } });
}

export function agentTools(tools: Setup["tools"], options: object = {}): agents.Tool[] {
  return Object.entries(tools).map(([name, execute]) => agents.tool({ name, description: name, parameters: noInput, execute, ...options }));
}

export function openaiWith(runnerOf: typeof durableRunner): Adapter {
  return (t, { tools, toolState, context }) => {
    const runner = runnerOf(t, { toolState });
    return (...turns) => runner.run(agentOf("A", agentTools(tools), turns), JSON.stringify(turns), { context }).then(() => null);
  };
}

export function graphOf({ tools, toolState }: Setup) {
  const wrapped = durableTools(Object.entries(tools).map(([name, execute]) => graphTool(execute, { name, schema: noInput })), { toolState });
  const model = ({ messages }) => {
    const names = nextTurn(JSON.parse(messages[0].text), messages.filter(({ type }) => type === "tool").length);
    return { messages: [new AIMessage({ tool_calls: names.map((name) => ({ id: name, name, args: {} })) })] };
  };
  const builder = new StateGraph(MessagesAnnotation).addNode("model", model).addNode("tools", new ToolNode(wrapped));
  builder.addEdge(START, "model").addConditionalEdges("model", toolsCondition).addEdge("tools", "model");
  return durableGraph(builder.compile({ checkpointer: new QuorateSaver() }));
}

const langgraph: Adapter = (t, setup) => {
  const graph = graphOf(setup);
  return (...turns) => graph.invoke({ messages: [JSON.stringify(turns)] }, { configurable: { thread_id: `${t.key} ${turns}` } }).then(() => null);
};

export const adapters = Object.entries({ ai: vercelWith(durable), "openai-agents": openaiWith(durableRunner), langgraph });
