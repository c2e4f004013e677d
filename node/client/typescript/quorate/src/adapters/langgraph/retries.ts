// Stops a graph whose thread is ahead of its toolState.
//
// A retry from a step deletes the saved changes of tools, but leaves the thread as it is, so those tools would not run again.
// Each checkpoint and write therefore names the latest step that has changed the state. A retry always deletes the latest steps.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Frame } from "../../steps/frame.js";
import { holdsChanges, stateMarker } from "../../steps/saved-calls.js";
import type { Attempt } from "../../tasks/attempt.js";

export interface LatestChange {
  task: string;
  call?: string;
  step: string;
}

const watched = new AsyncLocalStorage<{ frame: Frame; thread: string }>();

const owners = new WeakMap<Attempt, Promise<string>>();

/** A task that continues keeps its ID and rightly has no steps, so it counts as another task. */
function ownerOf(attempt: Attempt): Promise<string> {
  const { cluster, lease, path, stopping } = attempt;
  const owner = owners.get(attempt) ?? cluster.call<{ continuations?: number }>("GET", path, { patienceMs: Infinity, signal: stopping })
    .then(({ continuations = 0 }) => `${lease.task_id}/${continuations}`);
  owners.set(attempt, owner);
  return owner;
}

/** Encloses one try of a graph's step. */
export function watchingThread<T>(frame: Frame, threadDigest: string, run: () => T): T {
  return watched.run({ frame, thread: `:${threadDigest}` }, run);
}

export async function latestChange(call: string | undefined): Promise<LatestChange | undefined> {
  const store = watched.getStore();
  if (!store?.frame.journal.get(stateMarker)) return undefined;
  const { journal, attempt } = store.frame;
  const steps = [...journal.history.steps.values()].filter((step) => step.name.includes(store.thread) && holdsChanges(step));
  if (steps.length === 0) return undefined;
  return { task: await ownerOf(attempt), call, step: steps.reduce((a, b) => (a.seq > b.seq ? a : b)).name };
}

/** Fails the task if it has lost changes that precede a checkpoint or a write. A fork has the call of its original. */
export async function requireChanges(latest: LatestChange | undefined, call: string | undefined): Promise<void> {
  const frame = watched.getStore()?.frame;
  if (!frame || !latest || frame.journal.get(latest.step)) return;
  if (latest.call !== call && latest.task !== await ownerOf(frame.attempt)) return;
  throw frame.journal.fail(`a retry has deleted step "${latest.step}" with its changes to toolState, and the graph's thread is already past that tool; ` +
    "submit a new task, or give the graph a new thread ID");
}
