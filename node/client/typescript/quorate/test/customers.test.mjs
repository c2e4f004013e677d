// A task's customer in the test runner, and the checks that precede a request. The conformance suite covers it on a cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, PermanentError } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

const newApp = () => new App({ api: "http://quorate.invalid", logger: { warn() {} } });
const leafOf = (app) => app.task("leaf:job", (t) => t.customer);
const codeOf = (promise) => promise.catch((error) => error.code);

async function resultOf(app, handler, options) {
  return (await runTask(app, app.task("root:job", handler), null, options)).result();
}

test("children, submissions and verifiers inherit the customer", async () => {
  const app = newApp();
  const leaf = leafOf(app);
  const pay = app.effect("pay:order", () => Promise.reject(new Error("timeout")), { verify: (t, input) => ({ happened: input === "order", result: t.customer }) });
  const seen = await resultOf(app, async (t) => [
    t.customer, await t.call("call", leaf), await t.call("own", leaf, 1, { customer: t.customer }), ...await t.map("map", leaf, [2]),
    await (await leaf.submit()).result(), await t.call("pay", pay, "order", { key: "k" }),
  ], { customer: "a" });
  assert.deepEqual(seen, Array(6).fill("a"));
});

test("a handler cannot name another customer", async () => {
  const app = newApp();
  const leaf = leafOf(app);
  const other = { customer: "b" };
  const codes = await resultOf(app, async (t) => [await codeOf(t.call("call", leaf, null, other)), await codeOf(leaf.submit(null, other))], { customer: "a" });
  assert.deepEqual(codes, ["customer_differs", "customer_differs"]);
});

test("each item has its own customer, and a key does not join two", async () => {
  const app = newApp();
  const leaf = leafOf(app);
  const seen = await resultOf(app, async (t) => [
    t.customer, ...await t.map("map", leaf, ["a", "b"], { customer: (item) => item }),
    ...await Promise.all((await leaf.submitMany(["c", "d"], (customer) => ({ customer }))).map((handle) => handle.result())),
    await t.call("first", leaf, null, { key: "k", customer: "a" }), await codeOf(t.call("second", leaf, null, { key: "k", customer: "b" })),
  ]);
  assert.deepEqual(seen, ["", "a", "b", "c", "d", "a", "customer_differs"]);
});

test("a key keeps its first customer", async () => {
  const app = newApp();
  const chat = app.task("chat:user", async (t, seen = []) => {
    await t.signal("message");
    return [...seen, t.customer];
  }, { keyed: true });
  const [seen, error] = await resultOf(app, async () => {
    let state;
    for (const [i, customer] of [undefined, "a", undefined].entries()) state = await (await chat.send("k", "message", i, { customer })).result();
    return [state, await chat.send("k", "message", null, { customer: "b" }).catch(String)];
  });
  assert.deepEqual(seen, ["", "a", "a"]);
  assert.match(error, /customer_differs/);
  assert.deepEqual((await runTask(app, chat, undefined, { customer: "c", signals: { message: [1, 2] } })).keyState, ["c", "c"]);
});

test("undo tasks have the customer of their work", async () => {
  const app = newApp();
  const undone = [];
  const undo = app.task("undo:job", (t) => undone.push(t.customer));
  const leaf = leafOf(app);
  const inner = app.task("inner:job", async (t) => {
    await t.undo("work", undo);
    await t.step("work", () => null);
    throw new PermanentError("declined");
  });
  const root = app.task("root:job", async (t) => {
    await t.call("leaf", leaf, null, { customer: "a", undo });
    await t.call("inner", inner, null, { customer: "b" });
  });
  assert.equal((await runTask(app, root, null)).state, "rolled_back");
  assert.deepEqual(undone, ["b", "a"]);
});

/** Returns the result of a fan-out that a deploy has changed, and the number of tasks that have run. */
async function redeploy(before, after) {
  let runs = 0;
  const declare = (customers) => {
    const app = newApp();
    const leaf = app.task("leaf:job", (t) => (++runs, t.customer));
    return [app, app.task("root:job", async (t) => {
      const handles = [];
      const called = [];
      for (const customer of customers) handles.push(await leaf.submit(null, { customer }));
      for (const customer of customers) called.push(await t.call("call", leaf, null, { customer }));
      const mapped = await t.map("map", leaf, [1, 2], { customer: customers[0] && "a" });
      await t.signal("go");
      return [called, await Promise.all(handles.map((handle) => handle.result())), mapped];
    })];
  };
  const run = await runTask(...declare(before), null);
  await run.resume({ app: declare(after)[0], signals: { go: [null] } });
  return [...run.result(), runs];
}

test("a replay in another order swaps no results", async () => {
  assert.deepEqual(await redeploy(["a", "b"], ["b", "a"]), [["b", "a"], ["b", "a"], ["a", "a"], 6]);
});

test("a deploy that adds the customer repeats nothing", async () => {
  assert.deepEqual(await redeploy([undefined], ["a"]), [[""], [""], ["", ""], 4]);
});

test("a deploy that adds the customer repeats no effect or undo", async () => {
  const events = [];
  const declare = (customer) => {
    const app = newApp();
    const pay = app.effect("pay:order", (order) => events.push(order));
    const undo = app.task("void:order", (t, order) => events.push(`void ${order}`));
    return [app, app.task("root:job", async (t) => {
      await t.call("pay", pay, "a", { key: "k", customer, undo });
      await t.call("pay", pay, "b", { customer, undo });
      await t.map("map", pay, ["c", "c"], { customer });
      await t.signal("go");
      throw new PermanentError("declined");
    })];
  };
  const run = await runTask(...declare(undefined), null);
  await run.resume({ app: declare("a")[0], signals: { go: [null] } });
  assert.deepEqual([run.state, events], ["rolled_back", ["a", "b", "c", "c", "void b", "void a"]]);
});

test("a filter refuses a missing customer", async () => {
  const app = newApp();
  for (const customer of ["", undefined, null, 81, "x".repeat(129), "\ud800"]) {
    const filter = { customer, state: "ready" };
    await assert.rejects(async () => app.tasks(filter).next(), /customer is/);
    await assert.rejects(app.count(filter), /customer is/);
    await assert.rejects(app.bulk("cancel", filter), /customer is/);
  }
});

test("a submission refuses an empty customer, and has no such field without one", async () => {
  const task = newApp().remote("a:b");
  await assert.rejects(task.submit(1, { customer: "" }), /customer is ""/);
  await assert.rejects(task.send("k", "message", 1, { customer: "" }), /customer is ""/);
  assert.match(String(await task.submitMany([1], { customer: "" })), /customer is ""/);
  assert.equal(JSON.stringify(task.spec(1, { customer: undefined })), '{"action":"a","target":"b","input":1}');
});

test("only a schedule declares a customer", async () => {
  const app = newApp();
  assert.throws(() => app.task("a:b", () => null, { customer: "a" }), /without cron/);
  const task = app.task("a:b", (t) => t.customer, { cron: "@daily", customer: "a" });
  assert.equal(task.schedule.task.customer, "a");
  assert.equal((await runTask(app, task, null)).result(), "");
});
