import { MessagesAnnotation, START, StateGraph } from "@langchain/langgraph";
import OpenAI from "openai";
import { App } from "quorate";
import { QuorateSaver } from "quorate/langgraph";

const app = new App({ strict: true, outageWait: "10m" });
const openai = new OpenAI();

const graph = new StateGraph(MessagesAnnotation)
  .addNode("reply", async ({ messages }) => {
    const input = messages.map(({ type, text }) => ({ role: type === "human" ? "user" as const : "assistant" as const, content: text }));
    const response = await openai.responses.create({ model: "gpt-5", input });
    return { messages: [{ role: "assistant", content: response.output_text }] };
  })
  .addEdge(START, "reply")
  .compile({ checkpointer: new QuorateSaver(app) });

app.task("chat:user", async (t) => {
  const message = { id: t.id, role: "user", content: await t.signal<string>("message") };
  const config = { configurable: { thread_id: t.runKey }, durability: "sync" as const };
  return t.step("reply", async () => {
    const saved: { id: string }[] = (await graph.getState(config)).values.messages ?? [];
    const { messages } = await graph.invoke(saved.some(({ id }) => id === t.id) ? null : { messages: [message] }, config);
    return messages.at(-1)?.text;
  });
}, { keyed: true });

await app.run();
