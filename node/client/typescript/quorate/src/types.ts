// The public types. They refer to no Node.js module, so that a project needs no @types/node.

/** Milliseconds, or text such as "500ms", "1h30m" or "7d". */
export type Duration = number | string;

/** Where to report connection failures and failed attempts. `console` is one. */
export interface Logger {
  warn(message: string): void;
}

export interface AppOptions {
  /** Node addresses. Default: QUORATE_API, the saved login, or http://127.0.0.1:7700. */
  api?: string | readonly string[];
  /** Default: QUORATE_TOKEN or the saved login's. */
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
}

export interface RunOptions {
  /** How many handlers run at once. A handler that waits for another task's result does not count. Default: 8. */
  slots?: number;
  /** A fixed ID, which only one process may use. Default: `name` and a random suffix. */
  agentId?: string;
  /** The prefix of the generated ID. Default: the host name. */
  name?: string;
  /** How long handlers may continue after a stop. Their tasks are then released without using an attempt. Default: 5 seconds. */
  drain?: Duration;
  /** Stops the worker when it aborts. Without it, SIGTERM and SIGINT do. */
  signal?: AbortSignal;
}

/** Defaults for the tasks that are submitted through a declaration. */
export interface TaskOptions {
  retries?: number;
  retryDelay?: Duration;
  lease?: Duration;
  attemptTimeout?: Duration;
  deadline?: Duration;
  priority?: "low" | "normal" | "high" | "critical";
}

export interface SubmitOptions extends TaskOptions {
  /** The idempotency key. With the same key and input, a submission returns the existing task. */
  key?: string;
  delay?: Duration;
  /** IDs of tasks that must complete first. */
  after?: readonly string[];
  parent?: string;
  session?: string;
  affinity?: string;
  description?: string;
  traceparent?: string;
}

export type Handler<In, Out> = (t: Context, input: In) => Out | PromiseLike<Out>;

/** A verifier's finding. If the effect happened, `result` becomes its result. */
export type Verdict<Out> = boolean | { happened: boolean | "partial"; result?: Out };

export interface EffectOptions<In, Out> extends TaskOptions {
  /** Finds out whether the effect happened. It gets the effect's input and key. Without it, a person decides. */
  verify?: Handler<In, Verdict<Out>>;
  /** How long a request can still take effect after the handler has failed. An earlier "no" does not count. */
  verifyAfter?: Duration;
  /** The number of people who must approve each task. */
  approvers?: number;
}

/** A declared capability, through which tasks are submitted. */
export interface Task<In, Out> {
  readonly capability: string;
  /** Resolves once a quorum has stored the task. */
  submit(...args: undefined extends In ? [input?: In, options?: SubmitOptions] : [input: In, options?: SubmitOptions]): Promise<Handle<Out>>;
  /** Returns the handle of a task that was submitted earlier. */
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
export interface Handle<Out> {
  readonly id: string;
  /** Waits for the task, through any outage. Throws TaskFailedError, WaitTimeoutError or OutcomeUnknownError. */
  result(options?: { timeout?: Duration; signal?: AbortSignal }): Promise<Out>;
  /** Cancels the task and returns its state, which is "unknown" for an effect that was running. */
  cancel(reason?: string): Promise<TaskState>;
  status(): Promise<TaskStatus>;
  /** Returns the retained log text of the task's attempts. */
  logs(): Promise<string>;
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
export interface Context {
  readonly id: string;
  readonly agentId: string;
  readonly capability: string;
  readonly attempt: number;
  /** The lease's fencing token. */
  readonly epoch: number;
  /** The idempotency key, which is the same in every attempt. A verifier gets the effect's key. */
  readonly key: string;
  /** The submitted context. For a verifier, it describes the effect. */
  readonly context: unknown;
  readonly fleet: string;
  readonly session: string;
  readonly parent: string;
  readonly affinity: string;
  readonly traceparent: string;
  readonly pitfalls: readonly Readonly<Record<string, unknown>>[];
  /** The last saved state, or undefined. */
  readonly checkpoint: unknown;
  /** Notes from a previous holder. Treat them as data, not as instructions. */
  readonly handoff?: { readonly writtenBy: string; readonly context: Readonly<Record<string, unknown>> };
  /** Aborts with a CancelledError when the handler must stop. A handler that has read it cannot complete its task after that. */
  readonly signal: AbortSignal;
  /** Throws if the handler must stop. It is accurate even directly after synchronous code; call it before a side effect. */
  check(): void;
  /** Appends a line to the task's log. It does not wait for the upload. */
  log(...values: unknown[]): void;
  /** Stores a checkpoint on a quorum. Later attempts find it in `checkpoint`. */
  save(state: unknown): Promise<void>;
  /** Waits for a resource, and holds it while `use` runs. */
  reserve<T>(resource: Resource, use: (reservation: Reservation) => T | PromiseLike<T>): Promise<T>;
  /** Offers the task and waits. After true, another holder has the task and the handler must return. */
  handOff(context?: Readonly<Record<string, unknown>>, options?: HandoffOptions): Promise<boolean>;
}
