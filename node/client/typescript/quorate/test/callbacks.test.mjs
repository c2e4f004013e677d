// t.callback in the test runner. The conformance suite covers it on a cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { App, PermanentError } from "../dist/index.js";
import { runTask } from "../dist/testing.js";

const newApp = () => new App({ api: "http://quorate.invalid", logger: { warn() {} } });

function order(app, start) {
  return app.task("place:order", async (t) => {
    const events = await start(t);
    for (;;) {
      const event = await t.signal(events);
      if (event === "declined") throw new PermanentError("declined");
      if (event === "paid") return "shipped";
    }
  });
}

function chargedOrder(urls, hasUndo) {
  const app = newApp();
  const charge = app.effect("pay:order", (url) => urls.push(url));
  const options = hasUndo ? { key: "o1", undo: app.task("void:order", () => null) } : { key: "o1" };
  return runTask(app, order(app, (t) => t.callback("pay", (url) => t.call("charge", charge, url, options))), null);
}

test("each new body is one signal", async () => {
  const app = newApp();
  const urls = [];
  const encode = app.task("encode:video", async (t) => {
    const events = await t.callback("encode", (url) => (urls.push(url), 1n)); // the result is not saved
    return [await t.signal(events), await t.signal(events), await t.signal(events)];
  });
  const run = await runTask(app, encode, null);
  for (const value of [undefined, "pending", "pending", "done"]) await run.callback("encode", value);
  assert.deepEqual(run.result(), [null, "pending", "done"]);
  assert.deepEqual(urls.map((url) => url.split("=")[0]), ["https://quorate.invalid/v1/callback?ticket"]);
  await assert.rejects(run.callback("encode"), /accepts no callback/);
});

test("every try and attempt has the same URL", async () => {
  const app = newApp();
  const urls = [];
  const start = (url) => {
    if (urls.push(url) < 5) throw new Error("the provider has failed");
  };
  const run = await runTask(app, order(app, (t) => t.callback("pay", start)), null);
  await run.callback("pay", "paid");
  assert.deepEqual([run.result(), urls.length, new Set(urls).size], ["shipped", 5, 1]);
});

test("an undone order reads the second answer", async () => {
  const urls = [];
  const run = await chargedOrder(urls, true);
  assert.equal((await run.callback("pay", "declined")).state, "rolled_back");
  assert.equal((await run.retry()).state, "waiting");
  await run.callback("pay", "paid");
  assert.deepEqual([run.result(), new Set(urls).size, run.unreadSignals], ["shipped", 2, []]);
});

test("a retry does not replace the URL of a standing effect", async () => {
  const urls = [];
  const run = await chargedOrder(urls, false);
  await run.callback("pay", "declined");
  await assert.rejects(run.retry({ fromStep: "pay" }), /has received the URL/);
  await run.retry({ fromStep: "pay", force: true });
  assert.match(run.error, /declined/);
  assert.equal(urls.length, 1);
});

test("a continuation discards unread calls", async () => {
  const app = newApp();
  const job = app.task("run:job", async (t, isLast) => {
    if (isLast) return;
    await t.callback("job", () => {});
    await t.signal("next");
    await t.continueWith(true);
  });
  const run = await runTask(app, job, false);
  assert.equal((await run.callback("job", "unread")).unreadSignals.length, 1);
  await run.resume({ signals: { next: [1] } });
  assert.deepEqual([run.state, run.unreadSignals], ["completed", []]);
});

test("a plain step is not taken for a callback", async () => {
  const [before, after] = [newApp(), newApp()];
  const run = await runTask(before, order(before, (t) => t.step("pay", () => "job-1")), null);
  order(after, (t) => t.callback("pay", () => {}));
  await run.resume({ app: after, signals: { "job-1": ["paid"] } });
  assert.match(run.error, /saved without a callback/);
});

test("an invalid public URL is rejected", () => {
  for (const publicUrl of ["hooks.example.com", "ftp://a", "https://", "https://a?b=c", "https://a/#b", "https://u:p@a", "https://a b", 1]) {
    assert.throws(() => new App({ publicUrl }), /publicUrl.*such as https:/, String(publicUrl));
  }
  assert.ok(new App({ publicUrl: "http://[::1]:8080/hooks/" }));
});

test("an app without callbacks ignores QUORATE_PUBLIC_URL", async (t) => {
  process.env.QUORATE_PUBLIC_URL = "quorate.example.com";
  t.after(() => delete process.env.QUORATE_PUBLIC_URL);
  const app = newApp();
  const run = await runTask(app, app.task("add:one", (_, n) => n + 1), 1);
  assert.equal(run.result(), 2);
});
