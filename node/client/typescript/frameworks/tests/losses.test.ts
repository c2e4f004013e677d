// A task never completes without the changes to its toolState, unless the worker has warned.

import { EventEmitter } from "node:events";
import OpenAI from "openai";
import { PermanentError } from "quorate";
import { expect, test, type TestContext } from "vitest";
import { warningApp } from "./agents.ts";
import { eventually, perform, stepNames } from "./helpers.ts";
import { adapters, graphOf } from "./stateful.ts";

const [[, vercel]] = adapters;

class Shop {
  cart: string[] = [];
  total = 0;
  _token = "";
  fetch() {}
}

class Pool extends EventEmitter {
  cart: string[] = [];
  queue: unknown[] = [];
  password = "";
  query() {}
}

class Line {
  price = 3;
  get gross() { return this.price * 2; }
}

/** Returns the state as a replay has it. Each change is a tool call. */
async function restored<State extends object>(c: TestContext, create: () => State, ...changes: ((state: State) => unknown)[]) {
  const { app, warnings } = warningApp();
  const states: State[] = [];
  const handle = await perform(c, async (t) => {
    const state = create();
    const tools = Object.fromEntries(changes.map((change, i) => [`tool${i}`, async () => void await change(state)]));
    await vercel(t, { tools, toolState: state })(...Object.keys(tools).map((name) => [name]));
    if (states.push(state) === 1) throw new Error("replay");
  }, { retries: 1 }, app);
  await handle.result();
  expect(JSON.stringify(await handle.steps())).not.toContain("secret");
  return { state: states[1], warnings: warnings.join() };
}

test("the cart of a class with a client's method is restored, and its real client is not stored", async (c) => {
  let keys = 0;
  const openai = () => new OpenAI({ apiKey: async () => `secret ${++keys}`, fetch: async () => Response.json({ data: [] }) });
  const add = async ({ shop }) => {
    await shop.openai.models.list();
    shop.cart.push("tea");
    shop.total += 3;
  };
  const { state: { shop } } = await restored(c, () => ({ shop: Object.assign(new Shop(), { openai: openai() }) }), add, add);
  expect([shop.cart, shop.total, keys]).toEqual([["tea", "tea"], 6, 2]);
});

test("of a connected client, only the plain data is restored", async (c) => {
  const use = async ({ pool }: { pool: Pool }) => {
    pool.password = "secret";
    pool.queue.push({ text: "secret", callback() {} });
    await Promise.resolve();
    pool.queue.pop();
    pool.cart.push("tea");
  };
  const { state: { pool }, warnings } = await restored(c, () => ({ pool: new Pool() }), use, use);
  expect([pool.cart, pool.password, pool.queue]).toEqual([["tea", "tea"], "", []]);
  expect(warnings).toContain('has changed "toolState.pool", which a replay cannot restore');
});

test("a change to a client's private field gets a warning", async (c) => {
  const { warnings } = await restored(c, () => ({ shop: new Shop() }), ({ shop }) => (shop._token = "secret"));
  expect(warnings).toContain('has changed "toolState.shop", which a replay cannot restore');
});

test("a client that a tool has created is not saved", async (c) => {
  const add = (state: { shop?: Shop }) => (state.shop ??= new Shop()).cart.push("secret");
  const { state, warnings } = await restored(c, () => ({}), add, add);
  expect([state, warnings]).toEqual([{}, expect.stringContaining("toolState.shop")]);
});

test("the error for a missing class names the remedy", async (c) => {
  const handle = await perform(c, async (t) => {
    const cart: Line[] = [];
    await vercel(t, { tools: { add: () => cart.push(new Line()) }, toolState: { cart } })(["add"]);
    if (t.attempt === 1) throw new Error("replay");
    return cart[0].gross;
  }, { retries: 1 });
  await expect(handle.result()).rejects.toThrow("toolState: { cart, Line }");
});

test.for(adapters)("%s says how to continue after data was loaded again", async ([name, adapter], c) => {
  let loads = 0;
  const handle = await perform(c, async (t) => {
    const cart = [loads++ === 0 ? "old" : "new"];
    await adapter(t, { tools: { add: () => cart.push("tea") }, toolState: { cart } })(["add"]);
    if (loads === 1) throw new Error("replay");
    return cart;
  }, { retries: 1 });
  await eventually(async () => expect(JSON.stringify(await handle.status())).toContain("step_differs"));
  expect(JSON.stringify(await handle.status())).toMatch(name === "langgraph" ? /then submit a new task/ : /--from-step .{1,2}tool\/add/);
  if (name === "langgraph") return handle.cancel();
  await handle.retry("tool/add");
  expect(await handle.result()).toEqual(["new", "tea"]);
});

test.for(["/tool/tea", "/tool/jam", "load"])("a retry from %s stops a graph whose thread is past the deleted changes", async (step, c) => {
  let thread = "old";
  let runs = 0;
  const handle = await perform(c, async (t) => {
    const cart = await t.step("load", (): string[] => []);
    const graph = graphOf({ tools: { tea: () => cart.push("tea"), jam: () => cart.push("jam") }, toolState: { cart } });
    await graph.invoke({ messages: [JSON.stringify([["tea"], ["jam"]])] }, { configurable: { thread_id: `${t.key} ${thread}` } });
    if (++runs === 1) throw new PermanentError("broken");
    return cart;
  });
  await expect(handle.result()).rejects.toThrow("broken");
  await handle.retry((await stepNames(handle)).find((name) => name.includes(step)));
  await expect(handle.result()).rejects.toThrow(/a retry has deleted step .*jam.*a new thread ID/);
  thread = "new";
  await handle.retry(undefined, { force: true });
  expect(await handle.result()).toEqual(["tea", "jam"]);
});

test("a task that continues keeps its thread", async (c) => {
  let runs = 0;
  const handle = await perform(c, async (t) => {
    const cart: string[] = [];
    const graph = graphOf({ tools: { tea: () => cart.push("tea") }, toolState: { cart } });
    await graph.invoke({ messages: [JSON.stringify([["tea"]])] }, { configurable: { thread_id: t.key } });
    return ++runs === 1 ? t.continueWith(null) : runs;
  });
  expect(await handle.result()).toBe(2);
});
