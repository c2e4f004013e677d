// The public types of durable steps. Like types.ts, they refer to no Node.js module.

import type { StepError } from "./errors.js";
import type { SignalsOptions } from "./keyed-types.js";
import type { Duration, Handle, SubmitOptions, Task, TaskState } from "./types.js";

export interface StepOptions {
  /** Tries beyond the first, in place of the task's retries. Default: 2 in each attempt of the task, and 0 in an effect's handler. */
  retries?: number;
  /** The first backoff, which then doubles. One of more than a second suspends the task. Default: 200 ms. */
  retryDelay?: Duration;
  /** Limits one try. The function is then abandoned, so read t.abortSignal inside it to stop its work. */
  timeout?: Duration;
  /** How long the step, or a whole map, waits in an outage before it throws. 0 turns that off.
   * Default: that of the enclosing step, the task or the app, unless the step has its own retries. */
  outageWait?: Duration;
}

export interface Identified {
  /** The data that the call depends on. A replay gives it the saved step with the same identity. `null` means none. */
  identity?: unknown;
}

type Issue = { readonly message: string; readonly path?: readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined };
type Validation<T> = { readonly value: T; readonly issues?: undefined } | { readonly issues: readonly Issue[] };

/** A function that returns the value or throws, or a Standard Schema, such as one of Zod or Valibot. */
export type Validator<T> =
  | ((value: unknown) => T)
  | { readonly "~standard": { readonly validate: (value: unknown) => Validation<T> | Promise<Validation<T>> } };

export interface Parsed<T> {
  /** Checks and converts the JSON value, in the first run and in every replay. It gets an integer that a number would round as a string. */
  parse?: Validator<T>;
}

export interface MapOptions<In = unknown> extends StepOptions {
  /** Returns the part of an item that identifies it in a replay. Default: all of it. With `null`, items match by position. */
  identity?: ((item: In) => unknown) | null;
  /** How many calls run at once. Default: 8. */
  concurrency?: number;
}

export interface CallOptions extends Omit<SubmitOptions, "parent"> {
  /** The child continues when this task ends. */
  detached?: boolean;
  /** How long a child without its own retries is retried in an outage before it fails. Default: that of the enclosing step, the task or the app. */
  outageWait?: Duration;
}

export interface Undoable<In> {
  /** The task that undoes the child, and gets the same input and customer. Unlike with `t.undo`, it is saved together with the call. */
  undo?: Task<In, unknown>;
}

export type CallArguments<In, Options = CallOptions> = undefined extends In ? [input?: In, options?: Options] : [input: In, options?: Options];

export interface MapCallOptions<In> extends Omit<CallOptions, "key" | "customer"> {
  /** Returns the idempotency key of an item's child. */
  key?: (item: In, index: number) => string;
  /** The customer of all children, or a function that returns that of an item's child. */
  customer?: string | ((item: In, index: number) => string);
}

export interface AskOptions extends Identified {
  /** The only caller who may answer. Default: any approver or submitter of the fleet. */
  to?: string;
  /** A JSON Schema that the answer must match. */
  schema?: object;
  timeout?: Duration;
}

export interface FileOptions extends StepOptions {
  /** Default: by the name's extension, or application/octet-stream. */
  contentType?: string;
}

/** Text or bytes, whole or in pieces. A ReadableStream, such as a response's body, and a Blob also work. */
export type Chunks = string | Uint8Array | Iterable<string | Uint8Array> | AsyncIterable<string | Uint8Array> | ReadableStream<string | Uint8Array> | Blob;

/** A wait for a child, a time, a signal or an answer. It opens at once, and the handler waits only when it is awaited. */
export interface Wait<T> extends Promise<T> {
  /** The full name of its step, such as "approve~2" or "go#1". */
  readonly step: string;
}

/** The key and the value of the wait that finished first. */
export type Winner<Waits> = { [K in keyof Waits]: { winner: K; value: Awaited<Waits[K]> } }[keyof Waits];

/** A stored file. A handler can return it as its result. */
export interface StoredFile {
  readonly task_id: string;
  readonly name: string;
  readonly size: number;
  readonly sha256: string;
  readonly content_type?: string;
}

/** A step as the HTTP API describes it. */
export interface Step {
  readonly seq: number;
  readonly name: string;
  readonly kind: "value" | "child" | "sleep" | "signal" | "question" | "file" | "undo";
  readonly state: "open" | "done" | "failed";
  readonly value?: unknown;
  readonly error?: string;
  readonly error_code?: string;
  readonly task_id?: string;
  readonly question?: { readonly text: string; readonly to?: string; readonly schema?: unknown };
  readonly due_at?: string;
  readonly unread?: boolean;
  /** Orders the signals that were messages to a key. */
  readonly message_number?: number;
  readonly streamed?: boolean;
  readonly fingerprint?: string;
  readonly scope?: string;
  readonly unreached?: boolean;
  readonly mismatched?: boolean;
  readonly retryable?: boolean;
  /** It has failed because a service was unavailable. */
  readonly outage?: boolean;
  /** How often its function was called, if more than once. */
  readonly tries?: number;
  readonly undone?: boolean;
  readonly by?: string;
  readonly opened_at: string;
  readonly at: string;
}

/** An event of a task's stream. After `reset`, discard the text of that step. Pass `id` as `after` to resume. */
export type StreamEvent = { readonly id: string } & (
  | { readonly type: "text"; readonly step: string; readonly text: string }
  | { readonly type: "reset"; readonly step: string }
  | ({ readonly type: "step" | "question" } & Step)
  | { readonly type: "end"; readonly state: TaskState; readonly result?: unknown; readonly error?: string }
);

/** The durable operations of a handler. After a crash or a wait, the handler runs again from the top,
 * and each operation that had finished returns its saved outcome. A saved failure is thrown as StepError. */
export interface Steps {
  /** Runs the function, unless the step is saved. The value passes through JSON, also the first time. */
  step<T>(name: string, run: () => T | PromiseLike<T>, options?: StepOptions & Identified & Parsed<T>): Promise<T>;
  /** Runs a child task for each item, as the steps name/0, name/1 and so on. A failure affects only its item. */
  map<In, Out>(name: string, task: Task<In, Out>, items: Iterable<In>, options?: MapCallOptions<In> & Parsed<Out>): Promise<(Out | StepError)[]>;
  /** Runs the function for each item, as the steps name/0, name/1 and so on. A failure affects only its item. */
  map<In, Out>(name: string, run: (item: In) => Out | PromiseLike<Out>, items: Iterable<In>, options?: MapOptions<In> & Parsed<Out>): Promise<(Out | StepError)[]>;
  /** Creates a child task, once, and returns its result. */
  call<In, Out>(name: string, task: Task<In, Out>, ...args: CallArguments<In, CallOptions & Undoable<In> & Parsed<Out>>): Wait<Out>;
  /** Creates a child task, once, and returns its handle without waiting for it. */
  start<In, Out>(name: string, task: Task<In, Out>, ...args: CallArguments<In, CallOptions & Undoable<In>>): Promise<Handle<Out>>;
  /** Saves the task that undoes the step `name` if this task fails for good, is cancelled or times out. Undo tasks run newest first.
   * Call it before the step; the task must succeed if there is nothing to undo. Inside a step or a tool, it undoes that one. */
  undo<In>(name: string, task: Task<In, unknown>, ...args: undefined extends In ? [input?: In] : [input: In]): Promise<void>;
  /** Waits for a duration or until a time, by the cluster's clock. */
  sleep(name: string, time: Duration | Date): Wait<null>;
  /** Waits for the next signal with this name. One that was sent earlier is queued. */
  signal<T = unknown>(name: string, options?: { timeout?: Duration } & Parsed<T>): Wait<T>;
  /** Waits for one signal, then takes more until `quiet` passes without one, or it has `max`. Returns their values. */
  signals<T = unknown>(name: string, options?: SignalsOptions & Parsed<T>): Promise<T[]>;
  /** A step that passes a secret URL to the function, which gives it to another service. Returns the name of a signal.
   * Each POST of a new body to the URL becomes that signal, so read it in a loop until the expected event arrives.
   * The URL starts with the app's `publicUrl`, and works until the task ends or continues.
   * An interrupted function runs again with the same URL. It may call an effect, and its result is discarded. */
  callback(name: string, run: (url: string) => unknown, options?: StepOptions & Identified): Promise<string>;
  /** Saves values for a handle's `get` and `wait`. It is a step, so a replay does not bring back an older value. */
  publish(values: Readonly<Record<string, unknown>>): Promise<void>;
  /** Waits for a person's answer. */
  ask<T = string>(name: string, text: string, options?: AskOptions & Parsed<T>): Wait<T>;
  /** Waits for the first of several waits, and saves which one it was. A signal that loses is not consumed.
   * A question that loses is withdrawn, and asked again if the handler waits for it later. */
  first<Waits extends Readonly<Record<string, Wait<unknown>>>>(name: string, waits: Waits): Promise<Winner<Waits>>;
  /** Like step, but sends each piece of text to the task's readers at once. Returns the whole text. */
  stream(name: string, run: () => Chunks | PromiseLike<Chunks>, options?: StepOptions & Identified): Promise<string>;
  /** Stores a file, unless it is stored. Content from a function is tried again like a step; an error in other content fails the attempt. */
  file(name: string, content: Chunks | PromiseLike<Chunks> | (() => Chunks | PromiseLike<Chunks>), options?: FileOptions): Promise<StoredFile>;
}
