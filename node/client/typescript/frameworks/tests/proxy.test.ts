import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import OpenAI from "openai";
import { expect, test } from "vitest";
import { perform, unique } from "./helpers.ts";

test("OpenAI's client calls through the proxy, and a 429 defers its task", async (c) => {
  const keys: unknown[] = [];
  const origin = createServer((request, response) => {
    const throttled = keys.push(request.headers.authorization) === 1;
    response.writeHead(throttled ? 429 : 200, { "Content-Type": "application/json", "Retry-After": "2" });
    response.end(JSON.stringify({ choices: [{ message: { content: "hello" } }] }));
  }).listen(0, "127.0.0.1");
  await once(origin, "listening");
  c.onTestFinished(() => void origin.close());
  const name = `model-${unique()}`;
  execFileSync(process.env.QUORATE_BINARY!, [
    "credential", "put", name, "--origin", `http://127.0.0.1:${(origin.address() as AddressInfo).port}`,
    "--header", "Authorization: Bearer @-", "--allow", "POST /v1/**", "--api", process.env.ADMIN_SOCKET!,
  ], { input: "mock-provider-key", env: { HOME: "/nonexistent" } });

  const handle = await perform(c, async (t) => {
    const { baseURL, token, fetch } = t.proxy(name);
    const client = new OpenAI({ baseURL: `${baseURL}/v1`, apiKey: token, fetch, maxRetries: 0 });
    const completion = await t.step("chat", () => client.chat.completions.create({ model: "mock", messages: [] }), { retries: 0 });
    return completion.choices[0].message.content;
  });
  expect(await handle.result()).toBe("hello");
  expect(keys).toEqual(["Bearer mock-provider-key", "Bearer mock-provider-key"]);
});
