// Tells containers, instances and clients apart, and reads their members without calling a getter.

import { types } from "node:util";

/** In one variable, or in one member of a context. */
export const maxValues = 100_000;
const clientMethods = ["emit", "dispatchEvent", "connect", "disconnect", "destroy", "fetch", "request", "query"];

export type Kind = "array" | "set" | "map" | "object";

export function isInstance(value: unknown): boolean {
  const prototype = Object.getPrototypeOf(value);
  return kindOf(value) === "object" && prototype !== null && Object.getPrototypeOf(prototype) !== null;
}

export function kindOf(value: unknown): Kind | undefined {
  if (typeof value !== "object" || value === null || isAtom(value)) return undefined;
  if (Array.isArray(value)) return "array";
  if (types.isSet(value)) return "set";
  if (types.isMap(value)) return "map";
  return Object.prototype.toString.call(value) === "[object Object]" ? "object" : undefined;
}

/** Returns whether the value is saved as a whole. */
export function isAtom(value: unknown): boolean {
  if (typeof value !== "object" || value === null) return typeof value !== "function" && typeof value !== "symbol";
  return value instanceof Date || value instanceof URL || value instanceof Uint8Array || value instanceof Error;
}

/** A client's fields describe connections of this process, so restoring them would break it. The same holds for a schema's caches. */
export function isClient(value: object): boolean {
  if (isNeverEntered(value)) return true;
  return isInstance(value) && clientMethods.some((name) => typeof descriptorOf(value, name)?.value === "function");
}

/** Returns whether the value is a handler's first argument or a schema. */
export function isNeverEntered(value: object): boolean {
  return "continueWith" in value || "~standard" in value;
}

function descriptorOf(value: object | null, name: string): PropertyDescriptor | undefined {
  return value ? Object.getOwnPropertyDescriptor(value, name) ?? descriptorOf(Object.getPrototypeOf(value), name) : undefined;
}

export function publicFieldsOf(value: object): [string, unknown][] {
  return Object.keys(value).map((key) => [key, Object.getOwnPropertyDescriptor(value, key)?.value]);
}

/** Returns the items or the public fields. It calls no getter and no proxy. */
export function entriesOf(value: unknown): Iterable<[unknown, unknown]> {
  if (Object(value) !== value || types.isProxy(value) || ArrayBuffer.isView(value)) return [];
  if (Array.isArray(value) || types.isMap(value) || types.isSet(value)) return value.entries();
  try {
    return publicFieldsOf(Object(value));
  } catch {
    return []; // a module that is still loading
  }
}
