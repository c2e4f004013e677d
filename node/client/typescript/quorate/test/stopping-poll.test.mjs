// A poll that fails while its worker stops. The test needs no cluster.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { json } from "node:stream/consumers";
import { test } from "node:test";
import { App } from "../dist/index.js";

test("a stopping worker repeats its poll without a wait", async (t) => {
  const waits = [];
  const stop = new AbortController();
  const server = http.createServer(async (request, response) => {
    if (request.url === "/v1/leases" && waits.push((await json(request)).wait_seconds) === 1) {
      stop.abort();
      request.socket.destroy();
    } else {
      response.setHeader("Connection", "close").end('{"agent_id":"a","tasks":[]}');
    }
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const app = new App({ api: `http://127.0.0.1:${server.address().port}`, logger: { warn() {} } });
  app.task("do:job", () => {});
  await app.run({ signal: stop.signal });
  assert.deepEqual(waits, [2, 0]);
});
