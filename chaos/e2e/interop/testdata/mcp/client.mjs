// Usage: node client.mjs URL
import assert from "node:assert/strict";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { ElicitRequestSchema } from "@modelcontextprotocol/sdk/types.js";

const listening = Promise.withResolvers();
const client = new Client({ name: "agent", version: "1" }, { capabilities: { elicitation: { form: {} } } });
client.setRequestHandler(ElicitRequestSchema, () => ({ action: "accept", content: {} }));
await client.connect(new StreamableHTTPClientTransport(new URL(process.argv[2]), {
  async fetch(url, init) {
    const response = await fetch(url, init);
    if (init.method === "GET") listening.resolve(response.status);
    return response;
  },
}));
assert.equal(await listening.promise, 200, "the status of GET");

for (const [name, want] of [["resume", "resumed"], ["elicit", "accept"]]) {
  const { content } = await client.callTool({ name });
  assert.equal(content[0].text, want);
}
for (const status of ["completed", "failed"]) {
  const messages = await Array.fromAsync(client.experimental.tasks.callToolStream({ name: `job_${status}` }, undefined, { task: {} }));
  assert.equal(messages.findLast((message) => message.task)?.task.status, status, JSON.stringify(messages));
}
await client.close();
