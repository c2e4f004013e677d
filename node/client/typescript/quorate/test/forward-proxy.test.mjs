// Checks the proxy variables against the table that all SDKs share. It opens no connection.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { Dialer } from "../dist/transport/dial.js";
import { proxyFor, withoutBrackets } from "../dist/transport/forward-proxy.js";

const table = JSON.parse(readFileSync(new URL("../../../internal/netdial/testdata/variables.json", import.meta.url), "utf8"));

test("the variables select a proxy", () => {
  for (const { name, env, url, variable, proxy, secure = false, authorization = "" } of table) {
    const node = new URL(url);
    const got = proxyFor(env, { secure: node.protocol === "https:", host: withoutBrackets(node.hostname), port: Number(node.port) });
    assert.equal(got?.variable, variable, name);
    const [, host = "", port] = /^(.*):(\d+)$/.exec(proxy) ?? [];
    if (host) assert.deepEqual(got, { variable, secure, host: withoutBrackets(host), port: Number(port), authorization }, name);
    else assert.ok(!got?.host, name);
  }
});

test("the proxy is skipped until direct connections keep failing", async (t) => {
  const { env } = process;
  process.env = { http_proxy: "proxy.invalid:3128" };
  t.after(() => (process.env = env));
  let now = 0;
  let nodeUp = true;
  t.mock.method(performance, "now", () => now);
  const alive = setInterval(() => {}, 1000); // in place of a request's timer
  t.after(() => clearInterval(alive));
  const tunnels = t.mock.method(Dialer.prototype, "openTunnel", () => Promise.reject(new Error("CONNECT returned status 403")));
  const dialer = new Dialer({ connect: () => (nodeUp ? Promise.resolve({}) : Promise.reject(new Error("refused"))) });
  const connect = () => dialer.connect({ secure: false, host: "node.invalid", port: 7700 });
  await connect();
  nodeUp = false;
  await assert.rejects(connect(), /^Error: refused$/);
  assert.equal(tunnels.mock.callCount(), 0);
  now += 10_000;
  await assert.rejects(connect(), /proxy proxy.invalid:3128 \(http_proxy\): CONNECT returned status 403; direct connection: refused/);
});
