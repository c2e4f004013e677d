// Makes the model and tool calls of the Vercel AI SDK durable steps. `quorate help frameworks` is the manual.
//
//   const { text } = await generateText({ ...durable(t, { model, tools, toolState: { cart } }), prompt });
//
// - A tool is a step. A replay restores its changes to `toolState`, and to nothing else.
// - A tool that yields preliminary results passes on only its last one.
// - Embeddings and images are not wrapped. Call them inside `t.step`.
//
// adapters/common/calls.ts lists the steps, and the rules that the adapters share.

import { gateway, type LanguageModel, type LanguageModelMiddleware, type ToolSet, wrapLanguageModel } from "ai";
import { asError, watchStream } from "./adapters/ai/streams.js";
import { callSignal, rootOf } from "./adapters/common/calls.js";
import { callModel, type ModelRequest, type StreamFormat, streamModel } from "./adapters/common/model-calls.js";
import { callTool, endsRun } from "./adapters/common/tool-calls.js";
import { frameOf } from "./core/current.js";
import type { Context } from "./core/types.js";
import type { Frame } from "./steps/frame.js";
import { declareState, type ToolStateOption } from "./steps/tool-state/named.js";
import { enableSearch, prepareReplay } from "./steps/tool-state/restore.js";

enableSearch();

type Model = ReturnType<typeof wrapLanguageModel>;
type Params = Parameters<Model["doStream"]>[0];
type Part = Awaited<ReturnType<Model["doStream"]>>["stream"] extends ReadableStream<infer P> ? P : never;

/** Returns the settings with a model whose calls are the steps `model`, `model~2`…, and tools whose calls are the steps `tool/CALL_ID`.
 * Pass them to generateText, streamText or an agent. */
export function durable<Settings extends { model: LanguageModel; tools?: ToolSet } & ToolStateOption>(t: Context, settings: Settings): Omit<Settings, "model" | "toolState"> & { model: Model } {
  const root = rootOf(t);
  const { model, toolState, ...rest } = settings;
  const { tools } = settings;
  if (!model) throw new TypeError("pass the model in an object: durable(t, { model, tools })");
  if (!declareState(toolState)) prepareReplay(root);
  const resolved = typeof model === "string" ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model) : model;
  return {
    ...rest,
    model: wrapLanguageModel({ model: resolved, middleware: middleware(root, resolved) }),
    ...(tools && { tools: Object.fromEntries(Object.keys(tools).map((name) => [name, durableTool(root, name, tools, toolState)])) }),
  };
}

function middleware(root: Frame, original: { modelId: string }): LanguageModelMiddleware {
  const requestOf = (p: Params): ModelRequest => {
    const last = p.prompt.at(-1);
    const continues = last?.role === "tool" ? last.content.flatMap((part) => (part.type === "tool-result" ? part.toolCallId : [])) : [];
    return { model: original, content: [p.prompt, p.tools, p.responseFormat, original.modelId], continues, signal: p.abortSignal };
  };
  return {
    // The request is not saved: it repeats the whole conversation in every step.
    wrapGenerate: ({ model, params }) => callModel(root, requestOf(params), async (abortSignal) => {
      const result = await model.doGenerate({ ...params, abortSignal });
      return { ...result, request: undefined, response: withoutCookies(result.response) };
    }),
    async wrapStream({ model, params }) {
      const reported = new Set<unknown>();
      const watch = watchStream(root, params.abortSignal);
      const record = (saved: Part[], part: Part): void => {
        if (part.type !== "error") return format.record(saved, part);
        const error = saved.some(format.paid) ? asError(part.error) : part.error;
        reported.add(error);
        throw error;
      };
      const { head, parts } = await streamModel(root, requestOf(params), { ...format, record }, async (abortSignal) => {
        const { response, stream } = await model.doStream({ ...params, abortSignal });
        return { head: { response: withoutCookies(response) }, parts: stream };
      }).catch((error: unknown) => {
        watch.note(error);
        throw error;
      });
      return { ...head, stream: streamOf(parts, reported, watch) };
    },
  };
}

function withoutCookies<R extends { headers?: Record<string, string> }>(response: R | undefined): R | undefined {
  return response?.headers ? { ...response, headers: Object.fromEntries(Object.entries(response.headers).filter(([name]) => name !== "set-cookie")) } : response;
}

const format: StreamFormat<Part> = {
  text: (part) => (part.type === "text-delta" ? part.delta : ""),
  paid: (part) => "delta" in part && part.delta !== "",
  decisive: (part) => part.type === "finish" || (part.type === "tool-call" && !part.providerExecuted),
  record(saved, part) {
    if (part.type === "raw") return;
    const last = saved.at(-1);
    if ("delta" in part && last?.type === part.type && last.id === part.id && !part.providerMetadata) {
      saved[saved.length - 1] = { ...last, delta: last.delta + part.delta };
    } else {
      saved.push(part);
    }
  },
};

/** Only an error that the provider `reported` as a part is one again, because the SDK returns the partial text after such a part. */
function streamOf(parts: AsyncIterable<Part>, reported: ReadonlySet<unknown>, watch: ReturnType<typeof watchStream>): ReadableStream<Part> {
  const iterator = parts[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      try {
        const next = await iterator.next();
        if (next.done) return controller.close();
        watch.text += format.text(next.value);
        controller.enqueue(next.value);
      } catch (error) {
        if (!reported.has(error)) throw error;
        watch.note(error);
        controller.enqueue({ type: "error", error });
      }
    },
    async cancel() {
      await iterator.return?.();
    },
  });
}

function durableTool(root: Frame, name: string, tools: ToolSet, toolState?: object): ToolSet[string] {
  const tool = tools[name];
  const { execute } = tool;
  if (!execute) return tool;
  const run = async (input: unknown, options: Parameters<typeof execute>[1]): Promise<unknown> => {
    const abortSignal = callSignal(frameOf(root), options.abortSignal);
    const output: unknown = await Reflect.apply(execute, tool, [input, { ...options, abortSignal }]);
    if (!(Symbol.asyncIterator in Object(output))) return output;
    let last: unknown;
    for await (last of output as AsyncIterable<unknown>); // the earlier values are preliminary
    return last;
  };
  // The SDK hands every error of `execute` to the model. One that ends the run is therefore returned, and thrown by `toModelOutput`.
  const fatal = new Set<unknown>();
  const durableExecute: typeof run = async (input, options) => {
    const data = { name, toolState, code: () => ({ execute, owners: [tool, tools] }), context: options.context ?? Reflect.get(options, "experimental_context") };
    try {
      return await callTool(root, { id: options.toolCallId, input, tool: data, signal: options.abortSignal, caught: true }, () => run(input, options));
    } catch (error) {
      if (!endsRun(error)) throw error;
      fatal.add(error);
      return error;
    }
  };
  const toModelOutput = (result: { output: unknown }): unknown => {
    const { output } = result;
    if (fatal.has(output)) throw output;
    if (tool.toModelOutput) return Reflect.apply(tool.toModelOutput, tool, [result]);
    return typeof output === "string" ? { type: "text", value: output } : { type: "json", value: JSON.parse(JSON.stringify(output) ?? "null") };
  };
  return { ...tool, execute: durableExecute, toModelOutput } as ToolSet[string];
}
