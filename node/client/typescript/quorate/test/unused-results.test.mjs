// The test runner warns about a supplied result that replaces nothing.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

function program() {
  const warnings = [];
  const app = new App({ api: "http://quorate.invalid", logger: { warn: (text) => warnings.push(text) } });
  const ship = app.task("ship:order", () => "shipped");
  const refund = app.remote("refund:order");
  const flow = app.task("test:flow", async (t) => {
    const done = [await t.step("mail", () => "real"), ...await t.map("read", String, [1])];
    if (!await t.ask("ok", "Ship?")) return done;
    await t.undo("ship", refund);
    return [...done, await t.call("ship", ship)];
  });
  const orders = app.task("test:key", async (t) => await t.signal("order") && await t.call("ship", ship), { keyed: true });
  return { app, flow, orders, warnings };
}

for (const name of ["mail", "read", "read/0"]) {
  test(`a result for the function of ${name}`, async () => {
    const { app, flow, warnings } = program();
    const run = await runTask(app, flow, undefined, { results: { [name]: "stub" } });
    assert.deepEqual([run.state, warnings.length], ["waiting", 1]);
    await run.resume({ answers: { ok: true }, results: { [name]: "stub" } });
    assert.deepEqual([run.result(), warnings.length], [["real", "1", "shipped"], 1]);
    assert.match(warnings[0], new RegExp(`"${name}".*only children and effects.*mock the function`));
  });
}

test("a misspelled name is reported at the end", async () => {
  const { app, flow, warnings } = program();
  const run = await runTask(app, flow, undefined, { results: { "ship:ordre": "stub" } });
  assert.deepEqual(warnings, []);
  await run.resume({ answers: { ok: true } });
  assert.deepEqual([run.result().at(-1), warnings.length], ["shipped", 1]);
  assert.match(warnings[0], /"ship:ordre" has replaced nothing.*full step name/);
});

test("results that match a child or an undo", async () => {
  const { app, flow, warnings } = program();
  const results = { ship: "stub", "ship:order": "shadowed", "ship!undo": null, "refund:order": null };
  const run = await runTask(app, flow, undefined, { answers: { ok: true }, results });
  assert.deepEqual([run.result().at(-1), warnings], ["stub", []]);
});

test("a declared task on another branch", async () => {
  const { app, flow, warnings } = program();
  const run = await runTask(app, flow, undefined, { answers: { ok: false }, results: { "ship:order": "stub" } });
  assert.deepEqual([run.result(), warnings], [["real", "1"], []]);
});

test("a key may use a result in a later run", async () => {
  for (const [name, reply, count] of [["ship", "stub", 0], ["shpi", "shipped", 1]]) {
    const { app, orders, warnings } = program();
    const run = await runTask(app, orders, undefined, { results: { [name]: "stub" }, signals: { order: [false] } });
    assert.deepEqual(warnings, []);
    await run.resume({ signals: { order: [true] } });
    assert.deepEqual([run.replies.at(-1), warnings.length], [reply, count]);
  }
});
