// Warns about a step that precedes an interrupt in its node.
//
// The call that resumes the graph is a new step, so the node's steps get new names and run again. Reusing their values by
// name would break loops. Instead, a try notes which of LangGraph's tasks has started each step, and QuorateSaver reports
// the tasks that end with an interrupt.

import { AsyncLocalStorage } from "node:async_hooks";
import type { Frame, StepObserver } from "../../steps/frame.js";
import { append, isPublish } from "../../steps/history.js";

/** The channel to which an interrupted task writes. */
export const interruptChannel = "__interrupt__";

const internalStep = /\/![^/]*$|!undo(~\d+)?$/;

type ConfigReader = () => { configurable?: { checkpoint_ns?: string } } | undefined;

/** The steps of one try of a graph's step. */
class NodeSteps implements StepObserver {
  private readonly byTask = new Map<string, string[]>();
  private readonly keyed = new Set<string>();

  constructor(private readonly frame: Frame, private readonly nodeConfig: ConfigReader) {}

  noteStep(step: string): void {
    const namespace = this.nodeConfig()?.configurable?.checkpoint_ns ?? ""; // it ends with the ID of the task
    if (!isPublish(step) && !internalStep.test(step)) append(this.byTask, namespace.slice(namespace.lastIndexOf(":") + 1), step);
  }

  noteKey(step: string): void {
    this.keyed.add(step);
  }

  warn(taskId: string): void {
    const { journal, attempt: { cluster, lease } } = this.frame;
    const repeated = this.byTask.get(taskId)?.find((step) => journal.get(step) && !this.keyed.has(step));
    if (!repeated) return;
    cluster.warnOnce(`interrupt ${lease.action}:${lease.target}`,
      `step "${repeated}" of task ${lease.task_id} runs again when the graph resumes, because it precedes interrupt() in its node; ` +
      "move it to an earlier node, or use t.ask instead of interrupt()");
  }
}

const watched = new AsyncLocalStorage<NodeSteps>();

/** Encloses one try of a graph's step. */
export function watchingSteps<T>(frame: Frame, nodeConfig: ConfigReader, run: () => T): T {
  const steps = new NodeSteps(frame, nodeConfig);
  frame.observer = steps;
  return watched.run(steps, run);
}

export function noteInterrupt(taskId: string): void {
  watched.getStore()?.warn(taskId);
}
