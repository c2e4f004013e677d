// The worker of a test in ../unwinding.test.mjs. It is a process, because the test runner fails at any unhandled rejection.

import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StreamableHTTPClientTransport } from "@modelcontextprotocol/sdk/client/streamableHttp.js";
import { App } from "quorate";

const [credential] = process.argv.slice(2);
const app = new App();
const twoTurns = () => new Promise((resolve) => setImmediate(() => setImmediate(resolve)));
const helpers = {
  direct: (call) => call,
  logging: (call) => call.finally(twoTurns),
  wrapping: (call) => call.catch(() => Promise.reject(new Error("the refund has failed"))),
};

app.task(`refund:${credential}`, async (t, { helper, hasBug }) => {
  const { baseURL, fetch } = t.proxy(credential);
  const client = new Client({ name: "worker", version: "1" });
  await client.connect(new StreamableHTTPClientTransport(new URL(`${baseURL}/mcp`), { fetch }));
  t.defer(() => client.close());
  let settle;
  const settled = new Promise((resolve) => { settle = resolve; });
  const otherWork = settled.then(twoTurns);
  if (hasBug) void settled.then(() => Promise.reject(new Error("a bug of the program")));
  const refund = async () => {
    const call = helpers[helper](client.callTool({ name: "refund", arguments: { amount: 1 } })).finally(settle);
    await (hasBug ? new Promise(() => {}) : otherWork);
    return (await call).content[0].text;
  };
  const [text] = await Promise.all([t.step("refund", refund), t.step("report", () => otherWork)]);
  return [text, process.listenerCount("unhandledRejection")];
});

await app.run();
