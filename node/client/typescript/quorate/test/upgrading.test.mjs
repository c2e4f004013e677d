// Retries in a cluster whose nodes run different releases. They need no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Cluster } from "../dist/transport/cluster.js";
import { QuorateError } from "../dist/core/errors.js";

const upgrading = { code: "upgrade_not_finished", status: 503, retry: "later" };
const noLeader = { code: "no_leader", status: 503, retry: "later" };
const noPath = { code: "no_such_resource", status: 404 };
const noMethod = { code: "method_not_allowed", status: 405 };
const noTask = { code: "task_not_found", status: 404 };

/** Returns the result of a request that fails with the problems in order, and then succeeds. */
function outcome(...problems) {
  const cluster = new Cluster({ urls: ["http://a.invalid", "http://b.invalid"], ca: "" }, 60_000, false, { warn() {} });
  const send = () => (problems.length > 0 ? Promise.reject(new QuorateError(problems.shift())) : Promise.resolve("done"));
  return cluster.retry({}, send).catch((e) => e.code);
}

test("an older node does not end the retries of an unfinished upgrade", async () => {
  assert.equal(await outcome(upgrading, noPath, noMethod), "done");
});

test("other errors stay final", async () => {
  assert.equal(await outcome(noLeader, noPath), "no_such_resource");
  assert.equal(await outcome(upgrading, noTask), "task_not_found");
});
