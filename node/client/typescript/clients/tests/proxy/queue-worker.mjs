// The worker of ../proxy-queue.test.mjs. p-queue runs each job in the context of the previous job.

import OpenAI from "openai";
import PQueue from "p-queue";
import { App } from "quorate";

const app = new App({ strict: true });
const client = new OpenAI({ apiKey: "unused", maxRetries: 0 });
const queue = new PQueue({ concurrency: 2 });

async function ask(t) {
  const { baseURL, token, fetch } = t.proxy("openai");
  const model = client.withOptions({ baseURL: `${baseURL}/v1`, apiKey: token, fetch });
  try {
    await model.chat.completions.create({ model: "mock", messages: [{ role: "user", content: t.id }] });
    return "answered";
  } catch (error) {
    if (error instanceof OpenAI.PermissionDeniedError) return "refused";
    throw error;
  }
}

app.task("ask:queue", (t) => t.step("ask", () => queue.add(() => ask(t))));

await app.run({ slots: 8 });
