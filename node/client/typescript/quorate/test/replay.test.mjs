// Replays, changed code and values, on the test runner.

import assert from "node:assert/strict";
import { test } from "node:test";
import { decode, parseJSON } from "../dist/core/decode.js";
import { App } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

function declare(handler, options) {
  const app = new App({ api: "http://quorate.invalid" });
  const pay = app.effect("pay:order", (t, order) => t.sleep("bank", "1s").then(() => `paid ${order}`));
  return { app, task: app.task("flow:test", (t, input) => handler(t, pay, input), options) };
}

function run(handler, options) {
  const { app, task } = declare(handler);
  return runTask(app, task, null, options);
}

/** Runs `before`, and resumes the task with `after` as its code. */
async function deploy(before, after, options) {
  const waiting = await run((t, pay) => before(t, pay).then(() => t.signal("deployed")), options);
  assert.throws(() => waiting.result(), /is waiting \(deployed#1\)/);
  return waiting.resume({ app: declare(after).app, signals: { deployed: [null] } });
}

const each = (items, operation) => async (t, pay) => {
  const values = [];
  for (const item of items) values.push(await operation(t, item, pay));
  return values;
};

test("repeated names and map items match by identity", async () => {
  const calls = [];
  const bill = (t, who) => t.step("bill", () => (calls.push(who), who), { identity: who });
  assert.deepEqual((await deploy(each("ab", bill), each("bca", bill))).result(), [..."bca"]);
  assert.deepEqual(calls, [..."abc"]);
  const map = (items) => (t) => t.map("read", (item) => item, [...items]);
  assert.deepEqual((await deploy(map("ab"), map("cba"))).result(), [..."cba"]);
  assert.match((await deploy(each("a", bill), each("b", bill))).error, /step_differs/);
  assert.match((await run(each("ab", (t, who) => t.step("bill", () => who)))).error, /repeated without an identity/);
});

test("an answer goes neither to another question nor to another enclosing call", async () => {
  const changed = await deploy((t) => t.ask("ok", "Send?"), (t) => t.ask("ok", "Delete?").catch(() => 0), { answers: { ok: true } });
  assert.match(changed.error, /step_differs/);
  assert.match((await run((t) => t.step("tool", () => t.ask("ok", "Sure?"), { identity: t.epoch }))).error, /step_differs/);
});

test("a wrapped effect is not repeated, and a second identical one is new", async () => {
  const done = await deploy((t, pay) => t.call("pay", pay, 1), each("ab", (t, name, pay) => t.step(name, () => t.call("pay", pay, 1))));
  assert.deepEqual([done.result(), done.effects.length], [["paid 1", "paid 1"], 2]);
});

test("a value that JSON would change fails before it is saved", async () => {
  for (const value of [new Map(), NaN, new Date(0), /a/, Buffer.of(1)]) {
    const failed = await run((t) => t.step("s", () => ({ value })).catch(() => 0));
    assert.match(failed.error, /invalid_value/);
    assert.deepEqual(failed.steps, []);
  }
  assert.equal((await run(async (t) => (await t.step("s", () => new Date(5), { parse: (text) => new Date(text) })).getTime())).result(), 5);
});

test("a handler can catch an invalid signal, but no unreadable step or input", async () => {
  const parse = { "~standard": { validate: () => ({ issues: [{ message: "required", path: ["id"] }] }) } };
  assert.match((await deploy((t) => t.step("s", () => 1), (t) => t.step("s", () => 1, { parse }).catch(() => 0))).error, /invalid_value.*id: required/);
  assert.equal((await run((t) => t.signal("go", { parse }).catch((e) => e.code), { signals: { go: [1] } })).result(), "invalid_value");
  const { app, task } = declare(() => 0, { parse });
  assert.match((await runTask(app, task, 1)).error, /invalid input/);
});

test("a large integer is reported, rejected or passed exactly", async () => {
  const warnings = [];
  const lease = parseJSON('{"input":1234567890123456789,"other":[0.1234567890123456789,":1234567890123456789"]}', (text) => warnings.push(text));
  assert.equal(warnings.length, 1);
  assert.throws(() => decode(lease, "input", true), /2\^53/);
  assert.equal(decode(lease, "other", true), lease.other);
  assert.equal(await decode(lease, "input", true, BigInt), 1234567890123456789n);
});

test("a StepError has the original name, cause and stack in every run", async () => {
  const seen = [];
  const lookUp = () => { throw new TypeError("broken", { cause: new RangeError("deep") }); };
  await run((t) => t.step("s", lookUp).catch((e) => seen.push([e.error, e.errorName, e.cause, e.stack.includes("lookUp")])));
  assert.deepEqual(seen, Array(2).fill(["TypeError: broken", "TypeError", "RangeError: deep", true]));
});

test("a 429 with a reset time defers the task, even if the handler catches errors", async () => {
  const errors = [new Error("wrapped", { cause: { status: 429, headers: { "Retry-After": "120" } } })];
  const done = await run((t) => t.step("s", () => (errors.length > 0 ? Promise.reject(errors.pop()) : "ok")).catch(() => "caught"));
  assert.deepEqual([done.result(), done.elapsed], ["ok", 120_000]);
});

test("a continuation keeps unread signals and restarts the step count", async () => {
  const done = await run(async (t, _, first) => (first ? [first, await t.signal("go"), t.stepCount] : t.continueWith(await t.signal("go"))), { signals: { go: [1, 2, 3] } });
  assert.deepEqual([done.result(), done.unreadSignals], [[1, 2, 1], [{ name: "go", value: 3 }]]);
});

test("a question that has lost a race is asked again when it is awaited", async () => {
  const waiting = await run(async (t) => {
    const ok = t.ask("ok", "Ship?");
    await t.first("race", { ok, remind: t.sleep("remind", "1d") });
    return ok;
  });
  assert.deepEqual(waiting.waitingFor, ["ok~2"]);
  assert.equal((await waiting.resume({ answers: { "ok~2": "yes" } })).result(), "yes");
});

test("the runner supplies results, and supports streams and files", async () => {
  const done = await run(async (t, pay) => {
    await t.file("f", await t.stream("s", () => ["a", "b"]));
    return (await t.map("pay", pay, [1, 2])).map((outcome) => outcome.code ?? outcome);
  }, { results: { "pay:order": (n) => n * 10, "pay/1": new Error("declined") } });
  assert.deepEqual([done.result(), String(done.file("f"))], [[10, "failed"], "ab"]);
});

test("a replay does not reject a signal that an earlier run has accepted", async () => {
  const picky = (t) => t.signal("go", { parse: () => assert.fail("unknown colour") }).catch(() => "rejected");
  const signals = { go: ["green"] };
  assert.match((await deploy(async (t) => await t.signal("go"), picky, { signals })).error, /cannot read/);
  assert.equal((await deploy(picky, picky, { signals })).result(), "rejected");
});
