// The error that unwinds a function which must wait, and the forms in which it reaches the program.

import { randomBytes } from "node:crypto";
import { current } from "../core/current.js";
import { CancelledError } from "../core/errors.js";
import { setImmediate } from "../core/real-timers.js";
import type { Frame } from "../steps/frame.js";
import { causesOf } from "../tasks/step-errors.js";

const message = "the task is suspended, and its handler will run again";
/** An MCP client builds its own error from the response. No server's error can have this process's text. */
const processMark = randomBytes(4).toString("hex");
const requestCancelled = -32800; // JSON-RPC; clients use -32000 and -32001 for a closed connection and a timeout
const numberPattern = new RegExp(`${processMark}-(\\d+)`);
let count = 0;

/** The code is past a suspension. Programs see it as a CancelledError. */
export class SuspendedError extends CancelledError {
  readonly #number = ++count;

  constructor() {
    super(message);
  }

  /** Returns the number that identifies the error, if it or one of its causes has either form. */
  static numberOf(thrown: unknown): number | undefined {
    for (const cause of causesOf(thrown)) {
      if (cause instanceof SuspendedError && #number in cause) return cause.#number;
      const text: unknown = Object(cause).message;
      const match = typeof text === "string" && numberPattern.exec(text);
      if (match) return Number(match[1]);
    }
    return undefined;
  }
}

/** Returns the number of the process's latest SuspendedError. */
export const latestSuspension = (): number => count;

/** Fails one MCP request. A rejected fetch would also reach the client's onerror, which may close the client. */
export function suspendedResponse(id: unknown, error: SuspendedError): Response {
  const text = `${message} (${processMark}-${SuspendedError.numberOf(error)})`;
  const body = { jsonrpc: "2.0", id, error: { code: requestCancelled, message: text } };
  return new Response(JSON.stringify(body), { headers: { "content-type": "application/json" } });
}

/** Resolves in a turn of the event loop in which an unhandled suspension does not end the process.
 *
 * A function may start a call and await it later. The promise then belongs to the program, so the SDK cannot mark it as
 * handled. Any other unhandled rejection is repeated in the next turn, without the listener. */
export function turnForSuspension(): Promise<void> {
  return new Promise((resolve) => setImmediate(() => {
    openTurns++;
    updateListener();
    setImmediate(() => { // Bun reports rejections only after all callbacks that were due together
      openTurns--;
      updateListener();
    });
    resolve();
  }));
}

/** Extends that until a refused function has ended, and to any rejection of its code, which may have replaced the error. */
export function ignoreRejections(frame: Frame, ended: Promise<void>): void {
  unwinding.add(frame);
  updateListener();
  void ended.then(() => {
    unwinding.delete(frame);
    updateListener();
  });
}

let openTurns = 0;
let isListening = false;
const unwinding = new Set<Frame>();
const otherRejections: unknown[] = [];

function updateListener(isNeeded = openTurns > 0 || unwinding.size > 0): void {
  if (isNeeded === isListening) return;
  isListening = isNeeded;
  if (isNeeded) {
    process.prependListener("unhandledRejection", onUnhandled); // first, so that it counts a listener added with `once`
    process.on("rejectionHandled", ignore);
  } else {
    process.off("unhandledRejection", onUnhandled);
    process.off("rejectionHandled", ignore);
  }
}

function onUnhandled(reason: unknown, promise: Promise<unknown>): void {
  const isExpected = SuspendedError.numberOf(reason) !== undefined || unwinding.has(current.getStore() as Frame);
  if (isExpected) return void promise.catch(ignore); // or the program's await would cause a warning
  if (process.listenerCount("unhandledRejection") > 1) return;
  if (otherRejections.push(reason) === 1) setImmediate(repeatOtherRejections);
}

function repeatOtherRejections(): void {
  updateListener(false);
  for (const reason of otherRejections.splice(0)) void Promise.reject(reason);
  setImmediate(() => updateListener()); // the process may survive them
}

function ignore(): void {}
