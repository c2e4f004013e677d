// t.check() tells a suspension from the failure of a call.

import assert from "node:assert/strict";
import { test } from "node:test";
import { runTask } from "../dist/testing.js";
import { App } from "../dist/index.js";
import { checkToolResult } from "../dist/proxy/tool-waits.js";

/** Like an MCP client's call that needs approval: it stays pending until the client rejects it. */
function callTool(rejection) {
  return Promise.race([checkToolResult({ _meta: { "dev.quorate/wait": "approval" } }), rejection]);
}

function deferred() {
  const result = {};
  result.promise = new Promise((resolve, reject) => Object.assign(result, { resolve, reject }));
  return result;
}

function outcomeOfCheck(t) {
  try {
    t.check();
    return "passes";
  } catch (error) {
    return error.name;
  }
}

/** Runs `first` as a task's first run. Later runs return at once. */
async function runOnce(first) {
  let runs = 0;
  const app = new App({ logger: { info() {}, warn() {}, error() {} } });
  await runTask(app, app.task("refund:order", (t) => (runs++ === 0 ? first(t) : "done")), null);
}

test("t.check throws after t.defer has closed a client whose call needs approval", async () => {
  const seen = [];
  await runOnce((t) => {
    const closed = deferred();
    t.defer(() => closed.reject(new Error("Connection closed")));
    return t.step("refund", () => callTool(closed.promise).catch(() => seen.push(outcomeOfCheck(t))));
  });
  assert.deepEqual(seen, ["CancelledError"]);
});

test("t.check throws only in the step whose call has timed out during its wait", async () => {
  const seen = {};
  await runOnce(async (t) => {
    const timeout = deferred();
    const caught = deferred();
    const other = t.step("other", async () => {
      await caught.promise;
      seen.other = outcomeOfCheck(t);
    });
    const refund = t.step("refund", () => {
      const call = callTool(timeout.promise);
      timeout.reject(new Error("Request timed out"));
      return call.catch(() => caught.resolve((seen.refund = outcomeOfCheck(t))));
    });
    await caught.promise;
    seen.handler = outcomeOfCheck(t);
    await Promise.all([other, refund]);
  });
  assert.deepEqual(seen, { refund: "CancelledError", other: "passes", handler: "passes" });
});

test("t.check throws after a sleep has closed a client", async () => {
  const seen = [];
  await runOnce((t) => {
    const closed = deferred();
    t.defer(() => closed.reject(new Error("Connection closed")));
    return Promise.all([closed.promise.catch(() => seen.push(outcomeOfCheck(t))), t.sleep("later", "1h")]);
  });
  assert.deepEqual(seen, ["CancelledError"]);
});
