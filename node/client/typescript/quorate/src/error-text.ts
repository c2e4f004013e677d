// The text of a thrown value, as a log, a task or a failed step saves it.

import { StepError } from "./errors.js";
import type { Step } from "./step-types.js";

const maxErrorChars = 1000; // fits the 4 KiB that a node keeps
const maxCauses = 8;
const causeMark = "\n\nCaused by: ";
const stackMark = "\n\nThrown:\n";
export const uncaughtMark = "--- uncaught error ---\n"; // in an attempt's log, it ends the handler's own text
export const timedOutMark = "timed_out: ";

/** Returns the error and its causes. The AI SDK's RetryError has its cause in `lastError`. */
function causesOf(thrown: unknown): unknown[] {
  const chain = [];
  for (let e = thrown; e && chain.length < maxCauses; e = Object(e).cause ?? Object(e).lastError) chain.push(e);
  return chain;
}

/** Returns the text that a failed step saves, which stepErrorOf takes apart. */
export function describeFully(thrown: unknown): string {
  const causes = describe(causesOf(thrown).slice(1).map(describe).join("\n"));
  const stack = describe(String(Object(thrown).stack).match(/^ +at .*/gm)?.join("\n") ?? "");
  return describe(thrown) + (causes && causeMark + causes) + (stack && stackMark + stack);
}

export function stepErrorOf(step: Step): StepError {
  const [head, stack] = (step.error ?? "").split(stackMark);
  const [text, ...causes] = head.split(causeMark);
  const code = step.error_code ?? (text.startsWith(timedOutMark) ? "timed_out" : "");
  const error = new StepError(step.name, text, code, step.task_id);
  if (causes.length > 0) Object.defineProperty(error, "cause", { value: causes.join("\n"), writable: true, configurable: true });
  if (stack) error.stack = `${error}\n${stack}`;
  return error;
}

/** Returns well-formed text of bounded length for anything that was thrown. */
export function describe(thrown: unknown): string {
  try {
    return Buffer.from(String(thrown).slice(0, maxErrorChars)).toString();
  } catch { // it has no usable toString
    return `a value of type ${typeof thrown} was thrown`;
  }
}
