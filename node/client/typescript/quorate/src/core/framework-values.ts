// Converts the values of agent frameworks to JSON and back. They contain dates, bytes and errors, which JSON alone would lose.

import { PermanentError, StepError } from "./errors.js";

const tag = "$type";
const errorClasses = [TypeError, RangeError, SyntaxError, ReferenceError, URIError];
/** Fields in which HTTP clients attach the request to an error. It is large and may contain credentials. */
const requestFields = ["requestBodyValues", "request", "config"];

type Fields = Record<string, unknown>;

function tagged(type: string, value?: unknown): Fields {
  return { [tag]: type, value };
}

function mapFields(fields: object, convert: (value: unknown) => unknown): Fields {
  return Object.fromEntries(Object.entries(fields).filter(([, v]) => v !== undefined && typeof v !== "function").map(([k, v]) => [k, convert(v)]));
}

/** Other class instances become plain objects, as in JSON. It throws for a cycle. */
export function pack(value: unknown, path = new Set<unknown>()): unknown {
  if (value === undefined || typeof value === "function" || typeof value === "symbol") return tagged("undefined");
  if (typeof value === "bigint") return tagged("bigint", String(value));
  if (typeof value === "number" && !Number.isFinite(value)) return tagged("number", String(value));
  if (typeof value === "string" && /\p{Cs}/u.test(value)) return tagged("utf16", Buffer.from(value, "utf16le").toString("base64")); // cut inside a character
  if (typeof value !== "object" || value === null) return value;
  if (value instanceof Date) return tagged("date", value.toJSON());
  if (value instanceof URL) return tagged("url", value.href);
  if (value instanceof ArrayBuffer) return tagged("arraybuffer", Buffer.from(value).toString("base64"));
  if (value instanceof Uint8Array) return tagged(Buffer.isBuffer(value) ? "buffer" : "bytes", Buffer.from(value).toString("base64"));
  if (path.has(value)) throw new TypeError("it contains a cycle");
  path.add(value);
  try {
    return packContainer(value, (inner) => pack(inner, path));
  } finally {
    path.delete(value);
  }
}

function packContainer(value: object, inner: (value: unknown) => unknown): unknown {
  if (value instanceof Error) return tagged("error", packError(value, inner));
  if (value instanceof Map) return tagged("map", inner([...value]));
  if (value instanceof Set) return tagged("set", inner([...value]));
  if (Array.isArray(value)) return Array.from(value, inner);
  const json: unknown = "toJSON" in value && typeof value.toJSON === "function" ? value.toJSON() : value;
  if (json !== value) return inner(json);
  return Object.hasOwn(value, tag) ? tagged("object", mapFields(value, inner)) : mapFields(value, inner);
}

interface PackedError {
  name: string;
  message: unknown;
  fields: Fields;
  /** The AI SDK recognizes its errors by registered symbols. */
  markers: string[];
  permanent?: true;
}

function packError(error: Error, inner: (value: unknown) => unknown): PackedError {
  const fields = Object.entries({ ...error, cause: error.cause }).flatMap(([key, value]) => {
    const data = typeof value !== "object" || value === null || value instanceof Error || value instanceof Date ||
      [Object.prototype, Array.prototype].includes(Object.getPrototypeOf(value));
    try {
      return value === undefined || !data || ["name", "message", ...requestFields].includes(key) ? [] : [[key, inner(value)]];
    } catch {
      return []; // a cycle
    }
  });
  const markers = Object.getOwnPropertySymbols(error).filter((s) => Reflect.get(error, s) === true).flatMap((s) => Symbol.keyFor(s) ?? []);
  const permanent = (error instanceof PermanentError && !(error instanceof StepError)) || undefined;
  return { name: String(error.name), message: inner(String(error.message)), fields: Object.fromEntries(fields), markers, permanent };
}

export function unpack(json: unknown): unknown {
  if (typeof json !== "object" || json === null) return json;
  if (Array.isArray(json)) return json.map(unpack);
  const { [tag]: type, value } = json as Fields;
  const bytes = (): Buffer => Buffer.from(value as string, "base64");
  switch (type) {
    case "undefined": return undefined;
    case "bigint": return BigInt(value as string);
    case "number": return Number(value);
    case "utf16": return bytes().toString("utf16le");
    case "date": return new Date((value as string | null) ?? NaN);
    case "url": return new URL(value as string);
    case "arraybuffer": return new Uint8Array(bytes()).buffer;
    case "buffer": return bytes();
    case "bytes": return new Uint8Array(bytes());
    case "map": return new Map(unpack(value) as [unknown, unknown][]);
    case "set": return new Set(unpack(value) as unknown[]);
    case "error": return unpackError(value as PackedError);
    case "object": return mapFields(value as Fields, unpack);
    default: return mapFields(json, unpack);
  }
}

function unpackError({ name, message, fields, markers, permanent }: PackedError): Error {
  const error = new (permanent ? PermanentError : errorClasses.find((c) => c.name === name) ?? Error)(unpack(message) as string);
  const define = (key: string | symbol, value: unknown, enumerable: boolean): unknown =>
    Object.defineProperty(error, key, { value, enumerable, writable: true, configurable: true });
  define("name", name, false);
  for (const [key, value] of Object.entries(fields)) define(key, unpack(value), key !== "cause");
  for (const marker of markers) define(Symbol.for(marker), true, false);
  return error;
}
