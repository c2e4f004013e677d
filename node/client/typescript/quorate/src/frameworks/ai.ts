// Makes the model and tool calls of the Vercel AI SDK durable steps. `quorate help frameworks` is the manual.
//
//   const { text } = await generateText({ ...durable(t, { model, tools }), prompt });
//
// - A tool that yields preliminary results passes on only its last one.
// - Embeddings and images are not wrapped. Call them inside `t.step`.
//
// calls.ts lists the steps, and the rules that the adapters share.

import { gateway, type LanguageModel, type LanguageModelMiddleware, type ToolSet, wrapLanguageModel } from "ai";
import { type Frame, frameOf } from "../frame.js";
import type { Context } from "../types.js";
import { callCaughtTool, callModel, callSignal, type ModelRequest, rootOf, type StreamFormat, streamModel } from "./calls.js";

type Model = ReturnType<typeof wrapLanguageModel>;
type Params = Parameters<Model["doStream"]>[0];
type Part = Awaited<ReturnType<Model["doStream"]>>["stream"] extends ReadableStream<infer P> ? P : never;

/** Returns the settings with a model whose calls are the steps `model`, `model~2`…, and tools whose calls are the steps `tool/CALL_ID`.
 * Pass them to generateText, streamText or an agent. */
export function durable<Settings extends { model: LanguageModel; tools?: ToolSet }>(t: Context, settings: Settings): Omit<Settings, "model"> & { model: Model } {
  const root = rootOf(t);
  const { model, tools } = settings;
  if (!model) throw new TypeError("pass the model in an object: durable(t, { model, tools })");
  const resolved = typeof model === "string" ? (globalThis.AI_SDK_DEFAULT_PROVIDER ?? gateway).languageModel(model) : model;
  return {
    ...settings,
    model: wrapLanguageModel({ model: resolved, middleware: middleware(root, resolved) }),
    ...(tools && { tools: Object.fromEntries(Object.entries(tools).map(([name, tool]) => [name, durableTool(root, name, tool)])) }),
  };
}

function middleware(root: Frame, original: object): LanguageModelMiddleware {
  const requestOf = (p: Params): ModelRequest => ({ model: original, content: [p.prompt, p.tools, p.responseFormat], signal: p.abortSignal });
  return {
    // The request is not saved: it repeats the whole conversation in every step.
    wrapGenerate: ({ model, params }) => callModel(root, requestOf(params), async (abortSignal) => {
      const result = await model.doGenerate({ ...params, abortSignal });
      return { ...result, request: undefined, response: withoutCookies(result.response) };
    }),
    async wrapStream({ model, params }) {
      const reported = new Set<unknown>();
      const record = (saved: Part[], part: Part): void => {
        if (part.type === "error") reported.add(part.error);
        format.record(saved, part);
      };
      const { head, parts } = await streamModel(root, requestOf(params), { ...format, record }, async (abortSignal) => {
        const { response, stream } = await model.doStream({ ...params, abortSignal });
        return { head: { response: withoutCookies(response) }, parts: stream };
      });
      return { ...head, stream: streamOf(parts, reported) };
    },
  };
}

function withoutCookies<R extends { headers?: Record<string, string> }>(response: R | undefined): R | undefined {
  return response?.headers ? { ...response, headers: Object.fromEntries(Object.entries(response.headers).filter(([name]) => name !== "set-cookie")) } : response;
}

const format: StreamFormat<Part> = {
  text: (part) => (part.type === "text-delta" ? part.delta : ""),
  decisive: (part) => part.type === "finish" || (part.type === "tool-call" && !part.providerExecuted),
  record(saved, part) {
    if (part.type === "error") throw part.error;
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
function streamOf(parts: AsyncIterable<Part>, reported: ReadonlySet<unknown>): ReadableStream<Part> {
  const iterator = parts[Symbol.asyncIterator]();
  return new ReadableStream({
    async pull(controller) {
      try {
        const next = await iterator.next();
        if (next.done) controller.close();
        else controller.enqueue(next.value);
      } catch (error) {
        if (!reported.has(error)) throw error;
        controller.enqueue({ type: "error", error });
      }
    },
    async cancel() {
      await iterator.return?.();
    },
  });
}

function durableTool(root: Frame, name: string, tool: ToolSet[string]): ToolSet[string] {
  const { execute } = tool;
  if (!execute) return tool;
  const durableExecute: typeof execute = (input: unknown, options: Parameters<typeof execute>[1]) => callCaughtTool(root, options.toolCallId, [name, input], async () => {
    const abortSignal = callSignal(frameOf(root), options.abortSignal);
    const output: unknown = await Reflect.apply(execute, tool, [input, { ...options, abortSignal }]);
    if (!(Symbol.asyncIterator in Object(output))) return output;
    let last: unknown;
    for await (last of output as AsyncIterable<unknown>); // the earlier values are preliminary
    return last;
  });
  return { ...tool, execute: durableExecute } as ToolSet[string];
}
