import assert from "node:assert/strict";
import { test } from "node:test";
import { App, PermanentError } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";

test("the test runner undoes an effect that two children share once", async () => {
  const books = [];
  const app = new App({ api: "http://quorate.invalid" });
  const pay = app.effect("pay:order", () => books.push("pay"));
  const refund = app.task("refund:order", () => books.push("refund"));
  const order = app.task("place:order", async (t) => {
    await t.undo("pay", refund, 1);
    await t.call("pay", pay, 1, { key: "o1" });
  });
  const flow = app.task("place:orders", async (t) => {
    await t.call("first", order, 1);
    await t.call("second", order, 2);
    throw new PermanentError("out of stock");
  });
  const run = await runTask(app, flow, null);
  assert.deepEqual([run.state, books], ["rolled_back", ["pay", "refund"]]);
});

for (const method of ["call", "start"]) {
  test(`t.${method} and its undo share one request`, async ({ mock }) => {
    const books = [];
    const app = new App({ api: "http://quorate.invalid" });
    const pay = app.effect("pay:order", () => books.push("pay"));
    const refund = app.task("refund:order", (_, order) => books.push(`refund ${order}`));
    const flow = app.task("place:order", async (t) => {
      await t[method]("pay", pay, 7, { key: "o7", undo: refund });
      await t.sleep("pack", "1h");
      throw new PermanentError("out of stock");
    });
    const save = mock.method(MemoryCluster.prototype, "save");
    const run = await runTask(app, flow, null);
    assert.deepEqual([run.state, books], ["rolled_back", ["pay", "refund 7"]]);
    const requests = save.mock.calls.map((call) => call.arguments[1].steps.map((step) => step.name).join(" "));
    assert.deepEqual(requests.filter(Boolean), ["pay!undo pay", "pack"]);
  });
}
