// The public types of keyed workflows and published values. Like types.ts, they refer to no Node.js module.

import type { StreamEvent } from "./step-types.js";
import type { Duration, Handle } from "./types.js";

export interface WaitOptions {
  timeout?: Duration;
  signal?: AbortSignal;
}

export interface SignalsOptions {
  /** The batch ends when this long has passed without a signal. Default: it takes only those that have arrived. */
  quiet?: Duration;
  /** Default: 100. */
  max?: number;
  /** Limits the wait for the first signal, which then throws StepError. */
  timeout?: Duration;
}

/** Reads the values that a task, or the runs of a key, have published with t.publish. */
export interface PublishedValues {
  /** Returns the latest value of that name, or undefined. */
  get<T = unknown>(name: string): Promise<T | undefined>;
  /** Returns the value once it exists, or once it equals `value`. It may miss one that is soon replaced.
   * Throws WaitTimeoutError, or RangeError if a task ends without that value. */
  wait<T = unknown>(name: string, value?: T, options?: WaitOptions): Promise<T>;
}

/** A message that a quorum has stored. Its reply is the outcome of the run that reads it. */
export interface Message<Out> {
  readonly id: string;
  /** Waits until a run has read the message. Throws WaitTimeoutError. */
  run(options?: WaitOptions): Promise<Handle<Out>>;
  /** Like Handle.result for the message's run. The result is the state that the run has left. */
  result(options?: WaitOptions): Promise<Out>;
  /** Like Handle.stream for the message's run. */
  stream(options?: { after?: string; signal?: AbortSignal }): AsyncGenerator<StreamEvent, void>;
}

/** A key as the HTTP API describes it. */
export interface KeyStatus {
  readonly open_task_id?: string;
  readonly last_task_id?: string;
  readonly unread: number;
  readonly [field: string]: unknown;
}

/** One key of a keyed workflow. */
export interface KeyHandle<Out> extends PublishedValues {
  readonly key: string;
  /** Returns the result of the key's last completed run, or undefined. */
  state(): Promise<Out | undefined>;
  status(): Promise<KeyStatus>;
  /** Deletes the state and the published values. `erase` also erases the key's runs, and needs the role admin. */
  delete(options?: { erase?: boolean }): Promise<void>;
  /** Returns the handle of an earlier message, from its Message.id. */
  message(id: string): Message<Out>;
}
