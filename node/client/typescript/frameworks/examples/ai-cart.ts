import { openai } from "@ai-sdk/openai";
import { generateText, stepCountIs, tool } from "ai";
import { App } from "quorate";
import { durable } from "quorate/ai";
import { z } from "zod";

const app = new App({ strict: true, outageWait: "10m" });

async function shop(path: string, init?: RequestInit) {
  const response = await fetch(process.env.SHOP_URL + path, init);
  if (!response.ok) throw new Error("the shop has failed", { cause: response });
  return response.json();
}

const pay = app.effect("pay:cart", (cart: unknown[]) => shop("/payments", { method: "POST", body: JSON.stringify(cart) }));

app.task("shop:cart", async (t, prompt: string) => {
  const cart: unknown[] = [];
  const add = tool({
    inputSchema: z.object({ name: z.string() }),
    execute: async ({ name }) => cart.push(await shop(`/products/${encodeURIComponent(name)}`)),
  });
  const settings = durable(t, { model: openai("gpt-5"), tools: { add }, toolState: { cart } });
  await generateText({ ...settings, instructions: "Fill the cart.", prompt, stopWhen: stepCountIs(10) });
  if (await t.ask("confirm", `Order ${JSON.stringify(cart)}?`) !== "yes") return null;
  return { cart, receipt: await t.call("pay", pay, cart, { key: `pay-${t.key}` }) };
});

await app.run();
