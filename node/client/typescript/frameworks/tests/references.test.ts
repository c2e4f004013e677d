// A replay keeps the identity of the objects in a toolState, and 0.5.0 shares its saved changes with this SDK.

import { resolve } from "node:path";
import { setImmediate as tick } from "node:timers/promises";
import type { Context } from "quorate";
import { expect, test } from "vitest";
import { perform, quiet, suspendedOn, unique, work } from "./helpers.ts";
import { compile, load } from "./releases.ts";
import { type Adapter, adapters, vercelWith } from "./stateful.ts";

interface Offer {
  id: number;
  seen?: true;
  booked?: true;
}

const sdks = { "0.5.0": await load(compile("356e1cfd"), ""), current: await load(resolve("node_modules/quorate/dist"), "") };

/** Selects an offer, and books it after a suspension. */
async function book(t: Context, adapter: Adapter) {
  const offers: Offer[] = [{ id: 1 }, { id: 2 }];
  const state = { offers, selected: null as Offer | null };
  await adapter(t, { toolState: state, tools: { select: () => void (state.selected = offers[1]) } })(["select"]);
  await t.ask("ok", "Book?");
  state.selected!.booked = true;
  return [offers.filter(({ booked }) => booked), state.selected];
}

const booked = { id: 2, booked: true };

test.concurrent.for(adapters)("%s restores a reference", async ([, adapter], c) => {
  const handle = await perform(c, (t) => book(t, adapter));
  await suspendedOn(handle, "ok");
  await handle.answer("ok", "yes");
  expect(await handle.result()).toEqual([[booked], booked]);
});

test.concurrent.for([["0.5.0", "current"], ["current", "0.5.0"], ["0.5.0", "0.5.0"]] as const)("a change that %s has saved is a copy for %s", async (versions, c) => {
  const capability = `book:${unique()}`;
  const [first, second] = versions.map((version) => {
    const app = new sdks[version].App({ logger: quiet, strict: true });
    return { app, task: app.task(capability, (t: Context) => book(t, vercelWith(sdks[version].durable)), { retries: 0 }) };
  });
  const stop = work(c, first.app);
  const handle = await first.task.submit();
  await suspendedOn(handle, "ok");
  await stop();
  work(c, second.app);
  await handle.answer("ok", "yes");
  expect(await handle.result()).toEqual([[], booked]);
});

test.concurrent.for(adapters)("%s finds an object that an interrupted tool has changed and displaced", async ([, adapter], c) => {
  let runs = 0;
  const handle = await perform(c, async (t) => {
    const wanted: Offer = { id: 2 };
    const state = { offers: [{ id: 1 }, wanted, { id: 3 }], selected: null as Offer | null };
    const looked = Promise.withResolvers<void>();
    const isReplay = ++runs > 1;
    await adapter(t, { toolState: state, tools: {
      async look() {
        while (isReplay && !state.selected) await tick(); // now after the other tool
        wanted.seen = true;
        state.offers.unshift({ id: 0 });
        looked.resolve();
        await t.ask("ok", "Continue?");
      },
      select: () => looked.promise.then(() => void (state.selected = wanted)),
    } })(["look", "select"]);
    return [state.selected === wanted, state.offers];
  });
  for await (const event of handle.stream()) {
    if (event.type !== "question") continue;
    await suspendedOn(handle, event.name);
    await handle.answer(event.name, "yes");
    break;
  }
  expect(await handle.result()).toEqual([true, [{ id: 0 }, { id: 1 }, { id: 2, seen: true }, { id: 3 }]]);
});
