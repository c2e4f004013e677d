// The types of task queries and bulk operations.

import type { Duration, TaskState } from "./types.js";

/** Selects the tasks that meet every condition. A time range includes its start and excludes its end. */
export interface TaskFilter {
  /** Default: the app's fleet. */
  fleet?: string;
  state?: TaskState | readonly TaskState[];
  action?: string;
  target?: string;
  agent?: string;
  session?: string;
  /** An empty or undefined value is an error, so that a missing ID cannot select the tasks of all customers. */
  customer?: string;
  parent?: string;
  /** Omits children. Forks and the tasks that handlers submit still match. */
  noParent?: true;
  /** The idempotency key. */
  key?: string;
  /** A task ID, or at least its last six characters. */
  id?: string;
  /** With `until`, bounds the time of creation. A duration such as "2h" is an age. */
  since?: Date | Duration;
  until?: Date | Duration;
  finishedSince?: Date | Duration;
  finishedUntil?: Date | Duration;
  retrying?: true;
  deadLetters?: true;
  rollbackFailed?: true;
  /** Text in the error, ignoring case. */
  error?: string;
  /** The exact innermost error, or the cause of a group, which has * in place of IDs. */
  cause?: string;
  /** Text in the error or the description. */
  text?: string;
  /** An ID, key, capability, session or agent. */
  name?: string;
  /** Like `name` if a task has that name, and otherwise like `text`. */
  search?: string;
}

export type BulkVerb = "cancel" | "retry" | "dismiss" | "purge";

export interface BulkOptions {
  /** Only counts the tasks. */
  dryRun?: boolean;
  /** From a dry run or an interrupted call. Tasks that were created or finished later are left alone. Default: now. */
  cutoff?: string;
  /** For the audit log. */
  reason?: string;
  /** Allows an empty filter. */
  all?: boolean;
  /** Receives the totals after each request. */
  progress?: (total: BulkResult) => void;
  signal?: AbortSignal;
}

/** Counts the tasks that refused a bulk operation with one error code, and describes the first. */
export interface BulkSkip {
  readonly code: string;
  readonly count: number;
  readonly task_ids: readonly string[];
  readonly detail: string;
  readonly hint?: string;
}

export interface BulkResult {
  readonly cutoff: string;
  readonly matched: number;
  readonly done: number;
  /** Of the tasks that are not skipped, those that a workflow's step created. */
  readonly children: number;
  /** Of the tasks that are not skipped, those that had been dismissed before. */
  readonly dismissed: number;
  /** By error code. */
  readonly skipped: Readonly<Record<string, BulkSkip>>;
}
