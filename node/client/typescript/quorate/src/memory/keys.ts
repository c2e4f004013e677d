// The test runner's copy of the cluster's rules for a key: its mailbox, its state and the order of its runs.

import { isDeepStrictEqual } from "node:util";
import { QuorateError } from "../core/errors.js";
import type { MemoryCluster, MemoryTask, Spec } from "./cluster.js";
import { customerConflict } from "./customers.js";
import { newStateError, restart } from "./retry.js";

interface Mail {
  readonly name: string;
  readonly value: unknown;
  readonly idempotencyKey?: string;
  owner?: MemoryTask;
  /** The owner's step that has received it. It is empty after a continuation. */
  step?: string;
}

export class MemoryKey {
  state: unknown;
  readonly published = { values: {}, version: 0 };
  /** A message's ID is its index. */
  readonly messages: Mail[] = [];
  /** In the order of their starts, including retries. */
  readonly runs: MemoryTask[] = [];
  open?: MemoryTask;
  /** Retried runs, which wait for the open one. */
  readonly queued: MemoryTask[] = [];
  /** Of the runs that its messages start. */
  spec?: Spec;
  private expiresAt = Infinity;

  constructor(private readonly cluster: MemoryCluster, readonly name: string) {}

  get unread(): Mail[] {
    return this.messages.filter((mail) => !mail.owner);
  }

  /** Precedes a message. A key keeps its first customer while it has a state, an open run or unread messages. */
  admit(spec: Spec): void {
    const isInUse = this.state !== undefined || this.open !== undefined || this.unread.length > 0;
    const kept = isInUse ? this.spec?.customer : undefined;
    const creator = this.cluster.tasks.find(({ id }) => id === spec.creator_task_id);
    const conflict = customerConflict(spec.customer, creator?.spec.customer, "its creator") ?? customerConflict(spec.customer, kept, "the key");
    if (conflict) throw new QuorateError(conflict);
    this.spec = { ...spec, customer: kept ?? spec.customer };
  }

  /** Returns the message's ID. */
  append(name: string, value: unknown, idempotencyKey?: string): string {
    const earlier = this.messages.find((mail) => idempotencyKey && mail.idempotencyKey === idempotencyKey);
    if (!earlier) return String(this.messages.push({ name, value, idempotencyKey }) - 1);
    if (earlier.name === name && isDeepStrictEqual(earlier.value, value)) return String(this.messages.indexOf(earlier));
    throw new QuorateError({ code: "idempotency_key_reused", status: 422, detail: "another message has this ID" });
  }

  /** Returns whether a retried run would be given another state than it had. */
  hasNewState(run: MemoryTask): boolean {
    return run.keyed === this && !run.ignoresState && !isDeepStrictEqual(run.spec.input, this.state);
  }

  begin(run: MemoryTask): void {
    if (this.hasNewState(run)) {
      if (run.onNewState === "restart" || run.onNewState === "repeat") restart(run);
      else if (run.onNewState === "ignore") run.ignoresState = true;
      else Object.assign(run, { state: "failed", outcome: { verdict: "fail", error: `retry_needs_choice: ${newStateError}` } });
    }
    if (!run.ignoresState && !run.finished) run.spec.input = this.state;
    run.keyed = this;
    run.submitted = this.runs[0]?.submitted ?? run.submitted;
    this.open = run;
    this.expiresAt = Infinity;
    this.runs.push(run);
  }

  /** Ends a finished run, starts the next one, and delivers messages to its waits. */
  update(): void {
    if (this.open?.finished) this.end(this.open);
    if (this.expiresAt <= this.cluster.now) this.delete();
    if (!this.open && this.queued.length + this.unread.length > 0) {
      this.begin(this.queued.shift() ?? Object.assign(this.cluster.create(this.spec as Spec), { submitted: true }));
    }
    for (const { kind, name } of this.open?.open ?? []) if (kind === "signal") this.deliver(this.open as MemoryTask, name);
  }

  delete(): void {
    this.state = undefined;
    this.expiresAt = Infinity;
    this.published.values = {};
    this.published.version++;
  }

  /** A continuation saves its input as the state, and uses the same step names for other messages. */
  continueWith(run: MemoryTask, input: unknown): void {
    this.takeBack(run);
    for (const mail of this.messages) if (mail.owner === run) mail.step = "";
    run.guarded = false;
    if (!run.ignoresState) this.state = input ?? undefined;
  }

  private deliver(run: MemoryTask, step: string): void {
    const available = this.messages.filter((mail) => (mail.owner ?? run) === run && mail.step === undefined);
    const mail = available.find(({ name }) => name === step.replace(/#\d+$/, ""));
    if (!mail) return;
    if (run.ignoresState && !mail.owner) {
      const error = "the run was retried with an earlier state, so its key's messages go to the next run";
      run.change(step, { state: "failed", error, error_code: run.steps.get(step)?.due_at ? "timed_out" : "bad_state" });
      return;
    }
    Object.assign(mail, { owner: run, step });
    run.change(step, { state: "done", value: mail.value, message_number: this.messages.indexOf(mail) + 1 });
  }

  /** Returns to the mailbox the messages whose waits the run has withdrawn. */
  private takeBack(run: MemoryTask): void {
    for (const mail of this.messages) {
      if (mail.owner !== run || !mail.step || !run.steps.get(mail.step)?.unread) continue;
      run.delete(mail.step);
      Object.assign(mail, { owner: undefined, step: undefined });
    }
  }

  private end(run: MemoryTask): void {
    this.takeBack(run);
    const [oldest] = this.unread;
    if (oldest && !this.messages.some((mail) => mail.owner === run)) oldest.owner = run;
    if (run.state === "completed" && !run.ignoresState) this.state = run.outcome.result ?? undefined;
    this.open = undefined;
    this.expiresAt = this.cluster.now + 1000 * (run.spec.state_ttl_seconds ?? Infinity);
  }
}

/** The fields of the bodies of a send and of a deletion. */
interface KeyedBody {
  task: Spec;
  capability: string;
  key: string;
  name: string;
  value: unknown;
  idempotency_key: string;
}

/** Serves the routes under /v1/keyed. `until` waits for a condition if the request is a long poll. */
export async function routeKeyed(cluster: MemoryCluster, url: URL, body: KeyedBody, until: (done: () => unknown) => Promise<void>): Promise<unknown> {
  const query = Object.fromEntries(url.searchParams);
  const ref = body ?? query;
  const key = cluster.key(body?.task ? `${body.task.action}:${body.task.target}` : ref.capability, ref.key);
  switch (url.pathname) {
    case "/v1/keyed":
      return { state: key.state, open_task_id: key.open?.id, last_task_id: key.runs.filter((run) => run.finished).at(-1)?.id, unread: key.unread.length };
    case "/v1/keyed/send": {
      key.admit(JSON.parse(JSON.stringify(body.task)));
      const message = key.append(body.name, body.value, body.idempotency_key);
      key.update();
      return { message };
    }
    case "/v1/keyed/reply": {
      const mail = key.messages[Number(query.message)];
      if (!mail) throw new QuorateError({ code: "keyed_message_not_found", status: 404, detail: `the key has no message ${query.message}` });
      await until(() => (query.outcome === "true" ? mail.owner?.finished : mail.owner));
      return { task_id: mail.owner?.id, task: mail.owner?.finished ? mail.owner.status : undefined };
    }
    case "/v1/keyed/values":
      await until(() => key.published.version !== Number(query.after));
      return key.published;
    case "/v1/keyed/delete":
      if (key.open) throw new QuorateError({ code: "key_busy", status: 409, detail: "the key has an open run" });
      return key.delete();
    default: throw new QuorateError({ code: "not_supported", status: 404, detail: `the test runner does not support ${url.pathname}` });
  }
}
