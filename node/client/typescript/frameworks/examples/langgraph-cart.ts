import { ToolMessage } from "@langchain/core/messages";
import { tool, type ToolRuntime } from "@langchain/core/tools";
import { Annotation, Command, MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import { ToolNode, toolsCondition } from "@langchain/langgraph/prebuilt";
import { ChatOpenAI } from "@langchain/openai";
import { App } from "quorate";
import { durable, durableTools, QuorateSaver } from "quorate/langgraph";
import { z } from "zod";

const app = new App({ strict: true, outageWait: "10m" });

async function shop(path: string, init?: RequestInit) {
  const response = await fetch(process.env.SHOP_URL + path, init);
  if (!response.ok) throw new Error("the shop has failed", { cause: response });
  return response.json();
}

const pay = app.effect("pay:cart", (cart: unknown[]) => shop("/payments", { method: "POST", body: JSON.stringify(cart) }));

const add = tool(async ({ name }, { toolCallId }: ToolRuntime) => {
  const product = await shop(`/products/${encodeURIComponent(name)}`);
  return new Command({ update: { cart: [product], messages: [new ToolMessage("Added.", toolCallId)] } });
}, { name: "add", description: "Adds a product to the cart.", schema: z.object({ name: z.string() }) });

const model = new ChatOpenAI({ model: "gpt-5", useResponsesApi: true, maxRetries: 0 }).bindTools([add]);
const State = Annotation.Root({ ...MessagesAnnotation.spec, cart: Annotation<unknown[]>({ reducer: (a, b) => a.concat(b), default: () => [] }) });
const builder = new StateGraph(State)
  .addNode("model", async ({ messages }) => ({ messages: [await model.invoke([["system", "Fill the cart."], ...messages])] }))
  .addNode("tools", new ToolNode(durableTools([add], { toolState: {} })))
  .addEdge(START, "model").addConditionalEdges("model", toolsCondition).addEdge("tools", "model");
const graph = durable(builder.compile({ checkpointer: new QuorateSaver(app) }));

app.task("shop:cart", async (t, prompt: string) => {
  const { cart } = await graph.invoke({ messages: [prompt] }, { configurable: { thread_id: t.key } });
  if (await t.ask("confirm", `Order ${JSON.stringify(cart)}?`) !== "yes") return null;
  return { cart, receipt: await t.call("pay", pay, cart, { key: `pay-${t.key}` }) };
});

await app.run();
