// A mock MCP server behind the proxy.

import { execFile } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { json } from "node:stream/consumers";
import { promisify } from "node:util";
import type { TestContext } from "vitest";
import { unique } from "./helpers.ts";

/** Stores a credential for an MCP server that turns the first `refusals` tool calls away. A 404 ends their session. */
export async function startServer(c: TestContext, refusals: number, status = 429) {
  const state = { name: `crm-${unique()}`, refunds: 0 };
  const ended = new Set<unknown>();
  const server = createServer(async (request, response) => {
    if (request.method !== "POST") return response.writeHead(405).end();
    const { id, method, params } = await json(request);
    if (id === undefined) return response.writeHead(202).end();
    if (method === "initialize" && status === 404) response.setHeader("Mcp-Session-Id", unique());
    const session = request.headers["mcp-session-id"];
    if (ended.has(session) || (method === "tools/call" && refusals-- > 0)) {
      if (session) ended.add(session);
      return response.writeHead(status).end();
    }
    if (method === "tools/call") state.refunds++;
    const result = {
      initialize: { protocolVersion: params?.protocolVersion, capabilities: { tools: {} }, serverInfo: { name: "crm", version: "1" } },
      "tools/list": { tools: [{ name: "refund", inputSchema: { type: "object", properties: {} } }] },
      "tools/call": { content: [{ type: "text", text: "refunded" }] },
    }[method];
    const error = result ? undefined : { code: -32601, message: "Method not found" };
    response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify({ jsonrpc: "2.0", id, result, error }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  c.onTestFinished(() => void server.close().closeAllConnections());
  const put = promisify(execFile)(process.env.QUORATE_BINARY!, [
    "credential", "put", state.name, "--mcp", "--origin", `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    "--header", "Authorization: Bearer @-", "--allow", "* /mcp", "--api", process.env.ADMIN_SOCKET!,
  ], { env: { HOME: "/nonexistent" } });
  put.child.stdin!.end("the-secret-of-the-mock");
  await put;
  return state;
}
