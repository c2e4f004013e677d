// A LangGraph thread: an append-only log of checkpoints and writes, stored as steps.
//
// The log starts in the thread's head task, which its idempotency key identifies, and continues in segment tasks.
// All are actions that stay open until the thread is deleted, so retention does not apply to them. Their steps are:
//
//   thread     head only: a random ID, which is new after the thread was deleted and its ID reused
//   entry/ID   one call of put or putWrites
//   chunk/SHA  part of a large value, stored before its entry and in the same task
//   sealed     ends the task's part of the log; entries after it do not count, and their writers repeat them
//   segment/N  head only: the task that follows a sealed one, and a summary of the sealed one
//
// The summaries let a reader skip segments, so reading the latest checkpoint does not read the history.

import { createHash, randomUUID } from "node:crypto";
import { hasCode, type NewStep, Segment, sizeOf, type Store } from "./segment.js";

export const threadAction = "langgraph.thread";
const segmentAction = "langgraph.segment";

const chunkBytes = 16 << 10; // a list that grows at its end shares all chunks but the last with its previous version
const inlineBytes = 2 << 10;
const maxEntryBytes = 32 << 20;
const headLimit = { bytes: 256 << 10, steps: 500 }; // every first read loads the head
const segmentLimit = { bytes: 4 << 20, maxBytes: 48 << 20, steps: 4000 }; // leaves room for other writers below the limits of a task
const batchBytes = 64 << 10; // of the entries of concurrent calls that are written together
const maxSealedCached = 2;
const maxConflicts = 100;

/** Bytes: UTF-8 text, or the names of their chunks. */
export type Blob = string | string[];

interface Entry {
  kind: "checkpoint" | "writes";
  ns: string;
  /** The checkpoint's ID. */
  id: string;
  body: Blob;
}

/** Describes the entries of a sealed task. */
interface Summary {
  first: string;
  last: string;
  namespaces: string[];
}

export interface Found {
  kind: Entry["kind"];
  body: Buffer;
  load(blob: Blob): Buffer;
}

interface Append {
  steps: NewStep[];
  bytes: number;
  resolve(): void;
  reject(error: unknown): void;
}

function digest(data: string | Uint8Array): string {
  return createHash("sha256").update(data).digest("hex").slice(0, 40); // in another alphabet, a name could look like a secret
}

function namespaceTag(ns: string): string {
  return digest(ns).slice(0, 8);
}

/** Builds the steps of one entry. */
export class Draft {
  private readonly chunks: NewStep[] = [];
  private bytes = 0;

  store(data: Uint8Array): Blob {
    const buffer = Buffer.from(data.buffer, data.byteOffset, data.byteLength);
    const text = buffer.length <= inlineBytes ? buffer.toString() : undefined;
    if (text !== undefined && buffer.equals(Buffer.from(text))) return text;
    this.bytes += Math.max(buffer.length, chunkBytes); // which also bounds the number of steps
    if (this.bytes > maxEntryBytes) {
      throw new RangeError(`a LangGraph checkpoint or write exceeds ${maxEntryBytes >> 20} MiB; keep large data outside the graph's state`);
    }
    const names = [];
    for (let at = 0; at < buffer.length; at += chunkBytes) {
      const chunk = buffer.subarray(at, at + chunkBytes);
      names.push(digest(chunk));
      this.chunks.push({ name: `chunk/${names.at(-1)}`, value: chunk.toString("base64") });
    }
    return names;
  }

  finish(kind: Entry["kind"], ns: string, id: string, body: unknown): NewStep[] {
    const value: Entry = { kind, ns, id, body: this.store(Buffer.from(JSON.stringify(body))) };
    return [...this.chunks, { name: `entry/${randomUUID()}`, value }];
  }
}

/** Returns the entries that count. */
function* entriesOf(segment: Segment): Generator<Entry> {
  for (const { name, value } of segment.steps.values()) {
    if (name === "sealed") return;
    if (name.startsWith("entry/")) yield value as Entry;
  }
}

const indexes = new WeakMap<object, { size: number; byId: Map<string, Entry[]> }>();

/** Returns the entries with a checkpoint ID. The index makes listing a thread linear. */
function entriesWithId(segment: Segment, id: string): Entry[] {
  let index = indexes.get(segment.steps);
  if (index?.size !== segment.steps.size) {
    indexes.set(segment.steps, index = { size: segment.steps.size, byId: new Map() });
    for (const e of entriesOf(segment)) {
      if (!index.byId.get(e.id)?.push(e)) index.byId.set(e.id, [e]);
    }
  }
  return index.byId.get(id) ?? [];
}

function summarize(segment: Segment): Summary {
  const entries = [...entriesOf(segment)];
  const ids = entries.map((e) => e.id).sort();
  return { first: ids[0] ?? "", last: ids.at(-1) ?? "", namespaces: [...new Set(entries.map((e) => e.ns))].map(namespaceTag) };
}

function load(steps: Segment["steps"], blob: Blob): Buffer {
  if (typeof blob === "string") return Buffer.from(blob);
  return Buffer.concat(blob.map((name) => Buffer.from(steps.get(`chunk/${name}`)?.value as string, "base64")));
}

export class Thread {
  private readonly head: Segment;
  /** By task ID, least recently used first. */
  private readonly segments = new Map<string, Segment>();
  private readonly appends: Append[] = [];
  private busy: Promise<unknown> = Promise.resolve();

  constructor(private readonly store: Store, readonly id: string) {
    const key = `langgraph/${store.name}/${digest(JSON.stringify(id))}`;
    this.head = new Segment(store, { action: threadAction, idempotency_key: key, input: { thread_id: id } });
  }

  get cachedBytes(): number {
    return [...this.segments.values()].reduce((sum, s) => sum + s.bytes, this.head.bytes);
  }

  /** Runs operations one at a time. */
  private exclusive<T>(operation: () => Promise<T>): Promise<T> {
    const result = this.busy.then(operation);
    this.busy = result.catch(() => {});
    return result;
  }

  private get incarnation(): string | undefined {
    return this.head.open ? this.head.steps.get("thread")?.value as string | undefined : undefined;
  }

  private link(n: number): { task_id: string; previous: Summary } | undefined {
    return this.head.steps.get(`segment/${n}`)?.value as ReturnType<Thread["link"]>;
  }

  /** The number of the last segment; the head is 0. */
  private get tail(): number {
    let n = 0;
    while (this.link(n + 1)) n++;
    return n;
  }

  private newSegment(n: number, taskId?: string): Segment {
    const key = `langgraph/${this.head.steps.get("thread")?.value}/${n}`;
    return new Segment(this.store, { action: segmentAction, idempotency_key: key, input: { thread: this.head.id, segment: n } }, taskId);
  }

  private segment(n: number): Segment {
    const taskId = this.link(n)?.task_id;
    if (!taskId) return this.head;
    const segment = this.segments.get(taskId) ?? this.newSegment(n, taskId);
    this.segments.delete(taskId);
    this.segments.set(taskId, segment);
    for (const id of [...this.segments.keys()].slice(0, -1 - maxSealedCached)) this.segments.delete(id);
    return segment;
  }

  private damaged(segment: Segment): Error {
    const remedy = segment.state ? `run \`quorate task retry ${segment.id}\`, or delete the thread` : "delete the thread";
    return new Error(`a task of the LangGraph thread ${JSON.stringify(this.id)} is ${segment.state ?? "missing"}; ${remedy}`);
  }

  /** Brings the copy up to date, and returns the thread's random ID, or undefined if the thread does not exist. */
  open(): Promise<string | undefined> {
    return this.exclusive(async () => {
      await this.head.read();
      if (this.head.state && !this.head.open && this.head.state !== "cancelled") throw this.damaged(this.head);
      if (this.incarnation && this.tail > 0) await this.readSegment(this.tail);
      return this.incarnation;
    });
  }

  /** Returns undefined if the thread was deleted meanwhile. */
  private async readSegment(n: number): Promise<Segment | undefined> {
    const { incarnation } = this;
    const segment = this.segment(n);
    await segment.read();
    if (segment.open) return segment;
    await this.head.read();
    if (this.incarnation === incarnation) throw this.damaged(segment);
    return undefined;
  }

  /** Returns a segment as of the last call of open, or later. */
  private view(incarnation: string, n: number): Promise<Segment | undefined> {
    return this.exclusive(async () => {
      if (this.incarnation !== incarnation) return undefined;
      const segment = this.segment(n);
      const current = n === 0 || (segment.open && (n === this.tail || segment.steps.has("sealed")));
      return current ? segment : this.readSegment(n);
    });
  }

  /** Returns the segments that may have entries of a namespace. The last one has no summary. */
  private candidates(ns: string | undefined): { n: number; summary?: Summary }[] {
    const tag = ns === undefined ? undefined : namespaceTag(ns);
    return Array.from({ length: this.tail + 1 }, (_, n) => ({ n, summary: this.link(n + 1)?.previous }))
      .filter(({ summary }) => !summary || !tag || summary.namespaces.includes(tag));
  }

  /** Yields the checkpoints, newest first. It reads an older segment only when it must. */
  async *checkpoints(incarnation: string, ns?: string, before?: string): AsyncGenerator<{ ns: string; id: string }> {
    const unread = this.candidates(ns).filter(({ summary }) => !summary || !before || summary.first < before);
    unread.sort((a, b) => !a.summary ? 1 : !b.summary || a.summary.last < b.summary.last ? -1 : 1);
    const seen = new Set<string>();
    const found: Entry[] = [];
    for (let next = unread.pop(); next; next = unread.pop()) {
      const segment = await this.view(incarnation, next.n);
      if (!segment) return;
      for (const e of entriesOf(segment)) {
        const key = JSON.stringify([e.ns, e.id]);
        if (e.kind !== "checkpoint" || (ns !== undefined && e.ns !== ns) || (before && e.id >= before) || seen.has(key)) continue;
        seen.add(key);
        found.push(e);
      }
      found.sort((a, b) => a.id < b.id ? -1 : 1);
      const bound = unread.at(-1)?.summary?.last;
      while (found.length > 0 && (bound === undefined || found[found.length - 1].id > bound)) yield found.pop() as Entry;
    }
  }

  /** Returns the entries of a checkpoint, oldest first. */
  async entries(incarnation: string, ns: string, id: string): Promise<Found[]> {
    const found: Found[] = [];
    for (const { n, summary } of this.candidates(ns)) {
      if (summary && (id < summary.first || id > summary.last)) continue;
      const segment = await this.view(incarnation, n);
      if (!segment) return [];
      const { steps } = segment;
      for (const e of entriesWithId(segment, id)) {
        if (e.ns === ns) found.push({ kind: e.kind, body: load(steps, e.body), load: (blob) => load(steps, blob) });
      }
    }
    return found;
  }

  /** Resolves when a quorum has stored the steps of a Draft. */
  append(steps: NewStep[]): Promise<void> {
    return new Promise((resolve, reject) => {
      this.appends.push({ steps, bytes: sizeOf(steps), resolve, reject });
      void this.exclusive(async () => {
        let bytes = 0;
        const overflow = this.appends.findIndex((a, i) => (bytes += a.bytes) > batchBytes && i > 0);
        const batch = this.appends.splice(0, overflow < 0 ? Infinity : overflow);
        try {
          if (batch.length > 0) await this.write(batch.flatMap((a) => a.steps));
          for (const a of batch) a.resolve();
        } catch (e) {
          for (const a of batch) a.reject(e);
        }
      });
    });
  }

  private async write(steps: NewStep[]): Promise<void> {
    for (let conflicts = 0; conflicts < maxConflicts; conflicts++) {
      if (!this.incarnation && !await this.create()) continue;
      const n = this.tail;
      const segment = this.segment(n);
      if (!segment.leased && n > 0 && !await this.readSegment(n)) continue; // a lease would create a task that retention has deleted
      if (!segment.leased) await segment.lease();
      if (!segment.leased || !this.incarnation) continue;
      if (segment.steps.has("sealed")) await this.extend(n, segment);
      else if (this.full(segment, steps)) await segment.write([{ name: "sealed", value: true }]);
      else if (await this.writeBeforeSeal(segment, steps)) return;
    }
    throw new Error(`the LangGraph thread ${JSON.stringify(this.id)} could not be written in ${maxConflicts} tries; see \`quorate task why ${this.head.id}\``);
  }

  private full(segment: Segment, steps: NewStep[]): boolean {
    const added = steps.filter((step) => !segment.steps.has(step.name));
    const [bytes, count] = [segment.bytes + sizeOf(added), segment.steps.size + added.length];
    if (segment === this.head) return bytes > headLimit.bytes || count > headLimit.steps;
    // The next segment stores every chunk again, so the limit grows with the state.
    const maxBytes = Math.min(Math.max(segmentLimit.bytes, 4 * sizeOf(steps)), segmentLimit.maxBytes);
    return segment.steps.size > 0 && (bytes > maxBytes || count > segmentLimit.steps);
  }

  private async writeBeforeSeal(segment: Segment, steps: NewStep[]): Promise<boolean> {
    try {
      if (!await segment.write(steps)) return false;
    } catch (e) {
      if (hasCode(e, "too_many_steps") && segment !== this.head) return false; // other writers have filled it
      throw e;
    }
    const seal = segment.steps.get("sealed")?.seq ?? Infinity;
    return steps.every(({ name }) => (segment.steps.get(name)?.seq ?? Infinity) < seal);
  }

  /** Creates the head, or reuses that of a deleted thread. It returns false after a conflict. */
  private async create(): Promise<boolean> {
    await this.head.lease();
    if (this.head.state === "cancelled") {
      await this.cancelSegments(); // in case the deletion was interrupted
      await this.head.reuse();
    } else if (this.head.state && !this.head.open) {
      throw this.damaged(this.head);
    }
    return this.head.leased && this.head.write([{ name: "thread", value: randomUUID() }]);
  }

  /** Adds the segment that follows a sealed one. Any number of writers may do so at once. */
  private async extend(n: number, sealed: Segment): Promise<void> {
    const { incarnation } = this;
    await this.head.lease();
    if (!this.head.leased || this.incarnation !== incarnation || this.tail !== n) return;
    const next = this.newSegment(n + 1);
    await next.lease();
    this.segments.set(next.id, next);
    if (await this.head.write([{ name: `segment/${n + 1}`, value: { task_id: next.id, previous: summarize(sealed) } }])) return;
    await this.head.read();
    if (this.incarnation !== incarnation) await next.cancel(); // the deletion did not know it
  }

  /** Cancelling the head deletes the thread. Retention then deletes the data. */
  delete(): Promise<void> {
    return this.exclusive(async () => {
      await this.head.read();
      if (!this.head.state) return;
      await this.head.cancel();
      await this.head.read();
      if (!this.head.open) await this.cancelSegments(); // otherwise the writer that reused the ID has done so
    });
  }

  private async cancelSegments(): Promise<void> {
    for (let n = this.tail; n > 0; n--) await this.segment(n).cancel();
    this.segments.clear();
  }
}
