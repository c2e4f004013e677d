// The fetch of app.proxy outside a handler, with mock nodes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "quorate";
import { afterRequest, host, refuses, reset, serveHTTP } from "./servers.mjs";

const proxyAt = (...ports) => new App({ api: ports.map((port) => `http://${host}:${port}`), token: "own" }).proxy("crm");
const echoes = (c) => serveHTTP(c, ({ url, headers }, response) => response.end(`${url} ${headers.authorization}`));

test("a request passes over the nodes that have not sent it", async (c) => {
  const draining = await serveHTTP(c, (_, response) => response.writeHead(503, { "X-Quorate-Not-Sent": "draining" }).end());
  const { baseURL, token, fetch } = proxyAt(await refuses(c), draining, await echoes(c));
  const response = await fetch(`${baseURL}/a?b`, { headers: { Authorization: `Bearer ${token}` } });
  assert.equal(await response.text(), "/v1/proxy/crm/a?b Bearer own");
});

test("a request that may have been sent is not repeated", async (c) => {
  const { baseURL, fetch } = proxyAt(await afterRequest(reset)(c), await echoes(c));
  await assert.rejects(fetch(baseURL, { method: "POST" }), { code: "ECONNRESET" });
});

test("the token goes only to the credential's URLs", async (c) => {
  const { baseURL, fetch } = proxyAt(await echoes(c));
  for (const url of [`${baseURL}2`, `${baseURL}/../../tasks`]) await assert.rejects(fetch(url), /only requests URLs below/, url);
});
