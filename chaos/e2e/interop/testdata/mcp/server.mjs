// Usage: node server.mjs HOST:PORT
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { InMemoryTaskStore } from "@modelcontextprotocol/sdk/experimental/tasks/stores/in-memory.js";
import { McpServer } from "@modelcontextprotocol/sdk/server/mcp.js";
import { StreamableHTTPServerTransport } from "@modelcontextprotocol/sdk/server/streamableHttp.js";

const result = (text) => ({ content: [{ type: "text", text }] });

function newServer() {
  const capabilities = { tasks: { requests: { tools: { call: {} } } } };
  const server = new McpServer({ name: "tools", version: "1" }, { capabilities, taskStore: new InMemoryTaskStore() });
  server.registerTool("resume", {}, (extra) => {
    extra.closeSSEStream();
    return result("resumed");
  });
  server.registerTool("elicit", {}, async () => {
    const answer = await server.server.elicitInput({ message: "sure?", requestedSchema: { type: "object", properties: {} } });
    return result(answer.action);
  });
  for (const status of ["completed", "failed"]) {
    server.experimental.tasks.registerToolTask(`job_${status}`, {}, {
      async createTask({ taskStore }) {
        const task = await taskStore.createTask({ pollInterval: 20 });
        setTimeout(() => taskStore.storeTaskResult(task.taskId, status, result(status)), 100);
        return { task };
      },
      getTask: ({ taskStore, taskId }) => taskStore.getTask(taskId),
      getTaskResult: ({ taskStore, taskId }) => taskStore.getTaskResult(taskId),
    });
  }
  return server;
}

function newEventStore() {
  const events = [];
  return {
    storeEvent: async (stream, message) => String(events.push({ stream, message }) - 1),
    async replayEventsAfter(last, { send }) {
      for (let id = Number(last) + 1; id < events.length; id++) {
        if (events[id].stream === events[last].stream) await send(String(id), events[id].message);
      }
      return events[last].stream;
    },
  };
}

const sessions = new Map();
const [host, port] = process.argv[2].split(":");
createServer(async (request, response) => {
  let transport = sessions.get(request.headers["mcp-session-id"]);
  if (!transport) {
    transport = new StreamableHTTPServerTransport({
      sessionIdGenerator: randomUUID,
      onsessioninitialized: (id) => sessions.set(id, transport),
      eventStore: newEventStore(),
      retryInterval: 100,
    });
    await newServer().connect(transport);
  }
  await transport.handleRequest(request, response);
}).listen(Number(port), host);
