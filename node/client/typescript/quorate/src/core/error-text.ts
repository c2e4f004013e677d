// The text of a thrown value, as a log or a task saves it.

const maxErrorChars = 1000; // fits the 4 KiB that a node keeps
export const maxFieldChars = 100;
export const uncaughtMark = "--- uncaught error ---\n"; // in an attempt's log, it ends the handler's own text
export const timedOutMark = "timed_out: ";

/** Returns well-formed text of bounded length for anything that was thrown. */
export function describe(thrown: unknown): string {
  try {
    return Buffer.from(String(thrown).slice(0, maxErrorChars)).toString();
  } catch { // it has no usable toString
    return `a value of type ${typeof thrown} was thrown`;
  }
}
