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
