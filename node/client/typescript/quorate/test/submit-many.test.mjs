// Batch submission: against a mock node, in the test runner and on a development cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, QuorateError, UnavailableError } from "../dist/index.js";
import { runTask } from "../dist/testing.js";
import { binary, startCluster } from "./cluster.mjs";

const range = (count) => [...Array(count).keys()];
const accept = ({ input }) => ({ task_id: `t${input}` });
const lost = new QuorateError({ code: "no_answer", retry: "same_key" });

/** `respond` returns the verdicts for the specs of a request. */
function mocked(respond = (specs) => specs.map(accept), patience = 0) {
  const app = new App({ api: "node.invalid", patience });
  const requests = [];
  app.cluster.send = async (_node, _method, _path, { raw }) => ({ tasks: respond(JSON.parse(raw), requests.push(JSON.parse(raw))) });
  return { task: app.remote("echo:it"), requests };
}

test("batches are limited in tasks and bytes", async () => {
  for (const [inputs, sizes] of [[[], []], [range(2049), [1024, 1024, 1]], [[400, 100, 100, 100].map((kib) => "€".repeat(kib << 10)), [1, 2, 1]]]) {
    const { task, requests } = mocked();
    assert.deepEqual((await task.submitMany(inputs.values())).map(({ id }) => id), inputs.map((input) => `t${input}`));
    assert.deepEqual(requests.map((specs) => specs.length), sizes);
  }
});

test("a command names its task as the creator", (t) => {
  t.after(() => delete process.env.QUORATE_TASK_ID);
  const id = "t001038m1tokh020aufo9h5pljc";
  for (const [variable, creator] of [[id, id], ["not an ID", undefined]]) {
    process.env.QUORATE_TASK_ID = variable;
    assert.equal(new App({ api: "node.invalid" }).cluster.headers["X-Quorate-Creator"], creator);
  }
});

test("a batch is halved for a lower size limit", async () => {
  const { task } = mocked((specs) => {
    if (specs.length > 2) throw new QuorateError({ code: "unexpected_answer", status: 413 });
    return specs.map(accept);
  });
  assert.deepEqual((await task.submitMany(range(5))).map(({ id }) => id), ["t0", "t1", "t2", "t3", "t4"]);
});

test("only undecided tasks are sent again", async () => {
  const { task, requests } = mocked((specs, count) => specs.map((spec) => (count === 1 && spec.input === 1 ? { error: lost.problem } : accept(spec))));
  assert.deepEqual((await task.submitMany(range(3))).map(({ id }) => id), ["t0", "t1", "t2"]);
  assert.deepEqual(requests[1], [requests[0][1]]);
});

test("only a generated key that is not in doubt gives way to a spare key", async () => {
  const full = { code: "memory_full", status: 507, retry: "later", spare_key: "auto-spare" };
  const ways = {
    alone: (task, key) => task.submit(1, { key }),
    batched: (task, key) => Promise.all([task.submit(1, { key }), task.submit(2)]),
    many: (task, key) => task.submitMany([1], () => ({ key })),
  };
  for (const [way, submit] of Object.entries(ways)) {
    for (const [key, script, replaced] of [[undefined, [full], true], ["auto-mine", [full], false], [undefined, [lost.problem, full], false]]) {
      const app = new App({ api: "node.invalid" });
      let stored;
      app.cluster.send = async (_node, _method, _path, { raw }) => {
        const body = JSON.parse(raw);
        const [first, ...rest] = [body].flat();
        if (first.input !== 1) return accept(first);
        const error = script.shift();
        if (error === lost.problem || (error && body === first)) throw new QuorateError(error);
        stored = first.idempotency_key;
        return body === first ? accept(first) : { tasks: [error ? { error } : accept(first), ...rest.map(accept)] };
      };
      await submit(app.remote("echo:it"), key);
      assert.equal(stored === "auto-spare", replaced, `${way} with key ${key} stored ${stored}`);
    }
  }
});

test("a batch that makes progress outlasts the patience", async () => {
  const { task } = mocked((specs) => specs.map((spec, i) => (i === 0 ? accept(spec) : { error: lost.problem })), 1);
  assert.deepEqual((await task.submitMany(range(4))).map(({ id }) => id), ["t0", "t1", "t2", "t3"]);
});

test("an outage is awaited once, and each error has its task's key", async () => {
  const { task, requests } = mocked(() => { throw lost; }, 1);
  const results = await task.submitMany(range(1025), (_, index) => ({ key: `k${index}` }));
  assert.ok(results.every((error, index) => error instanceof UnavailableError && error.key === `k${index}`));
  assert.ok(requests.every((specs) => specs[0].input === 0));
});

test("a mistaken call submits nothing", async () => {
  const { task, requests } = mocked();
  await assert.rejects(task.submitMany([1, 2], { key: "k" }), /one key/);
  await assert.rejects(task.submitMany([1], { prio: 1 }), /unknown option/);
  await assert.rejects(task.submitMany("text"), /one string/);
  assert.match((await task.submitMany([1], async () => ({ key: "k" })))[0].message, /not Promise/);
  assert.deepEqual(requests, []);
});

test("the test runner performs or replaces submitted tasks", async () => {
  const app = new App({ api: "node.invalid" });
  const double = app.task("double:it", (_, n) => 2 * n);
  const parent = app.task("submit:all", (t) => t.step("submit", async () => {
    const results = [...await double.submitMany([1, 2, 3], (n) => ({ key: `k${n % 2}` })), await app.remote("other:it").submit()];
    return Promise.all(results.map((each) => each.code ?? each.result()));
  }));
  const run = await runTask(app, parent, undefined, { results: { "other:it": "replaced" } });
  assert.deepEqual(run.result(), [2, 4, "idempotency_key_reused", "replaced"]);
});

test("lost responses and bad items leave one task per good item", { skip: !binary && "needs QUORATE_BINARY" }, async (t) => {
  const cluster = await startCluster();
  t.after(() => cluster.stop());
  const app = new App({ api: cluster.api, patience: 0, logger: { warn() {} } });
  const send = app.cluster.send.bind(app.cluster);
  const seen = new Set([undefined]);
  app.cluster.send = async (node, method, path, o) => {
    const response = await send(node, method, path, o);
    if (seen.has(o.raw)) return response;
    seen.add(o.raw);
    throw lost;
  };
  const task = app.remote("echo:it");
  await task.submit("first", { key: "taken" });
  const options = [{ delay: "1h" }, { key: "taken" }, { priority: "soon" }, { retries: "many" }];
  const results = await task.submitMany([0, 1, 2, 3, new Map(), 5], (_, index) => options[index] ?? {});
  const outcomes = await Promise.all(results.map(async (each) => (each instanceof Error ? each.name : (await each.status()).input)));
  assert.deepEqual(outcomes, [0, "QuorateError", "QuorateError", "QuorateError", "TypeError", 5]);
  assert.equal((await app.request("GET", "/v1/tasks")).tasks.length, 3);
});
