// Workflows that use OpenTelemetry, p-limit, OpenAI's client and an MCP server, on a development cluster.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, before, describe, test } from "node:test";
import { Client } from "@modelcontextprotocol/sdk/client/index.js";
import { StdioClientTransport } from "@modelcontextprotocol/sdk/client/stdio.js";
import { SpanStatusCode, trace } from "@opentelemetry/api";
import { InMemorySpanExporter, NodeTracerProvider, SimpleSpanProcessor } from "@opentelemetry/sdk-trace-node";
import OpenAI from "openai";
import pLimit from "p-limit";
import { App } from "quorate";
import { binary, startCluster } from "../../quorate/test/cluster.mjs";
import { failing, http } from "../../quorate/test/outage-programs.mjs";
import { tracing } from "../examples/tracing.mjs";
import { host, responds, serveHTTP } from "./servers.mjs";

const mcpServer = `
  import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
  import { StdioServerTransport } from "@modelcontextprotocol/sdk/server/stdio.js";
  await new McpServer({ name: "test", version: "1" }).connect(new StdioServerTransport());`;

const chatAt = (port) => new OpenAI({ baseURL: `http://${host}:${port}`, apiKey: "test", maxRetries: 0 }).chat.completions;

describe("workflows", { skip: !binary && "needs QUORATE_BINARY", timeout: 300_000, concurrency: true }, () => {
  let cluster;
  before(async () => { cluster = await startCluster(); });
  after(() => cluster.stop());

  async function run(handler, { middleware, traceparent } = {}) {
    const app = new App({ api: cluster.api, outageWait: "10m", middleware, logger: { warn() {} } });
    const handle = await app.task(`test:${randomUUID()}`, handler).submit(null, { traceparent });
    const running = app.run();
    return handle.result({ timeout: "2m" }).finally(() => (app.stop(), running));
  }

  test("each step that runs is a span in the task's trace", async () => {
    const exporter = new InMemorySpanExporter();
    new NodeTracerProvider({ spanProcessors: [new SimpleSpanProcessor(exporter)] }).register();
    const traceId = "0af7651916cd43dd8448eb211c80319c";
    const ship = failing(1);
    await run(async (t) => {
      await t.step("price", () => trace.getTracer("shop").startSpan("query").end());
      await t.sleep("wait", "4s");
      await t.step("ship", ship);
    }, { middleware: [tracing], traceparent: `00-${traceId}-b7ad6b7169203331-01` });
    const spans = exporter.getFinishedSpans();
    const nameOf = (span) => span?.name.split(":")[0];
    const parentOf = (span) => spans.find((each) => each.spanContext().spanId === span.parentSpanContext?.spanId);
    assert.deepEqual(spans.map((span) => [nameOf(span), nameOf(parentOf(span)), span.attributes["quorate.status"]]), [
      ["query", "price", undefined], ["price", "test", "completed"], ["test", undefined, "suspended"],
      ["ship", "test", "failed"], ["ship", "test", "completed"], ["test", undefined, "completed"],
    ]);
    assert.deepEqual(spans.filter((span) => span.status.code === SpanStatusCode.ERROR).map(nameOf), ["ship"]);
    assert.deepEqual([...new Set(spans.map((span) => span.spanContext().traceId))], [traceId]);
  });

  test("steps with bounded parallelism wait out an outage", async () => {
    const items = [0, 1, 2, 3, 4, 5, 6, 7];
    const fetches = items.map((k) => failing(k === 2 ? 6 : 0, http(503)));
    const result = await run((t) => pLimit(2).map(items, (k) => t.step(`get${k}`, () => fetches[k](k))));
    assert.deepEqual([result, fetches.map(({ calls }) => calls)], [items, [1, 1, 7, 1, 1, 1, 1, 1]]);
  });

  test("a suspension leaves no MCP server running", async () => {
    const pids = [];
    await run(async (t) => {
      const client = new Client({ name: "test", version: "1" });
      const transport = new StdioClientTransport({ command: process.execPath, args: ["--input-type=module", "-e", mcpServer] });
      t.defer(() => client.close());
      await client.connect(transport);
      pids.push(transport.pid);
      await t.sleep("wait", "4s");
    });
    assert.equal(pids.length, 2);
    for (const pid of pids) assert.throws(() => process.kill(pid, 0), { code: "ESRCH" });
  });

  test("closing an MCP client in finally also stops the servers of suspended runs", async () => {
    const closed = [];
    await run(async (t) => {
      const client = new Client({ name: "test", version: "1" });
      closed.push(new Promise((resolve) => { client.onclose = resolve; }));
      await client.connect(new StdioClientTransport({ command: process.execPath, args: ["--input-type=module", "-e", mcpServer] }));
      try {
        for (const pause of "abc") await t.sleep(pause, "3s");
      } finally {
        await client.close();
      }
    });
    assert.ok((await Promise.all(closed)).length > 1);
  });

  test("a model's stream that is cut midway is paid for six times", async (c) => {
    let calls = 0;
    let cut;
    const chat = chatAt(await serveHTTP(c, (_, response) => {
      calls++;
      cut = () => response.destroy();
      response.writeHead(200, { "content-type": "text/event-stream" }).write('data: {"choices":[{"delta":{"content":"a"}}]}\n\n');
    }));
    await assert.rejects(run((t) => t.stream("reply", async function* () {
      for await (const chunk of await chat.create({ model: "m", messages: [], stream: true })) {
        yield chunk.choices[0].delta.content;
        cut();
      }
    })), { state: "failed" });
    assert.equal(calls, 6);
  });

  test("an oversized prompt is sent once, and its error keeps its fields", async (c) => {
    const chat = chatAt(await responds(400, { error: { message: "no", type: "invalid_request_error", code: "context_length_exceeded" } })(c));
    const ask = c.mock.fn(() => chat.create({ model: "m", messages: [] }));
    const fields = await run((t) => t.step("ask", ask).catch((e) => [e.errorName, e.status, e.code]));
    assert.deepEqual([fields, ask.mock.callCount()], [["BadRequestError", 400, "context_length_exceeded"], 1]);
  });
});
