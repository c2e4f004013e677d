// A LangGraph.js checkpointer that stores threads in a Quorate cluster. `quorate help langgraph` is the manual.
//
//   const graph = durable(builder.compile({ checkpointer: new QuorateSaver(app) }));
//
// It passes LangGraph's validation suite for checkpointers.
//
// # Options
//
// `new QuorateSaver(app, options)` uses the app's connection and fleet, by default those of `new App()`.
//
// - `name` separates the threads of different applications in one fleet. The default is `default`.
// - `agentId` is the agent ID that all processes with this `name` must share. The default is `langgraph`. Set it
//   if the token is restricted to agent names.
// - `serde` is the serializer, by default LangGraph's.
//
// # Storage
//
// A thread is a task `langgraph.thread:NAME`, and its checkpoints and writes are steps. Beyond 256 KiB, it
// continues in tasks `langgraph.segment:NAME` of about 4 MiB each. Reading the latest checkpoint loads only the
// first and the last of them. Large values are stored in chunks, so a growing list of messages is not stored
// again for each checkpoint.
//
// - Lifetime: The tasks stay open until the thread is deleted, so retention and pruning do not apply. An idle
//   one is `ready`, is given to no worker, and counts towards the fleet's quota of waiting tasks.
// - Listing: `saver.threads()` yields the thread IDs. `quorate task list --action langgraph.thread` shows their
//   tasks.
// - Deletion: `saver.deleteThread(id)` cancels the tasks, and the ID can be used again at once. Their data is
//   deleted by retention.
// - Erasure: A thread descends from the task whose handler starts it. Delete the thread before you erase that
//   task. Its ID is then unusable until retention.
// - Size: One checkpoint, or the writes of one node, may have 32 MiB. A thread may have about 9,500 segments. A
//   write beyond either limit throws.
// - Memory: A checkpointer caches up to 1,000 threads and 64 MiB, besides the thread in use. Every read checks
//   the cluster for changes.

import { isDeepStrictEqual } from "node:util";
import {
  BaseCheckpointSaver, type ChannelVersions, type Checkpoint, type CheckpointListOptions, type CheckpointMetadata,
  type CheckpointPendingWrite, type CheckpointTuple, getCheckpointId, maxChannelVersion, type PendingWrite,
  type SerializerProtocol, TASKS, WRITES_IDX_MAP,
} from "@langchain/langgraph-checkpoint";
import { callLabel, makeDurable, runningCall } from "./adapters/langgraph/calls.js";
import { interruptChannel, noteInterrupt } from "./adapters/langgraph/interrupts.js";
import { type LatestChange, latestChange, requireChanges } from "./adapters/langgraph/retries.js";
import { findTasks, type Store } from "./adapters/langgraph/segment.js";
import { type Blob, Draft, type Found, Thread, threadAction } from "./adapters/langgraph/thread.js";
import { App } from "./app.js";
import { requireKnown } from "./core/options.js";
import { callerAwaitsTool, pending } from "./steps/parked.js";

export { durableTools } from "./adapters/langgraph/tools.js";

const inputTask = "00000000-0000-0000-0000-000000000000"; // LangGraph stores a Command as the writes of this task
const cacheLimit = { threads: 1000, bytes: 64 << 20 };

type RunnableConfig = CheckpointTuple["config"];

/** A serialized value: the serializer's type, and the bytes. */
type Typed = [type: string, blob: Blob];

interface StoredCheckpoint {
  parent?: string;
  checkpoint: Typed;
  metadata: Typed;
  channels: [name: string, value: Typed][];
  toolState?: LatestChange;
}

interface StoredWrites {
  task: string;
  path: string;
  call?: string;
  toolState?: LatestChange;
  writes: [index: number, channel: string, value: Typed][];
}

export interface QuorateSaverOptions {
  /** Separates the threads of different applications in one fleet. It is the target of their tasks. Default: "default". */
  name?: string;
  /** The agent ID that all processes with this name share, for a token that is restricted to agent names. Default: "langgraph". */
  agentId?: string;
  serde?: SerializerProtocol;
}

/** Returns a copy of a compiled graph or an entrypoint, whose checkpointer must be a QuorateSaver.
 * In a handler, invoke, stream, getState and updateState are steps, and an unfinished run continues from its checkpoint.
 * A stream yields its chunks when the run has ended. Elsewhere, the copy behaves like the original. */
export function durable<Graph extends { checkpointer?: unknown; withConfig(config: object): object }>(graph: Graph): Graph {
  if (!(graph.checkpointer instanceof QuorateSaver)) throw new TypeError("the graph has no QuorateSaver; pass builder.compile({ checkpointer: new QuorateSaver(app) })");
  const copy = graph.withConfig({});
  makeDurable(copy);
  return copy as Graph;
}

/** Stores checkpoints on a quorum. It needs no worker, and any number of processes may use the same threads. */
export class QuorateSaver extends BaseCheckpointSaver {
  readonly #store: Store;
  /** Least recently used first. */
  readonly #threads = new Map<string, Thread>();

  constructor(app: App = new App(), options: QuorateSaverOptions = {}) {
    super(options.serde);
    requireKnown(options, ["name", "agentId", "serde"]);
    const { name = "default", agentId = "langgraph" } = options;
    if (!/^[\w.-]{1,128}$/.test(name)) throw new TypeError(`the name ${JSON.stringify(name)} is invalid; use up to 128 letters, digits, "_", "." and "-"`);
    this.#store = { cluster: app["cluster"], fleet: app["fleet"], name, agentId };
  }

  async getTuple(config: RunnableConfig): Promise<CheckpointTuple | undefined> {
    if (config.configurable?.thread_id === undefined) return undefined;
    const thread = this.#thread(config.configurable.thread_id);
    const incarnation = await thread.open();
    if (!incarnation) return undefined;
    const ns = config.configurable.checkpoint_ns ?? "";
    const id = getCheckpointId(config) || (await thread.checkpoints(incarnation, ns).next()).value?.id;
    return id === undefined ? undefined : this.#tuple(thread, incarnation, ns, id);
  }

  /** Yields each thread's checkpoints, newest first. */
  async *list(config: RunnableConfig, options: CheckpointListOptions = {}): AsyncGenerator<CheckpointTuple> {
    const { thread_id: threadId, checkpoint_ns: onlyNs, checkpoint_id: onlyId } = config.configurable ?? {};
    const filter = Object.entries(options.filter ?? {}).filter(([, value]) => value !== undefined);
    let left = options.limit ?? Infinity;
    if (left <= 0) return;
    for await (const name of threadId === undefined ? this.threads() : [threadId]) {
      const thread = this.#thread(name);
      const incarnation = await thread.open();
      if (!incarnation) continue;
      for await (const { ns, id } of thread.checkpoints(incarnation, onlyNs, options.before?.configurable?.checkpoint_id)) {
        if (onlyId && id < onlyId) break;
        const tuple = onlyId && id !== onlyId ? undefined : await this.#tuple(thread, incarnation, ns, id);
        if (!tuple || !filter.every(([key, value]) => isDeepStrictEqual((tuple.metadata as Record<string, unknown>)[key], value))) continue;
        yield tuple;
        if (--left <= 0) return;
      }
    }
  }

  /** Yields the IDs of all threads. */
  async *threads(): AsyncGenerator<string> {
    for await (const task of findTasks(this.#store, { action: threadAction, state: "submitted,ready,running" })) {
      yield (task.input as { thread_id: string }).thread_id;
    }
  }

  async put(config: RunnableConfig, checkpoint: Checkpoint, metadata: CheckpointMetadata, newVersions: ChannelVersions): Promise<RunnableConfig> {
    if (callerAwaitsTool()) return pending(); // a node may have caught the refusal, and the graph must not continue with it
    const thread = this.#thread(config.configurable?.thread_id);
    const { checkpoint_ns: ns = "", checkpoint_id: parent } = config.configurable ?? {};
    const { channel_values: values = {}, ...rest } = checkpoint;
    // Every checkpoint lists all its values, so that forks with equal version numbers cannot share one. Chunks are deduplicated.
    const first = parent === undefined && metadata.source === "input";
    const channels = Object.entries(values).filter(([name]) => !first || Object.hasOwn(newVersions, name));
    const draft = new Draft();
    const call = runningCall.getStore();
    const labelled = call ? { ...metadata, [callLabel]: call } : metadata;
    const [stored, storedMetadata, ...storedValues] = await this.#dump(draft, [rest, labelled, ...channels.map(([, value]) => value)]);
    const body: StoredCheckpoint = { parent, checkpoint: stored, metadata: storedMetadata, channels: channels.map(([name], i) => [name, storedValues[i]]) };
    body.toolState = await latestChange(call);
    await thread.append(draft.finish("checkpoint", ns, checkpoint.id, body));
    return configOf(thread, ns, checkpoint.id);
  }

  async putWrites(config: RunnableConfig, writes: PendingWrite[], taskId: string, taskPath = ""): Promise<void> {
    if (callerAwaitsTool()) return;
    const thread = this.#thread(config.configurable?.thread_id);
    const { checkpoint_ns: ns = "", checkpoint_id: id } = config.configurable ?? {};
    if (!id) throw new TypeError("configurable.checkpoint_id is missing; writes belong to a checkpoint");
    if (writes.some(([channel]) => channel === interruptChannel)) noteInterrupt(taskId);
    const draft = new Draft();
    const values = await this.#dump(draft, writes.map(([, value]) => value));
    const index = (channel: string, i: number): number => Object.hasOwn(WRITES_IDX_MAP, channel) ? WRITES_IDX_MAP[channel] : i;
    const body: StoredWrites = { task: taskId, path: taskPath, call: runningCall.getStore(), writes: writes.map(([channel], i) => [index(channel, i), channel, values[i]]) };
    body.toolState = await latestChange(body.call);
    await thread.append(draft.finish("writes", ns, id, body));
  }

  async deleteThread(threadId: string): Promise<void> {
    await this.#thread(threadId).delete();
  }

  #thread(threadId: unknown): Thread {
    if ((typeof threadId !== "string" && typeof threadId !== "number") || threadId === "") {
      throw new TypeError('configurable.thread_id is missing or not a string; pass { configurable: { thread_id: "…" } }');
    }
    const id = String(threadId);
    const thread = this.#threads.get(id) ?? new Thread(this.#store, id);
    this.#threads.delete(id);
    let bytes = 0;
    for (const other of this.#threads.values()) bytes += other.cachedBytes;
    for (const other of this.#threads.values()) {
      if (bytes <= cacheLimit.bytes && this.#threads.size < cacheLimit.threads) break;
      bytes -= other.cachedBytes;
      this.#threads.delete(other.id);
    }
    this.#threads.set(id, thread);
    return thread;
  }

  async #dump(draft: Draft, values: unknown[]): Promise<Typed[]> {
    const dumped = await Promise.all(values.map((value) => this.serde.dumpsTyped(value)));
    return dumped.map(([type, data]) => [type, draft.store(data)]);
  }

  #load(entry: Found, [type, blob]: Typed): Promise<unknown> {
    return this.serde.loadsTyped(type, new Uint8Array(entry.load(blob)));
  }

  async #tuple(thread: Thread, incarnation: string, ns: string, id: string): Promise<CheckpointTuple | undefined> {
    const entries = await thread.entries(incarnation, ns, id);
    const entry = entries.filter((e) => e.kind === "checkpoint").at(-1);
    if (!entry) return undefined;
    const stored = JSON.parse(entry.body.toString()) as StoredCheckpoint;
    await requireChanges(stored.toolState, runningCall.getStore());
    const checkpoint = await this.#load(entry, stored.checkpoint) as Checkpoint;
    checkpoint.channel_values = Object.fromEntries(await Promise.all(stored.channels.map(async ([name, value]) => [name, await this.#load(entry, value)])));
    const metadata = await this.#load(entry, stored.metadata) as CheckpointMetadata;
    const tuple: CheckpointTuple = { config: configOf(thread, ns, id), checkpoint, metadata, pendingWrites: await this.#writes(entries) };
    if (stored.parent === undefined) return tuple;
    if (checkpoint.v < 4) { // these formats keep pending sends as writes of the parent
      const writes = await this.#writes(await thread.entries(incarnation, ns, stored.parent));
      const versions = Object.values(checkpoint.channel_versions);
      checkpoint.channel_values[TASKS] = writes.filter(([, channel]) => channel === TASKS).map(([, , value]) => value);
      checkpoint.channel_versions[TASKS] = versions.length > 0 ? maxChannelVersion(...versions) : this.getNextVersion(undefined);
    }
    return { ...tuple, parentConfig: configOf(thread, ns, stored.parent) };
  }

  /** The first write at an index stays, except for errors, interrupts and resume values, whose indexes are negative. */
  async #writes(entries: Found[]): Promise<CheckpointPendingWrite[]> {
    const kept = new Map<string, { entry: Found; task: string; path: string; index: number; channel: string; value: Typed }>();
    for (const entry of entries.filter((e) => e.kind === "writes")) {
      const { task, path, call, writes, toolState } = JSON.parse(entry.body.toString()) as StoredWrites;
      await requireChanges(toolState, runningCall.getStore());
      const isOwn = call !== undefined && call === runningCall.getStore();
      for (const [index, channel, value] of writes) {
        if (isOwn && (channel === "__resume__" || task === inputTask)) continue; // the call passes its Command again
        if (index < 0 || !kept.has(`${index},${task}`)) kept.set(`${index},${task}`, { entry, task, path, index, channel, value });
      }
    }
    const byCodePoint = (a: string, b: string): number => Buffer.compare(Buffer.from(a), Buffer.from(b));
    const ordered = [...kept.values()].sort((a, b) => byCodePoint(a.path, b.path) || byCodePoint(a.task, b.task) || a.index - b.index);
    return Promise.all(ordered.map(async (w): Promise<CheckpointPendingWrite> => [w.task, w.channel, await this.#load(w.entry, w.value)]));
  }
}

function configOf(thread: Thread, ns: string, id: string): RunnableConfig {
  return { configurable: { thread_id: thread.id, checkpoint_ns: ns, checkpoint_id: id } };
}
