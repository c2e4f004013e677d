// Only the adapters that search open the inspector, and not before a handler runs.

import { Session } from "node:inspector";
import { App } from "quorate";
import { runTask } from "quorate/testing";
import { expect, test, vi } from "vitest";

async function runHandler(): Promise<void> {
  const app = new App();
  await runTask(app, app.task("test:idle", () => null), undefined);
}

test("the inspector opens at the first handler after the import of an adapter that searches", async () => {
  const connect = vi.spyOn(Session.prototype, "connect");
  await import("quorate/langgraph");
  await runHandler();
  await import("quorate/ai");
  expect(connect).not.toHaveBeenCalled();
  await runHandler();
  expect(connect).toHaveBeenCalledOnce();
});
