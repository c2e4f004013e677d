import { Agent, type RunContext, tool } from "@openai/agents";
import { App, type Context } from "quorate";
import { durableRunner } from "quorate/openai-agents";
import { z } from "zod";

const app = new App({ strict: true, outageWait: "10m" });

const pay = app.effect("pay:refund", async (id: string) => {
  const response = await fetch(`${process.env.SHOP_URL}/refunds/${encodeURIComponent(id)}`, { method: "POST" });
  if (!response.ok) throw new Error(`the shop responded with ${response.status}`);
  return response.json();
});

const refund = tool({
  name: "refund",
  description: "Refunds an order if a manager agrees.",
  parameters: z.object({ id: z.string() }),
  async execute({ id }, run?: RunContext<Context>) {
    const t = run!.context;
    if (await t.ask("manager", `Refund order ${id}?`) !== "yes") return "The manager declined.";
    return t.call("pay", pay, id, { key: `refund-${id}` });
  },
});

const billing = new Agent({ name: "Billing", instructions: "Handle refunds.", tools: [refund] });
const triage = new Agent({ name: "Triage", instructions: "Route the ticket.", handoffs: [billing] });

app.task("support:triage", async (t, ticket: string) => {
  const result = await durableRunner(t, { toolState: {} }).run(triage, ticket, { context: t, stream: true });
  await result.completed;
  return result.finalOutput;
});

await app.run();
