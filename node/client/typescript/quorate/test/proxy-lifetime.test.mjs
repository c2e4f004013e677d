// Outside a worker, only a proxied call itself can keep its process alive.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import { test } from "node:test";
import { promisify } from "node:util";

const latencyMs = 100;

/** Returns the output of a program that has the proxy's `baseURL` and `fetch`. The path /stream never ends. */
async function outputOf(c, statements) {
  const server = createServer((request, response) => {
    response.write("first ");
    if (!request.url.endsWith("/stream")) setTimeout(() => response.end("last"), latencyMs);
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  c.after(() => server.close().closeAllConnections());
  const program = `
    import { App } from "${new URL("../dist/index.js", import.meta.url)}";
    const { baseURL, fetch } = new App({ api: "http://127.0.0.1:${server.address().port}" }).proxy("crm");
    ${statements}`;
  const options = { env: { HOME: "/nonexistent" }, timeout: 20_000 };
  return (await promisify(execFile)(process.execPath, ["--input-type=module", "--eval", program], options)).stdout;
}

test("a proxied call keeps the process alive until its response ends", async (c) => {
  assert.equal(await outputOf(c, "console.log(await (await fetch(baseURL)).text());"), "first last\n");
});

test("the open stream of a shared MCP client lets the process exit", async (c) => {
  const output = await outputOf(c, `
    const worker = setInterval(() => {}, 1000);
    await (await fetch(baseURL)).text(); // the stream reuses this connection
    await new Promise(setImmediate);
    console.log((await fetch(baseURL + "/stream", { headers: { "mcp-protocol-version": "2025-11-25" } })).status);
    clearInterval(worker);`);
  assert.equal(output, "200\n");
});
