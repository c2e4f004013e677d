// Matching and errors outside strict mode.

import assert from "node:assert/strict";
import { test } from "node:test";
import { PermanentError } from "../dist/core/errors.js";
import { History } from "../dist/steps/history.js";
import { fingerprintOf } from "../dist/steps/identity.js";
import { Names } from "../dist/steps/names.js";
import { deferral } from "../dist/proxy/deferral.js";
import { outcomeOf } from "../dist/steps/steps.js";

function replay(saved, marked) {
  const history = new History();
  const warnings = [];
  for (const [name, fingerprint] of Object.entries(saved)) history.add({ name, fingerprint, kind: "value", mismatched: name === marked });
  const attempt = { lease: {}, cluster: { warn: (text) => warnings.push(text) } };
  return { names: new Names({ history, attempt, mismatch: (message) => new Error(message) }, "", 0), warnings };
}

test("a marked step matches by position", () => {
  assert.equal(replay({ s: "ts:a", "s~2": "ts:b" }, "s").names.claim("s", "value", "ts:b"), "s");
});

test("a mark does not excuse a swap", () => {
  const { names } = replay({ s: "ts:a" }, "s");
  names.claim("s", "value", "ts:b");
  assert.throws(() => names.claim("s", "value", "ts:a"), /step_differs/);
});

test("a varying map item keeps its step", () => {
  const { names } = replay({ "m/0": "ts:a", "m/1": "ts:b" });
  assert.deepEqual(names.claimItems("m", "m", "value", ["ts:a", "ts:c", "ts:d"]), ["m/0", "m/1", "m/2"]);
});

test("a new call that skips a saved step warns", () => {
  const { names, warnings } = replay({ s: "ts:a", "s~2": "ts:b" });
  for (const identity of ["ts:b", "ts:c"]) names.claim("s", "value", identity);
  assert.match(warnings[0], /"s~3" as a new step/);
});

test("a permanent error is not deferred", () => {
  const cause = { status: 429, headers: { "retry-after": "9" } };
  assert.ok(deferral({ releasable: true }, cause));
  assert.ok(!deferral({ releasable: false }, cause));
  assert.ok(!deferral({ releasable: true }, Object.assign(new PermanentError("no"), { cause })));
});

test("a map item that does not fit is a StepError", async () => {
  assert.equal((await outcomeOf({ attempt: { cluster: {} } }, { kind: "child", value: "x" }, BigInt, true)).code, "invalid_value");
});

test("a cycle has no fingerprint", () => {
  const list = [];
  list.push({ list });
  assert.equal(fingerprintOf(list), "");
});
