// The shared checkpoint and those of steps, in the test runner.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";

async function resultOf(handler) {
  const app = new App({ api: "http://quorate.invalid" });
  return (await runTask(app, app.task("test:task", handler))).result();
}

test("each step and map item resumes from its own checkpoint", async () => {
  const copied = [];
  const shared = await resultOf(async (t) => {
    const copy = async (table) => {
      for (let page = t.stepCheckpoint ?? 0; page < 2; page++) {
        copied.push(table + page);
        await t.saveStepCheckpoint(page + 1);
        await t.sleep(`pause${page}`, "1h");
      }
    };
    await t.step("begin", () => t.save(9));
    await t.step("first", () => copy("a"));
    await t.map("rest", copy, ["b", "c"]);
    return t.checkpoint;
  });
  assert.deepEqual([copied.sort(), shared], [["a0", "a1", "b0", "b1", "c0", "c1"], 9]);
});

for (const [steps, want] of [["a", 0], ["abc", 1]]) {
  test(`the steps ${steps} on the shared checkpoint cause ${want} warnings`, async ({ mock }) => {
    const warn = mock.method(MemoryCluster.prototype, "warn");
    const cursor = await resultOf(async (t) => {
      for (const name of steps) await t.step(name, () => t.save((t.checkpoint ?? 0) + 1).then(() => t.checkpoint));
      return t.checkpoint;
    });
    const warnings = warn.mock.calls.filter((call) => call.arguments[0].includes("t.stepCheckpoint"));
    assert.deepEqual([cursor, warnings.length], [steps.length, want]);
  });
}
