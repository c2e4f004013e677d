// The child processes of suspended runs, in the test runner.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { runTask } from "../dist/testing.js";

/** Runs a handler, which gets a function that starts a process. Returns the indexes of those that nothing has stopped. */
async function survivors(c, handler) {
  c.mock.method(MemoryCluster.prototype, "warn", () => {});
  const children = [];
  c.after(() => children.forEach((child) => child.kill()));
  const start = () => children[children.push(spawn("cat")) - 1];
  const app = new App({ api: "http://quorate.invalid" });
  (await runTask(app, app.task("test:task", (t) => handler(t, start, children)))).result();
  assert.ok(children.length > 1, "the handler has started several processes");
  return children.flatMap((child, i) => child.killed || child.stdin.writableEnded ? [] : [i]);
}

for (const [name, stop] of Object.entries({ "a signal": (child) => child.kill(), "the end of input": (child) => child.stdin.end() })) {
  test(`${name} in finally also stops the processes of suspended runs`, async (c) => {
    assert.deepEqual(await survivors(c, async (t, start) => {
      const child = start();
      try {
        for (const pause of "abc") await t.sleep(pause, "3s");
      } finally {
        stop(child);
      }
    }), []);
  });
}

test("a shared process survives a private one with the same command", async (c) => {
  let shared;
  const left = await survivors(c, async (t, start) => {
    shared ??= start();
    const own = start();
    await t.sleep("pause", "3s").finally(() => own.kill());
  });
  assert.equal(left[0], 0);
});

test("a shared process survives one that starts after the wait", async (c) => {
  let shared;
  assert.deepEqual(await survivors(c, async (t, start) => {
    shared ??= start();
    await t.sleep("pause", "3s");
    start().kill();
  }), [0]);
});

test("a process that has got input since the suspension survives", async (c) => {
  assert.deepEqual(await survivors(c, async (t, start, children) => {
    const child = start();
    children[0].stdin.write("request");
    await t.sleep("pause", "3s").finally(() => child.kill());
  }), [0]);
});
