// What the validation suite leaves out: limits, several processes, deletion and leases.

import { randomBytes } from "node:crypto";
import { Annotation, Command, interrupt, Send, START, StateGraph } from "@langchain/langgraph";
import { emptyCheckpoint } from "@langchain/langgraph-checkpoint";
import { App, type TaskStatus } from "quorate";
import { QuorateSaver } from "quorate/langgraph";
import { expect, test } from "vitest";
import { admin, eventually, hotel, perform, unique } from "./helpers.ts";

const app = new App();
const config = { configurable: { thread_id: "thread" } };
const metadata = { source: "loop" as const, step: 0, parents: {} };

/** Returns a function that makes checkpointers which share only the cluster, like those of different processes. */
function savers() {
  const name = unique();
  const tasks = async () => (await app.request<{ tasks: TaskStatus[] }>("GET", `/v1/tasks?target=${name}`)).tasks;
  return Object.assign(() => new QuorateSaver(app, { name }), { tasks });
}

const idOf = (n: number) => String(n).padStart(6, "0");
const noise = (bytes: number) => randomBytes(bytes / 2).toString("hex");

function put(saver: QuorateSaver, n: number, value: unknown, where: object = {}) {
  const checkpoint = { ...emptyCheckpoint(), id: idOf(n), channel_values: { value }, channel_versions: { value: n } };
  return saver.put({ configurable: { ...config.configurable, ...where } }, checkpoint, metadata, { value: n });
}

async function value(saver: QuorateSaver, where: object = {}) {
  return (await saver.getTuple({ configurable: { ...config.configurable, ...where } }))?.checkpoint.channel_values.value;
}

async function ids(saver: QuorateSaver, options = {}) {
  return (await Array.fromAsync(saver.list(config, options))).map((tuple) => Number(tuple.checkpoint.id));
}

test("a thread outgrows the 10,000 steps of a task", async () => {
  const saver = savers();
  const [a, b] = [saver(), saver()];
  const count = 10_100;
  await Promise.all(Array.from({ length: count }, (_, n) => put(n % 2 ? a : b, n, n)));
  const reader = saver();
  expect(await value(reader)).toBe(count - 1);
  expect(await value(reader, { checkpoint_id: idOf(7) })).toBe(7);
  expect(await ids(reader, { before: { configurable: { checkpoint_id: idOf(5000) } }, limit: 2 })).toEqual([4999, 4998]);
  expect(await ids(reader)).toEqual(Array.from({ length: count }, (_, n) => count - 1 - n));
});

test("a thread outgrows 64 MiB and a value 1 MiB, and the latest checkpoint is read without the history", async () => {
  const saver = savers();
  const writer = saver();
  const values = Array.from({ length: 9 }, () => noise(6 << 20)); // 8 MiB each as base64
  for (const [n, v] of values.entries()) await put(writer, n, v);
  expect(await value(saver(), { checkpoint_id: idOf(0) }) === values[0]).toBe(true);
  await expect(put(writer, 9, "x".repeat(33 << 20))).rejects.toThrow("exceeds 32 MiB");

  const older = (await saver.tasks()).find((task) => (task.input as { segment?: number }).segment === 1)!;
  await app.handle(older.task_id).cancel();
  expect(await value(saver()) === values[8]).toBe(true);
  expect(await value(saver(), { checkpoint_ns: "new-subgraph" })).toBeUndefined();
  await expect(value(saver(), { checkpoint_id: idOf(0) })).rejects.toThrow(`quorate task retry ${older.task_id}`);
});

test("a growing list is not stored again for each checkpoint", async () => {
  const saver = savers();
  const writer = saver();
  const messages = [noise(1 << 20)];
  for (let n = 0; n < 20; n++) await put(writer, n, (messages.push(noise(1000)), messages));
  const steps = (await Promise.all((await saver.tasks()).map((task) => app.handle(task.task_id).steps()))).flat();
  expect(JSON.stringify(steps).length).toBeLessThan(2 << 20);
  expect(await value(saver())).toEqual(messages);
});

test("writers that share a thread lose nothing when its tasks fill up", async () => {
  const saver = savers();
  await Promise.all([0, 1, 2].map(async (w) => {
    const writer = saver();
    for (let n = 0; n < 10; n++) await put(writer, 3 * n + w, noise(200_000));
  }));
  expect((await saver.tasks()).length).toBeGreaterThan(2);
  expect(await ids(saver())).toEqual(Array.from({ length: 30 }, (_, n) => 29 - n));
});

test("a deleted thread is gone for every process, and its ID can be used again", async () => {
  const saver = savers();
  const [a, b, stale] = [saver(), saver(), saver()];
  for (const size of [10, 400_000]) {
    await put(a, 5, noise(size));
    expect(await ids(stale)).toContain(5);
    await b.deleteThread("thread");
    await b.deleteThread("thread");
    expect(await Array.fromAsync(b.threads())).toEqual([]);
    expect(new Set((await saver.tasks()).map((task) => task.state))).toEqual(new Set(["cancelled"]));
    expect(await value(saver())).toBeUndefined();
    await put(a, 1, "new");
    expect(await ids(stale)).toEqual([1]);
    expect(await Array.fromAsync(b.threads())).toEqual(["thread"]);
  }
});

test("reading creates no task, and an idle thread holds no lease", async () => {
  const saver = savers();
  const writer = saver();
  expect(await value(writer)).toBeUndefined();
  await writer.deleteThread("thread");
  expect(await saver.tasks()).toEqual([]);
  await put(writer, 1, "a");
  await eventually(async () => expect(await saver.tasks()).toMatchObject([{ state: "ready" }]));
  expect((await saver.tasks())[0].error).toBeUndefined();
  await put(writer, 2, "b");
  expect(await ids(saver())).toEqual([2, 1]);
});

test("fleets have separate threads", async () => {
  const name = unique();
  const saverOf = async (fleet: string) => {
    const token = (await admin("token", "create", "--name", `user-${fleet}`, "--role", "agent", "--fleet", fleet)).trim();
    return new QuorateSaver(new App({ token }), { name });
  };
  const [red, blue] = [await saverOf("red"), await saverOf("blue")];
  await put(red, 1, "red");
  expect(await value(blue)).toBeUndefined();
  await put(blue, 1, "blue");
  expect([await value(red), await value(blue)]).toEqual(["red", "blue"]);
});

test("any text is a thread ID, and any bytes are a value", async () => {
  const saver = savers();
  const threads = [" spaces\n", "__proto__", "ü/😀?&", "x".repeat(2000)];
  const bytes = new Uint8Array(randomBytes(100));
  for (const thread_id of threads) await put(saver(), 1, bytes, { thread_id });
  for (const thread_id of threads) expect(await value(saver(), { thread_id })).toEqual(bytes);
  expect((await Array.fromAsync(saver().threads())).sort()).toEqual(threads.sort());
  await expect(put(saver(), 1, 1, { thread_id: "" })).rejects.toThrow("thread_id");
  expect(() => new QuorateSaver(app, { name: "a b" })).toThrow("is invalid");
});

test.for(["sync", "async", "exit"] as const)("a graph with a fan-out, a subgraph, two interrupts and a fork (%s)", async (durability) => {
  const State = Annotation.Root({ log: Annotation<string[]>({ reducer: (a, b) => a.concat(b), default: () => [] }), reply: Annotation<string> });
  const Reply = Annotation.Root({ reply: Annotation<string> });
  const inner = new StateGraph(Reply).addNode("ask", () => ({ reply: `${interrupt("one")} ${interrupt("two")}` })).addEdge(START, "ask").compile();
  let runs = 0;
  const saver = savers();
  const graph = () => new StateGraph(State)
    .addNode("item", ({ log }) => (runs++, { log }))
    .addNode("inner", inner)
    .addNode("last", ({ reply }) => ({ log: [reply] }))
    .addConditionalEdges(START, () => Array.from({ length: 30 }, (_, i) => new Send("item", { log: [String(i)] })))
    .addEdge("item", "inner").addEdge("inner", "last")
    .compile({ checkpointer: saver() });
  const items = Array.from({ length: 30 }, (_, i) => String(i));
  expect(await graph().invoke({}, { ...config, durability })).toMatchObject({ __interrupt__: [{ value: "one" }] });
  const interrupted = (await graph().getState(config)).config;
  expect(await graph().invoke(new Command({ resume: "a" }), { ...config, durability })).toMatchObject({ __interrupt__: [{ value: "two" }] });
  expect((await graph().invoke(new Command({ resume: "b" }), { ...config, durability })).log).toEqual([...items, "a b"]);
  const original = (await graph().getState(config)).config;
  expect((await graph().invoke(null, await graph().updateState(interrupted, { reply: "fork" }, "inner"))).log).toEqual([...items, "fork"]);
  expect((await graph().getState(original)).values.log).toEqual([...items, "a b"]);
  expect(runs).toBe(30);
});

test("a graph in a handler retries a node's step, and starts again after a rollback", async (c) => {
  const { app: worker, book, books } = hotel();
  const checkpointer = savers()();
  let calls = 0;
  const model = () => (++calls > 6 ? "ok" : Promise.reject(new Error("overloaded")));
  const handle = await perform(c, async (t) => {
    const graph = new StateGraph(Annotation.Root({ room: Annotation<number>, text: Annotation<string> }))
      .addNode("book", async () => ({ room: await t.step("book", () => book(t)) }))
      .addNode("reply", async () => ({ text: await t.step("model", model, { retryDelay: 1 }) }))
      .addEdge(START, "book").addEdge("book", "reply").compile({ checkpointer });
    const thread = { configurable: { thread_id: t.key }, durability: "sync" as const };
    return (await graph.invoke((await graph.getState(thread)).createdAt ? null : { room: 0 }, thread)).text;
  }, { retries: 1 }, worker);
  await expect(handle.result()).rejects.toThrow("rolled_back");
  expect(calls).toBe(6);
  await handle.retry();
  expect([await handle.result(), books]).toEqual(["ok", ["booked", "cancelled", "booked"]]);
});

test("a thread descends from the handler that starts it, and others can continue it", async (test) => {
  const saver = savers();
  const first = await perform(test, () => put(saver(), 1, "secret"), { dataClass: "personal" });
  await first.result();
  await (await perform(test, () => put(saver(), 2, "more"), { dataClass: "internal" })).result();
  await put(saver(), 3, "outside a handler");
  await expect(admin("ledger", "erase", first.id, "--reason", "request")).rejects.toThrow("is erased with it");
  await saver().deleteThread("thread");
  await admin("ledger", "erase", first.id, "--reason", "request");
  expect(await saver.tasks()).toMatchObject([{ erased: true }]);
});
