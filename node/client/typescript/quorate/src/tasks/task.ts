// A declared capability: its tasks' specs, its limit and its schedule.

import { randomUUID } from "node:crypto";
import { callerRequests, current } from "../core/current.js";
import { requireValidator } from "../core/decode.js";
import { describe } from "../core/error-text.js";
import { type Problem, QuorateError, UnavailableError } from "../core/errors.js";
import type { KeyHandle, Message } from "../core/keyed-types.js";
import { encode, maxValueBytes, rejectInstance, requireKnown, seconds, specFields, submitOptionNames, taskOptionNames, toJSON, typeName } from "../core/options.js";
import type { Signal } from "../core/timers.js";
import type { DeclaredTask, DeclareOptions, Handle, Limit, SubmitManyOptions, SubmitOptions, TaskOptions } from "../core/types.js";
import type { CallOptions, Cluster } from "../transport/cluster.js";
import { handleOf, namedHandle, replayedHandle } from "./handle.js";
import { keyHandleOf, type KeyRef, messageOf, requireText } from "./keyed.js";
import { limitFields, limitKey } from "./limits.js";
import type { Requests } from "./requests.js";
import { type RunStep, sendMessage } from "./send.js";
import { clearUnsuccessful, maxSpareKeys, revise, type Submission, submitAlone } from "./submission.js";
import { failAll, submitAll } from "./submit-many.js";

const scheduleOptionNames = ["cron", "zone", "overlap", "missed", "input", "customer"];

interface SendOptions {
  id?: string;
  customer?: string;
}

export function splitCapability(capability: string): [action: string, target: string] {
  const parts = /^([^:]+):(.+)$/.exec(capability);
  if (!parts) throw new TypeError(`capability "${capability}" is not ACTION:TARGET`);
  return [parts[1], parts[2]];
}

/** Returns the fields that declare a keyed handler. */
function keyedFields<In>({ keyed, stateTtl, cron, limit }: DeclareOptions<In>, isEffect: boolean): { keyed: true; state_ttl_seconds?: number } | undefined {
  if (!keyed && stateTtl !== undefined) throw new TypeError("stateTtl is set without keyed; set keyed: true too");
  if (!keyed) return undefined;
  if (isEffect) throw new TypeError("an effect cannot be keyed; call it from a keyed task");
  if (cron !== undefined) throw new TypeError("only a message starts a keyed task; schedule another task that sends one");
  if (limit?.key !== undefined) throw new TypeError("the limit of a keyed task cannot have a key, because its input is the state; use running or rate");
  if (seconds(stateTtl) === 0) throw new RangeError("stateTtl is 0; it must be positive, or omitted to keep the state");
  return { keyed: true, state_ttl_seconds: seconds(stateTtl) };
}

export class Declaration<In, Out> {
  private readonly action: string;
  private readonly target: string;
  private readonly defaults: TaskOptions;
  private readonly limit?: { by: Limit<In>; fields: object; putIn: Set<string | undefined> };
  private readonly schedule?: object;
  private readonly keyed?: { state_ttl_seconds?: number };
  /** A validator restores the input, so it may contain instances of classes. */
  private readonly parsed: boolean;
  private warnedOfKey = false;

  constructor(
    private readonly cluster: Cluster, private readonly fleet: string | undefined, readonly capability: string, options: DeclareOptions<In>,
    private readonly terms: object, private readonly step: RunStep,
  ) {
    [this.action, this.target] = splitCapability(capability);
    requireKnown(options, [...taskOptionNames, "limit", "parse", "keyed", "stateTtl", "outageWait", "revision", ...scheduleOptionNames]);
    const { limit, cron, zone, overlap, missed, input, customer, parse, keyed, stateTtl, outageWait, revision, ...defaults } = options;
    if (revision !== undefined && this.isEffect) throw new TypeError("an effect has no revision; set it on the calling task");
    this.keyed = keyedFields({ keyed, stateTtl, cron, limit }, this.isEffect);
    requireValidator(parse);
    this.parsed = parse !== undefined;
    this.defaults = defaults;
    specFields(defaults); // rejects a bad duration at the declaration
    seconds(outageWait);
    if (limit !== undefined) {
      this.requireConcrete();
      this.limit = { by: limit, fields: limitFields(limit), putIn: new Set() };
    }
    if (cron !== undefined) {
      if (defaults.deadline !== undefined) throw new TypeError("a schedule's tasks cannot have a deadline; use attemptTimeout");
      this.schedule = { fleet_id: fleet, cron, zone, overlap, missed, task: this.spec(input as In, { customer }) };
    } else if ((zone ?? overlap ?? missed ?? input) !== undefined) {
      throw new TypeError("zone, overlap, missed and input describe a schedule; set cron too");
    } else if (customer !== undefined) {
      throw new TypeError("customer has no effect without cron; pass it to submit, call or send");
    }
  }

  get isEffect(): boolean {
    return "guarantee" in this.terms;
  }

  /** Returns the API's TaskSpec, without a fleet. */
  spec(input: In, options: SubmitOptions): Record<string, unknown> {
    const spec = this.specWithoutInput(input, options);
    if (input !== undefined) spec.input = toJSON(input, this.exactInput);
    return spec;
  }

  private specWithoutInput(input: In, options: SubmitOptions): Record<string, unknown> {
    this.requireConcrete();
    return {
      action: this.action, target: this.target, ...this.terms, ...specFields({ ...this.defaults, ...options }), idempotency_key: options.key,
      input: undefined, limit: this.limit && { name: this.capability, key: limitKey(this.limit.by, input) },
    };
  }

  private get exactInput(): boolean {
    return (current.getStore()?.attempt.cluster ?? this.cluster).strict && !this.parsed;
  }

  /** Returns the API's Declaration: the options that the cluster applies for every submitter. */
  declared(): Record<string, unknown> {
    const { deadline, ...defaults } = this.defaults;
    const key = this.limit?.by.key;
    return {
      action: this.action, target: this.target, ...this.terms, ...this.keyed, ...specFields(defaults), deadline_seconds: seconds(deadline),
      limit: this.limit && this.capability, limit_key_field: typeof key === "string" ? key : undefined,
    };
  }

  /** Warns once that a workflow calls this effect without a key. */
  warnOfMissingKey(cluster: Cluster): void {
    if (!this.isEffect || this.warnedOfKey) return;
    this.warnedOfKey = true;
    cluster.warn(`the effect ${this.capability} is called without a key, so a deploy that changes the step's name and input would repeat it; pass { key }`);
  }

  readonly submit = async (input?: In, options: SubmitOptions = {}): Promise<Handle<Out>> => {
    const requests = callerRequests();
    const submission = this.submission(input as In, options, requests);
    const { digest } = submission;
    if (!requests || !digest) return this.handleOfId(await this.submitOne(submission));
    const recorded = requests.replay(digest, submission.plainDigest);
    if (recorded && !requests.mayReplace(recorded)) return this.replayed(recorded, submission);
    submission.result = recorded;
    return requests.during(async () => {
      if (recorded) await clearUnsuccessful(this.cluster, [submission]);
      if (recorded && !submission.replaces) return this.replayed(recorded, submission);
      const id = await this.submitOne(submission);
      requests.note(digest, id, recorded);
      return this.handleOfId(id);
    });
  };

  private replayed(id: string, submission: Submission): Handle<Out> {
    return replayedHandle(this.cluster, id, () => this.submitOne(submission));
  }

  private async submitOne(submission: Submission): Promise<string> {
    const { cluster } = this;
    try {
      await this.putLimit(this.submitFleet, {});
      const alone = (): Promise<{ task_id: string }> => submitAlone(cluster, submission);
      const failed = (problem: Problem | undefined): boolean => revise(submission, problem);
      const underTest = current.getStore()?.attempt.cluster.inMemory; // it must not share a batch with real submissions
      return (await (underTest ? alone() : cluster.submissions.add({ json: submission.json, weight: 1, alone, failed }))).task_id;
    } catch (e) {
      if (e instanceof UnavailableError) e.key = submission.key;
      throw e;
    }
  }

  readonly submitMany = async (inputs: Iterable<In>, options: SubmitManyOptions<In> = {}): Promise<(Handle<Out> | Error)[]> => {
    this.requireConcrete();
    if (typeof inputs === "string") throw new TypeError("the inputs are one string; pass an array, or use submit");
    if (typeof options !== "function") {
      requireKnown(options, submitOptionNames);
      if (options.key !== undefined) throw new TypeError("one key cannot identify several tasks; pass (input, index) => ({ key }) as the options");
    }
    const requests = callerRequests();
    const submissions = [...inputs].map((input, index): Submission => {
      try {
        const own = typeof options === "function" ? options(input, index) : options;
        if (typeName(own) !== "Object") throw new TypeError(`the options function must return an object such as { key }, not ${typeName(own)}`);
        return this.submission(input, own, requests);
      } catch (e) {
        return { key: "", json: "", result: e instanceof Error ? e : new Error(describe(e), { cause: e }) };
      }
    });
    for (const each of submissions) if (each.digest) each.result = requests?.replay(each.digest, each.plainDigest);
    let valid: Submission[] = [];
    const send = async (): Promise<void> => {
      const replaceable = submissions.filter(({ result }) => typeof result === "string" && requests?.mayReplace(result));
      if (replaceable.length > 0) await clearUnsuccessful(this.cluster, replaceable);
      valid = submissions.filter(({ result }) => !result);
      try {
        if (valid.length > 0) await this.putLimit(this.submitFleet, {});
        await submitAll(this.cluster, valid);
      } catch (e) {
        failAll(valid, e as Error);
      }
      for (const { digest, result, replaces } of valid) if (digest && typeof result === "string") requests?.note(digest, result, replaces);
    };
    await (requests?.during(send) ?? send());
    const sent = new Set(valid);
    return submissions.map((each) => {
      if (typeof each.result !== "string") return each.result as Error;
      return sent.has(each) ? this.handleOfId(each.result) : this.replayed(each.result, each);
    });
  };

  private get submitFleet(): string | undefined {
    return this.fleet ?? current.getStore()?.attempt.lease.fleet_id;
  }

  private submission(input: In, options: SubmitOptions, requests: Requests | undefined): Submission {
    this.refuseIfKeyed();
    requireKnown(options, submitOptionNames);
    const key = options.key ?? `auto-${randomUUID()}`;
    const attempt = current.getStore()?.attempt;
    const spec = this.specWithoutInput(input, options);
    spec.idempotency_key = key;
    spec.fleet_id = this.submitFleet;
    spec.creator_task_id = attempt?.protocol2 ? attempt.lease.task_id : undefined;
    const json = JSON.stringify(spec);
    const spares = key === options.key ? 0 : maxSpareKeys;
    const encoded = input === undefined ? undefined : encode(input, maxValueBytes, this.exactInput ? rejectInstance : undefined);
    const plainDigest = key !== options.key ? requests?.digestOf(spec.fleet_id, this.capability, encoded) : undefined;
    const digest = plainDigest && spec.customer ? requests?.digestOf(plainDigest, spec.customer) : plainDigest;
    return { key, spares, digest, plainDigest, json: encoded === undefined ? json : `${json.slice(0, -1)},"input":${encoded}}` }; // encodes the input only once
  }

  refuseIfKeyed(): void {
    if (this.keyed) throw new TypeError(`${this.capability} is keyed, so only a message starts it; use send(key, name, value)`);
  }

  readonly send = (key: string, name: string, value?: unknown, options: SendOptions = {}): Promise<Message<Out>> => {
    const sent = this.deliver(key, name, value, options);
    if (current.getStore()?.attempt.ended.aborted === false) sent.catch(() => {}); // as for any step, a lost lease must not end the process
    return sent;
  };

  private async deliver(key: string, name: string, value: unknown, options: SendOptions): Promise<Message<Out>> {
    const ref = this.keyRef(key);
    requireText("the message's name", name);
    requireKnown(options, ["id", "customer"]);
    if (options.id !== undefined) requireText("id", options.id);
    const { customer } = options;
    const task = this.specWithoutInput(undefined as In, this.keyed ? { customer, deadline: undefined } : { customer }); // a declared deadline counts from each run's start
    task.fleet_id = ref.fleet_id;
    task.creator_task_id = current.getStore()?.attempt.lease.task_id;
    const request = { task, key, name, value: toJSON(value), idempotency_key: options.id, state_ttl_seconds: this.keyed?.state_ttl_seconds };
    return messageOf(this.cluster, ref, await sendMessage(this.cluster, request, (o) => this.putLimit(ref.fleet_id, o), this.step));
  }

  readonly handle = ((of: string | { key: string }): Handle<Out> | KeyHandle<Out> => {
    if (typeof of === "object" && of && "key" in of) return keyHandleOf(this.cluster, this.keyRef(of.key));
    const [action, target] = [this.action, this.target].map((part) => (part === "*" ? undefined : part));
    return namedHandle(this.cluster, of, { fleet: this.submitFleet, action, target });
  }) as DeclaredTask<In, Out>["handle"];

  handleOfId(id: string): Handle<Out> {
    return handleOf(this.cluster, id);
  }

  private keyRef(key: string): KeyRef {
    this.requireConcrete();
    requireText("the key", key);
    return { fleet_id: this.submitFleet, capability: this.capability, key };
  }

  /** Stores the limit, unless this process has done so. */
  putLimit(fleet: string | undefined, o: CallOptions): Promise<unknown> | undefined {
    const { limit } = this;
    if (!limit || limit.putIn.has(fleet) || current.getStore()?.attempt.cluster.inMemory) return undefined;
    return this.put("limit", { ...limit.fields, fleet_id: fleet }, o).then(() => limit.putIn.add(fleet));
  }

  /** Stores the limit and the schedule, when a worker starts. */
  async publish(signal: Signal): Promise<void> {
    if (typeof this.limit?.by.key === "function") {
      this.cluster.warn(`the limit key of ${this.capability} is a function, so the tasks of other submitters share one key; name a field of the input instead`);
    }
    await this.putLimit(this.fleet, { patienceMs: Infinity, signal });
    if (this.schedule) await this.put("schedule", this.schedule, { patienceMs: Infinity, signal });
  }

  private async put(noun: string, body: object, o: CallOptions): Promise<void> {
    try {
      await this.cluster.call("PUT", `/v1/${noun}s/${encodeURIComponent(this.capability)}`, { ...o, body });
    } catch (e) {
      if (!(e instanceof QuorateError) || e.status !== 403) throw e;
      this.cluster.warn(`the ${noun} of ${this.capability} was not stored; use a token with the submitter role, or have an admin store it with \`quorate ${noun}\`: ${e.message}`);
    }
  }

  private requireConcrete(): void {
    if (this.action === "*" || this.target === "*") {
      throw new TypeError(`the wildcard ${this.capability} cannot be submitted to, limited or scheduled; use app.remote with a full capability`);
    }
  }
}
