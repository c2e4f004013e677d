// Revisions in the test runner. The conformance suite covers them on a cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

function shop(revision) {
  const app = new App();
  const pack = app.task("shop:pack", (t) => t.revision, { revision });
  const order = app.task("shop:order", async (t) => {
    if (t.revision >= 1) await t.signal("kyc");
    await t.step("charge", () => "receipt");
    await t.signal("go");
    return [t.revision, await t.call("pack", pack), t.stepCount];
  }, { revision });
  return [app, order];
}

test("a deploy changes only new runs and children", async () => {
  const old = await runTask(...shop(0));
  await old.resume({ app: shop(1)[0], signals: { go: [1] } });
  assert.deepEqual(old.result(), [0, 1, 3]);
  const fresh = await runTask(...shop(1), undefined, { signals: { go: [1] } });
  assert.deepEqual(fresh.waitingFor, ["kyc#1"]);
  await fresh.resume({ app: shop(2)[0], signals: { kyc: [1] } });
  assert.deepEqual(fresh.result(), [1, 2, 4]);
});

test("a retry from the first step keeps revision 0", async () => {
  const run = await runTask(...shop(0));
  await run.cancel();
  await run.retry({ app: shop(1)[0], fromStep: "charge" });
  assert.deepEqual(run.waitingFor, ["go#1"]);
});

test("invalid revisions are refused", async () => {
  const [app, order] = shop(2 ** 31 - 1);
  for (const revision of [-1, 2 ** 31, 1.5, "1", true]) {
    assert.throws(() => app.task("shop:other", () => 1, { revision }), /use an integer/);
    await assert.rejects(runTask(app, order, undefined, { revision }), /use an integer/);
  }
});

test("only a task has a revision", () => {
  assert.throws(() => new App().effect("pay:card", (input) => input, { revision: 1 }), /revision/);
  assert.throws(() => new App().remote("shop:order", { revision: 1 }), /revision/);
});

test("a declaration reads inherited options", async () => {
  class Options {
    get keyed() {
      return true;
    }
  }
  const app = new App();
  const cart = app.task("shop:cart", (t) => t.runKey, new Options());
  const run = await runTask(app, cart, undefined, { key: "ada" });
  assert.equal(run.result(), "ada");
});
