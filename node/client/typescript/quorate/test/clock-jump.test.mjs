// t.check after only the system clock has jumped, as it does in a virtual machine that was paused.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, before, describe, test } from "node:test";
import { App } from "../dist/index.js";
import { binary, startCluster } from "./cluster.mjs";

describe("a jump of the system clock", { skip: !binary && "needs QUORATE_BINARY", timeout: 300_000 }, () => {
  const { now } = Date;
  let jumpedMs = 0;
  let cluster;
  Date.now = () => now() + jumpedMs;
  before(async () => { cluster = await startCluster(); });
  after(() => cluster.stop());

  for (const isValid of [true, false]) {
    test(isValid ? "a check passes while the lease is valid" : "a check fails if the lease has ended", async () => {
      const app = new App({ api: cluster.api, logger: { warn() {} } });
      let hasPaid = false;
      const handle = await app.task(`pay:${isValid}`, (t) => {
        app.stop();
        if (!isValid) execFileSync(binary, ["task", "cancel", t.id, "--api", cluster.api], { env: {} }); // unseen by the blocked worker
        jumpedMs += 3600_000;
        t.check();
        hasPaid = true;
      }).submit();
      await app.run();
      assert.deepEqual([hasPaid, (await handle.status()).state], [isValid, isValid ? "completed" : "cancelled"]);
    });
  }
});
