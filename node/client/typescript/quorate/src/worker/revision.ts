// Decides a run's revision before its handler starts, so that all branches and replays of the handler read the same one.

import { describe } from "../core/error-text.js";
import { ReleaseError } from "../core/errors.js";
import { typeName } from "../core/options.js";
import type { StepPage } from "../steps/journal.js";
import type { Attempt } from "../tasks/attempt.js";
import { UnreadableError } from "../tasks/outcome.js";

const revisionFormat = 9; // the first ledger format in which a run has a revision
const maxRevision = 2 ** 31 - 1;
const retryMs = 5000; // the delay of a run whose revision cannot be saved yet

export function checkedRevision(revision: unknown): number {
  const rule = `use an integer from 0 to ${maxRevision}`;
  if (typeof revision !== "number") throw new TypeError(`revision is ${typeName(revision)}; ${rule}`);
  if (!Number.isInteger(revision) || revision < 0 || revision > maxRevision) throw new RangeError(`revision is ${revision}; ${rule}`);
  return revision;
}

/** Sets attempt.revision, once the kept steps are loaded. Throws if the handler must not start. */
export async function decideRevision(attempt: Attempt): Promise<void> {
  const declared = attempt.declaredRevision;
  if (attempt.revision === 0 && !hasBegun(attempt)) attempt.revision = await offer(attempt, declared);
  const { revision } = attempt;
  if (revision <= declared) return;
  throw new UnreadableError(`step_differs: the run has revision ${revision}, but this handler declares ${declared}; deploy code with revision ${revision} or later`);
}

/** Returns whether the lease shows that an earlier attempt has saved something. Otherwise the cluster decides. */
function hasBegun({ lease, journal }: Attempt): boolean {
  return Boolean(lease.checkpoint) || [...journal?.history.steps.values() ?? []].some((step) => !step.unread);
}

/** Returns the revision that the cluster has given to the run. */
async function offer(attempt: Attempt, revision: number): Promise<number> {
  const { cluster, lease } = attempt;
  if ((lease.ledger_format ?? 0) < revisionFormat && !cluster.inMemory) {
    throw postpone(attempt, `upgrade_not_finished: revision ${revision} needs ledger format ${revisionFormat}; ` +
      "finish the upgrade (see `quorate cluster format`), or remove the revision");
  }
  try {
    const body = { ...attempt.claim, steps: [], revision };
    const page = await cluster.call<StepPage>("POST", `${attempt.path}/steps`, { body, patienceMs: Infinity, signal: attempt.stopping });
    return page.revision ?? 0;
  } catch (e) {
    const reason = attempt.reason();
    if (reason) throw new ReleaseError(`the handler was not started: ${reason}`, { notDone: true });
    throw postpone(attempt, `cannot save the run's revision: ${describe(e)}`);
  }
}

function postpone({ cluster, lease }: Attempt, reason: string): ReleaseError {
  cluster.warn(`task ${lease.task_id} waits to save its revision: ${reason}`);
  return new ReleaseError(reason, { after: retryMs, notDone: true });
}
