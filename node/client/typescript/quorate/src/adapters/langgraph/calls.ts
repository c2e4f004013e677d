// Runs the calls of a graph as steps.
//
// A thread outlives a run of the handler, so a replay would give the graph its input again. Therefore:
//
// - A finished call is the step `graph.METHOD:HASH`, and its replay does not touch the thread.
// - A call first saves a random ID, with which QuorateSaver labels its checkpoints and writes. If the thread's latest
//   checkpoint has that ID, the next try passes no input.
// - An answer is bound to the interrupts that were open at the first try. QuorateSaver hides the answers that the same
//   call has stored, so that passing one again cannot answer the next interrupt.
// - A stream's chunks are saved under the checkpoint that follows them. A try that continues from it adds no duplicates.

import { AsyncLocalStorage } from "node:async_hooks";
import { randomUUID } from "node:crypto";
import type { LangGraphRunnableConfig, StateSnapshot } from "@langchain/langgraph";
import type { SerializerProtocol } from "@langchain/langgraph-checkpoint";
import { frameOf } from "../../core/current.js";
import { PermanentError } from "../../core/errors.js";
import { overrideMethods } from "../../introspection/langgraph-internals.js";
import type { Frame } from "../../steps/frame.js";
import { digest, kept, save } from "../../steps/saved-calls.js";
import { restoreFinishedTools } from "../../steps/tool-state/restore.js";
import { callingRoot, callSignal } from "../common/calls.js";
import { watchingSteps } from "./interrupts.js";
import { watchingThread } from "./retries.js";

export const callLabel = "quorate_call";
export const runningCall = new AsyncLocalStorage<string>();

const methods = ["invoke", "stream", "getState", "updateState"] as const;
type Method = typeof methods[number];

interface Settings {
  streamMode?: string | string[];
  interruptBefore?: "*" | string[];
  interruptAfter?: "*" | string[];
}

type Config = LangGraphRunnableConfig & Settings & { encoding?: string };

interface Graph extends Settings {
  config?: Config;
  checkpointer: { serde: SerializerProtocol };
}

export function makeDurable(graph: object): void {
  overrideMethods(graph, methods, (method, inherited) => function (this: Graph, ...args: unknown[]) {
    const original = (name: Method, ...rest: unknown[]) => Reflect.apply(inherited[name], this, rest) as Promise<never>;
    const root = callingRoot();
    return root && !runningCall.getStore() ? new Call(root, this, original, method, args).asStep() : original(method, ...args);
  });
}

class Call {
  private readonly config: Config;
  private readonly fields: Record<string, unknown>;

  constructor(
    private readonly root: Frame,
    private readonly graph: Graph,
    private readonly original: <T>(method: Method, ...args: unknown[]) => Promise<T>,
    private readonly method: Method,
    private readonly args: unknown[],
  ) {
    this.config = args[method === "invoke" || method === "stream" ? 1 : 0] ?? {};
    this.fields = { ...graph.config?.configurable, ...this.config.configurable };
  }

  async asStep(): Promise<unknown> {
    if (this.fields.thread_id === undefined) throw new PermanentError("the graph has no thread ID; pass { configurable: { thread_id: t.key } }");
    if (this.config.encoding) throw new PermanentError("a durable graph does not encode its stream; omit the option encoding");
    const { getConfig, GraphRecursionError } = await import("@langchain/langgraph"); // the checkpointer alone does not need this package
    const thread = digest(String(this.fields.thread_id)).slice(0, 16);
    const name = `graph.${this.method}:${thread}`;
    const saved = await this.root.attempt.context!.step(name, async (): Promise<{ records: string[]; recursion?: string }> => {
      const frame = frameOf(this.root);
      restoreFinishedTools(frame);
      try {
        const result = await watchingThread(frame, thread, () => watchingSteps(frame, getConfig, () => this.tryOnce(frame)));
        if (this.method !== "stream") return { records: [await this.keep(frame, "result", result)] };
        const inside = frame.journal.history.inside(frame.prefix.slice(0, -1)).map((step) => step.name);
        return { records: inside.filter((each) => each.startsWith(`${frame.prefix}!chunks:`)).sort() };
      } catch (error) {
        if (error instanceof GraphRecursionError) return { records: [], recursion: error.message }; // another try would get a new limit
        throw error;
      }
    }, { identity: null });
    if (saved.recursion) throw new GraphRecursionError(saved.recursion);
    const values = await Promise.all(saved.records.map((record) => this.read(record)));
    if (this.method !== "stream") return values[0];
    const { IterableReadableStream } = await import("@langchain/core/utils/stream");
    return IterableReadableStream.fromAsyncGenerator((async function* () { yield* values.flat(); })());
  }

  private async tryOnce(frame: Frame): Promise<unknown> {
    const { method, args, fields } = this;
    if (method === "getState") return this.original(method, ...args);
    const state = await this.original<StateSnapshot>("getState", { configurable: { thread_id: fields.thread_id, checkpoint_ns: fields.checkpoint_ns } });
    const open = fields.checkpoint_id ? [] : state.tasks.flatMap((task) => task.interrupts.flatMap((each) => each.id ?? []));
    const [id, interrupts] = await this.read(await this.keep(frame, "start", [randomUUID(), open])) as [string, string[]];
    const hasStarted = Object(state.metadata)[callLabel] === id;
    return runningCall.run(id, async () => {
      if (method === "updateState") return hasStarted ? state.config : this.original(method, ...args);
      if (hasStarted && await this.isAtBreakpoint(state)) return { ...state.values, __interrupt__: [] };
      const config = { durability: "sync", ...this.config, configurable: { ...this.config.configurable }, signal: callSignal(frame, this.config.signal) };
      if (hasStarted) delete config.configurable.checkpoint_id;
      const input = hasStarted ? null : await bindAnswer(args[0], interrupts);
      return method === "stream" ? this.saveStream(frame, input, config) : this.original(method, input, config);
    });
  }

  /** A run without input would go past it. */
  private async isAtBreakpoint(state: StateSnapshot): Promise<boolean> {
    const { interruptBefore = this.graph.interruptBefore, interruptAfter = this.graph.interruptAfter } = this.config;
    const hasNext = (listed: Settings["interruptBefore"], { next }: StateSnapshot): boolean => next.some((node) => node !== "__start__" && (listed === "*" || listed?.includes(node)));
    if (hasNext(interruptBefore, state)) return true;
    if (!interruptAfter?.length || state.metadata?.source !== "loop") return false;
    return hasNext(interruptAfter, await this.original("getState", state.parentConfig));
  }

  private async saveStream(frame: Frame, input: unknown, config: Config): Promise<void> {
    const modes = [config.streamMode ?? this.graph.streamMode ?? []].flat();
    const batch: unknown[] = [];
    const saving: Promise<unknown>[] = []; // not awaited in the loop, because a stream that fails discards its unread chunks
    try {
      for await (const chunk of await this.original<AsyncIterable<unknown[]>>("stream", input, { ...config, streamMode: [...modes, "checkpoints"] })) {
        const [mode, data] = chunk.slice(-2) as [string, { config: Config; __metadata__?: unknown }];
        if (mode === "updates") delete data.__metadata__; // it marks the result of an earlier try
        const unlabelled = chunk.length > 2 ? [chunk[0], data] : data;
        if (modes.includes(mode)) batch.push(Array.isArray(config.streamMode) ? chunk : unlabelled);
        if (mode !== "checkpoints") continue;
        const saved = this.keep(frame, `chunks:${data.config.configurable?.checkpoint_id}`, batch.splice(0));
        saved.catch(() => {}); // it is awaited below
        saving.push(saved);
      }
    } finally {
      await Promise.all(saving);
    }
    await this.keep(frame, "chunks:last", batch);
  }

  /** Saves a record inside the running step, and returns its full name. Its first value stays. */
  private async keep(frame: Frame, record: string, value: unknown): Promise<string> {
    const name = `${frame.prefix}!${record}`;
    if (!frame.journal.get(name)) await save(frame, name, { result: await this.graph.checkpointer.serde.dumpsTyped({ value }) }, undefined);
    return name;
  }

  private async read(name: string): Promise<unknown> {
    const outcome = kept(this.root, name)!;
    if ("error" in outcome) throw outcome.error;
    return (await this.graph.checkpointer.serde.loadsTyped(...outcome.result as [string, Uint8Array])).value;
  }
}

async function bindAnswer(input: unknown, interrupts: string[]): Promise<unknown> {
  const { Command, isCommand } = await import("@langchain/langgraph");
  if (!isCommand(input) || input.resume === undefined || interrupts.length === 0) return input;
  const hasIds = Object.keys(Object(input.resume)).some((key) => /^[0-9a-f]{32}$/.test(key));
  return hasIds ? input : new Command({ ...input, resume: Object.fromEntries(interrupts.map((id) => [id, input.resume])) });
}
