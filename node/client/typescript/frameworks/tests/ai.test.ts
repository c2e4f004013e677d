import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { createOpenAI } from "@ai-sdk/openai";
import { APICallError, generateText, stepCountIs, streamText, tool, ToolLoopAgent } from "ai";
import { MockLanguageModelV4 } from "ai/test";
import { App, type Context, ReleaseError } from "quorate";
import { durable } from "quorate/ai";
import { runTask } from "quorate/testing";
import { describe, expect, test, type TestContext } from "vitest";
import { z } from "zod";
import { eventually, follow, hotel, perform, quiet, replayed, stepNames, suspendedOn, unique, work } from "./helpers.ts";
import { mock, type Reply } from "./mock.ts";

const loop = { prompt: "go", stopWhen: stepCountIs(10) };
const toolOf = (execute: (options: { abortSignal?: AbortSignal }) => unknown) => tool({ inputSchema: z.object({}), execute: (_, options) => execute(options) });
const calling = (...names: string[]): Reply => ({ calls: names.map((name) => [name, name, {}]) });

async function openai(c: TestContext, replies: Parameters<typeof mock>[1]) {
  const { calls, client } = await mock(c, replies);
  return { calls, model: createOpenAI(client)("mock") };
}

async function streamed(options: Parameters<typeof streamText>[0]) {
  const result = streamText({ ...options, onError() {} });
  for await (const part of result.fullStream) if (part.type === "error") throw part.error;
  return { text: await result.text, steps: await result.steps };
}

for (const [name, generate] of Object.entries({ generateText, streamText: streamed })) describe.concurrent(name, () => {
  test("a replay has the same values, errors and metadata", async (c) => {
    const { calls, model } = await openai(c, [calling("value", "error", "nothing", "progress", "cycle"), { text: "All done" }]);
    const value = {
      at: new Date(5), bytes: new Uint8Array([0, 255]), url: new URL("https://example.com/"), set: new Set([1]), nan: NaN,
      text: "\0\ud800", $type: "date", ...JSON.parse('{"__proto__":1}'),
    };
    let runs = 0;
    const tools = {
      value: toolOf(() => (runs++, value)),
      error: toolOf(() => { runs++; throw Object.assign(new RangeError("no stock", { cause: new Error("sold") }), { code: 7 }); }),
      nothing: toolOf(() => void runs++),
      progress: toolOf(async function* () { runs++; yield 1; yield 2; }),
      cycle: toolOf(() => { runs++; const list: unknown[] = []; return [list.push(list), list]; }),
    };
    const { first, replay, handle } = await replayed(c, async (t) => (await generate({ ...durable(t, { model, tools }), ...loop })).steps.map((step) => ({
      content: Object.fromEntries(step.content.map((part) => [`${part.type} ${"toolName" in part ? part.toolName : ""}`, part])),
      usage: step.usage, metadata: step.providerMetadata, id: step.response.id, timestamp: step.response.timestamp,
    })));
    expect(replay).toEqual(first);
    expect(replay).toMatchObject([
      { content: { "tool-result value": { output: value }, "tool-result nothing": { output: undefined }, "tool-result progress": { output: 2 } } },
      { content: { "text ": { text: "All done" } }, id: "resp_2", timestamp: new Date(1_700_000_002_000), metadata: { openai: { responseId: "resp_2" } } },
    ]);
    const { error } = replay[0].content["tool-error error"];
    expect([error instanceof RangeError, error.code, error.cause.message]).toEqual([true, 7, "sold"]);
    expect(calls[1].outputs).toMatchObject({ error: expect.stringContaining("no stock"), cycle: expect.stringContaining("cannot be stored: it contains a cycle") });
    expect([calls.length, runs]).toEqual([2, 5]);
    expect(JSON.stringify(await handle.steps())).not.toContain("session=secret");
  });

  test("a retry from the model does not repeat a tool's effect", async (c) => {
    const { model } = await openai(c, [calling("a"), { status: 400 }, calling("b"), { text: "ok" }]);
    const app = new App({ logger: quiet, strict: true });
    let payments = 0;
    const pay = app.effect(`pay:${unique()}`, () => ++payments);
    const handle = await perform(c, async (t) => {
      const paying = toolOf(() => t.call("pay", pay));
      return (await generate({ ...durable(t, { model, tools: { a: paying, b: paying } }), ...loop })).text;
    }, {}, app);
    await expect(handle.result()).rejects.toThrow();
    await handle.retry("model");
    expect([await handle.result(), payments]).toEqual(["ok", 1]);
  });

  test("retries of the SDK and of the task leave one step for a call", async (c) => {
    const { calls, model } = await openai(c, [calling("a"), { status: 500 }, { status: 429 }, { status: 500 }, { status: 500 }, { text: "ok" }]);
    let runs = 0;
    const handle = await perform(c, async (t) => (await generate({ ...durable(t, { model, tools: { a: toolOf(() => ++runs) } }), ...loop })).text, { retries: 1 });
    expect(await handle.result()).toBe("ok");
    expect([calls.length, runs]).toEqual([6, 1]);
    expect((await stepNames(handle)).filter((name) => !name.endsWith("/text"))).toEqual(["model", "model~2", "tool/a"]);
  });

  test("a failure that the handler has caught happens again in a replay", async (c) => {
    const { calls, model } = await openai(c, [{ status: 400 }, { text: "an apology" }]);
    const { first, replay } = await replayed(c, async (t) => {
      const error = await generate({ ...durable(t, { model }), prompt: "answer" }).catch((e) => e);
      return [APICallError.isInstance(error), error.statusCode, (await generate({ ...durable(t, { model }), prompt: "apologize" })).text];
    });
    expect([first, replay]).toEqual([[true, 400, "an apology"], [true, 400, "an apology"]]);
    expect(calls).toHaveLength(2);
  });

  test("a tool's undo task survives a replay, and a retry runs the tool again", async (c) => {
    const { model } = await openai(c, [calling("book"), { status: 400 }, { status: 400 }, { text: "ok" }]);
    const { app, book, books } = hotel();
    const handle = await perform(c, async (t) => (await generate({ ...durable(t, { model, tools: { book: toolOf(() => book(t)) } }), ...loop })).text, { retries: 1 }, app);
    await expect(handle.result()).rejects.toThrow("rolled_back");
    await handle.retry();
    expect([await handle.result(), books]).toEqual(["ok", ["booked", "cancelled", "booked"]]);
  });

  test("a model's failure is final once the handler has compensated for it", async (c) => {
    const { calls, model } = await openai(c, [{ status: 400 }, { text: "ok" }]);
    const handle = await perform(c, (t) => generate({ ...durable(t, { model }), ...loop }).then(({ text }) => text, async (e) => {
      if (APICallError.isInstance(e)) await t.step("refund", () => t.sleep("bank", "3s"));
      throw e;
    }), { retries: 3 });
    await expect(handle.result()).rejects.toThrow("is failed");
    await expect(handle.retry()).rejects.toThrow(/retry_needs_choice.*refund/);
    await handle.retry(undefined, { force: true });
    expect([await handle.result(), calls.length]).toEqual(["ok", 2]);
  });

  test("a deploy may edit the prompt of a waiting conversation", async (c) => {
    const { calls, model } = await openai(c, [calling("ask"), { text: "ok" }]);
    const version = (prompt: string) => {
      const app = new App();
      return { app, task: app.task("test:prompt", async (t) => {
        const { steps } = await generate({ ...durable(t, { model, tools: { ask: toolOf(() => t.ask("q", "Why?")) } }), ...loop, prompt });
        return steps.map((step) => step.text);
      }) };
    };
    const { app, task } = version("before");
    const run = await runTask(app, task, undefined);
    await run.resume({ app: version("after").app, answers: { "tool/ask/q": "because" } });
    expect([run.result(), calls.length]).toEqual([["", "ok"], 2]);
  });

  test("tools sleep, call an effect and run a nested agent that asks", async (c) => {
    const { calls, model } = await openai(c, ({ body, outputs }) => {
      if (Object.keys(outputs).length > 0) return { text: Object.values(outputs).join() };
      return body.includes("nested prompt") ? calling("count", "ask") : calling("count", "nap", "pay", "nested");
    });
    let [counted, paid] = [0, 0];
    const app = new App();
    const pay = app.effect(`pay:${unique()}`, () => `paid ${++paid}`);
    const handle = await perform(c, async (t) => {
      const tools = {
        count: toolOf(() => (counted++, "counted")),
        ask: toolOf(() => t.ask("q", "Why?")),
        nap: toolOf(async () => (await t.sleep("nap", 50), "slept")),
        pay: toolOf(() => t.call("pay", pay)),
        nested: toolOf(async () => `(${(await generate({ ...settings, ...loop, prompt: "nested prompt" })).text})`),
      };
      const settings = durable(t, { model, tools });
      return (await generate({ ...settings, ...loop })).text;
    }, {}, app);
    await suspendedOn(handle, "tool/nested/tool/ask/q");
    await handle.answer("tool/nested/tool/ask/q", "because");
    expect(await handle.result()).toBe("counted,slept,paid 1,(counted,because)");
    expect([calls.length, counted, paid]).toEqual([4, 2, 1]);
  });

  test.for(["stop", "cancel", "release"])("a %s in a tool is not a tool result", async (how, c) => {
    const { calls, model } = await openai(c, [calling("slow"), { text: "ok" }]);
    const seen: string[] = [];
    let runs = 0;
    const capability = `test:${unique()}`;
    const handler = async (t: Context) => {
      const slow = toolOf(async () => {
        if (++runs > 1) return "finished";
        if (how === "release") throw new ReleaseError();
        await once(t.abortSignal, "abort");
        throw new Error("interrupted");
      });
      const onStepFinish = ({ content }: { content: { type: string }[] }) => void seen.push(...content.map((part) => part.type));
      return (await generate({ ...durable(t, { model, tools: { slow } }), ...loop, onStepFinish })).text;
    };
    const [first, second] = [new App({ logger: quiet }), new App({ logger: quiet })];
    const handle = await first.task(capability, handler, { retries: 0 }).submit();
    second.task(capability, handler);
    const stop = work(c, first, how === "stop" ? "0s" : "120s");
    await eventually(() => expect(runs).toBeGreaterThan(0));
    if (how === "cancel") await handle.cancel();
    await stop();
    if (how === "cancel") {
      expect([calls.length, seen, (await stepNames(handle)).includes("tool/slow")]).toEqual([1, [], false]);
      return;
    }
    work(c, second);
    expect(await handle.result()).toBe("ok");
    expect(calls.map((call) => call.outputs)).toEqual([{}, { slow: "finished" }]);
    expect(seen).not.toContain("tool-error");
  });

  test("concurrent conversations have their own steps", async (c) => {
    const { model } = await openai(c, ({ body }) => ({ text: body.includes("left") ? "L" : "R" }));
    const ask = async (t: Context, prompt: string) => (await generate({ ...durable(t, { model }), prompt })).text;
    expect((await replayed(c, (t) => t.map("side", (prompt) => ask(t, prompt), ["left", "right"]))).replay).toEqual(["L", "R"]);
    const handle = await perform(c, (t) => Promise.all([ask(t, "left"), ask(t, "right")]));
    expect(await handle.result()).toEqual(["L", "R"]);
  });
});

test.concurrent("an agent whose provider repeats call IDs, or makes very long ones", async (c) => {
  const { model } = await openai(c, [calling("a"), calling("a"), { calls: [["x".repeat(900), "a", {}]] }, { text: "ok" }]);
  let runs = 0;
  const { replay, names } = await replayed(c, async (t) => {
    const { steps } = await new ToolLoopAgent(durable(t, { model, tools: { a: toolOf(() => ++runs) } })).generate({ prompt: "go" });
    return steps.flatMap((step) => step.toolResults.map((result) => result.output));
  });
  expect(replay).toEqual([1, 2, 3]);
  expect(names).toEqual(expect.arrayContaining(["tool/a", "tool/a~2"]));
});

test.concurrent("a generated file of 3 MiB", async (c) => {
  const data = new Uint8Array(randomBytes(3 << 20));
  const usage = { inputTokens: { total: 1 }, outputTokens: { total: 1 } };
  const content = [{ type: "file", mediaType: "image/png", data: { type: "data", data } }];
  const model = new MockLanguageModelV4({ doGenerate: { content, finishReason: { unified: "stop" }, usage, warnings: [] } });
  const { replay } = await replayed(c, async (t) => (await generateText({ ...durable(t, { model }), prompt: "draw" })).files[0].uint8Array);
  expect(Buffer.compare(replay, data)).toBe(0);
  expect(model.doGenerateCalls).toHaveLength(1);
});

test.concurrent("a broken stream is not saved, and readers discard its text", async (c) => {
  const { calls, model } = await openai(c, [{ text: "one half", cut: "close" }, { text: "another half", cut: "error" }, { text: "the whole" }]);
  const handle = await perform(c, async (t) => streamText({ ...durable(t, { model }), prompt: "go", maxRetries: 0, streamRetries: t.attempt - 1, onError() {} }).text, { retries: 1 });
  const reader = follow(handle);
  expect(await handle.result()).toBe("the whole");
  expect(await reader.ended).toEqual({ "model/text": "the whole" });
  expect(calls).toHaveLength(3);
});

test.concurrent("the handler reads text before the response is complete, and may abort it", async (c) => {
  const { calls, model } = await openai(c, [{ text: "endless", cut: "hang" }, { text: "short" }]);
  const handle = await perform(c, async (t) => {
    const abort = new AbortController();
    for await (const text of streamText({ ...durable(t, { model }), prompt: "long", abortSignal: abort.signal }).textStream) if (text === "endless") abort.abort();
    return (await generateText({ ...durable(t, { model }), prompt: "short" })).text;
  });
  expect(await handle.result()).toBe("short");
  expect(calls).toHaveLength(2);
});

test.concurrent("changed code and misuse get clear errors", async (c) => {
  const { model } = await openai(c, () => ({ text: "ok" }));
  const changed = (before: (t: Context) => Promise<unknown>) => perform(c, async (t) => {
    if (t.attempt > 1) return (await streamed({ ...durable(t, { model }), prompt: "go" })).text;
    await before(t);
    throw new Error("deploy");
  }, { retries: 1 });
  const [own, unstreamed] = await Promise.all([changed((t) => t.step("model", () => "mine")), changed((t) => generateText({ ...durable(t, { model }), prompt: "go" }))]);
  await eventually(async () => expect((await own.status()).error).toContain("was not saved by a framework adapter"));
  await eventually(async () => expect((await unstreamed.status()).error).toContain("was not streamed"));
  expect(() => durable({} as Context, { model })).toThrow("inside a handler");
});
