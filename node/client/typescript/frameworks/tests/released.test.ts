// Programs that got a right result from a released SDK get it from this one, also if the released one has suspended them.

import { EventEmitter } from "node:events";
import { resolve } from "node:path";
import { createOpenAI } from "@ai-sdk/openai";
import { streamText } from "ai";
import type { Context } from "quorate";
import { describe, expect, test, type TestContext } from "vitest";
import { runnersOf, script, textOf, unavailable } from "./agents.ts";
import { eventually, perform, quiet, suspendedOn, unique, work } from "./helpers.ts";
import { mock } from "./mock.ts";
import { compile, load } from "./releases.ts";

const current = await load(resolve("node_modules/quorate/dist"), "");
const sdks = {
  b5ab321a: await load(compile("b5ab321a")),
  "7b2c5663": await load(compile("7b2c5663")),
  fe046e8f: await load(compile("fe046e8f")),
  "356e1cfd": await load(compile("356e1cfd"), ""),
  current,
};

class LazyStore {
  ready = false;
  socket?: EventEmitter;
  read() {
    if (!this.ready) Object.assign(this, { socket: new EventEmitter(), ready: true });
    return this.socket!.listenerCount("data");
  }
}

class Tax {
  #factor = 5;
  get factor() { return this.#factor; }
}

for (const [version, sdk] of Object.entries(sdks)) describe.concurrent(version, () => {
  const appOf = (from = sdk) => new from.App({ logger: quiet, strict: true });
  const resultOf = async (c: TestContext, handler: (t: Context) => Promise<unknown>) => (await perform(c, handler, { retries: 1 }, appOf())).result();

  for (const [i, [name, run]] of runnersOf(sdk).entries()) {
    test(`${name} continues under the current SDK`, async (c) => {
      const { calls, client } = await mock(c, script(["count"], ["ask"]));
      const capability = `test:${unique()}`;
      let counted = 0;
      const declare = (app, ask: typeof run) => app.task(capability, async (t: Context) => {
        const count = () => `count ${++counted}`;
        return [await ask(t, client, { tools: { count, ask: () => "no" } }), await ask(t, client, { tools: { count, ask: () => t.ask("q", "Why?") } })];
      });
      const [before, after] = [appOf(), appOf(current)];
      const handle = await declare(before, run).submit();
      declare(after, runnersOf(current)[i][1]);
      const stop = work(c, before);
      await suspendedOn(handle, "tool/ask~2/q");
      await stop();
      work(c, after);
      await handle.answer("tool/ask~2/q", "because");
      expect([await handle.result(), calls.length]).toEqual([["count 1,no", "count 2,because"], 6]);
    });

    test(`${name} gives the model an outage and a failed step at once`, async (c) => {
      const { client } = await mock(c, script(["down", "step"]));
      let tries = 0;
      const down = () => Promise.reject(Object.assign(unavailable(), { tries: ++tries, headers: { "retry-after": "30" } }));
      const declined = () => Promise.reject(new sdk.PermanentError("declined"));
      const text = await resultOf(c, (t) => run(t, client, { tools: { down, step: () => t.step("pay", declined) } }));
      expect([text, tries]).toEqual([expect.stringMatching(/down.*declined|declined.*down|error occurred.*error occurred/), 1]);
    });

    test(`${name} replays with a reloaded list, a lazy client and a counter that is only logged`, async (c) => {
      const { client } = await mock(c, script(["a"], ["b"]));
      const database: string[] = [];
      expect(await resultOf(c, async (t) => {
        const context = { items: [...database], store: new LazyStore() };
        let uses = 0;
        const add = () => [context.items.push("tea"), database.push("tea"), context.store.read(), ++uses];
        await run(t, client, { context, tools: { a: add, b: add } });
        if (t.attempt === 1) throw new Error("replay");
        await t.sleep("uses", 1);
        t.log(`${uses} uses`);
        return [context.items, context.store.read()];
      })).toEqual([["tea", "tea"], 0]);
    });
  }

  test("a replay creates a tool's lazy helpers again", async (c) => {
    const { client } = await mock(c, script(["a"]));
    const [[, run]] = runnersOf(sdk);
    expect(await resultOf(c, async (t) => {
      const helpers = {};
      let rate: number | undefined;
      const price = () => (rate ??= 2) * (helpers.api ??= { key: "k", get: () => 3 }).get() * (helpers.tax ??= new Tax()).factor;
      await run(t, client, { tools: { a: price } });
      if (t.attempt === 1) throw new Error("replay");
      return [price(), rate];
    })).toEqual([30, 2]);
  });

  test("a handler falls back after a stream's error", async (c) => {
    const { client } = await mock(c, () => ({ status: 503 }));
    const settings = (t: Context) => sdk.durable(t, { model: createOpenAI(client)("mock"), prompt: "go", maxRetries: 0 });
    expect(await Promise.all([
      resultOf(c, async (t) => (await Array.fromAsync(streamText(settings(t)).fullStream)).some((part) => part.type === "error") && "cached"),
      resultOf(c, async (t) => await textOf(streamText({ ...settings(t), onError() {} })) || "cached"),
      resultOf(c, async (t) => await textOf(streamText({ onError() {}, ...settings(t) })) || "cached"),
      resultOf(c, async (t) => await textOf(streamText(settings(t))) || "cached"),
    ])).toEqual(["cached", "cached", "cached", "cached"]);
  });
});

describe.concurrent("a cart", () => {
  const [[, generate], , [, agent]] = runnersOf(current);
  const appOf = (sdk) => new sdk.App({ logger: quiet, strict: true });

  /** Fills a cart under one SDK, and returns the handle once the other has the answer. */
  async function handOver(c: TestContext, ...workers: [sdk: typeof current, run: (cart: string[]) => typeof generate][]) {
    const { client } = await mock(c, script(["a"]));
    const capability = `test:${unique()}`;
    const apps = workers.map(([sdk]) => appOf(sdk));
    const [task] = workers.map(([, run], i) => apps[i].task(capability, async (t: Context) => {
      const cart: string[] = [];
      const context = { total: 0 };
      await run(cart)(t, client, { context, tools: { a: (_, options) => (options.context.total = cart.push("tea")) } });
      await t.ask("q", "Order?");
      return [cart, context.total];
    }));
    const handle = await task.submit();
    const stop = work(c, apps[0]);
    await suspendedOn(handle, "q");
    await stop();
    work(c, apps[1]);
    await handle.answer("q", "yes");
    return handle;
  }

  test.for([[0, generate], [2, agent]] as const)("passes between fe046e8f and the current SDK %#", async ([i, run], c) => {
    const workers: Parameters<typeof handOver>[1][] = [[sdks.fe046e8f, () => runnersOf(sdks.fe046e8f)[i][1]], [current, () => run]];
    const handles = await Promise.all([handOver(c, ...workers), handOver(c, ...workers.toReversed())]);
    expect(await Promise.all(handles.map((handle) => handle.result()))).toEqual([[["tea"], 1], [["tea"], 1]]);
  });

  test("in a toolState is not lost by a worker that lacks the option", async (c) => {
    const named = (cart: string[]) => runnersOf({ ...current, durable: (t, settings) => current.durable(t, { ...settings, toolState: { cart } }) })[0][1];
    const handle = await handOver(c, [current, named], [sdks.fe046e8f, () => runnersOf(sdks.fe046e8f)[0][1]]);
    await eventually(async () => expect(JSON.stringify(await handle.status())).toContain("step_differs"));
    await handle.cancel();
  });

  test.for(["7b2c5663", "current"] as const)("that is loaded again keeps its newer data under %s", async (version, c) => {
    const { client } = await mock(c, script(["a"]));
    const [[, run]] = runnersOf(sdks[version]);
    let stored = '{"status":"new","rows":[]}';
    const handle = await perform(c, async (t) => {
      const order = JSON.parse(stored);
      await run(t, client, { tools: { a: () => order.rows.push({ name: "tea" }) && (order.status = "accepted") } });
      stored = '{"status":"cancelled","rows":[{"id":1,"name":"tea"}]}';
      if (t.attempt === 1) throw new Error("replay");
      return order;
    }, { retries: 1 }, appOf(sdks[version]));
    expect(await handle.result()).toEqual(JSON.parse(stored));
  });
});
