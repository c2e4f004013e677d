// A replay restores the changes that finished tools have made.

import { EventEmitter } from "node:events";
import { setImmediate as tick } from "node:timers/promises";
import { App } from "quorate";
import { runTask } from "quorate/testing";
import { describe, expect, test } from "vitest";
import { inRunner, runners, script, unavailable, warningApp } from "./agents.ts";
import { perform, replayed } from "./helpers.ts";
import { mock } from "./mock.ts";

class Line {
  constructor(public price: number, public count: number, public cart: Cart) {}
  get sum() { return this.price * this.count; }
}

class Cart {
  #lines: Line[] = [];
  #added = 0;
  add(price: number) { this.#added = this.#lines.push(new Line(price, 2, this)); }
  get summary() { return [this.#added, ...this.#lines.map((line) => line.cart === this && line.sum)]; }
}

const toolsFor = (basket: string[]) => ({ made: () => basket.push("made") });

for (const [name, run] of runners) describe.concurrent(name, () => {
  test("a context keeps its changes beside clients and functions", async (c) => {
    const { client } = await mock(c, script(["a"], ["b"]));
    const { first, replay, handle } = await replayed(c, async (t) => {
      const items = [{ n: 1 }, { n: 2 }];
      const data = { items, alias: items, chosen: items[0], seen: new Set(["x"]), byId: new Map([[1, { n: 1 }]]), at: new Date(0), old: 1, note: "a" };
      const context = { t, db: new EventEmitter(), log() {}, apiKey: "unchanged secret", data, cart: new Cart() };
      await run(t, client, { context, tools: {
        a(_, { context: { data: d, cart } }) {
          d.items.push({ n: 3 });
          d.chosen = d.items[2];
          d.seen.add("y").delete("x");
          d.byId.get(1).n = 10n;
          d.at.setTime(5);
          delete d.old;
          cart.add(3);
        },
        b(_, { context: { data: d, cart } }) {
          d.chosen.n++;
          d.items.splice(1, 1);
          d.note += "b";
          (d.fresh ??= []).push(null);
          cart.add(4);
          throw new Error("after its changes");
        },
      } });
      return { data, summary: context.cart.summary };
    });
    expect(first).toMatchObject({ data: { items: [{ n: 1 }, { n: 4 }] }, summary: [2, 6, 8] });
    expect(replay).toEqual(first);
    expect(JSON.stringify(await handle.steps())).not.toContain("unchanged secret");
  });

  test("captured objects keep their changes, and those of the process are left alone", async (c) => {
    const { client } = await mock(c, script(["direct", "helper", "made", "copy"], ["filter"]));
    const ofProcess: string[] = [];
    let latest: string[] = [];
    const { replay, handle } = await replayed(c, async (t) => {
      const cart: string[] = [];
      latest = cart;
      let copies: number[] = [];
      const put = (item: string) => cart.push(item);
      await run(t, client, { tools: {
        direct: () => cart.push("direct") + ofProcess.push("not the task's"),
        helper: () => put("helper"),
        copy: () => (copies = [...copies, 1, 2]),
        filter: () => (copies = copies.filter((n) => n > 1)),
        ...toolsFor(cart),
      } });
      return [latest, copies];
    });
    expect([replay, ofProcess.length]).toEqual([[["direct", "helper", "made"], [2]], 1]);
    expect(JSON.stringify(await handle.steps())).not.toContain("not the task's");
  });

  test("parallel tools keep the order of their changes, not of their ends", async (c) => {
    const { client } = await mock(c, script(["a", "b", "c"]));
    const { first, replay } = await replayed(c, async (t) => {
      const cart: string[] = [];
      const add = (item: string, ticks: number) => async () => {
        cart.push(item);
        for (let i = 0; i < ticks; i++) await tick();
        cart.push(item.toUpperCase());
      };
      await run(t, client, { tools: { a: add("a", 20), b: add("b", 10), c: add("c", 1) } });
      return cart.join("");
    });
    expect([first, replay]).toEqual(["abcCBA", "abcCBA"]);
  });

  test.for(["a question", "an outage"])("a tool that %s interrupts changes the context once, beside a parallel one", async (cause, c) => {
    const { client } = await mock(c, script(["tea", "milk"]));
    let tries = 0;
    const carts = new Set<string>();
    const done = await inRunner(async (t) => {
      const context = { items: [] as string[], total: 0 };
      await run(t, client, { context, tools: {
        async tea() {
          if (++tries > 1) await tick().then(tick).then(tick); // now after the other tool
          context.items.push("tea");
          context.total += 3;
          await tick();
          if (cause === "a question") await t.ask("q", "Green?");
          else if (tries < 4) throw unavailable();
        },
        milk(_, options) {
          options.context.items.push("milk");
          options.context.total += 2;
        },
      } });
      carts.add(context.items.join());
      await t.sleep("night", "8h");
      return [context.items.sort(), context.total];
    }, { outageWait: "10m" }, { answers: { "tool/tea/q": "yes" } });
    expect([done.result(), carts.size]).toEqual([[["milk", "tea"], 5], 1]);
  });

  test("the handler's own changes during a tool are not doubled", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const { first, replay } = await replayed(c, async (t) => {
      const log: string[] = [];
      const started = Promise.withResolvers<void>();
      const own = started.promise.then(() => log.push("handler"));
      await run(t, client, { tools: { async a() {
        log.push("tool");
        started.resolve();
        await own;
      } } }).then(started.resolve);
      await own;
      return log;
    });
    expect([first, replay]).toEqual([["tool", "handler"], ["tool", "handler"]]);
  });

  test("a nested agent's tools change the outer context", async (c) => {
    const [outer, inner] = [await mock(c, script(["nested"])), await mock(c, script(["add"], ["nap"]))];
    const done = await inRunner(async (t) => {
      const cart: string[] = [];
      const tools = { add: () => cart.push("tea"), nap: () => t.sleep("nap", "1h") };
      await run(t, outer.client, { tools: { nested: () => run(t, inner.client, { tools }) } });
      return cart;
    });
    expect(done.result()).toEqual(["tea"]);
  });

  test("a deploy may rename a captured variable", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const [before, after] = [new App(), new App()];
    const task = before.task("test:cart", async (t) => {
      const cart: string[] = [];
      await run(t, client, { tools: { a: () => cart.push("tea") } });
      await t.ask("q", "Order?");
    });
    after.task("test:cart", async (t) => {
      const basket: string[] = [];
      await run(t, client, { tools: { a: () => basket.push("tea") } });
      await t.ask("q", "Order?");
      return basket;
    });
    expect((await (await runTask(before, task, undefined)).resume({ app: after, answers: { q: "yes" } })).result()).toEqual(["tea"]);
  });
});

const [[, generate]] = runners;

test.concurrent("changes that cannot be saved get a warning with the remedy", async (c) => {
  const { client } = await mock(c, script(["a"]));
  const { app, warnings } = warningApp();
  const handle = await perform(c, async (t) => {
    const cleanups: unknown[] = [];
    await generate(t, client, { context: { large: Array(100_000).fill(0) }, tools: { a: () => cleanups.push(() => {}) } });
    return cleanups.length;
  }, {}, app);
  expect(await handle.result()).toBe(1);
  expect(warnings.join()).toMatch(/"context.large", which exceeds 100000 values.*changed "cleanups\[\]"/);
});

test.concurrent("an instance that cannot be created again fails the task when it is used", async (c) => {
  const { client } = await mock(c, script(["a"]));
  const done = await inRunner(async (t) => {
    const carts: Cart[] = [];
    await generate(t, client, { tools: { a: () => carts.push(new Cart()) } });
    return carts[0].summary;
  });
  expect(done.error).toContain("instance of Cart, which cannot be created again; store plain data");
});

test.concurrent.for(runners)("%s restores the variables that tools have assigned", async ([, run], c) => {
  const { client } = await mock(c, script(["a", "b"], ["c"]));
  const { replay } = await replayed(c, (t) => Promise.all([3, 4].map(async (price) => {
    let total = 0;
    let chosen: object | undefined;
    const add = () => (total += price);
    await run(t, client, { prompt: `at ${price}`, tools: { a: add, b: add, c: () => (chosen = { price }) } });
    return [total, chosen];
  })));
  expect(replay).toEqual([[6, { price: 3 }], [8, { price: 4 }]]);
});

test.concurrent.for(runners)("%s keeps its tools' changes inside a step that is retried or skipped", async ([, run], c) => {
  const { client } = await mock(c, script(["captured"], ["context"]));
  let tries = 0;
  const { first, replay } = await replayed(c, async (t) => {
    const state = { log: [] as string[], cart: [] as string[] };
    let total = 0;
    const tools = { captured: () => state.log.push(`call ${++total}`), context: (_, { context }) => context.cart.push("tea") };
    await t.step("one", async () => {
      await run(t, client, { tools, context: { cart: state.cart } });
      if (++tries === 1) throw new Error("again");
    }, { retryDelay: 1 });
    const orders = [{ id: 1, cart: [] }, { id: 2, cart: [] }];
    await t.map("rest", (context) => run(t, client, { tools, context }), orders);
    return [state, orders.map(({ cart }) => cart), total];
  });
  expect(first).toEqual([{ log: ["call 1", "call 2", "call 3"], cart: ["tea"] }, [["tea"], ["tea"]], 3]);
  expect(replay).toEqual(first);
});

test.concurrent("objects that tasks share are neither saved nor restored", async (c) => {
  const { client } = await mock(c, script(["a"]));
  const services = { tokens: new Map<string, string>(), catalog: [{ name: "tea" }] };
  const { getPool, shop } = (() => {
    let pool: string[];
    let calls = "";
    const shop = (t, context) => generate(t, client, { context, tools: { a() {
      context.cart.push(context.catalog[0]);
      return [context.tokens.set("shop", "secret"), context.pool.push("secret"), (calls += "secret")].length;
    } } });
    return { shop, getPool: () => (pool ??= []) };
  })();
  const { replay, handle } = await replayed(c, async (t) => {
    const context = { ...services, pool: getPool(), cart: [] };
    await shop(t, context);
    return context.cart;
  });
  expect(replay).toEqual([{ name: "tea" }]);
  expect(JSON.stringify(await handle.steps())).not.toContain("secret");
});

test.concurrent("a cart outside the handler gets a warning", async (c) => {
  const { client } = await mock(c, script(["a"]));
  const { app, warnings } = warningApp();
  const cart: string[] = [];
  const tools = { a: () => cart.push("tea") };
  await (await perform(c, (t) => generate(t, client, { tools }).then(() => cart), {}, app)).result();
  expect(warnings).toEqual([expect.stringMatching(/"cart", which all tasks of the process share/)]);
});

test.concurrent("a large object is compared a limited number of times", async (c) => {
  const { client } = await mock(c, script(["a", "b"]));
  let reads = 0;
  const { replay } = await replayed(c, async (t) => {
    const catalog = new Proxy({ prices: Array(90_000).fill(1) }, { ownKeys: (target) => (reads++, Reflect.ownKeys(target)) });
    const cart: number[] = [];
    const add = async () => {
      for (let i = 0; i < 200; i++) await tick();
      cart.push(catalog.prices[0]);
    };
    await generate(t, client, { tools: { a: add, b: add } });
    return cart;
  });
  expect(replay).toEqual([1, 1]);
  expect(reads).toBeLessThan(150);
});

test.concurrent("saved changes leave room for the task's other steps", async (c) => {
  const { client } = await mock(c, script(["a"], ["b"]));
  const { app, warnings } = warningApp();
  const load = (_, { context }) => context.pages.push("x".repeat(context.pages.length > 0 ? 15 << 20 : 1 << 20));
  await (await perform(c, (t) => generate(t, client, { context: { pages: [] }, tools: { a: load, b: load } }), {}, app)).result();
  expect(warnings).toEqual([expect.stringMatching(/16 MiB.*"tool\/b".*t.file/)]);
});
