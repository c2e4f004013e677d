// The worker of TestCallbacksThroughKills; see worker.py.

import { App } from "quorate";

const app = new App();

async function startEncoding(url: string, job: number): Promise<void> {
  const response = await fetch(process.env.PROVIDER_URL ?? "", { method: "POST", body: JSON.stringify({ url, job, language: "typescript" }) });
  await response.text();
}

app.task("encode:video", async (t, job: number) => {
  const events = await t.callback("encode", (url) => startEncoding(url, job));
  const bodies: { status: string }[] = [];
  while (bodies.at(-1)?.status !== "done") bodies.push(await t.signal(events));
  return bodies;
});

await app.run({ slots: 16 });
