// The warning about a signal that takes part in Promise.race or Promise.any.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";

/** Runs the race in two rounds, each with replays, and returns the warnings about races. */
async function warningsOf(mock, race) {
  const warn = mock.method(MemoryCluster.prototype, "warn", () => {});
  const app = new App({ api: "http://quorate.invalid" });
  const task = app.task("race:signals", async (t) => {
    await race(t, "first");
    await race(t, "second");
  });
  (await runTask(app, task, undefined, { signals: { reply: ["a", "b"] } })).result();
  return warn.mock.calls.map((call) => call.arguments[0]).filter((text) => text.includes("Promise.race"));
}

const entrants = {
  "a wait": (wait) => wait,
  "a wait with a label": (wait) => wait.then((reply) => ({ reply })),
  "a wait with a callback that acts": (wait) => wait.then((reply) => reply.trim()),
  "a wait with a label and such a callback": (wait) => wait.then((reply) => ({ reply })).then(({ reply }) => reply.trim()),
  "a wait with catch": (wait) => wait.catch(() => null),
};
for (const [name, entrantOf] of Object.entries(entrants)) {
  for (const method of ["race", "any"]) {
    test(`${name} in Promise.${method} causes one warning`, async ({ mock }) => {
      const warnings = await warningsOf(mock, (t, round) => Promise[method]([entrantOf(t.signal("reply")), t.sleep(round, "1h")]));
      assert.equal(warnings.length, 1);
      assert.match(warnings[0], /"reply".*\{ timeout \}.*t\.first/);
    });
  }
}

const others = {
  "a timeout": (t) => t.signal("reply", { timeout: "1h" }),
  "t.first": (t, round) => t.first("race", [t.signal("reply"), t.sleep(round, "1h")]),
  "Promise.all": (t, round) => Promise.all([t.signal("reply").then((reply) => reply.trim()), t.sleep(round, "1h")]),
  "a race without a signal": async (t, round) => Promise.race([await t.signal("reply"), t.sleep(round, "1h")]),
};
for (const [name, race] of Object.entries(others)) {
  test(`${name} causes no warning`, async ({ mock }) => {
    assert.deepEqual(await warningsOf(mock, race), []);
  });
}
