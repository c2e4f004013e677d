// Which errors are outages. ../../frameworks/tests/outages.test.ts runs the same table with other HTTP clients.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { get } from "node:http";
import { text } from "node:stream/consumers";
import { after, before, describe, test } from "node:test";
import { NotDoneError, PermanentError, ReleaseError, TaskFailedError } from "../dist/index.js";
import { faultOf } from "../dist/transport/outage.js";
import { serveTable, table } from "./outage-table.mjs";

const clients = {
  async fetch(url, signal) {
    const response = await fetch(url, { signal });
    if (!response.ok) throw new Error(`the call has failed: ${await response.text()}`, { cause: response });
    return response.json();
  },
  async "node:http"(url, signal) {
    const response = await new Promise((resolve, reject) => get(url, { signal }, resolve).on("error", reject));
    throw new Error(await text(response), { cause: response });
  },
};

describe("the shared table", () => {
  let server;
  before(async () => { server = await serveTable(); });
  after(() => server.close());

  for (const [name, call] of Object.entries(clients)) {
    test(name, async () => {
      for (const row of table) {
        const fault = await call(server.urlOf(row), AbortSignal.timeout(server.timeoutOf(row))).then(assert.fail, faultOf);
        assert.deepEqual([row.name, fault?.kind === "outage", (fault?.resetMs ?? 0) / 1000], [row.name, row.outage, row.reset_seconds]);
      }
    });
  }
});

test("a message counts only if it names a status as one", () => {
  const outages = ["HTTP 503", "HTTP error! status: 500", "Response status: 429", "the bank responded with 502", "Request failed with status code 504", "503 Service Unavailable"];
  const others = ["HTTP 404", "status 501", "order 503 is unknown", "status 5030", "503", "HTTP 429: request too large"];
  assert.deepEqual([...outages, ...others].filter((message) => faultOf(new Error(message))), outages);
  assert.equal(faultOf(new Error("HTTP 503", { cause: { status: 400 } })), undefined);
});

test("the program's own decisions and limits are no outages", async () => {
  const cause = { status: 503 };
  const thrownBy = (run) => Promise.resolve().then(run).then(assert.fail, (e) => e);
  const hostile = { get status() { throw new Error("no status"); } };
  const cycle = new Error("again");
  cycle.cause = cycle;
  for (const error of [
    new PermanentError("no", { cause }), Object.assign(new ReleaseError(), { cause }), new NotDoneError("no", { cause, retry: false }), new NotDoneError(),
    new TaskFailedError("t", "failed", "HTTP 503"), AbortSignal.abort().reason, await thrownBy(() => fetch("no URL")), hostile, cycle, null, "text",
    await thrownBy(() => execFileSync(process.execPath, ["-e", "setInterval(() => {}, 1000)"], { timeout: 1 })),
  ]) assert.equal(faultOf(error), undefined, String(error));
  assert.equal(faultOf(new NotDoneError("no", { cause })).kind, "outage");
});

test("a model call's timeout is paid, unless it has not connected", () => {
  const timeout = new DOMException("slow", "TimeoutError");
  const connectTimeout = new TypeError("fetch failed", { cause: { code: "UND_ERR_CONNECT_TIMEOUT" } });
  const kinds = [faultOf(timeout), faultOf(timeout, { callsModel: true }), faultOf(connectTimeout, { callsModel: true })].map(({ kind }) => kind);
  assert.deepEqual(kinds, ["outage", "paidTimeout", "outage"]);
});
