// Durations, JSON values, and the translation of task options into the fields of a submission.

import type { Duration, SubmitOptions } from "./types.js";

const units: Record<string, number> = { ms: 1, s: 1000, m: 60_000, h: 3_600_000, d: 86_400_000 };
const term = /(\d+(?:\.\d+)?)(ms|s|m|h|d)/g;

export function milliseconds(duration: Duration): number {
  if (typeof duration === "number" && duration >= 0 && duration < Infinity) return duration;
  if (typeof duration === "string" && duration !== "" && duration.replace(term, "") === "") {
    return [...duration.matchAll(term)].reduce((sum, [, amount, unit]) => sum + Number(amount) * units[unit], 0);
  }
  throw new TypeError(`${typeof duration === "string" ? JSON.stringify(duration) : String(duration)} is not a duration: use milliseconds or text such as "30s" or "7d"`);
}

export function seconds(duration: Duration | undefined): number | undefined {
  return duration === undefined ? undefined : milliseconds(duration) / 1000;
}

function fromNow(duration: Duration | undefined): string | undefined {
  return duration === undefined ? undefined : new Date(Date.now() + milliseconds(duration)).toISOString();
}

export const taskOptionNames = ["retries", "retryDelay", "lease", "attemptTimeout", "deadline", "priority", "dataClass", "compliance"];
export const submitOptionNames = [...taskOptionNames, "key", "delay", "after", "parent", "session", "customer", "affinity", "description", "traceparent"];

/** Rejects a misspelled option, which plain JavaScript would ignore. */
export function requireKnown(options: object, names: readonly string[]): void {
  const unknown = Object.keys(options).find((name) => !names.includes(name));
  if (unknown !== undefined) throw new TypeError(`unknown option "${unknown}"; use one of ${names.join(", ")}`);
}

const maxCustomerBytes = 128;

export function checkedCustomer(customer: unknown): string {
  const isText = typeof customer === "string" && !/\p{Surrogate}/u.test(customer); // the cluster would replace a lone surrogate, and so merge two customers
  if (isText && customer !== "" && Buffer.byteLength(customer) <= maxCustomerBytes) return customer;
  const given = typeof customer === "string" ? JSON.stringify(customer.slice(0, 200)) : String(customer);
  throw new TypeError(`customer is ${given}; use 1 to ${maxCustomerBytes} bytes of text, or omit it`);
}

/** Translates options into API fields. The cluster validates the values. */
export function specFields(o: SubmitOptions): Record<string, unknown> {
  if (o.key === "" || o.key === null) throw new TypeError("the key is empty, which would not prevent a duplicate; pass a non-empty key or omit it");
  const retries = o.retries !== undefined || o.retryDelay !== undefined;
  return {
    retry_policy: retries ? { max_retries: o.retries, initial_delay_seconds: seconds(o.retryDelay) } : undefined,
    lease_seconds: seconds(o.lease), attempt_timeout_seconds: seconds(o.attemptTimeout),
    deadline: fromNow(o.deadline), not_before: fromNow(o.delay), priority: o.priority, after: o.after,
    compliance: o.dataClass === undefined ? o.compliance : { ...o.compliance, data_classification: o.dataClass },
    parent_task_id: o.parent, session_id: o.session, affinity: o.affinity, description: o.description, traceparent: o.traceparent,
    customer: o.customer === undefined || o.customer === null ? undefined : checkedCustomer(o.customer),
  };
}

export const maxValueBytes = 4 << 20; // the largest --max-payload

/** The value contains work that has not run. */
export class UnfinishedError extends TypeError {}

export function typeName(value: unknown): string {
  return Object.prototype.toString.call(value).slice("[object ".length, -1);
}

/** Returns a copy that consists of JSON types only. */
export function toJSON(value: unknown, exact = false): unknown {
  return JSON.parse(encode(value, maxValueBytes, exact ? rejectInstance : undefined));
}

/** Returns whether the value would come back as another type, as a Date or an instance of a class does. */
function isInstance(value: unknown): value is object {
  if (Object(value) !== value || Array.isArray(value)) return false;
  const prototype = Object.getPrototypeOf(value);
  return prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

export function rejectInstance(instance: object): never {
  throw new TypeError(`an instance of ${Object.getPrototypeOf(instance).constructor?.name} does not survive JSON; convert it, or restore it with the parse option`);
}

/** Returns JSON text. It throws for values that JSON.stringify would silently lose, and a RangeError above the limit. */
export function encode(value: unknown, maxBytes: number, onInstance?: (instance: object) => unknown): string {
  const text = JSON.stringify(value ?? null, function (this: Record<string, unknown>, key, v: unknown) {
    const original = onInstance && this[key];
    if (isInstance(original)) onInstance?.(original);
    if (typeof v === "string" || typeof v === "boolean" || v === null) return v;
    const type = typeName(v);
    if (/Generator$|^Promise$|^Iterator Helper$/.test(type) || (typeof v === "function" && key === "")) {
      throw new UnfinishedError(`it contains a ${type}; run or await it first`);
    }
    if (typeof v === "number" && !Number.isFinite(v)) throw new TypeError(`${v} is not a JSON number`);
    if (/^(Map|Set|Symbol|Response|ReadableStream|Blob|ArrayBuffer)$/.test(type) || ArrayBuffer.isView(v)) throw new TypeError(`a ${type} is not JSON`);
    return v;
  });
  const size = Buffer.byteLength(text);
  if (size > maxBytes) throw new RangeError(`the value has ${size} bytes, and the limit is ${maxBytes}`);
  return text;
}
