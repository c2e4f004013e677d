// The text in which a failed step saves an error with its causes, fields and stack, and the StepError that a replay makes of it.

import { describe, maxFieldChars, timedOutMark } from "../core/error-text.js";
import { StepError } from "../core/errors.js";
import type { Step } from "../core/step-types.js";
import { framesOf } from "../introspection/stacks.js";
import { statusOf } from "../transport/client-errors.js";

const maxCauses = 8;
const causeMark = "\n\nCaused by: ";
const stackMark = "\n\nThrown:\n";
const fieldsLine = /^ {4}(\{.*\})(?:\n|$)/; // it precedes the stack, where an older SDK takes it for a frame
/** In a StepError, these say how the step itself has ended. */
const reservedCodes = ["timed_out", "failed", "cancelled", "rolled_back", "invalid_value", "withdrawn"];

/** Returns the error and its causes. The AI SDK's RetryError has its cause in `lastError`. */
export function causesOf(thrown: unknown): unknown[] {
  const chain = [];
  for (let e = thrown; e && chain.length < maxCauses; e = Object(e).cause ?? Object(e).lastError) chain.push(e);
  return chain;
}

/** The fields of a StepError that come from the original error. */
type Fields = Partial<Pick<StepError, "errorName" | "status" | "code">>;

const originalFields = new WeakMap<StepError, Fields>();

/** Returns the code that the SDK or the cluster has given the step, or "". */
export const stepCodeOf = (error: StepError): string => (originalFields.get(error)?.code ? "" : error.code);

function fieldsOf(thrown: unknown): Fields {
  try {
    const chain = causesOf(thrown).map((error) => (error instanceof StepError ? originalFields.get(error) : error));
    const { code: own } = Object(chain[0]);
    const isCode = typeof own === "string" || (typeof own === "number" && !(thrown instanceof DOMException)); // whose number only repeats its name
    const code = isCode ? own : undefined;
    const isUnnamed = thrown instanceof Error && thrown.name === "Error" && thrown.toString === Error.prototype.toString;
    const className = isUnnamed ? thrown.constructor.name : "";
    return {
      errorName: className && className !== "Error" ? className.slice(0, maxFieldChars) : undefined,
      status: chain.map(statusOf).find((status) => status > 0),
      code: code === undefined || reservedCodes.includes(String(code)) ? undefined : String(code).slice(0, maxFieldChars),
    };
  } catch { // a getter of the error has thrown
    return {};
  }
}

function restoreFields(error: StepError, json: string): void {
  try {
    const { errorName, status, code } = JSON.parse(json) as Fields;
    const fields = { errorName, status, code: error.code ? undefined : code };
    originalFields.set(error, fields);
    for (const [name, value] of Object.entries(fields)) if (value) Object.defineProperty(error, name, { value, writable: true, configurable: true });
  } catch { // the line is a part of the error's own text
  }
}

/** Returns the text that a failed step saves, which stepErrorOf takes apart. */
export function describeFully(thrown: unknown): string {
  const causes = describe(causesOf(thrown).slice(1).map(describe).join("\n"));
  const fields = JSON.stringify(fieldsOf(thrown));
  const frames = framesOf(thrown);
  const stack = describe((fields === "{}" ? frames : [`    ${fields}`, ...frames]).join("\n"));
  return describe(thrown) + (causes && causeMark + causes) + (stack && stackMark + stack);
}

export function stepErrorOf(step: Step): StepError {
  const [head, stack] = (step.error ?? "").split(stackMark);
  const [text, ...causes] = head.split(causeMark);
  const code = step.error_code ?? (text.startsWith(timedOutMark) ? "timed_out" : "");
  const error = new StepError(step.name, text, code, step.task_id);
  if (causes.length > 0) Object.defineProperty(error, "cause", { value: causes.join("\n"), writable: true, configurable: true });
  const fields = stack?.match(fieldsLine);
  if (fields) restoreFields(error, fields[1]);
  if (stack) error.stack = `${error}\n${stack.replace(fieldsLine, "")}`;
  return error;
}
