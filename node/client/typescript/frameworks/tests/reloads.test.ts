// Without toolState, a replay keeps data that the handler has loaded again, and restores every other change.

import { randomUUID } from "node:crypto";
import { setImmediate as tick } from "node:timers/promises";
import { App, type Context } from "quorate";
import { durableRunner } from "quorate/openai-agents";
import { runTask } from "quorate/testing";
import { describe, expect, test } from "vitest";
import { adapters, agentOf, agentTools } from "./stateful.ts";

/** Returns the handler's result in the replay after a wait. */
async function afterWait(handler: (t: Context) => Promise<unknown>): Promise<unknown> {
  const app = new App({ logger: { warn() {} }, strict: true });
  const task = app.task("test:reload", async (t: Context) => {
    const result = await handler(t);
    await t.sleep("wait", "1h");
    return result;
  });
  return (await runTask(app, task, undefined)).result();
}

describe.for(adapters.slice(0, 2))("%s", ([, adapter]) => {
  test("parallel tools replace a list with longer copies", async () => {
    expect(await afterWait(async (t) => {
      let cart: string[] = [];
      const add = async () => {
        await tick();
        cart = [...cart, "tea"];
      };
      await adapter(t, { tools: { a: add, b: add, c: add } })(["a", "b", "c"]);
      return cart;
    })).toEqual(["tea", "tea", "tea"]);
  });

  test("the tools of a skipped step replace a list with longer copies", async () => {
    expect(await afterWait(async (t) => {
      let cart: string[] = [];
      await t.step("shop", () => adapter(t, { tools: { a: () => (cart = [...cart, "tea"]), b: () => (cart = [...cart, "jam"]) } })(["a"], ["b"]));
      return cart;
    })).toEqual(["tea", "jam"]);
  });

  test("a reloaded list gets none of its copies' rows", async () => {
    const stored: object[] = [];
    expect(await afterWait(async (t) => {
      let rows = [...stored];
      const add = () => {
        rows = [...rows, { name: "tea" }];
        stored.push({ name: "tea", id: stored.length });
      };
      await adapter(t, { tools: { a: add, b: add } })(["a"], ["b"]);
      return rows;
    })).toEqual([{ name: "tea", id: 0 }, { name: "tea", id: 1 }]);
  });

  test("a copy is restored although a field that it leaves alone differs", async () => {
    expect(await afterWait(async (t) => {
      const state = { order: { id: randomUUID(), status: "new", lines: [] as string[] } };
      const accept = () => (state.order = { ...state.order, status: "accepted" });
      const add = () => (state.order = { ...state.order, lines: [...state.order.lines, "tea"] });
      await adapter(t, { tools: { accept, add } })(["accept"], ["add"]);
      return state.order;
    })).toMatchObject({ status: "accepted", lines: ["tea"] });
  });

  test("a later copy does not overwrite a reloaded field", async () => {
    let stored = "new";
    expect(await afterWait(async (t) => {
      const state = { order: { status: stored, isSeen: false } };
      const see = () => (state.order = { ...state.order, isSeen: true });
      const accept = () => (state.order = { ...state.order, status: "accepted" });
      await adapter(t, { tools: { see, accept } })(["see"], ["accept"]);
      stored = "cancelled";
      return state.order.status;
    })).toBe("cancelled");
  });

  test("a variable's copy is restored although a field that it leaves alone differs", async () => {
    expect(await afterWait(async (t) => {
      let order = { id: randomUUID(), status: "new" };
      await adapter(t, { tools: { accept: () => (order = { ...order, status: "accepted" }) } })(["accept"]);
      return order.status;
    })).toBe("accepted");
  });

  test("a later copy does not overwrite the reloaded field of a variable", async () => {
    let stored = "new";
    expect(await afterWait(async (t) => {
      let order = { status: stored, isSeen: false };
      const see = () => (order = { ...order, isSeen: true });
      const accept = () => (order = { ...order, status: "accepted" });
      await adapter(t, { tools: { see, accept } })(["see"], ["accept"]);
      stored = "cancelled";
      return order.status;
    })).toBe("cancelled");
  });
});

test("a hook adds to a list before and after a running tool does", async () => {
  expect(await afterWait(async (t) => {
    const log: string[] = [];
    const [firstEnded, found, secondEnded] = Array.from({ length: 3 }, () => Promise.withResolvers<void>());
    const search = async () => {
      await firstEnded.promise;
      log.push("found");
      found.resolve();
      await secondEnded.promise;
    };
    const agent = agentOf("A", agentTools({ first: () => tick(), search, second: () => found.promise }), [["first", "search", "second"]]);
    agent.on("agent_tool_end", (_, { name }) => {
      log.push(name);
      (name === "first" ? firstEnded : secondEnded).resolve();
    });
    await durableRunner(t).run(agent, "go");
    return log.sort();
  })).toEqual(["first", "found", "search", "second"]);
});

describe.for(adapters.slice(0, 2))("%s in a map", ([, adapter]) => {
  test.for([false, true])("restores an item's field that the function changes before its tool, with toolState: %s", async (isNamed) => {
    expect(await afterWait(async (t) => {
      const jobs = [{ id: 1, status: "new" }, { id: 2, status: "new" }];
      await t.map("work", (job) => {
        job.status = "running";
        return adapter(t, { tools: { finish: () => (job.status = "done") }, toolState: isNamed ? job : undefined })(["finish"]);
      }, jobs);
      return jobs.map(({ status }) => status);
    })).toEqual(["done", "done"]);
  });

  test("keeps a reloaded field that the item's identity leaves out", async () => {
    let stored = "new";
    expect(await afterWait(async (t) => {
      const jobs = [{ id: 1, status: stored }];
      await t.map("work", (job) => adapter(t, { tools: { finish: () => (job.status = "done") } })(["finish"]), jobs, { identity: ({ id }) => id });
      stored = "cancelled";
      return jobs[0].status;
    })).toBe("cancelled");
  });
});

describe.for(adapters.slice(0, 2))("%s in a step that sets data between two runs", ([, adapter]) => {
  test.for([["new", "accepted"], ["cancelled", "cancelled"]])("a status that is reloaded as %s ends as %s", async ([reloaded, expected]) => {
    let stored = "new";
    expect(await afterWait(async (t) => {
      const order = { status: stored };
      let status = stored;
      await t.step("decide", async () => {
        await adapter(t, { tools: { read: () => [order.status, status] } })(["read"]);
        order.status = "in review";
        status = "in review";
        await adapter(t, { tools: { accept: () => [order.status = "accepted", status = "accepted"] } })(["accept"]);
      });
      stored = reloaded;
      return [order.status, status];
    })).toEqual([expected, expected]);
  });

  test("restores the items of a list that the step has created", async () => {
    expect(await afterWait(async (t) => {
      const order: { id: number; lines?: string[] } = { id: 1 };
      await t.step("fill", async () => {
        await adapter(t, { tools: { read: () => order.id } })(["read"]);
        order.lines = [];
        await adapter(t, { tools: { add: () => order.lines?.push("tea") } })(["add"]);
      });
      return order.lines;
    })).toEqual(["tea"]);
  });
});
