// The steps that hold a tool's changes do not prolong a replay, during which t.log writes nothing.

import { expect, test } from "vitest";
import { perform, suspendedOn } from "./helpers.ts";
import { adapters } from "./stateful.ts";

const [[, vercel]] = adapters;

test.concurrent.for([["large changes", 500_000, false], ["a toolState", 1, true]] as const)("a handler with %s logs after its wait", async ([, size, isNamed], c) => {
  const handle = await perform(c, async (t) => {
    const pages: string[] = [];
    await vercel(t, { tools: { read: () => pages.push("x".repeat(size)) }, toolState: isNamed ? { pages } : undefined })(["read"]);
    t.log("before");
    await t.ask("q", "Go on?");
    t.log("after");
  });
  await suspendedOn(handle, "q");
  await handle.answer("q", "yes");
  await handle.result();
  expect(await handle.logs()).toBe("before\nafter\n");
});
