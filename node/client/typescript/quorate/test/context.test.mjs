// The ways in which programs copy and wrap a handler's context.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

for (const [name, wrap] of Object.entries({
  spread: (t) => ({ ...t }), inherited: (t) => Object.create(t), proxied: (t) => new Proxy(t, {}), frozen: Object.freeze,
})) {
  test(`a context can be ${name} and destructured`, async () => {
    const app = new App({ api: "node.invalid" });
    const task = app.task("wrap:context", async (t) => {
      await t.step("first", () => 1);
      await t.save("saved");
      const { step, checkpoint, stepCount, abortSignal } = wrap(t);
      return [checkpoint, stepCount, abortSignal.aborted, await step("second", () => 2)];
    });
    assert.deepEqual((await runTask(app, task)).result(), ["saved", 1, false, 2]);
  });
}
