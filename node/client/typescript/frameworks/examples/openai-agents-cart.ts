import { Agent, type RunContext, tool } from "@openai/agents";
import { App } from "quorate";
import { run } from "quorate/openai-agents";
import { z } from "zod";

const app = new App({ strict: true, outageWait: "10m" });

async function shop(path: string, init?: RequestInit) {
  const response = await fetch(process.env.SHOP_URL + path, init);
  if (!response.ok) throw new Error("the shop has failed", { cause: response });
  return response.json();
}

const pay = app.effect("pay:cart", (cart: unknown[]) => shop("/payments", { method: "POST", body: JSON.stringify(cart) }));

const add = tool({
  name: "add",
  description: "Adds a product to the cart.",
  parameters: z.object({ name: z.string() }),
  async execute({ name }, wrapper?: RunContext<{ cart: unknown[] }>) {
    return wrapper!.context.cart.push(await shop(`/products/${encodeURIComponent(name)}`));
  },
});
const agent = new Agent({ name: "Shopper", instructions: "Fill the cart.", tools: [add] });

app.task("shop:cart", async (t, prompt: string) => {
  const cart: unknown[] = [];
  await run(agent, prompt, { context: { cart }, toolState: { cart } });
  if (await t.ask("confirm", `Order ${JSON.stringify(cart)}?`) !== "yes") return null;
  return { cart, receipt: await t.call("pay", pay, cart, { key: `pay-${t.key}` }) };
});

await app.run();
