// The content of files and streams, and the upload of a file.

import { PermanentError } from "../core/errors.js";
import { typeName } from "../core/options.js";
import type { Step, StoredFile } from "../core/step-types.js";
import { filePath, transferMs } from "../tasks/handle.js";
import type { Journal } from "./journal.js";

const maxFileBytes = 64 << 20;

const contentTypes = new Map(Object.entries({
  csv: "text/csv", html: "text/html", md: "text/markdown", txt: "text/plain", json: "application/json", pdf: "application/pdf",
  zip: "application/zip", gif: "image/gif", jpeg: "image/jpeg", jpg: "image/jpeg", png: "image/png", svg: "image/svg+xml", webp: "image/webp",
}));

export function contentTypeOf(name: string): string {
  return contentTypes.get(/\.(\w+)$/.exec(name)?.[1].toLowerCase() ?? "") ?? "application/octet-stream";
}

/** Cuts off a final high surrogate, which UTF-8 can encode only together with the start of the next piece. */
export function cutHalfPair(text: string): [whole: string, half: string] {
  return (text.charCodeAt(text.length - 1) & 0xfc00) === 0xd800 ? [text.slice(0, -1), text.slice(-1)] : [text, ""];
}

/** Iterates over any of the types in Chunks. No piece ends inside a character. */
export async function* pieces(content: unknown): AsyncGenerator<string | Uint8Array> {
  const source = content instanceof Blob ? content.stream() : typeof content === "string" || content instanceof Uint8Array ? [content] : content;
  if (!(Symbol.asyncIterator in Object(source) || Symbol.iterator in Object(source))) {
    throw new PermanentError(`its content must be text, bytes or an iterable of them, not a value of type ${typeName(content)}`);
  }
  let halfPair = "";
  for await (const piece of source as AsyncIterable<unknown>) {
    if (typeof piece === "string") {
      const [text, rest] = cutHalfPair(halfPair + piece);
      halfPair = rest;
      yield text;
      continue;
    }
    if (!(piece instanceof Uint8Array)) throw new PermanentError(`each piece must be a string or a Uint8Array, not a value of type ${typeName(piece)}`);
    if (halfPair) yield halfPair;
    halfPair = "";
    yield piece;
  }
  if (halfPair) yield halfPair;
}

/** Returns the whole content, which stays in memory so that the upload can be repeated at another node. */
export async function readFile(content: unknown): Promise<Buffer> {
  let buffer = Buffer.alloc(0);
  let size = 0;
  for await (const piece of pieces(content)) {
    const end = size + Buffer.byteLength(piece);
    if (end > maxFileBytes) throw new PermanentError(`the file is too large: it exceeds ${maxFileBytes} bytes; split it`);
    if (end > buffer.length) buffer = Buffer.concat([buffer.subarray(0, size)], Math.min(Math.max(end, 2 * size), maxFileBytes));
    if (typeof piece === "string") buffer.write(piece, size);
    else buffer.set(piece, size); // a copy, because the source may reuse its buffer
    size = end;
  }
  return buffer.subarray(0, size);
}

export async function upload(journal: Journal, name: string, raw: Buffer, contentType: string): Promise<Step> {
  const { cluster, claim, path, held } = journal.attempt;
  const url = `${filePath(path, name)}?agent_id=${encodeURIComponent(claim.agent_id)}&epoch=${claim.epoch}`;
  try {
    const value = await cluster.call<StoredFile>("PUT", url, { raw, contentType, waitMs: transferMs, patienceMs: Infinity, signal: held });
    return journal.remember({ seq: 0, name, kind: "file", state: "done", value, opened_at: "", at: "" });
  } catch (e) {
    throw journal.rejection(name, e);
  }
}
