// The value of a model's or a tool's step.

import { createHash } from "node:crypto";
import type { Label } from "../adapters/common/matching.js";
import { pack, unpack } from "../core/framework-values.js";
import type { Step } from "../core/step-types.js";
import type { Frame } from "./frame.js";
import { privateMembers, splitValue } from "./private-values.js";
import { saveValue } from "./steps.js";
import type { Change } from "./tool-state/timeline.js";

const partBytes = 384 << 10; // a larger value is split, because a step holds at most 1 MiB and a proxy may pass less
const maxResultBytes = 16 << 20;
const maxChangeBytes = 16 << 20; // of one task, so that they leave room for its other steps
const uncountedBytes = 1 << 10; // smaller changes are always saved
/** An SDK without toolState takes this step for a tool call that it cannot read, and so leaves the task to another worker. */
export const stateMarker = "!tool/state";

/** A failure is a value too, because a task's retry deletes failed steps, and later calls depend on it. */
export type Outcome = ({ result: unknown } | { error: unknown }) & { changes?: Change[] };
type Saved = Outcome | { parts: string[] };

export function digest(data: string | Buffer): string {
  return createHash("sha256").update(data).digest("hex").slice(0, 32);
}

export function holdsChanges({ value }: Step): boolean {
  return Object(value).changes?.length > 0 || Object(value).changeBytes > 0;
}

/** Returns the outcome that is saved under the name, if any. */
export function kept(frame: Frame, name: string): Outcome | undefined {
  const step = frame.journal.kept(name, "value");
  if (!step) return undefined;
  let saved = Object(step.value) as Saved;
  if ("parts" in saved) {
    const parts = saved.parts.map((part) => Buffer.from(frame.journal.get(part)?.value as string, "base64"));
    saved = JSON.parse(Buffer.concat(parts).toString()) as Saved;
  }
  if ("result" in saved) return { result: unpack(saved.result), changes: saved.changes };
  if ("error" in saved) return { error: unpack(saved.error), changes: saved.changes };
  throw frame.journal.mismatch(`step_differs: step "${name}" was not saved by a framework adapter; rename the handler's own step, or give the changed code a new target`);
}

/** A value that cannot be stored is saved as an error, so that the call does not run again.
 * A stream ticket reads neither the changes nor, with `hasChanges`, those inside the result. */
export async function save(frame: Frame, name: string, outcome: Outcome, call: Label | undefined, took = 0, hasChanges = false): Promise<void> {
  const [field, value] = "error" in outcome ? ["error", outcome.error] : ["result", outcome.result];
  const changes = outcome.changes?.length ? outcome.changes : undefined;
  const size = changes ? Buffer.byteLength(JSON.stringify(changes)) : 0;
  const changeBytes = size > uncountedBytes ? size : undefined;
  if (changeBytes && [...frame.journal.history.steps.values()].reduce((sum, { value }) => sum + (Object(value).changeBytes ?? 0), size) > maxChangeBytes) {
    frame.attempt.cluster.warn(`the tools' changes in task ${frame.attempt.lease.task_id} exceed ${maxChangeBytes >> 20} MiB, so a replay cannot restore those of step "${name}"; store the data with t.file`);
    return save(frame, name, { ...outcome, changes: undefined }, call, took, hasChanges);
  }
  let saved: object;
  let bytes: Buffer;
  try {
    saved = { [field]: pack(value) };
    bytes = Buffer.from(JSON.stringify(saved));
    if (bytes.length > maxResultBytes) throw new RangeError(`it exceeds ${maxResultBytes >> 20} MiB; store it with t.file`);
  } catch (e) {
    return save(frame, name, { error: new TypeError(`the ${field} of step "${name}" cannot be stored: ${(e as Error).message}`), changes }, call, took);
  }
  if (changes?.some(({ named }) => named) && !frame.journal.get(stateMarker)) await saveValue(frame, stateMarker, { call: { stage: "state" }, changes: [] }, 0);
  if (bytes.length + size > partBytes) {
    saved = { parts: await (hasChanges ? saveParts(frame, {}, { ...saved, changes }) : saveParts(frame, saved, { changes })) };
  } else if (changes || hasChanges) {
    saved = { ...saved, changes, [privateMembers]: hasChanges ? ["changes", "result.changes"] : ["changes"] };
  }
  await saveValue(frame, name, { ...saved, call, changeBytes }, took);
}

/** Returns the names of the parts. They depend on the content, because an earlier attempt may have saved parts of another value. */
async function saveParts(frame: Frame, shown: object, hidden: object): Promise<string[]> {
  const names = [];
  for (const { bytes, isPrivate } of splitValue(shown, hidden, partBytes)) {
    const name = `${isPrivate ? "!" : ""}part/${digest(bytes)}`;
    if (!frame.journal.get(name)) await saveValue(frame, name, bytes.toString("base64"), 0);
    names.push(name);
  }
  return names;
}
