// Finding tasks and changing many at once: against a mock node and on a development cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App } from "../dist/index.js";
import { binary, startCluster } from "./cluster.mjs";

function mocked(...pages) {
  const app = new App({ api: "node.invalid", fleet: "shop" });
  const paths = [];
  app.cluster.call = async (_method, path) => pages[paths.push(path) - 1];
  return { app, paths };
}

async function idsOf(tasks) {
  const ids = [];
  for await (const task of tasks) ids.push(task.task_id);
  return ids;
}

test("an empty page does not end a search", async () => {
  const { app, paths } = mocked({ tasks: [], next_cursor: "n" }, { tasks: [{ task_id: "t" }] });
  assert.deepEqual(await idsOf(app.tasks({ text: "x" })), ["t"]);
  assert.equal(paths[1], "/v1/tasks?fleet_id=shop&text=x&cursor=n");
});

test("the pages of a bulk operation add up", async () => {
  const page = { cutoff: "c", matched: 3, done: 2, skipped: [{ code: "bad_state", count: 1, task_ids: ["t"] }] };
  const { app } = mocked(page, { ...page, next_cursor: "n" }, page);
  const seen = [];
  const result = await app.bulk("retry", { error: "x" }, { progress: ({ cutoff, done }) => seen.push(cutoff + done) });
  assert.deepEqual([seen, result.skipped.bad_state.count], [["c0", "c2", "c4"], 2]);
});

test("ages count from the dry run", async (t) => {
  t.mock.timers.enable({ apis: ["Date"], now: Date.parse("2026-01-01T12:00Z") });
  const page = { cutoff: "c", matched: 1, done: 0 };
  const { app, paths } = mocked({ count: 1 }, page, page);
  await app.count({ until: "2h" });
  const { cutoff } = await app.bulk("purge", { until: "2h" }, { dryRun: true });
  t.mock.timers.tick(60_000);
  await app.bulk("purge", { until: "2h" }, { cutoff });
  assert.deepEqual(paths.map((path) => new URLSearchParams(path).get("until")), Array(3).fill("2026-01-01T10:00:00.000Z"));
});

test("a mistaken filter sends nothing", async () => {
  const { app, paths } = mocked();
  for (const filter of [{}, { key: undefined }, { key: "" }, { state: [] }, { eror: "x" }]) await assert.rejects(app.bulk("cancel", filter), TypeError);
  assert.deepEqual(paths, []);
});

test("a bulk operation changes only the counted tasks", { skip: !binary }, async (t) => {
  const cluster = await startCluster();
  t.after(cluster.stop);
  const app = new App({ api: cluster.api });
  let calls = 0;
  const job = app.task("job:x", (context) => context.step("charge", () => assert.ok(++calls >= 3)));
  const handles = await job.submitMany([0, 1, 2], (n) => ({ key: `order +${n}` }));
  assert.deepEqual(await idsOf(app.tasks({ key: "order +1" }, { newest: true })), [handles[1].id]);
  const plan = await app.bulk("cancel", { action: "job" }, { dryRun: true });
  const later = await job.submit(3);
  const result = await app.bulk("cancel", { action: "job" }, { cutoff: plan.cutoff });
  assert.deepEqual([plan.matched, plan.done, result.done], [3, 0, 3]);
  assert.equal(await app.count({ state: ["ready", "failed"], since: new Date("2020-01-01") }), 1);

  await Promise.all([app.run(), later.result().finally(() => app.stop())]);
  assert.equal((await later.steps()).at(-1).tries, 3);
});

test("an error outside a step logs its stack", { skip: !binary }, async (t) => {
  const cluster = await startCluster();
  t.after(cluster.stop);
  const app = new App({ api: cluster.api });
  const handle = await app.task("job:x", () => Promise.reject(new RangeError("card"))).submit(0, { retries: 0 });
  await Promise.all([app.run(), assert.rejects(handle.result(), /RangeError: card$/).finally(() => app.stop())]);
  assert.equal(await handle.logs(), "");
  assert.match((await cluster.cli("task", "logs", handle.id)).stdout, /--- uncaught error ---\nRangeError: card\n.*query\.test\.mjs/s);
});
