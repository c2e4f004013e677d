import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import OpenAI from "openai";
import { App } from "quorate";
import { durable, QuorateSaver } from "quorate/langgraph";

const app = new App({ strict: true, outageWait: "10m" });
const openai = new OpenAI();

const builder = new StateGraph(MessagesAnnotation)
  .addNode("reply", async ({ messages }) => {
    const input = messages.map(({ type, text }) => ({ role: type === "human" ? "user" as const : "assistant" as const, content: text }));
    const response = await openai.responses.create({ model: "gpt-5", input });
    return { messages: [{ role: "assistant", content: response.output_text }] };
  })
  .addEdge(START, "reply");
const graph = durable(builder.compile({ checkpointer: new QuorateSaver(app) }));

app.task("chat:user", async (t) => {
  const message = await t.signal<string>("message");
  const { messages } = await graph.invoke({ messages: [message] }, { configurable: { thread_id: t.runKey } });
  return messages.at(-1)?.text;
}, { keyed: true });

await app.run();
