// A mock model provider, an MCP server and a gate at which handlers wait for the test. Each request names its task.

import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { Server } from "@modelcontextprotocol/sdk/server/index.js";
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js";
import { CallToolRequestSchema, ListToolsRequestSchema } from "@modelcontextprotocol/sdk/types.js";
import { host, serveHTTP } from "../servers.mjs";

/** Each call uses another number of tokens. A model that has tools calls the one in its prompt, and repeats the result. */
export async function startProvider(c) {
  const calls = [];
  const port = await serveHTTP(c, async (request, response) => {
    const { messages, tools, stream } = await json(request);
    const [task, name] = messages[0].content.split(" ");
    const usage = { prompt_tokens: calls.length + 1, completion_tokens: 0, total_tokens: calls.length + 1 };
    calls.push({ task, tokens: usage.prompt_tokens, headers: request.headers });
    const call = { id: "c1", type: "function", function: { name, arguments: JSON.stringify({ task }) } };
    const { content } = messages.at(-1);
    const message = { role: "assistant", ...(tools && messages.length === 1 ? { tool_calls: [call] } : { content: content[0].text ?? content }) };
    const body = JSON.stringify({ model: "mock", usage, choices: [{ index: 0, finish_reason: "stop", [stream ? "delta" : "message"]: message }] });
    response.writeHead(200, { "content-type": stream ? "text/event-stream" : "application/json" }).end(stream ? `data: ${body}\n\ndata: [DONE]\n\n` : body);
  });
  return { url: `http://${host}:${port}`, calls };
}

/** A task's first call of the tool `break` loses its connection, and that of `restart` its session. */
export async function startTools(c) {
  const calls = [];
  const endedSessions = new Map(); // by task
  const http = createServer(async (request, response) => {
    const body = request.method === "POST" ? await json(request) : undefined;
    if (body?.method === "initialize") response.setHeader("mcp-session-id", randomUUID());
    if (body?.params?.name === "restart") {
      const { task } = body.params.arguments;
      const session = request.headers["mcp-session-id"];
      if (!endedSessions.has(task)) endedSessions.set(task, session);
      if (endedSessions.get(task) === session) return response.writeHead(404).end();
    }
    const server = new Server({ name: "crm", version: "1" }, { capabilities: { tools: {} } });
    server.setRequestHandler(ListToolsRequestSchema, () => ({ tools: ["search", "refund", "break", "restart"].map((name) => ({ name, inputSchema: { type: "object" } })) }));
    server.setRequestHandler(CallToolRequestSchema, async ({ params: { name, arguments: { task } } }) => {
      const breaks = name === "break" && !calls.some((call) => call.task === task);
      calls.push({ name, task });
      if (breaks) {
        response.writeHead(200, { "content-type": "text/event-stream" }).write(": working\n\n", () => response.destroy());
        await new Promise(() => {});
      }
      return { content: [{ type: "text", text: `${name} done` }] };
    });
    const transport = new StreamableHTTPServerTransport({ enableJsonResponse: true });
    await server.connect(transport);
    await transport.handleRequest(request, response, body);
  });
  await once(http.listen(0, host), "listening");
  const { port } = http.address();
  const stop = () => http.close().closeAllConnections();
  c.after(stop);
  return { url: `http://${host}:${port}`, calls, stop, start: () => once(http.listen(port, host), "listening") };
}

/** GET /TASK/PLACE responds when `pass` has resolved. */
export async function startGate(c) {
  const gate = { pass() {} };
  const port = await serveHTTP(c, async (request, response) => {
    await gate.pass(...request.url.split("/").slice(1));
    response.end();
  });
  return Object.assign(gate, { url: `http://${host}:${port}` });
}
