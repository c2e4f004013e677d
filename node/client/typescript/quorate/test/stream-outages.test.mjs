// A stream that fails after its first text, in the test runner.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";
import { failing, http, refused } from "./outage-programs.mjs";

class BusyError extends Error {}
const coded = (code, fields) => () => Object.assign(new Error("failed"), { code }, fields);
const reset = coded("ECONNRESET");
const timeout = () => new DOMException("timed out", "TimeoutError");

/** Returns the task's text or state, and the number of calls. */
async function outcome(error) {
  const search = failing(15, error);
  const app = new App({ api: "http://quorate.invalid", outageWait: "10m", isOutage: (e) => e instanceof BusyError || undefined });
  const done = await runTask(app, app.task("test:task", (t) => t.stream("answer", function* () {
    yield "Searching... ";
    yield search("found");
  })));
  return [done.state === "completed" ? done.result() : done.state, search.calls];
}

const outages = {
  "a refused connection": refused,
  "an unresolved name": coded("ENOTFOUND"),
  "a timeout of connecting": coded("ETIMEDOUT", { syscall: "connect" }),
  "status 503": http(503),
  "a rate limit": http(429, "9"),
  "a status in the message": () => new Error("HTTP 503"),
  "a database that starts": coded("57P03", { severity: "FATAL" }),
  "an outage that the app declares": () => new BusyError(),
};
for (const [name, error] of Object.entries(outages)) {
  test(`a stream waits out ${name} after its first text`, async () => {
    assert.deepEqual(await outcome(error), ["Searching... found", 16]);
  });
}

const paid = {
  "a reset connection": reset,
  "a closed socket": () => new TypeError("terminated", { cause: { code: "UND_ERR_SOCKET" } }),
  "a timeout": timeout,
  "a provider's error event": coded(undefined, { type: "overloaded_error" }),
  "a gRPC failure": coded(14, { details: "", metadata: { getMap() {} } }),
  "a cut that the app declares an outage": () => new BusyError("busy", { cause: reset() }),
  "status 404": http(404),
};
for (const [name, error] of Object.entries(paid)) {
  test(`${name} after a stream's first text is paid`, async () => {
    assert.deepEqual(await outcome(error), ["failed", 6]);
  });
}
