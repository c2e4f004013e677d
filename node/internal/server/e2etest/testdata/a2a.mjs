// Uses a cluster as the official SDK's users do. Arguments: the cluster's address, and where
// to be told of a task.
import assert from "node:assert/strict";
import { createServer } from "node:http";
import { AgentCard } from "@a2a-js/sdk";
import { ClientFactory } from "@a2a-js/sdk/client";
import { AgentEvent, DefaultRequestHandler, InMemoryTaskStore, JsonRpcTransportHandler, ServerCallContext } from "@a2a-js/sdk/server";

const client = await new ClientFactory().createFromUrl(process.argv[2]);
const message = (id, text, more) => ({
  messageId: id, contextId: "", taskId: "", role: 1, extensions: [], referenceTaskIds: [], metadata: { skill: "echo:hello" },
  parts: [{ content: { $case: "text", value: text }, mediaType: "text/plain", filename: "", metadata: undefined }], ...more,
});
const send = (m, configuration) => client.sendMessage({ tenant: "", message: m, configuration, metadata: undefined });
const completed = 3; // TASK_STATE_COMPLETED
const reason = (is) => (error) => error.reason === is;

const done = await send(message("js-1", "hello"));
assert.equal(done.status.state, completed);
assert.equal(done.artifacts[0].parts[0].content.value.text, "hello");
assert.equal(done.history[0].messageId, "js-1");
assert.equal((await send(message("js-1", "hello"))).id, done.id, "a repeated message is the same task");

const plain = await send(message("js-2", "plain", { metadata: {} }));
assert.equal(plain.artifacts[0].parts[0].content.value.text, "plain", "a message without a skill gets the only one");

const seen = [];
for await (const event of client.sendMessageStream({ tenant: "", message: message("js-3", "stream") })) seen.push(event.payload.$case);
assert.equal(seen[0], "task");
assert.deepEqual(seen.slice(-2), ["artifactUpdate", "statusUpdate"]);

assert.equal((await client.getTask({ tenant: "", id: done.id, historyLength: 0 })).history.length, 0);
const list = await client.listTasks({ tenant: "", contextId: done.contextId, status: 0, pageToken: "" });
assert.deepEqual(list.tasks.map((t) => t.id), [done.id]);
await assert.rejects(client.getTask({ tenant: "", id: "nope" }), reason("TASK_NOT_FOUND"));
await assert.rejects(client.cancelTask({ tenant: "", id: done.id }), reason("TASK_NOT_CANCELABLE"));

const told = new Promise((resolve) => {
  const ear = createServer((request, response) => {
    let body = "";
    request.on("data", (b) => (body += b)).on("end", () => {
      response.end();
      const { task } = JSON.parse(body);
      if (task.status.state === "TASK_STATE_COMPLETED") {
        ear.close();
        resolve([task.id, request.headers["x-a2a-notification-token"]]);
      }
    });
  }).listen(0, "127.0.0.1", async () => {
    const push = { tenant: "", id: "", taskId: "", url: `http://127.0.0.1:${ear.address().port}/`, token: "mine", authentication: undefined };
    const task = await send(message("js-4", "push"), { returnImmediately: true, acceptedOutputModes: [], taskPushNotificationConfig: push });
    assert.ok(task.id);
  });
});
assert.equal((await told)[1], "mine");

// The other way round: an agent made with the SDK does a task of the cluster's.
const call = async (path, body) => {
  const answer = await fetch(process.argv[2] + path, body && { method: "POST", body: JSON.stringify(body) });
  const said = await answer.json();
  assert.ok(answer.ok, JSON.stringify(said));
  return said;
};
let handler, card;
const agent = createServer((request, response) => {
  let body = "";
  request.on("data", (b) => (body += b)).on("end", async () => {
    const context = new ServerCallContext({ requestedVersion: request.headers["a2a-version"] });
    const answer = request.method === "GET" ? AgentCard.toJSON(card) : await handler.handle(body, context);
    response.setHeader("Content-Type", "application/json").end(JSON.stringify(answer));
  });
});
await new Promise((resolve) => agent.listen(0, "127.0.0.1", resolve));
const url = `http://127.0.0.1:${agent.address().port}`;
card = AgentCard.fromJSON({
  name: "shouter", description: "shouts", version: "1", capabilities: {}, defaultInputModes: ["text/plain"], defaultOutputModes: ["text/plain"],
  supportedInterfaces: [{ url: url + "/rpc", protocolBinding: "JSONRPC", protocolVersion: "1.0" }],
  skills: [{ id: "shout", name: "shout", description: "shouts", tags: ["shout"] }],
});
handler = new JsonRpcTransportHandler(new DefaultRequestHandler(card, new InMemoryTaskStore(), {
  async execute({ taskId, contextId, userMessage }, bus) {
    const now = new Date().toISOString();
    const status = (state) => ({ state, message: undefined, timestamp: now });
    bus.publish(AgentEvent.task({ id: taskId, contextId, status: status(2), history: [userMessage], artifacts: [], metadata: undefined }));
    await new Promise((resolve) => setTimeout(resolve, 150));
    const text = { content: { $case: "text", value: userMessage.parts[0].content.value.toUpperCase() }, mediaType: "text/plain", filename: "", metadata: undefined };
    const artifact = { artifactId: "a", name: "", description: "", parts: [text], metadata: undefined, extensions: [] };
    bus.publish(AgentEvent.artifactUpdate({ taskId, contextId, artifact, append: false, lastChunk: true, metadata: undefined }));
    bus.publish(AgentEvent.statusUpdate({ taskId, contextId, status: status(completed), metadata: undefined }));
    bus.finished();
  },
  async cancelTask() {},
}));
await call("/v1/agents/remote", { url, agent_id: "shouter" });
const { task_id } = await call("/v1/tasks", { action: "shout", target: "it", input: "hello" });
const shouted = await call(`/v1/tasks/${task_id}?wait=30s`);
assert.equal(shouted.result, "HELLO", JSON.stringify(shouted));
console.log("all is well");
process.exit(0);
