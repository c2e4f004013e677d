// The release for a tool call that a limit has refused.

import assert from "node:assert/strict";
import { test } from "node:test";
import { noteWait } from "../dist/proxy/tool-waits.js";

async function settlementFor(ledgerFormat, delayMs) {
  let settlement;
  const parked = { stop: (_, chosen) => { settlement = chosen; }, refuse: async () => {} };
  await noteWait({ attempt: { releasable: true, lease: { ledger_format: ledgerFormat } }, journal: { parked } }, "limit", delayMs);
  return settlement;
}

test("only a release under format 9 is limited", async () => {
  const error = "a limit has refused a tool call";
  const plain = { verdict: "release", error, retry_after_seconds: 3600 };
  assert.deepEqual(await settlementFor(8, 3_600_000), plain);
  assert.deepEqual(await settlementFor(9, 3_600_000), { ...plain, limited: true });
  assert.deepEqual(await settlementFor(9, 0), { verdict: "fail", error });
});
