// Finds the results that a test has supplied in vain, so that the real work has run or would run.

import type { MemoryTask, Spec } from "./cluster.js";

/** Yields each name that matches no task, and its warning. Until the run has ended, only a function's name counts. */
export function* unusedResults(names: readonly string[], tasks: readonly MemoryTask[], hasEnded: boolean): Generator<[name: string, warning: string]> {
  const replaceable = new Set<string>();
  const functions = new Set<string>();
  for (const task of tasks) {
    replaceable.add(task.capability);
    if (task.owner) replaceable.add(task.owner.step);
    for (const step of task.steps.values()) {
      const spec = (step as { task?: Spec }).task; // also of an undo that has not run
      if (spec) replaceable.add(step.name).add(`${spec.action}:${spec.target}`);
      else if (step.kind === "value" || step.kind === "file") functions.add(step.name).add(step.name.replace(/\/\d+$/, ""));
    }
  }
  for (const name of names.filter((each) => !replaceable.has(each))) {
    const problem = `the result supplied for "${name}" has replaced nothing`;
    if (functions.has(name)) {
      yield [name, `${problem}, so that step has run its real function; results replace only children and effects, so mock the function instead`];
    } else if (hasEnded) {
      yield [name, `${problem}; name a child or an effect by its capability or its full step name, or remove the result`];
    }
  }
}
