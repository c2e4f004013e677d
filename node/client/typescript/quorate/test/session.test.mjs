import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { Readable } from "node:stream";
import { test } from "node:test";
import { App } from "../dist/index.js";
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

/** Runs a worker, and returns the header of its first two sessions. */
async function processes(t, options) {
  const named = [];
  const stop = new AbortController();
  const reconnected = once(stop.signal, "abort");
  const server = http.createServer(async (request, response) => {
    if (request.url.endsWith("/session") && named.push(request.headers["x-quorate-process"]) === 2) stop.abort();
    if (request.url === "/v1/leases") await reconnected;
    response.setHeader("Connection", "close").end('{"agent_id":"a","tasks":[]}');
  });
  t.after(() => server.close());
  await once(server.listen(0, "127.0.0.1"), "listening");
  const app = new App({ api: `http://127.0.0.1:${server.address().port}`, discover: false, ...options });
  app.task("do:job", () => {});
  await app.run({ agentId: "a", signal: stop.signal });
  return named.slice(0, 2);
}

test("a worker names no process by default", async (t) => {
  assert.deepEqual(await processes(t, {}), [undefined, undefined]);
});

test("the sessions of one worker name the same process", async (t) => {
  const [first, reconnected] = await processes(t, { identifyProcess: true });
  const [restarted] = await processes(t, { identifyProcess: true });
  assert.equal(reconnected, first);
  assert.notEqual(restarted, first);
});
