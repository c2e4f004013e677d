// One way to run an agent in each framework, so that a test covers all of them.

import { createOpenAI } from "@ai-sdk/openai";
import * as agents from "@openai/agents";
import * as ai from "ai";
import OpenAI from "openai";
import { App, type AppOptions, type Context } from "quorate";
import { durable } from "quorate/ai";
import { durableRunner } from "quorate/openai-agents";
import { runTask, type TestOptions } from "quorate/testing";
import { z } from "zod";
import type { ModelCall, Reply } from "./mock.ts";

type Client = { baseURL: string; apiKey: string };

export interface Run {
  /** A tool's second argument has the `context`. */
  tools?: Record<string, (input: object, options: never) => unknown>;
  context?: unknown;
  prompt?: string;
  instructions?: string;
}

export const providerOf = (client: Client) => new agents.OpenAIProvider({ openAIClient: new OpenAI({ ...client, maxRetries: 0 }) });

export function runnersOf(sdk: { durable: typeof durable; durableRunner: typeof durableRunner }) {
  function settings(t: Context, client: Client, { tools = {}, context, prompt = "go", instructions }: Run) {
    const each = (make: (name: string) => unknown) => Object.fromEntries(Object.keys(tools).map((name) => [name, make(name)]));
    const wrapped = sdk.durable(t, { model: createOpenAI(client)("mock"), tools: each((name) => ai.tool({ inputSchema: z.object({}), execute: tools[name] })) });
    return { ...wrapped, toolsContext: each(() => context), prompt, instructions, stopWhen: ai.stepCountIs(10), maxRetries: 0 };
  }
  async function agent(t: Context, client: Client, { tools = {}, context, prompt = "go", instructions }: Run, stream: boolean) {
    const list = Object.entries(tools).map(([name, execute]) => agents.tool({ name, description: name, parameters: z.object({}), execute }));
    const result = await sdk.durableRunner(t, { modelProvider: providerOf(client) }).run(new agents.Agent({ name: "A", instructions, tools: list }), prompt, { context, stream });
    await result.completed;
    return result.finalOutput;
  }
  return Object.entries<(t: Context, client: Client, run?: Run) => Promise<string>>({
    generateText: async (t, client, run = {}) => (await ai.generateText(settings(t, client, run))).text,
    streamText: (t, client, run = {}) => textOf(ai.streamText(settings(t, client, run))),
    "an agent": (t, client, run = {}) => agent(t, client, run, false),
    "a streamed agent": (t, client, run = {}) => agent(t, client, run, true),
  });
}

export const runners = runnersOf({ durable, durableRunner });

export async function textOf({ textStream }: { textStream: AsyncIterable<string> }): Promise<string> {
  return (await Array.fromAsync(textStream)).join("");
}

/** A model that calls the tools of each turn in parallel, and then repeats their results. A call's ID is its tool's name. */
export function script(...turns: string[][]): (call: ModelCall) => Reply {
  return ({ outputs }) => {
    const turn = turns.find((names) => !(names[0] in outputs));
    return turn ? { calls: turn.map((name) => [name, name, {}]) } : { text: Object.values(outputs).join() };
  };
}

export const unavailable = () => Object.assign(new Error("the shop is down"), { status: 503 });

/** Runs the handler in the test runner, which replays it after every step. */
export function inRunner<Out>(handler: (t: Context) => Promise<Out>, options: AppOptions = {}, supplied: TestOptions = {}) {
  const app = new App(options);
  return runTask(app, app.task("test:agent", handler), undefined, supplied);
}

/** Returns an app that keeps its warnings about tools. */
export function warningApp() {
  const warnings: string[] = [];
  return { warnings, app: new App({ strict: true, logger: { warn: (text: string) => void (text.includes("tool") && warnings.push(text)) } }) };
}
