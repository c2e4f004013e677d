import { Annotation, Command, interrupt, START, StateGraph } from "@langchain/langgraph";
import { QuorateSaver } from "quorate/langgraph";

const shop = async (method: string, path: string) => (await fetch(process.env.SHOP_URL + path, { method })).json();
const State = Annotation.Root({ id: Annotation<string>, order: Annotation<unknown>, answer: Annotation<string>, parcel: Annotation<unknown> });

const graph = new StateGraph(State)
  .addNode("find", async ({ id }) => ({ order: await shop("GET", `/orders/${id}`) }))
  .addNode("review", ({ order }) => ({ answer: interrupt({ question: "Ship it?", order }) }))
  .addNode("ship", async ({ id, answer }) => ({ parcel: answer === "yes" ? await shop("PUT", `/parcels/${id}`) : null }))
  .addEdge(START, "find").addEdge("find", "review").addEdge("review", "ship")
  .compile({ checkpointer: new QuorateSaver() });

// node orders.ts ID [ANSWER] starts the order's thread, continues it after a crash, or answers its interrupt.
const [id, answer] = process.argv.slice(2);
const config = { configurable: { thread_id: `order-${id}` }, durability: "sync" as const };
const started = (await graph.getState(config)).createdAt !== undefined;
console.log(JSON.stringify(await graph.invoke(answer ? new Command({ resume: answer }) : started ? null : { id }, config)));
