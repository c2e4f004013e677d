// The idempotency key of a manual retry. The test needs no cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { test } from "node:test";
import { App } from "../dist/index.js";

test("only the repetition of a retry has the same key", async (t) => {
  const keys = [];
  const server = http.createServer((request, response) => {
    keys.push(request.headers["idempotency-key"]);
    if (keys.length === 1) request.socket.destroy();
    else response.setHeader("Connection", "close").end("{}");
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const handle = new App({ api: `http://127.0.0.1:${server.address().port}` }).handle(`t${"0".repeat(26)}`);
  await handle.retry("draft");
  await handle.retry("draft");
  const [lost, repeated, next] = keys;
  assert.equal(repeated, lost);
  assert.notEqual(next, lost);
});
