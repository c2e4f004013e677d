import assert from "node:assert/strict";
import { Readable } from "node:stream";
import { test } from "node:test";
import { Session } from "../dist/worker/session.js";

test("a session that receives events turns TCP keepalive off", async () => {
  const ended = new AbortController();
  let keepAlive = true;
  const response = Readable.from(['{"type":"hello"}\n']).on("end", () => ended.abort());
  response.socket = { setKeepAlive: (enabled) => (keepAlive = enabled) };
  const node = { request: async () => response };
  const cluster = { current: node, after: () => node, token: { current: () => "" } };
  await new Session(cluster, { agentId: "a", generatedId: true }, ended.signal).keep();
  assert.equal(keepAlive, false);
});

test("the sessions of one worker name the same process", async () => {
  async function processes() {
    const ended = new AbortController();
    const named = [];
    async function request(_method, _path, headers) {
      if (named.push(headers["X-Quorate-Process"]) === 2) ended.abort();
      return Readable.from([]);
    }
    const node = { request };
    const cluster = { current: node, after: () => node, token: { current: () => "" } };
    await new Session(cluster, { agentId: "a", generatedId: false }, ended.signal).keep();
    return named;
  }
  const [first, reconnected] = await processes();
  const [restarted] = await processes();
  assert.equal(reconnected, first);
  assert.notEqual(restarted, first);
});
