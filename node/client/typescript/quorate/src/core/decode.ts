// Reads values that other code has written: validators, and integers that a number cannot hold.

import type { Validator } from "./step-types.js";

type Fields = Record<string, unknown>;

/** For each object of a response with rounded integers, the same object with their digits as strings. */
const unrounded = new WeakMap<object, Fields>();
const stringOrNumber = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Like JSON.parse, but it reports the rounding of integers, and keeps their digits for `decode`. */
export function parseJSON(text: string, warn?: (message: string) => void): unknown {
  const value: unknown = JSON.parse(text);
  if (!/\d\d\d\d\d\d\d\d\d{8}/.test(text)) return value; // unrolled, so that the search can skip ahead
  if (!/[:,[]\s*-?\d{16}/.test(text)) return value;
  const quoted = text.replace(stringOrNumber, (token) => (/^-?\d{16,}$/.test(token) && String(Number(token)) !== token ? `"${token}"` : token));
  if (quoted === text) return value;
  warn?.("a value contains an integer beyond 2^53, which is rounded unless a parse option reads it; send it as a string");
  link(value, JSON.parse(quoted));
  return value;
}

function link(rounded: unknown, exact: unknown): void {
  if (typeof rounded !== "object" || rounded === null) return;
  unrounded.set(rounded, exact as Fields);
  for (const [key, field] of Object.entries(rounded)) link(field, (exact as Fields)[key]);
}

/** Returns a field of a response, or a promise of it if there is a validator, which gets large integers as strings. */
export function decode(holder: object, field: string, strict: boolean, validator?: Validator<unknown>): unknown {
  const value = (holder as Fields)[field];
  const exact = unrounded.get(holder)?.[field] ?? value;
  if (validator) return validate(validator, exact);
  if (strict && exact !== value && JSON.stringify(exact) !== JSON.stringify(value)) {
    throw new RangeError(`the ${field} contains an integer beyond 2^53, which a number would round; send it as a string`);
  }
  return value;
}

export function requireValidator(validator: unknown): void {
  if (validator === undefined || typeof validator === "function" || "~standard" in Object(validator)) return;
  throw new TypeError("parse must be a function or a Standard Schema, such as a Zod schema");
}

export async function validate(validator: Validator<unknown>, value: unknown): Promise<unknown> {
  if (!("~standard" in validator)) return validator(value);
  const result = await validator["~standard"].validate(value);
  if (!result.issues) return result.value;
  const messages = result.issues.map(({ message, path = [] }) => {
    const keys = Array.from(path, (part) => String(typeof part === "object" ? part.key : part));
    return keys.length > 0 ? `${keys.join(".")}: ${message}` : message;
  });
  throw new TypeError(messages.join("; "));
}
