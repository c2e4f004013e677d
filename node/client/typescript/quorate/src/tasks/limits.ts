// Translates a declaration's limit into the API's fields.

import { milliseconds, requireKnown, typeName } from "../core/options.js";
import type { Limit } from "../core/types.js";

/** Parses "10/m" or "10/30s" into a count and its period in seconds. */
export function parseRate(rate: string): [starts: number, perSeconds: number] {
  const [, starts, period] = /^([1-9]\d{0,14})\/((?:\d+(?:\.\d+)?)?(?:ms|s|m|h|d))$/.exec(rate) ?? [];
  const ms = starts ? milliseconds(/^\d/.test(period) ? period : `1${period}`) : 0;
  if (!(ms > 0 && ms < Infinity)) throw new TypeError(`${JSON.stringify(rate)} is not a rate: use text such as "10/s", "10/m" or "100/6h"`);
  return [Number(starts), ms / 1000];
}

export function limitFields<In>(limit: Limit<In>): object {
  requireKnown(limit, ["key", "running", "each", "rate", "totalRate", "unfinished"]);
  const { key, running, each } = limit;
  for (const [option, value] of Object.entries({ running, each })) {
    if (value !== undefined && !(Number.isInteger(value) && value >= 1)) throw new RangeError(`the limit's ${option} is ${value}; it must be an integer of at least 1`);
  }
  const [rate, total] = [limit.rate, limit.totalRate].map((text) => (text === undefined ? undefined : parseRate(text)));
  if (key !== undefined && typeof key !== "function" && (typeof key !== "string" || key === "")) throw new TypeError("the limit's key is a field of the input, or a function of the input");
  if (!running && !each && !rate && !total) throw new TypeError("the limit is empty; set running, each, rate or totalRate");
  if (key === undefined && each) throw new TypeError("the limit has each but no key; add a key, or use running");
  if (key === undefined && rate && total) throw new TypeError("without a key, rate and totalRate mean the same; set one of them");
  if (rate && total && rate[1] !== total[1]) throw new TypeError(`rate "${limit.rate}" and totalRate "${limit.totalRate}" must have the same period`);
  if (limit.unfinished && !running && !each) throw new TypeError("the limit has unfinished, which needs running or each");
  const [startsEach, starts] = key === undefined ? [undefined, rate ?? total] : [rate, total];
  return { running, running_each: each, starts: starts?.[0], starts_each: startsEach?.[0], per_seconds: (rate ?? total)?.[1], unfinished: limit.unfinished || undefined };
}

export function limitKey<In>({ key }: Limit<In>, input: In): string | undefined {
  if (key === undefined) return undefined;
  const value: unknown = typeof key === "function" ? key(input) : (input as Record<string, unknown> | undefined)?.[key];
  if ((typeof value === "string" && value !== "") || Number.isFinite(value)) return String(value);
  const source = typeof key === "function" ? "the limit's key function returned" : `the input's field "${key}", which is the limit's key, is`;
  throw new TypeError(`${source} ${value === "" ? "empty" : `a value of type ${typeName(value)}`}; it must be a non-empty string or a number`);
}
