// What the SDK changes in its process, and how it copes with a test's fake timers.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import process from "node:process";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";
import { failing } from "./outage-programs.mjs";

test("an import changes nothing, and a declaration only wraps the races", () => {
  const probe = fileURLToPath(new URL("process-probe.mjs", import.meta.url));
  const { imported, declared, ran, round } = JSON.parse(execFileSync(process.execPath, [probe]));
  assert.deepEqual(imported, []);
  assert.deepEqual(declared.sort(), ["globalThis.Promise.any", "globalThis.Promise.race"]);
  assert.ok(ran.includes("child processes"), `a handler's run has changed only ${ran}`);
  assert.equal(round, 1, "a reference to Promise.race from before the first run leaves the signal to the second wait");
});

test("the runner needs no timer that a test has replaced", async ({ mock }) => {
  mock.timers.enable();
  mock.method(globalThis, "queueMicrotask", () => {});
  const middleware = [{ attempt: (_, next) => next(), step: (_, next) => next() }];
  const app = new App({ api: "http://quorate.invalid", outageWait: "10m", middleware });
  const double = app.task("test:double", (_, n) => 2 * n);
  const pay = app.effect("test:pay", (n) => `paid ${n}`);
  const search = failing(5);
  const order = app.task("test:order", async (t) => {
    t.log("begins");
    t.defer(() => {});
    const [found, sum] = await Promise.all([t.step("search", () => search(), { timeout: "1m" }), t.map("double", double, [1, 2])]);
    await t.sleep("pause", "30d");
    const text = await t.stream("text", () => ["a", "b"]);
    return [found, sum, text, await t.signal("go"), await t.call("pay", pay, 3)];
  });
  const run = await runTask(app, order, undefined);
  assert.deepEqual(run.waitingFor, ["go#1"]);
  await run.resume({ signals: { go: ["now"] } });
  assert.deepEqual(run.result(), ["ok", [2, 4], "ab", "now", "paid 3"]);
});

test("the runner works after the end of fake timers that were active at the import", () => {
  const program = `
    import { mock } from "node:test";
    mock.timers.enable();
    const { App } = await import("../dist/index.js");
    const { runTask } = await import("../dist/testing.js");
    mock.timers.reset();
    const app = new App({ api: "http://quorate.invalid" });
    const task = app.task("test:pause", (t) => t.sleep("pause", "1h"));
    console.log((await runTask(app, task)).state);`;
  const cwd = fileURLToPath(new URL(".", import.meta.url));
  assert.equal(execFileSync(process.execPath, ["--no-warnings", "--input-type=module", "--eval", program], { cwd, encoding: "utf8" }), "completed\n");
});
