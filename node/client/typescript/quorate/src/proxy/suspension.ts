// The error that unwinds a function which must wait, and the forms in which it reaches the program.

import { randomBytes } from "node:crypto";
import { CancelledError } from "../core/errors.js";
import { setImmediate } from "../core/real-timers.js";
import { causesOf } from "../tasks/step-errors.js";

const message = "the task is suspended, and its handler will run again";
/** An MCP client builds its own error from the response. No server's error can have this process's text. */
const responseMessage = `${message} (${randomBytes(4).toString("hex")})`;
const requestCancelled = -32800; // JSON-RPC; clients use -32000 and -32001 for a closed connection and a timeout

/** The code is past a suspension. Programs see it as a CancelledError. */
export class SuspendedError extends CancelledError {
  constructor() {
    super(message);
  }
}

/** Fails one MCP request. A rejected fetch would also reach the client's onerror, which may close the client. */
export function suspendedResponse(id: unknown): Response {
  const body = { jsonrpc: "2.0", id, error: { code: requestCancelled, message: responseMessage } };
  return new Response(JSON.stringify(body), { headers: { "content-type": "application/json" } });
}

/** Returns whether the error, or one of its causes, has either form. */
export function isSuspension(thrown: unknown): boolean {
  return causesOf(thrown).some((cause) => cause instanceof SuspendedError || hasResponseMessage(Object(cause)));
}

function hasResponseMessage(error: { message?: unknown }): boolean {
  return typeof error.message === "string" && error.message.includes(responseMessage);
}

/** Resolves in a turn of the event loop in which an unhandled suspension does not end the process.
 *
 * A function may start a call and await it later. The promise then belongs to the program, so the SDK cannot mark it as
 * handled. Any other unhandled rejection of that turn is repeated once the listener is gone. */
export function turnForSuspension(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => {
    beginTurn();
    setImmediate(endTurn); // Bun reports rejections only after all callbacks that were due together
    resolve();
  }));
}

let openTurns = 0;
const otherRejections: unknown[] = [];

function beginTurn(): void {
  if (openTurns++ > 0) return;
  process.prependListener("unhandledRejection", onUnhandled); // first, so that it counts a listener added with `once`
  process.on("rejectionHandled", ignore);
}

function endTurn(): void {
  if (--openTurns > 0) return;
  process.off("unhandledRejection", onUnhandled);
  process.off("rejectionHandled", ignore);
  for (const reason of otherRejections.splice(0)) void Promise.reject(reason);
}

function onUnhandled(reason: unknown, promise: Promise<unknown>): void {
  if (isSuspension(reason)) promise.catch(ignore); // or the program's await would cause a warning
  else if (process.listenerCount("unhandledRejection") === 1) otherRejections.push(reason);
}

function ignore(): void {}
