// Plans a report, reads its sources in parallel, streams a draft, asks a person for an angle and revises.

import { App } from "quorate";

const app = new App({ strict: true, outageWait: "10m" });

async function prompt(route: string, text: string): Promise<Response> {
  const body = JSON.stringify({ prompt: text });
  const response = await fetch(process.env.MODEL_URL + route, { method: "POST", headers: { "Content-Type": "application/json" }, body });
  if (!response.ok) throw new Error(`the model responded with status ${response.status}`, { cause: response });
  return response;
}

async function complete(text: string): Promise<string> {
  return ((await (await prompt("/complete", text)).json()) as { text: string }).text;
}

// Its caller decides how long to wait for a source.
const read = app.task("research:read", (t, url: string) => t.step("read", () => complete(`read: ${url}`)), { outageWait: 0 });

app.task("research:topic", async (t, topic: string) => {
  const plan = await t.step("plan", () => complete(`plan: ${topic}`));
  const pages = await t.map("read", read, plan.split("\n").filter(Boolean)); // a result or an error each
  const notes = pages.filter((page) => typeof page === "string").join("\n");
  const draft = await t.stream("draft", async () => (await prompt("/stream", `write: ${notes}`)).body ?? "");
  const angle = await t.ask("angle", "Which angle?", { schema: { type: "string" }, timeout: "7d" });
  return t.step("final", () => complete(`revise: ${angle}\n${draft}`));
}, { outageWait: "15s" }); // a source that stays down for longer is left out

await app.run();
