import { openai } from "@ai-sdk/openai";
import { stepCountIs, streamText, tool } from "ai";
import { App } from "quorate";
import { durable } from "quorate/ai";
import { z } from "zod";

const app = new App({ strict: true, outageWait: "10m" });

app.task("support:ticket", async (t, ticket: string) => {
  const tools = {
    findOrder: tool({
      inputSchema: z.object({ id: z.string() }),
      execute: async ({ id }) => (await fetch(`${process.env.SHOP_URL}/orders/${encodeURIComponent(id)}`)).json(),
    }),
    askManager: tool({
      inputSchema: z.object({ question: z.string() }),
      execute: ({ question }) => t.ask("manager", question),
    }),
  };
  const settings = durable(t, { model: openai("gpt-5"), tools, toolState: {} });
  const result = streamText({ ...settings, prompt: ticket, stopWhen: stepCountIs(10) });
  for await (const part of result.fullStream) if (part.type === "error") throw part.error;
  return result.text;
});

await app.run();
