// The parsers, with examples and seeded random input.

import assert from "node:assert/strict";
import { test } from "node:test";
import { EventParser } from "../dist/tasks/events.js";
import { encode } from "../dist/core/options.js";
import { limitFields, limitKey, parseRate } from "../dist/tasks/limits.js";

/** Returns a function that yields integers below its argument. */
function random(seed) {
  return (below) => (seed = (seed * 48271) % 0x7fffffff) % below;
}

function text(next, parts, length) {
  return Array.from({ length }, () => parts[next(parts.length)]).join("");
}

test("an event has its last ID, its type and all its data lines", () => {
  const stream = ": heartbeat\n\nid: 1\r\nevent: text\r\ndata: a\r\ndata:b\r\n\r\ndata\r\rid: 2\ndata: cut off";
  assert.deepEqual(new EventParser("0").push(stream), [{ id: "1", type: "text", data: "a\nb" }, { id: "1", type: "message", data: "" }]);
});

test("events do not depend on how the stream is split", () => {
  const next = random(1);
  let events = 0;
  for (let i = 0; i < 5000; i++) {
    const stream = text(next, ["id", "event", "data", "data:", ":", " ", "x", "é", "\n", "\n", "\r", "\r\n"], 40);
    const parser = new EventParser("");
    const got = [];
    for (let start = 0, end; start < stream.length; start = end) got.push(...parser.push(stream.slice(start, (end = start + next(5)))));
    assert.deepEqual(got, new EventParser("").push(stream), JSON.stringify(stream));
    events += got.length;
  }
  assert.ok(events > 1000);
});

test("a rate is a positive count and period, or an error that quotes it", () => {
  assert.deepEqual(["10/m", "5/30s", "1/500ms", "7/1.5h"].map(parseRate), [[10, 60], [5, 30], [1, 0.5], [7, 5400]]);
  for (const bad of ["", "10", "0/m", "-1/m", "1.5/m", "10/0s", "10/min", "10/m\n"]) assert.throws(() => parseRate(bad), /is not a rate/);
  const next = random(2);
  for (let i = 0; i < 20_000; i++) {
    const rate = text(next, ["0", "1", "99", "/", "/", ".", "s", "m", "d", "-", "e"], 1 + next(6));
    try {
      const [starts, seconds] = parseRate(rate);
      assert.ok(Number.isSafeInteger(starts) && starts > 0 && seconds > 0, rate);
    } catch (e) {
      assert.ok(e instanceof TypeError && e.message.includes(JSON.stringify(rate)), e);
    }
  }
});

test("a limit's options take effect or are rejected", () => {
  const fields = (limit) => JSON.parse(JSON.stringify(limitFields(limit)));
  assert.deepEqual(fields({ key: "c", each: 2, rate: "10/m", totalRate: "50/60s" }), { running_each: 2, starts: 50, starts_each: 10, per_seconds: 60 });
  assert.deepEqual(fields({ running: 3, rate: "10/s" }), { running: 3, starts: 10, per_seconds: 1 });
  for (const bad of [{}, { each: 1 }, { running: 0 }, { runing: 1 }, { rate: "1/s", totalRate: "1/s" }, { key: "c", rate: "1/s", totalRate: "1/m" }]) {
    assert.throws(() => limitFields(bad), JSON.stringify(bad));
  }
  assert.equal(limitKey({ key: "c" }, { c: 7 }), "7");
  assert.throws(() => limitKey({ key: "c" }, {}), /field "c"/);
});

test("bytes are rejected instead of becoming an object of indexes", () => {
  assert.throws(() => encode({ image: Uint8Array.of(1) }, 100), /a Uint8Array is not JSON/);
});
