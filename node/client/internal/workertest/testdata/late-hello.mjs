// The TypeScript worker after a node has timed out its hello. The argument is the compiled worker's directory.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http2";
import { createRequire } from "node:module";
import { test } from "node:test";

const require = createRequire(`${process.argv[2]}/worker.js`);
const { Code, ConnectError } = require("@connectrpc/connect");
const { connectNodeAdapter } = require("@connectrpc/connect-node");
const { Worker } = await import(`${process.argv[2]}/worker.js`);
const { ProblemSchema, Work } = await import(`${process.argv[2]}/work_pb.js`);

for (const sessions of [
  ["hello_missing"],
  ["welcome", "hello_missing", "hello_missing"],
  ["welcome", "hello_missing", "welcome", "hello_missing", "hello_missing"],
  ["welcome", "bad_resume_token", "hello_missing", "hello_missing"],
]) {
  test(`the worker exits after ${sessions.join(", ")}`, async (t) => {
    let opened = 0;
    async function* session() {
      const code = sessions[opened++];
      if (code !== "welcome") throw new ConnectError(code, Code.Aborted, undefined, [{ desc: ProblemSchema, value: { code, retry: "no" } }]);
      yield { welcome: { resumeToken: "t" } };
    }
    const server = createServer(connectNodeAdapter({ routes: (router) => router.rpc(Work.method.session, session) }));
    t.after(() => server.close());
    await once(server.listen(0, "127.0.0.1"), "listening");
    const urls = [`http://127.0.0.1:${server.address().port}`];
    const worker = new Worker({ urls, agentId: "a", capabilities: [], handler: assert.fail, log: () => {} });
    await assert.rejects(worker.run(), { code: "hello_missing" });
    assert.equal(opened, sessions.length);
  });
}
