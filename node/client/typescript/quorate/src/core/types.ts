// The public types. They refer to no Node.js module, so that a project needs no @types/node.

import type { KeyHandle, Message, PublishedValues } from "./keyed-types.js";
import type { Middleware } from "./middleware-types.js";
import type { Step, Steps, StreamEvent, Validator } from "./step-types.js";

/** Milliseconds, or text such as "500ms", "1h30m" or "7d". */
export type Duration = number | string;

/** Where to report connection failures and failed attempts. `console` is one. */
export interface Logger {
  warn(message: string): void;
}

export interface AppOptions {
  /** Node addresses. Default: QUORATE_API, the saved login, or http://127.0.0.1:7700. */
  api?: string | readonly string[];
  /** Default: QUORATE_TOKEN, the content of the file QUORATE_TOKEN_FILE, or the saved login's. */
  token?: string;
  /** A CA fingerprint (sha256:…) or the path of a PEM file. Default: QUORATE_TLS_CA, the saved login's, or Node.js's roots. */
  ca?: string;
  /** The name of a saved login. Default: the most recent one. */
  login?: string;
  /** The fleet to submit to and to work for. Default: the token's. */
  fleet?: string;
  /** How long a request is retried; 0 retries forever. Default: QUORATE_PATIENCE or 30 seconds. */
  patience?: Duration;
  /** Whether to fail over to nodes that the cluster lists. Default: true. */
  discover?: boolean;
  /** Default: console. */
  logger?: Logger;
  /** Rejects a replay that differs from its saved steps, and values that JSON would change. Default: whether QUORATE_STRICT is 1. */
  strict?: boolean;
  /** How long a step waits out an outage before it throws, such as "10m". A task or a step can set its own. */
  outageWait?: Duration;
  /** Returns whether an error is an outage. After undefined, it gets the error's causes, and then the built-in rules apply.
   * It may be called several times for one error, and is not called for a PermanentError. */
  isOutage?: (error: unknown) => boolean | undefined;
  /** Hooks around each run of a handler and each try of a step's function. The first is outermost. */
  middleware?: readonly Middleware[];
  /** Where other services reach the nodes, for the URLs of `t.callback`. Default: QUORATE_PUBLIC_URL. */
  publicUrl?: string;
  /** Whether a step's call that must wait for a budget, a pause or an approval throws, which releases the step's locks.
   * With false, it stays pending until the other steps have finished, so a shared lock can deadlock. Default: true. */
  unwindWaits?: boolean;
  /** Whether a worker that has reconnected keeps its leases when a frozen or partitioned node returns and sees the old
   * connection close. While a node is frozen, a crashed worker's leases can end about 0.1 s later. Default: false. */
  identifyProcess?: boolean;
}

export interface RunOptions {
  /** How many handlers run at once. A handler that waits for another task's result does not count. Default: 8. */
  slots?: number;
  /** A fixed ID, which only one process may use. Default: `name` and a random suffix. */
  agentId?: string;
  /** The deployment, whose replicas and restarts share evidence and certificates. It replaces the host name in the generated ID. */
  name?: string;
  /** Identifies the worker's code, such as a commit. Evidence and certificates apply to one version. */
  version?: string;
  /** How long handlers may continue after a stop. Their tasks are then released without using an attempt. Default: 25 seconds. */
  drain?: Duration;
  /** Stops the worker when it aborts. Without it, SIGTERM and SIGINT do. */
  signal?: AbortSignal;
}

/** Defaults for a capability's tasks. Those of a handler apply to every submitter once its worker has started. */
export interface TaskOptions {
  /** Attempts beyond the first. Default: 3, or as many as last 30 minutes in an outage. Setting this or retryDelay replaces both. */
  retries?: number;
  retryDelay?: Duration;
  lease?: Duration;
  attemptTimeout?: Duration;
  deadline?: Duration;
  priority?: "low" | "normal" | "high" | "critical";
  /** The classification of the data that the task accesses, for compliance rules. */
  dataClass?: string;
  compliance?: { regulation_refs?: readonly string[]; data_classification?: string; result_classification?: string };
}

/** Limits how many of a capability's tasks run and start, across all workers. */
export interface Limit<In = Record<string, unknown>> {
  /** A field of the input, or a function of it. Keys take turns. */
  key?: string | ((input: In) => string | number);
  /** Running tasks in total. */
  running?: number;
  /** Running tasks for each key. */
  each?: number;
  /** Starts for each key, or in total if there is no key, such as "10/m". */
  rate?: string;
  /** Starts in total, with the same period as `rate`. */
  totalRate?: string;
  /** A started task counts towards `running` and `each` until it finishes, also while it waits. */
  unfinished?: boolean;
}

/** A declaration's defaults, limit and schedule. A worker stores the last two when it starts. */
export interface DeclareOptions<In> extends TaskOptions {
  limit?: Limit<In>;
  /** How long the handler's steps and children wait in an outage before they throw. Set it if the handler catches errors,
   * has steps in `finally` or uses t.map. Only app.task accepts it. Default: the app's, or 0. */
  outageWait?: Duration;
  /** To change the handler only for new runs, raise it, and test `t.revision`. Upgrade every worker's SDK first. Only app.task accepts it. */
  revision?: number;
  /** Checks and converts the input. A task that it rejects goes to other capable workers, and then fails. */
  parse?: Validator<In>;
  /** Only `send` starts the handler, for one run per key at a time. Its input is the key's state, undefined at first.
   * Its result is the next state; null or undefined deletes it. */
  keyed?: boolean;
  /** How long a key's state outlives its last run. Default: until it is deleted. */
  stateTtl?: Duration;
  /** Submits a task at the times of this cron expression. */
  cron?: string;
  /** An IANA time zone. Default: UTC. */
  zone?: string;
  /** Whether to submit a task while the previous one is unfinished. Default: "skip". */
  overlap?: "skip" | "allow";
  /** Which of the times that passed during an outage get a task. Default: "last". */
  missed?: "last" | "all" | "none";
  /** The input of the scheduled tasks. */
  input?: In;
  /** The customer of the scheduled tasks. */
  customer?: string;
}

export interface RequestOptions {
  /** How long the server may hold the request, for a long poll. */
  wait?: Duration;
  signal?: AbortSignal;
}

export interface SubmitOptions extends TaskOptions {
  /** The idempotency key. With the same key and input, a submission returns the existing task. */
  key?: string;
  delay?: Duration;
  /** IDs of tasks that must complete first. */
  after?: readonly string[];
  parent?: string;
  session?: string;
  /** The task is listed and charged under this customer. Default: that of its creator or parent, from which it must not differ. */
  customer?: string;
  affinity?: string;
  description?: string;
  traceparent?: string;
}

/** The options of all tasks, or a function that returns those of each task, such as its key. */
export type SubmitManyOptions<In> = (SubmitOptions & { key?: undefined }) | ((input: In, index: number) => SubmitOptions);

export type Handler<In, Out> = (t: Context, input: In) => Out | PromiseLike<Out>;

/** An effect or a verifier. A function with exactly one parameter gets the input, and no context. */
export type EffectFunction<In, Out> = Handler<In, Out> | ((input: In) => Out | PromiseLike<Out>);

export type EffectInput<F> = F extends (...args: infer P) => unknown ? (P extends [] ? void : P extends [infer In] ? In : P[1]) : never;

/** Rejects the functions whose form cannot be told from their number of parameters. */
export type Unambiguous<F> = F extends (...args: infer P) => unknown
  ? P extends [] | [unknown, unknown] ? unknown
    : P extends [infer In] ? (0 extends 1 & In ? unknown : [In] extends [Context] ? "a single parameter is the input; write (t, _input: void) => …" : unknown)
    : "optional parameters are ambiguous; write (input) => … or (t, input) => …"
  : never;

/** A verifier's finding. If the effect happened, `result` becomes its result. */
export type Verdict<Out> = boolean | { happened: boolean | "partial"; result?: Out };

export interface EffectOptions<In, Out> extends DeclareOptions<In> {
  /** Finds out whether the effect happened. It gets the effect's input and key. Without it, a person decides. */
  verify?: EffectFunction<In, Verdict<Out>>;
  /** How long a request can still take effect after the handler has failed. An earlier "no" does not count. */
  verifyAfter?: Duration;
  /** The number of people who must approve each task. */
  approvers?: number;
}

/** A declared capability, through which tasks are submitted. */
export interface Task<In, Out> {
  readonly capability: string;
  /** Resolves once a quorum has stored the task. In a handler, a replay does not repeat it once a later step has started. */
  submit(...args: undefined extends In ? [input?: In, options?: SubmitOptions] : [input: In, options?: SubmitOptions]): Promise<Handle<Out>>;
  /** Returns the handle of a task that was submitted earlier, by its ID or its idempotency key. */
  handle(id: string): Handle<Out>;
  /** Never set. It lets the compiler infer In from a DeclaredTask. */
  readonly "~task"?: Task<In, Out>;
}

/** A task that an App has declared. Further methods belong here, because programs write their own Task objects. */
export interface DeclaredTask<In, Out> extends Task<In, Out> {
  /** Submits one task per input, in batches, and returns a handle or an error for each, in order. It is not atomic.
   * After an UnavailableError the task may exist; submit it again with the error's `key`. */
  submitMany(inputs: Iterable<In>, options?: SubmitManyOptions<In>): Promise<(Handle<Out> | Error)[]>;
  /** Appends a message to the mailbox of a key, and starts a run if none is open. Await it before a message that must follow.
   * A repeated `id` is delivered once. A full mailbox is retried for the app's patience; after an UnavailableError,
   * send again with its `key` as `id`. In a handler the call is a step, so a replay does not repeat it.
   * A message inherits no customer. The first one that names a `customer` gives it to the key and its later runs. */
  send(key: string, name: string, value?: unknown, options?: { id?: string; customer?: string }): Promise<Message<Out>>;
  /** Returns the handle of a key of a keyed workflow. */
  handle(of: { key: string }): KeyHandle<Out>;
  handle(id: string): Handle<Out>;
}

export type TaskState =
  | "submitted" | "awaiting_approval" | "ready" | "assigned" | "running" | "unknown" | "rolling_back"
  | "completed" | "failed" | "cancelled" | "timed_out" | "rolled_back";

/** A task as the HTTP API describes it. */
export interface TaskStatus {
  readonly task_id: string;
  readonly state: TaskState;
  readonly attempts: number;
  readonly error?: string;
  readonly [field: string]: unknown;
}

/** A submitted task. */
export interface Handle<Out> extends PublishedValues {
  /** The task's ID. A handle that was made from a key has the key here until its first use. */
  readonly id: string;
  /** Waits for the task, through any outage. Throws TaskFailedError, WaitTimeoutError or OutcomeUnknownError. */
  result(options?: { timeout?: Duration; signal?: AbortSignal }): Promise<Out>;
  /** Cancels the task and returns its state, which is "unknown" for an effect that was running. */
  cancel(reason?: string): Promise<TaskState>;
  status(): Promise<TaskStatus>;
  /** Returns the retained log text of the task's attempts. */
  logs(): Promise<string>;
  /** Yields the task's text, steps and questions from the start, or after an event's ID, until it ends. It resumes at any node. */
  stream(options?: { after?: string; signal?: AbortSignal }): AsyncGenerator<StreamEvent, void>;
  /** Sends a signal, which is queued until the handler waits for it. A repeated key is delivered once. */
  signal(name: string, value?: unknown, options?: { key?: string; by?: string }): Promise<void>;
  /** Answers the task's open question, and throws if it has not been asked. `by` names the person on a cluster without authentication. */
  answer(name: string, value: unknown, options?: { by?: string }): Promise<void>;
  /** Returns the task's steps, in the order of their last change. */
  steps(): Promise<Step[]>;
  /** Returns the content of a file that the task has stored. */
  file(name: string): Promise<Uint8Array>;
  /** Runs the task again from its failure or from the given step, or wakes it if it is suspended. Only undone effects are repeated.
   * If other steps ran after the failure, it needs a step, or `force` to continue from the failure. */
  retry(fromStep?: string, options?: { force?: boolean }): Promise<void>;
  /** Returns a copy of the task that runs the step and all later ones again. Effects are not repeated. */
  fork(fromStep?: string, options?: { key?: string; force?: boolean }): Promise<Handle<Out>>;
  /** Creates a URL with which a browser follows the task without a token. With the scope "progress", it reads only streamed text,
   * published values and the final state. Without a scope, it also reads every step, question and file, and the result. */
  ticket(options?: { scope?: "progress"; origin?: string; ttl?: Duration }): Promise<{ url: string; ticket: string; expires_at: string; scope?: "progress" }>;
}

/** The settings with which a model's client calls through a credential, at the cost of the running task. */
export interface ProxySettings {
  /** Stands for the credential's origin. OpenAI's client needs "/v1" after it. */
  readonly baseURL: string;
  /** The client's API key. It names this attempt's lease, and is refused once the task is cancelled. */
  readonly token: string;
  readonly headers: Record<string, string>;
  /** Trusts the cluster's CA, adds the key and the headers, and lets the task wait for a tool's approval. */
  readonly fetch: typeof fetch;
}

/**
 * The settings for a client that is created outside any task. It infers each call's task from the async context.
 * Behind a queue, that can be another task, with another budget and data class. Prefer `t.proxy`, which names its task.
 */
export interface SharedProxy {
  /** Stands for the credential's origin. OpenAI's client needs "/v1" after it. */
  readonly baseURL: string;
  /** A placeholder for the client's API key. `fetch` replaces it. */
  readonly token: string;
  /** Like that of ProxySettings, with the calling attempt's key. Outside a handler, it sends the app's token. */
  readonly fetch: typeof fetch;
}

/** A named resource, or files of a repository. */
export type Resource = string | (({ name: string } | { repository: string; paths: readonly string[] }) & { shared?: boolean; timeout?: Duration });

export interface Reservation {
  readonly id: string;
  /** A fencing token for the reserved resource. */
  readonly epoch: number;
}

export interface HandoffOptions {
  agent?: string;
  person?: string;
  capability?: string;
  timeout?: Duration;
}

/** The first argument of a handler. */
export interface Context extends Steps {
  readonly id: string;
  readonly agentId: string;
  readonly capability: string;
  readonly attempt: number;
  /** The lease's fencing token. */
  readonly epoch: number;
  /** The idempotency key, which is the same in every attempt. The retry of a rollback appends ~2, ~3 and so on. A verifier gets the effect's key. */
  readonly key: string;
  /** The key of a keyed run, or "". All runs of the key share it, so it is no idempotency key. */
  readonly runKey: string;
  /** The handler's revision when this run began, or 0 if it declared none. */
  readonly revision: number;
  /** The submitted context. For a verifier, it describes the effect. */
  readonly context: unknown;
  readonly fleet: string;
  readonly session: string;
  /** The task's customer, or "". Its children, submissions and proxied calls inherit it. */
  readonly customer: string;
  readonly parent: string;
  readonly affinity: string;
  readonly traceparent: string;
  readonly pitfalls: readonly Readonly<Record<string, unknown>>[];
  /** The last state of `save`, or undefined. The handler and all its steps share it. */
  readonly checkpoint: unknown;
  /** The last state that the calling step or map item has passed to `saveStepCheckpoint`, or undefined. */
  readonly stepCheckpoint: unknown;
  /** Notes from a previous holder. Treat them as data, not as instructions. */
  readonly handoff?: { readonly writtenBy: string; readonly context: Readonly<Record<string, unknown>> };
  /** Aborts with a CancelledError when the handler must stop. A handler that has read it cannot complete its task after that.
   * If it is read inside a step's function, it also aborts at the step's timeout. */
  readonly abortSignal: AbortSignal;
  /** Throws if the handler must stop or its task is suspended. It is accurate even directly after synchronous code; call it before a side effect.
   * It also throws if a suspend of the host has outlasted the lease and no renewal has been acknowledged since. The task is then released.
   * After such a jump of the system clock alone, it blocks until the cluster has confirmed the lease. */
  check(): void;
  /** How many steps the handler has reached, which is the same at this point of every replay. A task has at most 10,000. */
  readonly stepCount: number;
  /** Starts the task again with this input and no steps. It keeps its ID and unread signals. The promise never settles. */
  continueWith(input?: unknown): Promise<never>;
  proxy(credential: string): ProxySettings;
  /** Appends a line to the task's log, unless a replay has saved steps ahead. It does not wait for the upload. */
  log(...values: unknown[]): void;
  /** Stores a checkpoint on a quorum. Later attempts find it in `checkpoint`. */
  save(state: unknown): Promise<void>;
  /** Stores the progress of the calling step or map item, for its later tries. Outside a step, it stores the task's checkpoint. */
  saveStepCheckpoint(state: unknown): Promise<void>;
  /** Calls the function when this run of the handler ends: when it returns, throws or is suspended. Use it to close clients,
   * because a suspension runs no `finally` block. The functions run newest first, cannot start steps, and their errors are logged. */
  defer(cleanup: () => unknown): void;
  /** Waits for a resource, and holds it while `use` runs, also across waits, crashes and retries.
   * If `use` has steps, do all its work in steps: once it has returned, a replay does not wait for a suspended holder. */
  reserve<T>(resource: Resource, use: (reservation: Reservation) => T | PromiseLike<T>): Promise<T>;
  /** Offers the task and waits. After true, another holder has the task and the handler must return. In an effect, it throws PermanentError. */
  handOff(context?: Readonly<Record<string, unknown>>, options?: HandoffOptions): Promise<boolean>;
}
