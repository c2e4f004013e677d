// Submissions around a checkpoint, and the flags of a failed step's request.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";
import { http } from "./outage-programs.mjs";

const newApp = () => new App({ api: "http://quorate.invalid" });

for (const order of ["submit sleep save", "submit save sleep", "save submit sleep", "saveStart submit sleep"]) {
  test(`each round of a checkpoint submits one task: ${order}`, async () => {
    const app = newApp();
    const ids = new Set();
    const tick = app.task("tick:clock", () => 0);
    await runTask(app, app.task("run:clock", async (t) => {
      for (let n = t.checkpoint?.n ?? 0; n < 4; n++) {
        const actions = {
          submit: async () => ids.add((await tick.submit()).id),
          sleep: () => t.sleep(`z${n}`, "8s"),
          save: () => t.save({ n: n + 1, a: "<" }),
          saveStart: () => t.save(ids.size % 2 ? { n, a: "<" } : { a: "<", n }),
        };
        for (const action of order.split(" ")) await actions[action]();
      }
    }));
    assert.equal(ids.size, 4);
  });
}

test("a client error is always saved", async ({ mock }) => {
  const save = mock.method(MemoryCluster.prototype, "save");
  const errors = { bad: http(400), text: () => new Error("HTTP 404"), slow: http(408), limited: http(429), absent: http(501) };
  const app = newApp();
  await runTask(app, app.task("call:model", async (t) => {
    for (const [name, error] of Object.entries(errors)) await t.step(name, () => Promise.reject(error())).catch(() => {});
  }));
  const permanent = save.mock.calls.flatMap((call) => call.arguments[1].steps).filter((step) => step.permanent);
  assert.deepEqual(permanent.map((step) => [step.name, step.retryable]), [["bad", true], ["text", true]]);
});
