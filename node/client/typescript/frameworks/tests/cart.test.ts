// Each adapter's agent fills a cart, asks a person and pays once, whatever fails meanwhile.

import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { App } from "quorate";
import { expect, test } from "vitest";
import { example, suspendedOn, unique } from "./helpers.ts";
import { mock } from "./mock.ts";

/** Writes a copy of the example with its own target and instructions, and returns its name for `example`. */
function release(name: string, target: string, instructions: string): string {
  const copy = `build/${name}-${unique()}`;
  mkdirSync("build", { recursive: true });
  writeFileSync(`${copy}.ts`, readFileSync(`examples/${name}.ts`, "utf8").replaceAll(':cart"', `:${target}"`).replace("Fill the cart.", instructions));
  return `../${copy}`;
}

test.concurrent.for(["ai-cart", "openai-agents-cart", "langgraph-cart"])("%s has the same result through outages, a kill and a deploy", async (name, c) => {
  const target = unique();
  const faults = { model: 4, tool: 2, kill: 1 };
  const answered: string[] = [];
  const { requests, env } = await mock(c, ({ outputs }) => {
    const done = Object.keys(outputs).join("");
    if (done === "ab" && faults.model-- > 0) return { status: 503 };
    answered.push(done);
    if (done === "") return { calls: [["a", "add", { name: "tea" }], ["b", "add", { name: "tea" }]] };
    if (done === "ab") return { calls: [["c", "add", { name: "milk" }]] };
    return done === "abc" ? { calls: [["d", "add", { name: "jam" }]] } : { text: "The cart is full." };
  }, async (path) => {
    if (path.endsWith("milk") && faults.tool-- > 0) return new Response(null, { status: 503 });
    if (path.endsWith("jam") && faults.kill-- > 0) await worker.kill();
    return path.split("/").at(-1);
  });
  let worker = example(c, release(name, target, "Fill the cart."), env);

  const handle = await new App().remote(`shop:${target}`).submit("Two teas, milk and jam.", { lease: "10s" });
  await worker.exited;
  worker = example(c, release(name, target, "Fill the cart politely."), env);
  await suspendedOn(handle, "confirm");
  await handle.answer("confirm", "yes");

  expect(await handle.result()).toEqual({ cart: ["tea", "tea", "milk", "jam"], receipt: "payments" });
  const count = (end: string) => requests.filter((request) => request.endsWith(end)).length;
  expect([answered, count("tea"), count("payments")]).toEqual([["", "ab", "abc", "abcd"], 2, 1]);
  expect(faults).toEqual({ model: -1, tool: -1, kill: -1 });
});
