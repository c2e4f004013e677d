// The option toolState, and how programs without it treat data that they load again.

import { cpSync, readFileSync, writeFileSync } from "node:fs";
import { Session } from "node:inspector";
import { resolve } from "node:path";
import { setImmediate as tick } from "node:timers/promises";
import { tool as graphTool } from "@langchain/core/tools";
import { Command, interrupt } from "@langchain/langgraph";
import { Agent, RunContext, RunState } from "@openai/agents";
import { App, type Context, PermanentError } from "quorate";
import { durableTools } from "quorate/langgraph";
import { durableAgent, run } from "quorate/openai-agents";
import { runTask } from "quorate/testing";
import { describe, expect, test, vi } from "vitest";
import { z } from "zod";
import { inRunner, unavailable, warningApp } from "./agents.ts";
import { eventually, perform, replayed } from "./helpers.ts";
import { adapters, agentOf, agentTools, graphOf } from "./stateful.ts";

/** These spies are in place before any adapter is imported. */
const spies = await vi.hoisted(async () => {
  const inspector = await import("node:inspector");
  const { default: v8 } = await import("node:v8");
  const { Agent } = await import("@openai/agents");
  const sources = new Set<unknown>();
  const { toString } = Function.prototype;
  Function.prototype.toString = function () {
    const caller = new Error().stack?.split("\n").slice(2).find((line) => line.includes("/"));
    if (caller?.includes("quorate/dist/")) sources.add(this);
    return toString.call(this);
  };
  return { sources, connect: vi.spyOn(inspector.Session.prototype, "connect"), onInit: vi.spyOn(v8.promiseHooks, "onInit"), agent: Object.getOwnPropertyDescriptors(Agent.prototype) };
});

const [[, vercel], [, openai]] = adapters;
const searching = adapters.slice(0, 2);

type Handler = (t: Context) => Promise<unknown>;

/** Runs the first handler until it waits, and continues with the second. */
async function deployed(before: Handler, after: Handler) {
  const waiting = (handler: Handler) => async (t: Context) => {
    const result = await handler(t);
    await t.ask("q", "Go on?");
    return result;
  };
  const [old, next] = [new App(), new App()];
  const task = old.task("test:state", waiting(before));
  next.task("test:state", waiting(after));
  return (await runTask(old, task, undefined)).resume({ app: next, answers: { q: "yes" } });
}

class Line {
  constructor(public price: number) {}
  get gross() { return this.price * 2; }
}

class Counter {
  #count = 0;
  add() { return ++this.#count; }
}

test("importing the adapters changes nothing", () => {
  expect([spies.connect.mock.calls, spies.onInit.mock.calls]).toEqual([[], []]);
  expect(Object.getOwnPropertyDescriptors(Agent.prototype)).toEqual(spies.agent);
});

for (const [name, adapter] of adapters) describe.concurrent(name, () => {
  test("only toolState is saved, and fields that no tool changed may differ", async (c) => {
    let logins = 0;
    const { first, replay, handle } = await replayed(c, async (t) => {
      const state = { lines: [] as Line[], byName: new Map<string, number>(), total: 0, loadedAt: t.attempt, Line };
      const context = { token: "" };
      let token: string | undefined;
      const add = () => {
        context.token = token ??= `secret ${++logins}`;
        state.byName.set("tea", state.lines.push(new Line(3)));
        state.total += 3;
      };
      await adapter(t, { tools: { a: add, b: add }, toolState: state, context })(["a", "b"]);
      return [state.lines.map((line) => line.gross), [...state.byName], state.total, token, context.token];
    });
    expect([first, replay]).toEqual([[[6, 6], [["tea", 2]], 6, "secret 1", "secret 1"], [[6, 6], [["tea", 2]], 6, undefined, ""]]);
    const steps = await handle.steps();
    expect(JSON.stringify(steps)).not.toContain("secret");
    expect(steps.find(({ value }) => value?.changes?.length)?.value["!private"]).toEqual(["changes"]);
  });

  test("runs in steps, in a map and beside the handler's changes share a state", async (c) => {
    let tries = 0;
    const { first, replay } = await replayed(c, async (t) => {
      const cart: string[] = [];
      const tools = Object.fromEntries([..."abcde"].map((item) => [item, () => tick().then(() => cart.push(item))]));
      const start = adapter(t, { tools: { ...tools, read: () => cart.length }, toolState: { cart } });
      await t.step("read", () => start(["read"]));
      cart.push("handler");
      await t.step("retried", async () => {
        await start(["a"], ["b"]);
        if (++tries === 1) throw new Error("again");
      }, { retryDelay: 1 });
      cart.push("handler");
      await t.map("map", (item) => start([item]), ["c", "d"]);
      await start(["e"]);
      return cart;
    });
    expect([first.toSorted().join(), replay]).toEqual(["a,b,c,d,e,handler,handler", first]);
  });

  test.for(["status", "rows"])("a reloaded field, %s, stops the replay", async (field, c) => {
    const handle = await perform(c, async (t) => {
      const order = { status: "new", rows: [1], ...t.attempt > 1 && { [field]: field === "rows" ? [7] : "cancelled" } };
      await adapter(t, { tools: { accept: () => order.rows.push(2) && (order.status = "accepted") }, toolState: order })(["accept"]);
      if (t.attempt === 1) throw new Error("replay");
    }, { retries: 1 });
    const message = new RegExp(`step_differs: the tool .{1,2}accept.{1,2} has changed toolState.${field},.*load it in a step`);
    await eventually(async () => expect(JSON.stringify(await handle.status())).toMatch(message));
    await handle.cancel();
  });

  test.for([3, "cart", null])("%j is refused", async (toolState) => {
    expect((await inRunner(async (t) => adapter(t, { tools: {}, toolState }))).error).toMatch(/toolState is a value of type.*pass an object/);
  });
});

describe.concurrent("with toolState", () => {
  test("a tool that an outage interrupts changes the state once, beside a parallel one", async () => {
    let tries = 0;
    const done = await inRunner(async (t) => {
      const state = { items: [] as string[], total: 0 };
      const add = (item: string, price: number) => state.items.push(item) && (state.total += price);
      const tea = async () => {
        add("tea", 3);
        await tick();
        if (++tries < 3) throw unavailable();
      };
      await openai(t, { tools: { tea, milk: () => add("milk", 2) }, toolState: state })(["tea", "milk"]);
      await t.sleep("night", "8h");
      return [state.items.sort(), state.total];
    }, { outageWait: "10m" });
    expect(done.result()).toEqual([["milk", "tea"], 5]);
  });

  test("a branch of the handler may change a field while a tool that has changed it still runs", async (c) => {
    const { replay } = await replayed(c, async (t) => {
      const log: string[] = [];
      const [started, ended] = [1, 2].map(() => Promise.withResolvers<void>());
      const a = () => (log.push("tool"), started.resolve(), ended.promise);
      const running = vercel(t, { tools: { a }, toolState: log })(["a"]);
      await t.step("other", () => started.promise);
      log.push("handler");
      ended.resolve();
      await running;
      return log.sort();
    });
    expect(replay).toEqual(["handler", "tool"]);
  });

  test("the item of a map is restored, and a state inside a step gets a warning", async (c) => {
    const { app, warnings } = warningApp();
    const handle = await perform(c, async (t) => {
      const orders = [{ cart: [] }, { cart: [] }];
      const fill = (cart: string[]) => vercel(t, { tools: { a: () => cart.push("tea") }, toolState: { cart } })(["a"]);
      await t.map("orders", ({ cart }) => fill(cart), orders);
      await t.step("inside", () => fill([]));
      if (t.attempt === 1) throw new Error("replay");
      return orders;
    }, { retries: 1 }, app);
    expect([await handle.result(), warnings]).toEqual([[{ cart: ["tea"] }, { cart: ["tea"] }], [expect.stringContaining('skips the step "inside"')]]);
  });

  test("an instance with only private fields gets a warning", async (c) => {
    const { app, warnings } = warningApp();
    const handle = await perform(c, (t) => {
      const counter = new Counter();
      return vercel(t, { tools: { a: () => counter.add() }, toolState: { counter } })(["a"]);
    }, {}, app);
    await handle.result();
    expect(warnings).toEqual([expect.stringMatching(/Counter without public fields/)]);
  });

  test("handoffs and agents that are tools inherit the run's state, and a durableAgent adds its own", async () => {
    const done = await inRunner(async (t) => {
      const [cart, wishes]: string[][] = [[], []];
      const adding = (name: string, list: string[]) => agentOf(name, agentTools({ [`${name}Add`]: () => list.push(name) }), [[`${name}Add`]]);
      const nested = [adding("plain", cart), durableAgent(t, adding("durable", cart)), durableAgent(t, adding("own", wishes), { toolState: wishes })];
      const agent = agentOf("outer", nested.map((each) => each.asTool({})), [["plain"], ["durable"], ["own"], ["transfer_to_next"]], [adding("next", cart)]);
      await run(agent, "go", { toolState: { cart } });
      await t.sleep("night", "8h");
      return [cart, wishes];
    });
    expect(done.result()).toEqual([["plain", "durable", "next"], ["own"]]);
  });

  test.for([[{}, "failed"], [{ errorFunction: () => "sorry" }, "completed"]])("a PermanentError of a tool with %o leaves the task %s", async ([options, state]) => {
    const tools = agentTools({ a: () => Promise.reject(new PermanentError("closed")) }, options);
    expect((await inRunner(() => run(agentOf("A", tools, [["a"]]), "go", { toolState: {} }).then(() => null))).state).toBe(state);
  });

  test("a graph's tool keeps the changes that precede its interrupt", async (c) => {
    const { first, replay } = await replayed(c, async (t) => {
      const log: string[] = [];
      const graph = graphOf({ tools: { ask: () => log.push("asked") && log.push(interrupt("Sure?")) }, toolState: log });
      const config = { configurable: { thread_id: t.key } };
      await graph.invoke({ messages: ['[["ask"]]'] }, config);
      await graph.invoke(new Command({ resume: "yes" }), config);
      return log;
    });
    expect([first, replay]).toEqual([["asked", "asked", "yes"], first]);
  });

  test("read-only data is copied once, however often parallel tools take turns", async (c) => {
    let copies = 0;
    const { replay } = await replayed(c, async (t) => {
      const embedding = Object.defineProperty(Array(20_000).fill(0.5), Symbol.iterator, { value: () => (copies++, embedding.values()) });
      const cart: number[] = [];
      const add = async () => {
        for (let i = 0; i < 20; i++) await tick();
        cart.push(embedding[0]);
      };
      await vercel(t, { tools: { a: add, b: add }, toolState: { cart, embeddings: [embedding] } })(["a", "b"]);
      return cart;
    });
    expect([replay, copies]).toEqual([[0.5, 0.5], 2]);
  });
});

for (const [name, adapter] of searching) describe.concurrent(`${name} without toolState`, () => {
  test("reloaded data keeps its value, with warnings", async (c) => {
    const { app, warnings } = warningApp();
    const store = { status: "new", rows: "[]" };
    const handle = await perform(c, async (t) => {
      const order = { status: store.status, notes: [`${t.attempt}`] };
      const rows = JSON.parse(store.rows);
      let status = store.status;
      const accept = (_, { context }) => {
        status = context.status = "accepted";
        context.notes.push("accepted");
        rows.push({ name: "tea" });
        Object.assign(store, { status: "cancelled", rows: '[{"id":1,"name":"tea"}]' });
      };
      await adapter(t, { tools: { accept, again: () => (status = "packed") }, context: order })(["accept"], ["again"]);
      if (t.attempt === 1) throw new Error("replay");
      return [order, rows, status];
    }, { retries: 1 }, app);
    expect(await handle.result()).toEqual([{ status: "cancelled", notes: ["2", "accepted"] }, [{ id: 1, name: "tea" }], "cancelled"]);
    expect(warnings.filter((text) => text.includes("captured variable"))).toEqual([expect.stringMatching(/"status".*toolState/)]);
    expect(warnings.join()).toMatch(/"context.status", which starts this replay with another value/);
  });

  test("a cart that the handler registers outside itself is still its own", async (c) => {
    const carts = new Map<string, string[]>();
    const { replay } = await replayed(c, async (t) => {
      const cart: string[] = [];
      carts.set(t.key, cart);
      await adapter(t, { tools: { a: () => cart.push("tea") } })(["a"]);
      return cart;
    });
    expect(replay).toEqual(["tea"]);
  });
});

test.for(searching)("%s inspects nothing after the handler has started, unless it lacks toolState", async ([, adapter]) => {
  const post = vi.spyOn(Session.prototype, "post");
  const inspects = async (isNamed: boolean) => (await inRunner(async (t) => {
    const cart: string[] = [];
    post.mockClear();
    spies.sources.clear();
    await adapter(t, { tools: { a: () => cart.push("tea") }, toolState: isNamed ? { cart } : undefined })(["a"]);
    return [post.mock.calls.length > 0, spies.sources.size > 0];
  })).result();
  expect([await inspects(true), await inspects(false)]).toEqual([[false, false], [true, true]]);
  post.mockRestore();
});

describe.concurrent("a deploy", () => {
  const inContext = (isNamed: boolean): Handler => async (t) => {
    const order = { cart: [] };
    await openai(t, { tools: { a: (_, { context }) => context.cart.push("tea") }, context: order, toolState: isNamed ? order : undefined })(["a"]);
    return order.cart;
  };
  const captured = (field?: string): Handler => async (t) => {
    const cart: string[] = [];
    await vercel(t, { tools: { a: () => cart.push("tea") }, toolState: field ? { [field]: cart } : undefined })(["a"]);
    return cart;
  };

  test.for([
    ["names the context", inContext(false), inContext(true)],
    ["stops naming the context", inContext(true), inContext(false)],
    ["names a captured variable", captured(), captured("cart")],
  ] as const)("that %s keeps the changes", async ([, before, after]) => {
    expect((await deployed(before, after)).result()).toEqual(["tea"]);
  });

  test.for([
    ["gives a captured variable another name", captured(), captured("basket"), 'add the field "cart"'],
    ["renames a field", captured("cart"), captured("basket"), "toolState.cart"],
    ["removes the option", captured("cart"), captured(), "no longer passes"],
  ] as const)("that %s stops the task", async ([, before, after, remedy]) => {
    expect((await deployed(before, after)).error).toMatch(new RegExp(`step_differs.*${remedy}`));
  });
});

describe("a framework without a private member", async () => {
  const internals = ["prepareFunctionToolInput", "getFunctionToolApprovalInput", "hasDynamicFunctionToolApprovalPolicy"];
  const dir = resolve("build/node_modules/quorate-private");
  const specifier = "@openai/agents-core/utils/internal";
  cpSync("node_modules/quorate", dir, { recursive: true });
  const importer = `${dir}/dist/introspection/openai-internals.js`;
  writeFileSync(importer, readFileSync(importer, "utf8").replace(specifier, "./stub.js"));
  writeFileSync(`${dir}/dist/introspection/stub.js`, `import * as real from "${specifier}";
    export let ${internals};
    export const replace = (members) => void ({ ${internals} } = { ...real, ...members });`);
  const sdk = Object.assign({}, ...await Promise.all(["index", "testing", "openai-agents", "introspection/stub"].map((name) => import(`${dir}/dist/${name}.js`))));
  const tools = () => agentTools({ a: () => 1 }, { needsApproval: async () => false });
  const stateWithout = (member: string) => Object.assign(new RunState(new RunContext(), "go", agentOf("A", [], []), 1), { [member]: undefined });

  async function errorOf(agent: Agent, replaced = {}, input: unknown = "go"): Promise<string> {
    sdk.replace(replaced);
    const app = new sdk.App();
    return (await sdk.runTask(app, app.task("test:private", () => sdk.run(agent, input, { toolState: {} }).then(() => null)), undefined)).error;
  }

  async function withoutGetAllTools(): Promise<string> {
    const { getAllTools } = Agent.prototype;
    const outer = Object.assign(agentOf("A", [agentOf("inner", [], []).asTool({})], [["inner"]]), { getAllTools });
    Reflect.deleteProperty(Agent.prototype, "getAllTools");
    return errorOf(outer).finally(() => Object.assign(Agent.prototype, { getAllTools }));
  }

  test.for(Object.entries({
    ...Object.fromEntries(internals.map((member) => [member, () => errorOf(agentOf("A", tools(), [["a"]]), { [member]: undefined })])),
    _currentAgent: () => errorOf(agentOf("A", [], []), {}, stateWithout("_currentAgent")),
    _context: () => errorOf(agentOf("A", [], []), {}, stateWithout("_context")),
    getMcpTools: () => errorOf(Object.assign(agentOf("A", [], []), { getMcpTools: undefined })),
    getAllTools: withoutGetAllTools,
    "the promise": () => errorOf(agentOf("A", [{ ...agentTools({ a: () => 1 })[0], invoke: async () => 1 }], [["a"]]), { prepareFunctionToolInput: () => ({}) }),
  }))("fails clearly for %s", async ([member, fail]) => {
    expect(await fail()).toMatch(new RegExp(`@openai/agents 0\\.20\\.\\d+ lacks ${member}.*@openai/agents@0\\.20`));
  });

  test.for([["__pregel_scratchpad", undefined], ["interruptCounter", {}]])("fails clearly for %s", async ([member, scratchpad]) => {
    const [a] = durableTools([graphTool(() => 1, { name: "a", schema: z.object({}) })], { toolState: {} });
    const config = { metadata: { langgraph_step: 1 }, configurable: { checkpoint_ns: "", __pregel_scratchpad: scratchpad } };
    const done = await inRunner(() => a.invoke({ type: "tool_call", id: "a", name: "a", args: {} }, config));
    expect(done.error).toMatch(new RegExp(`@langchain/langgraph 1\\.8\\.\\d+ lacks ${member}.*langgraph@1\\.8`));
  });
});
