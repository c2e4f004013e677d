// Behaviour that only this SDK has, on a development cluster. The conformance suite covers what all SDKs share.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { EventEmitter, once } from "node:events";
import { after, before, describe, test } from "node:test";
import { Cluster } from "../dist/transport/cluster.js";
import { App, currentContext, StepError } from "../dist/index.js";
import { binary, startCluster } from "./cluster.mjs";

let cluster, api;

/** Runs `check` while a worker has the handlers that `declare` adds. It returns the declarations. */
async function withWorker(declare, check) {
  const app = new App({ api, patience: 0, logger: { warn() {} } });
  const tasks = declare(app, randomUUID());
  const stop = new AbortController();
  const running = app.run({ slots: 64, drain: 0, signal: stop.signal });
  try {
    await Promise.race([check(tasks, app), running.then(() => new Promise(() => {}))]);
  } finally {
    stop.abort();
    await running;
  }
}

const run = async (task, input) => (await task.submit(input)).result();

/** Resolves for all callers at once, when `count` have arrived. */
function barrier(count) {
  const events = new EventEmitter();
  const all = once(events, "all");
  return () => (--count === 0 && events.emit("all"), all);
}

describe("steps", { skip: !binary && "needs QUORATE_BINARY", timeout: 600_000, concurrency: 4 }, () => {
  before(async () => {
    cluster = await startCluster();
    api = cluster.api;
  });
  after(() => cluster.stop());

  test("a failure is saved only if the proxy is up", ({ mock }) => {
    const { send } = Cluster.prototype;
    let calls = 0, unreachable;
    mock.method(Cluster.prototype, "send", function (node, method, path, o) {
      return calls === 1 && path === unreachable ? Promise.reject(new Error("down")) : send.call(this, node, method, path, o);
    });
    return withWorker((app, id) => app.task(`model:${id}`, (t) => t.step("model", () => {
      t.proxy("model");
      unreachable = `/v1/tasks/${t.id}/renew`;
      throw new Error(`call ${++calls}`);
    }, { retries: 0 })), (task) => assert.rejects(run(task), /call 2/));
  });

  const fallback = (t, model) => t.step("primary", model, { retries: 0 }).catch(() => t.step("fallback", () => "fallback"));
  for (const [name, want, handler] of [
    ["a caught rate limit runs the fallback in every run", "fallback", fallback],
    ["a map returns a rate limit", "m/0", async (t, model) => (await t.map("m", model, [1], { retries: 0 }))[0].step],
    ["an uncaught rate limit defers the task", "primary", (t, model) => t.step("outer", () => t.step("primary", model, { retries: 0 }))],
    ["with the proxy, a rate limit defers the task at once", "primary", (t, model) => t.proxy("model") && fallback(t, model)],
  ]) {
    test(name, () => {
      let calls = 0;
      const model = () => {
        if (++calls === 1) throw Object.assign(new Error("slow down"), { status: 429, headers: { "retry-after": "1.1" } });
        return "primary";
      };
      return withWorker((app, id) => app.task(`limited:${id}`, async (t) => {
        const result = await handler(t, model);
        if (t.attempt === 1) throw new Error("replay");
        return result;
      }, { retryDelay: 1 }), async (task) => assert.equal(await run(task), want));
    });
  }

  test("a rejected submission does not affect the others of its batch", () => withWorker((app, id) => app.task(`echo:${id}`, (_, n) => n), async (echo) => {
    const key = randomUUID();
    await echo.submit(0, { key });
    const [good, conflict, invalid, last] = await Promise.allSettled([echo.submit(1), echo.submit(2, { key }), echo.submit(3, { priority: "soon" }), echo.submit(4)]);
    assert.deepEqual([await good.value.result(), await last.value.result()], [1, 4]);
    assert.deepEqual([conflict.reason.name, invalid.reason.name], ["QuorateError", "QuorateError"]);
    assert.match(invalid.reason.message, /priority/);
  }));

  test("a rejected step affects neither other tasks nor the value that is saved with it", () => withWorker((app, id) => {
    const together = barrier(3);
    return app.task(`save:${id}`, async (t, n) => {
      await together();
      const value = t.step("value", () => n);
      if (n === 2) await t.sleep("too long", "999d");
      return value;
    }, { lease: "10m" });
  }, async (save) => {
    const [one, two, three] = await Promise.all([1, 2, 3].map((n) => save.submit(n)));
    assert.deepEqual([await one.result(), await three.result()], [1, 3]);
    await assert.rejects(two.result(), /step "too long" was rejected/);
    assert.deepEqual((await two.steps()).map((step) => step.value), [2]);
  }));

  test("a suspension runs neither catch nor finally, and a waiting step runs again", () => {
    const [seen, events] = [[], new EventEmitter()];
    return withWorker((app, id) => app.task(`wait:${id}`, (t) => t.step("tool", async () => {
      const inner = await currentContext().step("inner", () => seen.push("inner"));
      t.abortSignal.addEventListener("abort", () => events.emit("ended"));
      try {
        return [inner, await t.ask("ok", "Continue?")];
      } finally {
        seen.push("finally");
      }
    }), { lease: "10m" }), async (task) => {
      const [handle] = await Promise.all([task.submit(), once(events, "ended")]);
      await assert.rejects(handle.answer("ok", "no"), /has not asked "ok"/);
      await handle.answer("tool/ok", "yes");
      assert.deepEqual(await handle.result(), [1, "yes"]);
      assert.deepEqual(seen, ["inner", "finally"]);
    });
  });

  test("an operation that fails before it is awaited does not end the process", () => withWorker((app, id) => app.task(`late:${id}`, async (t) => {
    const failing = t.step("failing", () => Promise.reject(new Error("broken")), { retries: 0 });
    await t.sleep("meanwhile", 100);
    return failing.catch((e) => e instanceof StepError && e.step);
  }), async (task) => assert.equal(await run(task), "failing")));

  test("a handler cannot swallow a concurrent name", () => withWorker((app, id) => app.task(`twice:${id}`, async (t) => {
    await Promise.allSettled([t.step("a", () => 1), t.step("a", () => 2)]);
  }), (task) => assert.rejects(run(task), /concurrent operations are named "a"/)));

  test("a function that may have returned early is not saved", () => {
    const events = new EventEmitter();
    return withWorker((app, id) => app.task(`early:${id}`, (t) => t.step("text", async () => {
      events.emit("running");
      await once(t.abortSignal, "abort");
      return "half of the te";
    }).finally(() => events.emit("ended")), { lease: "10m" }), async (task, app) => {
      const [handle] = await Promise.all([task.submit(), once(events, "running")]);
      await Promise.all([once(events, "ended"), app.stop()]);
      assert.deepEqual(await handle.steps(), []);
    });
  });

  test("a detached child outlives its parent, and the loser of a race can be awaited", () => withWorker((app, id) => {
    const child = app.task(`child:${id}`, (t) => t.signal("go"));
    return app.task(`parent:${id}`, async (t) => {
      const signal = t.signal("late");
      const { winner } = await t.first("race", { signal, now: t.sleep("now", 0) });
      await t.step("send", () => app.handle(t.id).signal("late", "once", { key: "k" }));
      return [winner, await signal, (await t.start("next", child, undefined, { detached: true })).id];
    });
  }, async (parent, app) => {
    const [winner, late, id] = await run(parent);
    await app.handle(id).signal("go", "alive");
    assert.deepEqual([winner, late, await app.handle(id).result()], ["now", "once", "alive"]);
  }));

  test("streams and files keep characters that are split between pieces", () => withWorker((app, id) => app.task(`text:${id}`, async (t) => {
    const bytes = [...Buffer.from("é😀")].map((byte) => Uint8Array.of(byte));
    await t.file("é/a b.txt", "a😀".split(""));
    return [await t.stream("pairs", () => "a😀".split("")), await t.stream("bytes", () => new Blob(bytes)), await t.stream("single bytes", () => bytes)];
  }), async (task) => {
    const handle = await task.submit();
    const texts = {};
    for await (const event of handle.stream()) {
      if (event.type === "text") texts[event.step] = (texts[event.step] ?? "") + event.text;
      if (event.type === "reset") delete texts[event.step];
    }
    assert.deepEqual(await handle.result(), ["a😀", "é😀", "é😀"]);
    assert.deepEqual(texts, { pairs: "a😀", bytes: "é😀", "single bytes": "é😀" });
    assert.equal(Buffer.from(await handle.file("é/a b.txt")).toString(), "a😀");
  }));

  // Branch A continues only after B has finished, which a replay must reproduce without running a function.
  const operations = {
    step: (t, name) => t.step(name, () => 0),
    sleep: (t, name) => t.sleep(name, 0),
    call: (t, name, child) => t.call(name, child),
    start: (t, name, child) => t.start(name, child),
    map: (t, name, child) => t.map(name, child, [1, 2]),
  };
  for (const [kind, operation] of Object.entries(operations)) for (const count of [1, 4]) {
    test(`a replay gives a repeated name to the same branch after ${count} × ${kind}`, () => withWorker((app, id) => {
      const child = app.task(`child:${id}`, () => 0);
      return app.task(`branches:${id}`, async (t) => {
        const finished = barrier(2);
        const values = await Promise.all([
          t.step("slow", finished).then(() => t.step("fmt", () => "A")),
          (async () => {
            for (let i = 0; i < count; i++) await operation(t, `fast${i}`, child);
            return t.step("fmt", () => "B").finally(() => void finished());
          })(),
        ]);
        if (t.attempt === 1) throw new Error("replay");
        return values;
      }, { lease: "10m", retryDelay: 1 });
    }, async (task) => assert.deepEqual(await run(task), ["A", "B"])));
  }

  test("a long sleep does not suspend a branch that is still replaying", () => withWorker((app, id) => app.task(`beside:${id}`, async (t) => {
    t.sleep("late", "1d").catch(() => {}); // this starts the wait
    await t.map("n", (n) => n, Array(1000).keys(), { concurrency: t.attempt === 1 ? 500 : 1 });
    if (t.attempt === 1) throw new Error("replay");
    return "done";
  }, { lease: "10m", retryDelay: 1 }), async (task) => assert.equal(await run(task), "done")));

  test("an effect cannot be handed off", () => withWorker((app, id) => app.effect(`pay:${id}`, (t, timeout) => t.handOff({}, { timeout }).catch(String), { approvers: 1 }), async (pay, app) => {
    const handle = await pay.submit(100, { key: randomUUID() });
    await app.request("POST", `/v1/tasks/${handle.id}/approve`, { by: "test" });
    assert.match(String(await handle.result()), /PermanentError: an exactly_once task cannot be handed off/);
  }));

  for (const [name, operation] of Object.entries({
    sleep: (t) => t.sleep("s", "soon"),
    signal: (t) => t.signal("s", { timeout: "soon" }),
    step: (t) => t.step("s", () => 0, { retryDelay: "soon" }),
    file: (t) => t.file("s", "text", { contentType: "soon\n" }),
    reserve: (t) => t.reserve({ name: "s", timeout: "soon" }, () => 0),
    handOff: (t) => t.handOff({}, { timeout: "soon" }),
  })) {
    test(`an invalid argument of ${name} fails the task at once`, () => {
      let calls = 0;
      return withWorker((app, id) => app.task(`invalid:${id}`, (t) => (calls++, operation(t)), { lease: "10m" }), async (task) => {
        await assert.rejects(run(task), /"soon/);
        assert.equal(calls, 1);
      });
    });
  }

  test("a replay reports a mismatch and repeats no log line", () => withWorker((app, id) => app.task(`varied:${id}`, async (t) => {
    t.log("before");
    const value = await t.step("now", () => t.attempt, { identity: t.attempt });
    if (t.attempt === 1) throw new Error("replay");
    t.log("after");
    return value;
  }, { retryDelay: 1, dataClass: "internal" }), async (task) => {
    const handle = await task.submit();
    assert.equal(await handle.result(), 1);
    assert.equal((await handle.steps())[0].mismatched, true);
    assert.equal(await handle.logs(), "before\nafter\n");
    assert.ok((await handle.ticket({ ttl: "1m" })).url);
  }));

  test("a renamed child runs again after a retry, and a fork computes again", () => {
    let [name, children, values] = ["old", 0, 0];
    return withWorker((app, id) => {
      const child = app.task(`child:${id}`, () => ++children);
      return app.task(`renamed:${id}`, async (t) => {
        const result = await t.call(name, child);
        if (name === "old") throw new Error("broken");
        return [result, await t.step("last", () => ++values)];
      }, { retries: 0 });
    }, async (task) => {
      const handle = await task.submit();
      await assert.rejects(handle.result(), /broken/);
      name = "new";
      await handle.retry();
      assert.deepEqual(await handle.result(), [2, 1]);
      assert.deepEqual(await (await handle.fork("last")).result(), [2, 2]);
    });
  });

  test("a fork descends from the handler that makes it", () => withWorker((app, id) => app.task(`forks:${id}`, async (t, original) => {
    return original ? (await (await app.handle(original).fork()).status()).provenance.ancestors : [];
  }), async (task) => {
    const original = await task.submit();
    await original.result();
    const handle = await task.submit(original.id);
    assert.ok((await handle.result()).includes(handle.id));
  }));

  test("a losing question stays open outside strict mode, and a continuation keeps a losing signal", () => withWorker((app, id) => app.task(`continue:${id}`, async (t, code) => {
    if (code) return [code, await t.signal("go")];
    await t.first("race", { go: t.signal("go"), ok: t.ask("ok", "Ship?"), now: t.sleep("now", 0) });
    await app.handle(t.id).signal("go", "kept", { key: "k" });
    return t.continueWith((await app.handle(t.id).steps()).find((step) => step.name === "ok").state);
  }), async (task) => assert.deepEqual(await run(task), ["open", "kept"])));

  test("a draining worker saves its step and starts no other", async () => {
    const app = new App({ api, patience: 0 });
    const handle = await app.task(`drain:${randomUUID()}`, async (t) => {
      await t.step("a", () => app.stop());
      await t.step("b", () => 0);
    }, { lease: "10m" }).submit();
    await app.run({ drain: "10m", signal: new AbortController().signal });
    assert.deepEqual((await handle.steps()).map((step) => step.name), ["a"]);
  });

  test("a fan-out at its fleet's quota finishes", async () => {
    await cluster.cli("fleet", "put", "small", "--max-waiting-tasks", "4");
    const app = new App({ api, fleet: "small", patience: 0, logger: { warn() {} } });
    const page = app.task("crawl:page", (_, n) => n);
    const site = app.task("crawl:site", (t) => t.map("page", page, [1, 2, 3]));
    const handles = await Promise.all([1, 2, 3, 4].map(() => site.submit()));
    const running = app.run({ slots: 1, signal: new AbortController().signal });
    try {
      for (const handle of handles) assert.deepEqual(await handle.result(), [1, 2, 3]);
    } finally {
      app.stop();
      await running;
    }
  });

  test("a replay reads every page of kept steps", () => {
    let calls = 0;
    return withWorker((app, id) => app.task(`many:${id}`, async (t) => {
      const values = await t.map("n", (n) => (calls++, n), Array(1500).keys(), { concurrency: 500 });
      await t.sleep("replay", "1200ms");
      return values.reduce((a, b) => a + b);
    }, { lease: "10m" }), async (task) => assert.deepEqual([await run(task), calls], [(1500 * 1499) / 2, 1500]));
  });
});

test("an effect whose form cannot be told from its parameters is rejected", () => {
  const app = new App({ api: "http://127.0.0.1:1" }); // a declaration does not connect
  assert.throws(() => app.effect("pay:rest", (...args) => args), /\(input\) => … or \(t, input\) => …/);
  assert.throws(() => app.effect("pay:verify", (order) => order, { verify: async (...args) => args }), /declares no parameters/);
  app.effect("pay:none", () => Math.max(...[1, 2]));
});
