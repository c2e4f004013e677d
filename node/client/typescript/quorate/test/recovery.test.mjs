// Uncaught errors, undo steps, retries and deploys. Each case runs on the test runner and on a cluster, which must agree.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { codeDigest } from "../dist/introspection/source-text.js";
import { App, NotDoneError, PermanentError } from "../dist/index.js";
import { runTask } from "../dist/testing.js";
import { binary, startCluster } from "./cluster.mjs";

const quick = { retryDelay: 1 };

/** Returns a function that throws `count` times, and then returns the number of its calls. */
function failing(count, error = new Error("down")) {
  const run = () => {
    if (++run.calls <= count) throw error;
    return run.calls;
  };
  run.calls = 0;
  return run;
}

/** Declares a workflow, whose handler gets the tasks of a shop. The books list the payments and refunds. */
function declare(world, handler, options) {
  const { api, id, books, warnings } = world;
  const app = new App({ api, strict: true, patience: 0, logger: { warn: (text) => warnings.push(text) } });
  const shop = {
    app,
    pay: app.effect(`pay:${id}`, (t, order) => {
      if (world.declines) throw new NotDoneError("declined", { retry: false });
      books.push(`pay ${t.key.replace(id, "key")}`);
      return order;
    }),
    refund: app.task(`refund:${id}`, (_, what) => books.push(`refund ${what}`)),
    child: app.task(`child:${id}`, (t, input) => world.child(t, shop, input), { retries: 0 }),
  };
  return { app, task: app.task(`flow:${id}`, (t) => handler(t, shop), { ...quick, ...options }) };
}

const newWorld = (api) => ({ api, id: randomUUID(), books: [], warnings: [] });

function inMemory() {
  const world = newWorld("http://quorate.invalid");
  let run;
  const outcome = () => ({ state: run.state, error: run.error, result: run.state === "completed" ? run.result() : undefined });
  return Object.assign(world, {
    async run(handler, options) {
      const { app, task } = declare(world, handler, options);
      run = await runTask(app, task, null);
      return outcome();
    },
    untilQuestion: (handler) => world.run(handler),
    deploy: (handler) => run.resume({ app: declare(world, handler).app, answers: { go: "yes" } }).then(outcome),
    cancel: () => run.cancel().then(outcome),
    retry: (choice) => run.retry(choice).then(outcome),
    steps: () => run.steps,
  });
}

function onCluster(c, api) {
  const world = newWorld(api);
  let handle, stop;
  const work = (handler, options) => {
    const { app, task } = declare(world, handler, options);
    const running = app.run({ version: randomUUID(), drain: 0, signal: new AbortController().signal });
    stop = () => Promise.all([app.stop(), running]);
    c.after(stop);
    return task;
  };
  const outcome = () => handle.result().then((result) => ({ state: "completed", result }), (error) => error);
  return Object.assign(world, {
    async run(handler, options) {
      handle = await work(handler, options).submit();
      return outcome();
    },
    async untilQuestion(handler) {
      handle = await work(handler).submit();
      for await (const event of handle.stream()) if (event.type === "question") break;
    },
    async deploy(handler) {
      await stop();
      work(handler);
      await handle.answer("go", "yes");
      return outcome();
    },
    cancel: () => handle.cancel().then(outcome),
    retry: ({ fromStep, force } = {}) => handle.retry(fromStep, { force }).then(outcome),
    steps: () => handle.steps(),
  });
}

const cases = new Map();

const wrapIn = (Kind) => (cause) => { throw new Kind("wrapped", { cause }); };
for (const [name, calls, handler] of [
  ["uncaught", 9, (t, run) => t.step("s", run, quick)],
  ["uncaught in another step", 9, (t, run) => t.step("outer", () => t.step("s", run, quick))],
  ["wrapped", 9, (t, run) => t.step("s", run, quick).catch(wrapIn(Error))],
  ["in an AggregateError", 9, (t, run) => Promise.any([t.step("s", run, quick)])],
  ["thrown from a map", 18, async (t, run) => { throw (await t.map("m", run, [1, 2], quick))[0]; }],
  ["wrapped as permanent", 3, (t, run) => t.step("s", run, quick).catch(wrapIn(PermanentError))],
  ["limited by the step's retries", 2, (t, run) => t.step("s", run, { ...quick, retries: 1 })],
  ["caught", 3, (t, run) => t.step("s", run, quick).catch(failing(Infinity))],
]) {
  cases.set(`an error that is ${name} leads to ${calls} calls`, async (w) => {
    const run = failing(Infinity);
    const { state } = await w.run((t) => handler(t, run), { retries: 2 });
    assert.deepEqual([state, run.calls], ["failed", calls]);
  });
}

cases.set("one attempt repeats all concurrent failures, and no step that was still running", async (w) => {
  const [a, b, slow] = [failing(3), failing(3), failing(0)];
  const events = new EventEmitter();
  const { result } = await w.run((t) => Promise.all([
    t.step("a", a, quick), t.step("b", b, quick), t.step("slow", () => once(events, "ended").then(slow)),
  ]).finally(() => events.emit("ended")), { retries: 1 });
  assert.deepEqual(result, [4, 4, 1]);
});

cases.set("the steps of another branch do not make a failure final", async (w) => {
  const run = failing(3);
  const count = async (t) => {
    for (let i = 0; i < 30; i++) await t.step(`n${i}`, () => i);
  };
  assert.deepEqual((await w.run((t) => Promise.all([t.step("s", run, quick), count(t)]))).result, [4, null]);
});

cases.set("a lock holds across a wait and a retry, and a replay passes finished blocks", async (w) => {
  const counts = { a: 0, b: 0 };
  const outage = failing(1);
  const visit = async (t, order, check) => {
    for (const name of order) {
      await t.reserve(name + w.id, async () => {
        const count = await t.step(`read ${name}`, () => counts[name]);
        await t.sleep("work", 1200);
        check?.();
        await t.step(`write ${name}`, () => (counts[name] = count + 1));
      });
    }
  };
  w.child = (t) => visit(t, "ba");
  const { state } = await w.run((t, shop) => Promise.all([t.call("child", shop.child), visit(t, "ab", outage)]));
  assert.deepEqual([state, counts], ["completed", { a: 2, b: 2 }]);
});

cases.set("a caught error releases a lock", async (w) => {
  w.child = (t) => t.reserve(w.id, () => 7);
  const { result } = await w.run(async (t, shop) => {
    await t.reserve(w.id, () => t.step("read", () => 1).then(failing(1))).catch(() => {});
    return t.call("child", shop.child);
  });
  assert.equal(result, 7);
});

cases.set("a long backoff is a sleep, after which the tries continue", async (w) => {
  const run = failing(Infinity);
  const { state } = await w.run((t) => t.step("s", run, { retries: 2, retryDelay: 1100 }));
  const sleeps = (await w.steps()).filter((step) => step.kind === "sleep").map((step) => [step.name, step.error]);
  assert.deepEqual([state, run.calls, sleeps], ["failed", 3, [["s/!try1", "Error: down"], ["s/!try2", "Error: down"]]]);
});

cases.set("long backoffs start again in the next attempt, and do not reset the attempts", async (w) => {
  const run = failing(Infinity);
  const { state } = await w.run((t) => t.step("s", run, { retryDelay: 600 }), { retries: 1 });
  assert.deepEqual([state, run.calls], ["failed", 6]);
});

cases.set("a timeout aborts each try, and rejects its later operations", async (w) => {
  const late = [];
  const { result } = await w.run((t) => t.step("s", async () => {
    await once(t.abortSignal, "abort");
    late.push(await t.step("late", () => 0).catch((e) => e.name));
  }, { ...quick, timeout: 10 }).catch((e) => e.code));
  assert.deepEqual([result, late, (await w.steps()).length], ["timed_out", Array(3).fill("TimeoutError"), 1]);
});

cases.set("a timeout abandons an inner step, and the next attempt repeats it", async (w) => {
  const { result } = await w.run((t) => t.step("s", () => t.step("inner", () => (t.attempt > 1 ? "ok" : new Promise(() => {}))), { ...quick, timeout: t.attempt > 1 ? "1h" : 10 }));
  assert.equal(result, "ok");
});

cases.set("a retry after the handler's own refund needs a choice", async (w) => {
  const [charge, ship] = [failing(0), failing(3)];
  const { state } = await w.run(async (t, { refund }) => [await t.step("charge", charge), await t.step("ship", ship, quick).catch(async (e) => {
    await t.call("refund", refund, "order");
    throw e;
  })]);
  assert.deepEqual([state, ship.calls], ["failed", 3]);
  await assert.rejects(w.retry(), /retry_needs_choice.*refund/);
  assert.deepEqual((await w.retry({ fromStep: "charge" })).result, [2, 4]);
});

cases.set("no attempt follows a refund that has failed, because it may have happened", async (w) => {
  const ship = failing(3);
  const { state } = await w.run((t) => t.step("ship", ship, quick).catch(async (e) => {
    throw new AggregateError([e, await t.step("refund", failing(3), quick).catch((second) => second)]);
  }));
  assert.deepEqual([state, ship.calls], ["failed", 3]);
});

cases.set("force continues from the failure", async (w) => {
  const ship = failing(3);
  assert.equal((await w.run((t) => t.step("ship", ship, quick).finally(() => t.step("notify", () => 0)))).state, "failed");
  assert.equal((await w.retry({ force: true })).result, 4);
});

cases.set("undo tasks run newest first, and a retry repeats their steps under new keys", async (w) => {
  const ship = failing(1, new PermanentError("no courier"));
  const before = failing(0);
  w.child = (t, { refund }) => t.step("book", async () => {
    await t.undo("any", refund, "hotel");
    w.books.push("hotel");
  });
  const { state, error } = await w.run(async (t, { pay, refund, child }) => {
    await t.step("before", before);
    await t.undo("pay", refund, "order");
    await t.call("pay", pay, 1, { key: w.id });
    await t.call("hotel", child);
    await t.step("ship", ship);
    return t.key;
  });
  assert.equal(state, "rolled_back");
  assert.match(error, /no courier/);
  assert.match((await w.retry()).result, /~2$/);
  assert.deepEqual([w.books, before.calls], [["pay key", "hotel", "refund hotel", "refund order", "pay key~2", "hotel"], 1]);
});

cases.set("an effect that did not happen is not undone, and one retry covers it", async (w) => {
  w.declines = true;
  await w.run(async (t, { pay, refund }) => {
    await t.undo("pay", refund, "order");
    return t.call("pay", pay, 7, { key: w.id });
  });
  w.declines = false;
  assert.deepEqual([(await w.retry()).result, w.books], [7, ["pay key"]]);
});

cases.set("each try of a function keeps its undo task, and one with another name undoes the step before it", async (w) => {
  const [charge, boot] = [failing(0), failing(1)];
  const ship = failing(1, new PermanentError("no courier"));
  await w.run(async (t, { refund }) => {
    await t.undo("refund", refund, await t.step("charge", charge));
    await t.step("box", () => t.undo("create", refund, `box ${boot.calls}`).then(boot), quick);
    await t.step("ship", ship);
  });
  assert.deepEqual(w.books, ["refund box 1", "refund box 0", "refund 1"]);
  assert.deepEqual([(await w.retry()).state, charge.calls], ["completed", 2]);
});

async function twoSandboxes(t, { refund }) {
  await Promise.all(["a", "b"].map((name) => t.undo("create", refund, name)));
  await t.map("create", (name) => name, ["a", "b"]);
  await t.ask("go", "Continue?");
}

cases.set("a cancellation runs the undo tasks", async (w) => {
  await w.untilQuestion(twoSandboxes);
  assert.deepEqual([(await w.cancel()).state, w.books], ["rolled_back", ["refund b", "refund a"]]);
});

cases.set("a deadline runs the undo tasks", async (w) => {
  assert.deepEqual([(await w.run(twoSandboxes, { deadline: "15s" })).state, w.books], ["rolled_back", ["refund b", "refund a"]]);
});

cases.set("an undo task gets its step's result, and its failure fails the workflow", async (w) => {
  w.child = (t) => {
    w.books.push(t.context.step, t.context.result);
    throw new PermanentError("stuck");
  };
  const { state, error } = await w.run(async (t, { child }) => {
    void t.undo("create", child);
    throw new PermanentError(await t.step("create", () => "box"));
  });
  assert.deepEqual([state, w.books], ["failed", ["create", "box"]]);
  assert.match(error, /rollback_failed/);
});

cases.set("a new field stops neither a map, a repeated child nor a payment", async (w) => {
  const read = failing(0);
  w.child = failing(0);
  const version = (fields) => async (t, { pay, child }) => {
    const items = await t.map("read", read, [1, 2].map((id) => ({ id, ...fields })));
    const paid = await t.call("pay", pay, { id: 1, ...fields }, { key: w.id });
    const first = await t.call("poll", child, { id: 1, ...fields });
    await t.ask("go", "Continue?");
    const second = await t.call("poll", child, { id: 1, ...fields });
    if (t.attempt === 1) throw new Error("replay");
    return [items, paid, first, second];
  };
  await w.untilQuestion(version({}));
  assert.deepEqual([(await w.deploy(version({ gift: false, tags: [] }))).result, w.books], [[[1, 2], { id: 1 }, 1, 2], ["pay key"]]);
});

cases.set("a handler's options apply to app.remote", async (w) => {
  w.child = failing(Infinity);
  const { result } = await w.run(async (t, { app, pay, child }) => [
    await t.call("pay", app.remote(pay.capability), 7), await t.call("child", app.remote(child.capability)).catch((e) => e.code),
  ]);
  assert.deepEqual([result, w.child.calls], [[7, "failed"], 1]);
});

describe("the test runner", () => {
  for (const [name, check] of cases) test(name, () => check(inMemory()));

  test("a deploy changes no value of a map's item, and swaps no children", async () => {
    for (const handler of [
      (t, _, ids) => t.map("read", () => 0, [{ id: ids[0], gift: false }]),
      async (t, { child }, ids) => {
        for (const id of ids) await t.call("bill", child, id);
      },
    ]) {
      const w = Object.assign(inMemory(), { child: failing(0) });
      await w.untilQuestion((t, shop) => handler(t, shop, ["ann"]).then(() => t.ask("go", "Continue?")));
      assert.match((await w.deploy((t, shop) => handler(t, shop, ["bob", "ann"]))).error, /step_differs/);
    }
  });
});

describe("a cluster", { skip: !binary && "needs QUORATE_BINARY", timeout: 600_000, concurrency: 4 }, () => {
  let cluster;
  before(async () => {
    cluster = await startCluster();
    await cluster.cli("fleet", "put", "default", "--auto-approve", "pay:*");
  });
  after(() => cluster.stop());

  for (const [name, check] of cases) test(name, (c) => check(onCluster(c, cluster.api)));

  test("an undo task waits for a function that has timed out, for at most one lease", async (c) => {
    const w = onCluster(c, cluster.api);
    const { state } = await w.run(async (t, { refund }) => {
      await t.undo("create", refund, "box");
      await t.step("hang", () => new Promise(() => {}), { timeout: 10, retries: 0 }).catch(() => {});
      await t.step("create", async () => {
        await new Promise((resolve) => setTimeout(resolve, 1500)); // no event shows that the undo has not started
        w.books.push("created");
      }, { timeout: 10, retries: 0 });
    }, { lease: "5s" });
    assert.deepEqual([state, w.books.length, w.books[0]], ["rolled_back", 2, "created"]);
  });

  test("an undo task waits for the step of a cancelled handler, but not for its lease", async (c) => {
    const w = onCluster(c, cluster.api);
    const { state } = await w.run(async (t, { app, refund }) => {
      await t.undo("create", refund, "box");
      await t.step("create", async () => {
        await Promise.all([once(t.abortSignal, "abort"), app.handle(t.id).cancel()]);
        w.books.push("box");
      });
    }, { lease: "1h" });
    assert.deepEqual([state, w.books], ["rolled_back", ["box", "refund box"]]);
  });

  test("a replay takes the lock of a finished block again, and releases it", async (c) => {
    const w = onCluster(c, cluster.api);
    const count = async () => w.books.push((await (await fetch(`${cluster.api}/v1/reservations?name=${w.id}`)).json()).reservations.length);
    const outage = failing(1);
    await w.run(async (t) => {
      await t.reserve(w.id, () => t.step("read", () => 1).then(count));
      await count();
      outage();
    });
    assert.deepEqual(w.books, [1, 0, 1, 0]);
  });

  test("an effect without a key and an undo without a step are reported once", async (c) => {
    const w = onCluster(c, cluster.api);
    await w.run((t, { pay, refund }) => Promise.all([t.undo("typo", refund), t.call("a", pay, 1), t.call("b", pay, 2)]));
    assert.deepEqual(w.warnings.flatMap((text) => text.match(/without a key|t\.undo\("typo"\)/) ?? []), ["without a key", 't.undo("typo")']);
  });
});

test("the code digest follows relative imports", (c) => {
  const directory = mkdtempSync(join(tmpdir(), "code-"));
  c.after(() => rmSync(directory, { recursive: true }));
  writeFileSync(join(directory, "main.ts"), 'import { prompt } from "./prompt.js"; import "./missing.js";');
  const [first, same, edited] = ["Answer", "Answer", "Reply"].map((prompt) => {
    writeFileSync(join(directory, "prompt.ts"), `import "./main.js"; export const prompt = "${prompt}";`);
    return codeDigest([], join(directory, "main.ts"));
  });
  assert.equal(same, first);
  assert.notEqual(edited, first);
});
