// Waits for signals that lose Promise.race, in the test runner.

import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as timer } from "node:timers/promises";
import { App } from "../dist/index.js";
import { MemoryCluster } from "../dist/memory/cluster.js";
import { isLabel } from "../dist/introspection/races.js";
import { runTask } from "../dist/testing.js";

function run(handler, options, declared) {
  const app = new App({ api: "http://quorate.invalid" });
  return runTask(app, app.task("race:signals", handler, declared), undefined, options);
}

for (const options of [{}, { timeout: "90m" }, { timeout: "1d" }]) {
  for (const round of [0, 1, 3]) {
    test(`round ${round} gets the reply in every replay, with ${JSON.stringify(options)}`, async () => {
      const seen = new Set();
      const waiting = await run(async (t) => {
        for (let n = 0; n < 5; n++) {
          const reply = await Promise.race([t.signal("reply", options), t.sleep("pause", "1h")]);
          if (!reply) continue;
          seen.add(`${reply} in ${n}`);
          await t.sleep("later", "2h");
          return t.signal("reply");
        }
      }, { within: `${round}h10m` });
      await waiting.resume({ signals: { reply: ["first"] }, within: "3h" });
      await waiting.resume({ signals: { reply: ["second"] } });
      assert.deepEqual([[...seen], waiting.result(), waiting.unreadSignals], [[`first in ${round}`], "second", []]);
    });
  }
}

test("a loop over two names gets each queued signal once, in order", async () => {
  const done = await run(async (t) => {
    const seen = [];
    while (seen.length < 6) {
      const next = await Promise.race(["a", "b"].map((name) => t.signal(name).then((n) => name + n)));
      seen.push(await t.step("handle", () => next, { identity: next }));
    }
    return seen;
  }, { signals: { a: [1, 2, 3], b: [1, 2, 3] } });
  assert.deepEqual([done.result(), done.unreadSignals], [["a1", "a2", "a3", "b1", "b2", "b3"], []]);
});

const losesThenSleeps = async (t) => (await Promise.race([t.signal("reply"), t.sleep("pause", "1h")])) ?? t.sleep("later", "1h");

test("a signal that only a loser has stays unread", async () => {
  const done = await (await run(losesThenSleeps, { within: "90m" })).resume({ signals: { reply: ["late"] } });
  assert.deepEqual([done.result(), done.unreadSignals], [null, [{ name: "reply", value: "late" }]]);
});

test("a message that only a loser has goes to the key's next run", async () => {
  const chat = async (t, state) => (state ? t.signal("reply") : [await t.signal("reply"), await losesThenSleeps(t)]);
  const waiting = await run(chat, { signals: { reply: ["hello"] }, within: "90m" }, { keyed: true });
  const done = await waiting.resume({ signals: { reply: ["late"] } });
  assert.equal(done.keyState, "late");
});

for (const [name, replayTimer, want] of [["waits for the timer that has won", () => timer(20), 1], ["gives up on a timer that no longer fires", () => new Promise(() => {}), 0]]) {
  test(`a replay ${name}`, async () => {
    let timeout = async () => {};
    const waiting = await run(async (t) => {
      const reply = await Promise.race([t.signal("reply"), timeout()]);
      return reply ? [0, reply] : [1, await t.signal("reply")];
    }, { within: "1h" });
    timeout = replayTimer;
    assert.deepEqual((await waiting.resume({ signals: { reply: ["yes"] } })).result(), [want, "yes"]);
  });
}

test("a wait that continues in another function causes a warning", async ({ mock }) => {
  const warn = mock.method(MemoryCluster.prototype, "warn");
  await run(async (t) => {
    await Promise.race([(async () => await t.signal("reply"))(), t.sleep("pause", "1h")]);
    return t.signal("reply");
  });
  assert.match(warn.mock.calls[0].arguments[0], /earlier wait is open.*t\.first/);
});

test("other races are unchanged", async () => {
  const done = await run(async (t) => {
    await t.signal("go");
    return [await Promise.race(new Set([null, 2])), await Promise.race(1).catch((e) => e.name), await Promise.any([]).catch((e) => e.name)];
  }, { signals: { go: [1] } });
  assert.deepEqual(done.result(), [null, "TypeError", "AggregateError"]);
});

test("a keyed run with a lost race is retried on its key's new state", async () => {
  let isBroken = true;
  const chat = await run(async (t, state = "") => {
    const text = await t.signal("m");
    if (text === "a") {
      for (let round = 0; round < 2; round++) await Promise.race([t.signal("stop"), t.sleep("pause", "1h")]);
      if (isBroken) throw new Error("down");
    }
    return state + text;
  }, { signals: { m: ["a", "b"] } }, { keyed: true, retries: 0 });
  isBroken = false;
  assert.equal((await chat.retry()).keyState, "ba");
});

test("only a callback that cannot act is a label", () => {
  const labels = [() => true, (v) => ({ v }), async (v) => ["reply", v.text], ({ ok }) => ok === 1, (v) => `got ${v}`, (v) => { return { v }; }];
  const others = [String, (v) => v.f(), (v) => (v.n = 1), (v) => v.n++, (v) => delete v.n, (v) => v`x`, (v) => `${v()}`, (v, w = v()) => w];
  assert.deepEqual([...labels, ...others].filter(isLabel), labels);
});
