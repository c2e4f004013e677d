// Prints the cart that a replay restores without toolState, for each adapter that searches.

import { App, type Context } from "quorate";
import { runTask } from "quorate/testing";
import { adapters } from "./stateful.ts";

for (const [name, adapter] of adapters.slice(0, 2)) {
  const app = new App({ strict: true });
  const task = app.task("test:bundle", async (t: Context) => {
    const cart: string[] = [];
    await adapter(t, { tools: { add: () => cart.push("tea") } })(["add"]);
    await t.sleep("wait", "1h");
    return cart;
  });
  console.log(`${name}: ${(await runTask(app, task, undefined)).result()}`);
}
