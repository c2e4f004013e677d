// Compares a durable graph with a plain one, through failures and a replay.

import { AIMessage } from "@langchain/core/messages";
import { tool } from "@langchain/core/tools";
import { Annotation, Command, entrypoint, interrupt, MemorySaver, MessagesAnnotation, START, StateGraph, task } from "@langchain/langgraph";
import { ToolNode } from "@langchain/langgraph/prebuilt";
import { durable, durableTools, QuorateSaver } from "quorate/langgraph";
import { expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { unavailable } from "./agents.ts";
import { perform, replayed, unique } from "./helpers.ts";

type Service = (name: string) => { log: string[] };
type Options = Parameters<StateGraph<unknown>["compile"]>[0];

const State = Annotation.Root({ log: Annotation<unknown[]>({ reducer: (a, b) => a.concat(b), default: () => [] }) });
const thread = () => ({ configurable: { thread_id: unique() } });

function chain(options: Options, service: Service) {
  return new StateGraph(State).addSequence({ a: () => service("a"), b: () => service("b") }).addEdge(START, "a").compile(options);
}

function questions(options: Options, service: Service) {
  return new StateGraph(State).addNode("ask", () => ({ log: [service(interrupt("first")), interrupt("second")] })).addEdge(START, "ask").compile(options);
}

function nestedQuestions(options: Options, service: Service) {
  return new StateGraph(State).addNode("inner", questions({}, service)).addEdge(START, "inner").compile(options);
}

function functional(options: Options, service: Service) {
  const call = task("call", service);
  return entrypoint({ ...options, name: "flow" }, async () => [await call("a"), await call("b")]);
}

/** Every other call of the durable graph's service fails. */
async function compare(c: TestContext, build: typeof chain, use: (graph: ReturnType<typeof chain>, config: object) => Promise<unknown>, fails = true) {
  const config = thread();
  const expectedCalls: string[] = [];
  const calls: string[] = [];
  let tries = 0;
  const expected = await use(build({ checkpointer: new MemorySaver() }, (name) => (expectedCalls.push(name), { log: [name] })), config);
  const graph = durable(build({ checkpointer: new QuorateSaver() }, (name) => {
    if (fails && ++tries % 2) throw new Error("the service has failed");
    calls.push(name);
    return { log: [name] };
  })).withConfig({ tags: ["copy"] });
  const { first, replay } = await replayed(c, () => use(graph, config));
  expect({ first, replay, calls }).toEqual({ first: expected, replay: expected, calls: expectedCalls });
}

test.concurrent("turns and state", (c) => compare(c, chain, async (graph, config) => {
  const first = await graph.invoke({ log: ["hi"] }, config);
  await graph.updateState(config, { log: ["edit"] });
  return [first, (await graph.getState(config)).values, await graph.invoke({ log: ["hi"] }, config)];
}));

for (const build of [chain, functional]) {
  test.concurrent.for([{}, { streamMode: "values" }, { streamMode: ["values", "updates"] }, { subgraphs: true }])(`the stream of ${build.name} with %j`, (options, c) =>
    compare(c, build, async (graph, config) => Array.fromAsync(await graph.stream({ log: [] }, { ...config, ...options }))));
}

test.concurrent.for([questions, nestedQuestions])("an answer reaches one interrupt %#", (build, c) => compare(c, build, async (graph, config) => {
  const results = [];
  for (const input of [{ log: [] }, new Command({ resume: "yes" }), new Command({ resume: "no" })]) results.push(await graph.invoke(input, config));
  return results.map((result) => [result.log, result.__interrupt__?.[0].value]);
}));

test.concurrent("the recursion limit is final", (c) => compare(c, chain, (graph, config) => graph.invoke({ log: [] }, { ...config, recursionLimit: 1 }).catch((error) => error.name), false));

test.concurrent.for([{ interruptBefore: ["b"] }, { interruptAfter: ["a"] }])("a second try stops at the breakpoint %j", async (options, c) => {
  class Unacknowledged extends QuorateSaver {
    override async put(...args: Parameters<QuorateSaver["put"]>) {
      const stored = await super.put(...args);
      if (args[2].step > 0) throw new Error("the response was lost");
      return stored;
    }
  }
  const graph = durable(chain({ ...options, checkpointer: new Unacknowledged() }, (name) => ({ log: [name] })));
  const config = thread();
  const { first } = await replayed(c, async () => [(await graph.invoke({ log: [] }, config)).log, (await graph.invoke(null, config)).log]);
  expect(first).toEqual([["a"], ["a", "b"]]);
});

test.concurrent.for(["an outage", "a suspension"])("parallel tools keep their own answers through %s", async (event, c) => {
  let failures = event === "an outage" ? 1 : 0;
  const handle = await perform(c, async (t) => {
    const send = tool(async ({ to }) => {
      const answer = interrupt(to);
      if (to === "bob" && failures-- > 0) throw unavailable();
      if (to === "bob" && event === "a suspension") await t.sleep("wait", "4s");
      return answer;
    }, { name: "send", schema: z.object({ to: z.string() }) });
    const builder = new StateGraph(MessagesAnnotation).addNode("tools", new ToolNode(durableTools([send]))).addEdge(START, "tools");
    const graph = durable(builder.compile({ checkpointer: new QuorateSaver() }));
    const config = { configurable: { thread_id: t.key } };
    await graph.invoke({ messages: [new AIMessage({ tool_calls: ["ann", "bob"].map((to) => ({ id: to, name: "send", args: { to } })) })] }, config);
    await graph.invoke(new Command({ resume: "yes" }), config);
    return (await graph.invoke(new Command({ resume: "no" }), config)).messages.slice(1).map(({ text }) => text);
  }, { outageWait: "10m" });
  expect(await handle.result()).toEqual(["yes", "no"]);
});

test("durable needs a QuorateSaver, but no handler", async () => {
  const build = (options: Options) => durable(chain(options, (name) => ({ log: [name] })));
  expect(() => build({})).toThrow("no QuorateSaver");
  expect(await build({ checkpointer: new QuorateSaver() }).invoke({ log: [] }, thread())).toEqual({ log: ["a", "b"] });
});
