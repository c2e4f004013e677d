// The limits on a stream's paid calls, an error's fields and reads of recorded tasks.

import assert from "node:assert/strict";
import { test } from "node:test";
import { maxFieldChars } from "../dist/core/error-text.js";
import { App } from "../dist/index.js";
import { clearUnsuccessful, maxStateReads } from "../dist/tasks/submission.js";
import { runTask } from "../dist/testing.js";
import { failing } from "./outage-programs.mjs";

function run(handler) {
  const app = new App({ api: "http://quorate.invalid", outageWait: "10m" });
  return runTask(app, app.task("test:task", handler));
}

for (const [name, error] of Object.entries({ "a broken connection": () => new TypeError("terminated", { cause: { code: "UND_ERR_SOCKET" } }), "a bug": () => new RangeError(), "a string": () => "no" })) {
  test(`a stream that ends in ${name} after its first text is called six times`, async () => {
    const call = failing(50, error);
    const done = await run((t) => t.step("outer", () => t.stream("text", function* () {
      yield "a";
      yield call();
    })));
    assert.deepEqual([done.state, call.calls], ["failed", 6]);
  });
}

test("a stream waits out an outage before its first text", async () => {
  const call = failing(15);
  const done = await run((t) => t.stream("text", function* () {
    yield "";
    yield call();
  }));
  assert.equal(done.result(), "ok");
});

test("an enclosing step passes on the status and a shortened code", async () => {
  const fail = () => Promise.reject(Object.assign(new Error("no", { cause: { status: 404 } }), { code: "c".repeat(5000) }));
  const done = await run((t) => t.step("outer", () => t.step("inner", fail)).catch((e) => [e.status, e.code.length]));
  assert.deepEqual(done.result(), [404, maxFieldChars]);
});

test("the states of recorded tasks are read a few at a time", async () => {
  const reads = { open: 0, most: 0 };
  const call = async (_, path) => {
    reads.most = Math.max(reads.most, ++reads.open);
    await new Promise(setImmediate);
    reads.open--;
    return { state: path.split("/").at(-1) };
  };
  const states = ["failed", "cancelled", "timed_out", "rolled_back", "completed", "running", "unknown"];
  const recorded = Array(10).fill(states).flat().map((result) => ({ result }));
  await clearUnsuccessful({ call }, recorded);
  assert.deepEqual([reads.most, [...new Set(recorded.map(({ replaces }) => replaces))]], [maxStateReads, [...states.slice(0, 4), undefined]]);
});
