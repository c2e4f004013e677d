// The limit of the graphs in a task's saved changes; see tool-state/references.ts.
//
// A graph repeats the data of its patches, so it must not use up their limit. Once a task has saved a change without its
// graph, a replay uses none: a graph edits a shared object once, which would miss its copies, and a patch edits it on
// each path, which would repeat the edit.

import type { Frame } from "./frame.js";
import type { History } from "./history.js";
import type { Change } from "./tool-state/timeline.js";

const maxGraphBytes = 8 << 20; // of one task
/** Smaller changes and graphs are always saved. */
export const uncountedBytes = 1 << 10;

/** The fields of a step's value that account for its graphs. */
export interface GraphUsage {
  graphBytes?: number;
  lacksGraphs?: true;
}

const lackingByHistory = new WeakMap<History, boolean>();
const usagesIn = ({ steps }: History): GraphUsage[] => [...steps.values()].map(({ value }) => Object(value));
const sizeOf = (changes: Change[]): number => Buffer.byteLength(JSON.stringify(changes));

export function withoutGraphs(changes: Change[]): Change[] {
  return changes.map((change) => {
    const { named } = change;
    return { ...change, named: named && { ...named, graph: undefined, enclosing: named.enclosing?.map(([step, patches]) => [step, patches]) } };
  });
}

/** Decides whether the step can save the graphs of its changes. */
export function graphUsageOf({ attempt, journal }: Frame, step: string, changes: Change[]): GraphUsage {
  const graphBytes = changes.some(({ named }) => named?.graph) ? sizeOf(changes) - sizeOf(withoutGraphs(changes)) : 0;
  if (graphBytes <= uncountedBytes) return {};
  const usages = usagesIn(journal.history);
  if (usages.some(({ lacksGraphs }) => lacksGraphs)) return { lacksGraphs: true };
  if (usages.reduce((sum, usage) => sum + (usage.graphBytes ?? 0), graphBytes) <= maxGraphBytes) return { graphBytes };
  attempt.cluster.warn(`with step "${step}", the changes that share objects in the toolState of task ${attempt.lease.task_id} exceed ` +
    `${maxGraphBytes >> 20} MiB, so a replay restores every reference as a copy; store the data with t.file`);
  return { lacksGraphs: true };
}

/** Returns whether a replay must use the patches. The answer holds for the whole run. */
export function ignoresGraphs({ journal: { history } }: Frame): boolean {
  const isLacking = lackingByHistory.get(history) ?? usagesIn(history).some(({ lacksGraphs }) => lacksGraphs);
  lackingByHistory.set(history, isLacking);
  return isLacking;
}
