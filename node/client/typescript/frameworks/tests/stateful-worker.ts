// A worker whose tools fill a cart through a bound method, `this` and a helper. The test bundles it in two versions.

import { setImmediate as tick } from "node:timers/promises";
import { App } from "quorate";
import { adapters } from "./stateful.ts";

declare const IS_DEPLOYED: boolean;

class Cart {
  items: string[] = [];
  total = 0;

  async add(item: string) {
    this.items.push(item);
    await tick();
    this.total += 1;
  }
}

class Shopper {
  cart = new Cart();
  withThis = () => this.cart.add("milk");
}

const app = new App({ strict: true });

for (const [name, adapter] of adapters) {
  app.task(`${name}:${process.env.TARGET}`, async (t) => {
    // DEPLOYED DECLARATION
    const list: string[] = [];
    const wishes: string[] = [];
    const shopper = new Shopper();
    const wish = (item: string) => wishes.push(item);
    const tools = {
      bound: shopper.cart.add.bind(shopper.cart, "tea"),
      withThis: shopper.withThis,
      helper: () => wish("jam"),
      async interrupted() {
        list.push("bread");
        if (IS_DEPLOYED) return;
        console.log("interrupted");
        await new Promise(() => {});
      },
    };
    await adapter(t, { tools, toolState: { list, wishes, cart: shopper.cart } })(["bound", "withThis"], ["helper"], ["interrupted"]);
    const summary = () => ({ list, wishes, ...shopper.cart });
    const afterKill = await t.step("summary", summary);
    await t.ask("confirm", "Order?");
    // DEPLOYED USE
    return [afterKill, summary()];
  }, { retries: 20, retryDelay: 1 });
}

await app.run();
