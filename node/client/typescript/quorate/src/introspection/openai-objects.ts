// Replaces methods of single objects of the OpenAI Agents SDK: an agent's MCP servers, and the result of a streamed run.

import { Readable } from "node:stream";
import { describe } from "../core/error-text.js";
import type { Frame } from "../steps/frame.js";

const watched = new WeakSet<object>();

/** Reads the proxy's reason for not running an MCP tool, which the framework drops from the tool's result.
 * It changes the server itself, because the framework caches tools that are bound to it. */
export function watchServer(server: object, checkToolResult: (result: unknown) => Promise<unknown>): void {
  if (watched.has(server)) return;
  watched.add(server);
  for (const name of ["callTool", "callToolResult"]) {
    const call: unknown = Reflect.get(server, name);
    if (typeof call === "function") Reflect.set(server, name, async (...args: unknown[]) => checkToolResult(await call.apply(server, args)));
  }
}

/** `pipe` does not listen for errors, so one task's cancellation would end the process. `completed` still has the error. */
export function guardPipes({ attempt }: Frame, result: { toTextStream(...args: never[]): unknown }): void {
  const original = result.toTextStream.bind(result);
  result.toTextStream = (...args) => {
    const stream = original(...args);
    if (!(stream instanceof Readable)) return stream;
    return stream.on("error", (error) => {
      if (stream.listenerCount("error") === 1 && !attempt.reason()) attempt.cluster.warn(`a text stream of task ${attempt.lease.task_id} has failed: ${describe(error)}`);
    });
  };
}
