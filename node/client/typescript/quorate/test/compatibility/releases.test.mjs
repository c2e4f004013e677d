// Runs the same programs with the current SDK and with released ones, which it takes from the repository's history.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { after, before, describe, test } from "node:test";
import { pathToFileURL } from "node:url";
import { API, ModuleKind, ScriptTarget } from "typescript/sync";
import * as current from "../../dist/index.js";
import { binary, startCluster } from "../cluster.mjs";
import { beforeFormat7, programs, releases } from "./programs.mjs";

async function importRelease(commit) {
  using compiler = new API();
  const compilerOptions = { target: ScriptTarget.ES2022, module: ModuleKind.ES2022 };
  const dir = mkdtempSync(join(tmpdir(), "quorate-sdk-"));
  try {
    const input = execFileSync("git", ["archive", commit], { cwd: new URL("../..", import.meta.url), maxBuffer: Infinity });
    execFileSync("tar", ["-x", "-C", dir], { input });
    for (const name of readdirSync(join(dir, "src"), { recursive: true }).filter((each) => each.endsWith(".ts"))) {
      const source = readFileSync(join(dir, "src", name), "utf8");
      writeFileSync(join(dir, "src", name.replace(/ts$/, "js")), compiler.transpileModule(source, { compilerOptions }).outputText);
    }
    return await import(pathToFileURL(join(dir, "src", "index.js")));
  } finally {
    rmSync(dir, { recursive: true });
  }
}

describe("released programs", { skip: !binary && "needs QUORATE_BINARY", timeout: 600_000, concurrency: 12 }, () => {
  const sdks = { current };
  const workers = [];
  let cluster;
  let capabilities = 0;

  before(async () => {
    for (const commit of releases) sdks[commit] = await importRelease(commit);
    cluster = await startCluster();
  });
  after(() => Promise.all(workers).finally(() => cluster.stop()));

  const newApp = (sdk) => new sdks[sdk].App({ api: cluster.api, logger: { warn() {} } });

  /** Returns a function that stops the worker. */
  function work(app) {
    const stopping = new AbortController();
    const running = app.run({ signal: stopping.signal });
    workers.push(running);
    return () => (stopping.abort(), running);
  }

  const senderOf = (app) => async (t, name, ...values) => {
    for (const value of values) await app.handle(t.id).signal(name, value);
  };

  for (const { name, want, wrongIn, declare } of programs) {
    for (const sdk of ["current", ...releases.filter((commit) => !wrongIn.includes(commit))]) {
      test(`${sdk}: ${name}`, async () => {
        const app = newApp(sdk);
        const task = (handler, options) => app.task(`run:p${++capabilities}`, handler, { retryDelay: 1, ...options });
        const handle = await task(declare({ app, task, send: senderOf(app) })).submit();
        const stop = work(app);
        assert.deepEqual(await handle.result({ timeout: "1m" }).finally(() => void stop()), want);
      });
    }
  }

  for (const commit of releases) {
    test(`a run that ${commit} has suspended keeps its signals, errors and checkpoint`, async () => {
      const declare = (app) => app.task(`upgrade:${commit}`, async (t) => {
        await Promise.race([t.signal("n"), t.sleep("pause", 1)]);
        await t.step("send", () => senderOf(app)(t, "n", "lost", "repeated"));
        const signal = await t.signal("n");
        const code = await t.step("fail", () => Promise.reject(Object.assign(new Error("no"), { code: "E1" })), { retries: 0 }).catch((e) => e.code);
        return t.step("resume", async () => {
          const { checkpoint } = t;
          await t.save(1);
          await t.ask("ok", "Continue?");
          return [signal, code, checkpoint];
        });
      });
      const [released, upgraded] = [newApp(commit), newApp("current")];
      const handle = await declare(released).submit();
      const stopReleased = work(released);
      for await (const { type } of handle.stream()) if (type === "question") break;
      await stopReleased();
      declare(upgraded);
      await handle.answer("resume/ok", "yes");
      const want = beforeFormat7.includes(commit) ? ["repeated", "", 1] : ["lost", "E1", 1];
      assert.deepEqual(await handle.result({ timeout: "1m" }).finally(work(upgraded)), want);
    });
  }
});
