// The error for a refused connection. A mock refuses it, so the test opens none.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "../dist/transport/cluster.js";
import { resolve } from "../dist/core/config.js";
import { ConnectError, Trust } from "../dist/transport/tls.js";

test("only a refusal at the default address names quorate dev", async (t) => {
  const home = import.meta.dirname; // has no saved login
  t.mock.method(Trust.prototype, "connect", () => Promise.reject(new ConnectError("connect ECONNREFUSED")));
  const { env } = process;
  process.env = { HOME: home, XDG_CONFIG_HOME: home, APPDATA: home };
  t.after(() => (process.env = env));
  const failure = (api) => new Cluster(resolve({ api }), 1, false, { warn() {} }).call("GET", "/v1/cluster");
  await assert.rejects(failure(), /`quorate dev`/);
  await assert.rejects(failure("node.invalid"), (e) => e.code === "no_answer" && !e.message.includes("quorate dev"));
});
