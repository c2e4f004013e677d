// The value of a model's or a tool's step.

import { createHash } from "node:crypto";
import type { Label } from "../adapters/common/matching.js";
import { pack, unpack } from "../core/framework-values.js";
import type { Step } from "../core/step-types.js";
import type { Frame } from "./frame.js";
import { privateMembers, splitValue } from "./private-values.js";
import { type GraphUsage, graphUsageOf, uncountedBytes, withoutGraphs } from "./saved-graphs.js";
import { saveValue } from "./steps.js";
import type { Change } from "./tool-state/timeline.js";

const partBytes = 384 << 10; // a larger value is split, because a step holds at most 1 MiB and a proxy may pass less
const maxResultBytes = 16 << 20;
const maxChangeBytes = 16 << 20; // of one task, so that they leave room for its other steps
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
  const result = hasChanges && "result" in outcome ? outcome.result as { changes: Change[] } : undefined;
  const changes = (result ?? outcome).changes ?? [];
  const usage = graphUsageOf(frame, name, changes);
  if (!usage.lacksGraphs) return store(frame, name, outcome, { call, ...usage }, took, hasChanges);
  const reduced = { ...(result ?? outcome), changes: withoutGraphs(changes) };
  return store(frame, name, result ? { result: reduced } : reduced as Outcome, { call, ...usage }, took, hasChanges);
}

async function store(frame: Frame, name: string, outcome: Outcome, fields: GraphUsage & { call?: Label }, took: number, hasChanges = false): Promise<void> {
  const [field, value] = "error" in outcome ? ["error", outcome.error] : ["result", outcome.result];
  const changes = outcome.changes?.length ? outcome.changes : undefined;
  const size = changes ? Buffer.byteLength(JSON.stringify(changes)) : 0;
  const patchBytes = changes ? Buffer.byteLength(JSON.stringify(withoutGraphs(changes))) : 0;
  const changeBytes = size > uncountedBytes ? patchBytes : undefined; // it also marks a value in parts as one with changes
  if (patchBytes > uncountedBytes && [...frame.journal.history.steps.values()].reduce((sum, { value }) => sum + (Object(value).changeBytes ?? 0), patchBytes) > maxChangeBytes) {
    frame.attempt.cluster.warn(`the tools' changes in task ${frame.attempt.lease.task_id} exceed ${maxChangeBytes >> 20} MiB, so a replay cannot restore those of step "${name}"; store the data with t.file`);
    return store(frame, name, { ...outcome, changes: undefined }, { call: fields.call }, took, hasChanges);
  }
  let saved: object;
  let bytes: Buffer;
  try {
    saved = { [field]: pack(value) };
    bytes = Buffer.from(JSON.stringify(saved));
    const graphBytes = hasChanges ? fields.graphBytes ?? 0 : 0;
    if (bytes.length - graphBytes > maxResultBytes) throw new RangeError(`it exceeds ${maxResultBytes >> 20} MiB; store it with t.file`);
  } catch (e) {
    return store(frame, name, { error: new TypeError(`the ${field} of step "${name}" cannot be stored: ${(e as Error).message}`), changes }, fields, took);
  }
  if (changes?.some(({ named }) => named) && !frame.journal.get(stateMarker)) await saveValue(frame, stateMarker, { call: { stage: "state" }, changes: [] }, 0);
  if (bytes.length + size > partBytes) {
    saved = { parts: await (hasChanges ? saveParts(frame, {}, { ...saved, changes }) : saveParts(frame, saved, { changes })) };
  } else if (changes || hasChanges) {
    saved = { ...saved, changes, [privateMembers]: hasChanges ? ["changes", "result.changes"] : ["changes"] };
  }
  await saveValue(frame, name, { ...saved, ...fields, changeBytes }, took);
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
