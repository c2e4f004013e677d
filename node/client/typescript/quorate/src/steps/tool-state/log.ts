// The warnings and errors about the data of one tool.

import type { Frame } from "../frame.js";

export class ToolLog {
  constructor(private readonly caller: Frame, private readonly tool: string) {}

  /** Warns once for each tool and subject. */
  warn(subject: string, problem: string): void {
    this.warnOncePerHandler(`${this.tool} ${subject}`, problem);
  }

  warnOncePerHandler(subject: string, problem: string): void {
    const { cluster, lease } = this.caller.attempt;
    cluster.warnOnce(`state ${lease.action}:${lease.target} ${subject}`, `the tool "${this.tool}" of task ${lease.task_id} ${problem}`);
  }

  warnOfUnsaved(path: string): void {
    this.warn(path, `has changed "${path}", which a replay cannot restore; if the handler needs it, store plain data, and use t.undo for a cleanup`);
  }

  warnOfSize(name: string, limit: number): void {
    this.warn(name, `can change "${name}", which exceeds ${limit} values, so a replay would lose the changes; keep the data that tools change in a smaller object`);
  }

  /** Fails the task, and returns the error to throw. */
  fail(problem: string): Error {
    return this.caller.journal.fail(`invalid_value: a replay cannot restore the changes of the tool "${this.tool}": ${problem}`);
  }

  /** Ends the attempt because the saved changes do not fit the data, and returns the error to throw. */
  mismatch(problem: string): Error {
    return this.caller.journal.mismatch(`step_differs: the tool "${this.tool}" ${problem}`);
  }
}
