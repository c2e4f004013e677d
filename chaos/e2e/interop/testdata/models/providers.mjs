// Mocks of the providers. They keep their own bill, from their own price list, in billionths of a dollar.
import { createServer } from "node:http";
import { brotliCompressSync, crc32 } from "node:zlib";

export const bedrockModel = "us.anthropic.claude-sonnet-4-5-20250929-v1:0";

// Billionths of a dollar per token.
const prices = {
  "gpt-5": { input: 1250, cached: 125, output: 10000 },
  "gpt-5-mini": { input: 250, cached: 25, output: 2000 },
  "text-embedding-3-small": { input: 20 },
  "claude-sonnet-4-5": { input: 3000, cached: 300, written: 3750, writtenHour: 6000, output: 15000 },
  "claude-sonnet-4-5 long": { input: 6000, cached: 600, written: 7500, writtenHour: 12000, output: 22500 },
  "gemini-2.5-pro": { input: 1250, cached: 125, output: 10000 },
  "house-model": { input: 700, cached: 70, output: 1900 }, // the test passes this one in a price file
  [bedrockModel]: { input: 3300, cached: 330, output: 16500 }, // and this one
  "gateway-model": { input: 410, cached: 41, output: 1730 },
};

// bills holds the calls and their cost by API key.
export const bills = {};

// bill charges a call, and returns its cost in dollars.
function bill(key, model, ...parts) {
  const entry = (bills[key] ??= { calls: 0, nano: 0 });
  const before = entry.nano;
  entry.calls++;
  for (const tokens of parts) {
    for (const [kind, count] of Object.entries(tokens)) entry.nano += count * prices[model][kind];
  }
  return (entry.nano - before) / 1e9;
}

// Every call has other counts, so that errors cannot cancel out.
let serial = 0;
const draw = () => ({ input: 1009 + 37 * ++serial, cached: 512 + serial, output: 211 + 13 * serial });

// stream sends events. For the prompt "hang" it stops after the first two, and for "cut" it then closes the connection.
function stream({ res, mode }, events) {
  res.writeHead(200, { "content-type": "text/event-stream" });
  const text = (list) =>
    list.map((e) => (typeof e === "string" ? `data: ${e}\n\n` : `${e.type ? `event: ${e.type}\n` : ""}data: ${JSON.stringify(e)}\n\n`)).join("");
  if (mode === "hang") res.write(text(events.slice(0, 2)));
  else if (mode === "cut") res.write(text(events.slice(0, 2)), () => res.destroy());
  else res.end(text(events));
}

function json({ res, mode }, value, status = 200) {
  const body = mode === "garbage" ? "{not json" : JSON.stringify(value);
  if (mode === "hang") return;
  res.writeHead(status, { "content-type": "application/json", ...(mode === "brotli" && { "content-encoding": "br" }) });
  res.end(mode === "brotli" ? brotliCompressSync(body) : body);
}

function chat(call) {
  const { key, body, mode } = call;
  const t = draw();
  const cost = bill(key, body.model, t);
  const usage = {
    prompt_tokens: t.input + t.cached,
    completion_tokens: t.output,
    total_tokens: t.input + t.cached + t.output,
    prompt_tokens_details: { cached_tokens: t.cached },
    completion_tokens_details: { reasoning_tokens: 64 },
  };
  if (mode === "gateway" && body.stream) usage.cost = cost;
  else if (mode === "gateway") call.res.setHeader("x-litellm-response-cost", cost);
  const head = { id: "chatcmpl-1", created: 1, model: `${body.model}-2025-08-07` };
  if (!body.stream) {
    return json(call, { ...head, choices: [{ index: 0, message: { role: "assistant", content: `key ${key}` }, finish_reason: "stop" }], usage });
  }
  const asked = body.stream_options?.include_usage && mode !== "silent";
  const chunk = (delta, reason = null) => ({ ...head, choices: [{ index: 0, delta, finish_reason: reason }], ...(asked && { usage: null }) });
  const chunks = [chunk({ role: "assistant", content: "Hello" }), chunk({ content: " there" }), chunk({}, "stop")];
  stream(call, [...chunks, ...(asked ? [{ ...head, choices: [], usage }] : []), "[DONE]"]);
}

const stored = new Map();

function respond(call) {
  const { key, body } = call;
  const t = draw();
  bill(key, body.model, t);
  const usage = { input_tokens: t.input + t.cached, input_tokens_details: { cached_tokens: t.cached }, output_tokens: t.output };
  const done = { id: `resp_${serial}`, object: "response", model: body.model, status: "completed", output: [], usage };
  const queued = { ...done, status: "queued", usage: null };
  stored.set(done.id, done);
  if (!body.stream) return json(call, body.background ? queued : done);
  stream(call, [
    { type: "response.created", response: queued },
    { type: "response.output_text.delta", delta: "Hello" },
    { type: "response.completed", response: done },
  ]);
}

function embed(call) {
  const { input } = draw();
  bill(call.key, call.body.model, { input });
  json(call, { model: call.body.model, data: [{ embedding: "AACAPw==" }], usage: { prompt_tokens: input, total_tokens: input } });
}

function message(call) {
  const { key, body, mode } = call;
  const t = { ...draw(), written: 300, writtenHour: 700 };
  if (mode === "long") t.cached += 200_000;
  const compaction = mode === "compact" ? [{ input: 180_000, output: 3500 }] : [];
  bill(key, body.model + (mode === "long" ? " long" : ""), t, ...compaction);
  const usage = {
    input_tokens: t.input,
    cache_read_input_tokens: t.cached,
    cache_creation_input_tokens: t.written + t.writtenHour,
    cache_creation: { ephemeral_5m_input_tokens: t.written, ephemeral_1h_input_tokens: t.writtenHour },
    output_tokens: t.output,
  };
  const iterations = compaction.map((c) => [{ type: "compaction", input_tokens: c.input, output_tokens: c.output }, { type: "message", ...usage }])[0];
  const head = { id: "msg_1", type: "message", role: "assistant", model: `${body.model}-20250929`, content: [] };
  if (!body.stream) return json(call, { ...head, stop_reason: "end_turn", usage: { ...usage, iterations } });
  stream(call, [
    { type: "message_start", message: { ...head, usage: { ...usage, output_tokens: 1 } } },
    { type: "content_block_start", index: 0, content_block: { type: "text", text: "" } },
    { type: "content_block_delta", index: 0, delta: { type: "text_delta", text: "Hello" } },
    { type: "content_block_stop", index: 0 },
    { type: "message_delta", delta: { stop_reason: "end_turn" }, usage: { output_tokens: t.output, iterations } },
    { type: "message_stop" },
  ]);
}

function createBatch(call) {
  bill(call.key, call.body.requests[0].params.model, draw());
  json(call, { id: "batch_1", processing_status: "in_progress" });
}

function generate(call, model, method) {
  const t = draw();
  bill(call.key, model, t, { input: 4000, output: 90 }); // the prompt of a tool, and thoughts
  const prompt = { promptTokenCount: t.input + t.cached, cachedContentTokenCount: t.cached };
  const part = (text, finishReason) => ({ modelVersion: model, candidates: [{ content: { role: "model", parts: [{ text }] }, finishReason }], usageMetadata: prompt });
  const last = { ...part("!", "STOP"), usageMetadata: { ...prompt, candidatesTokenCount: t.output, thoughtsTokenCount: 90, toolUsePromptTokenCount: 4000 } };
  if (method === "generateContent") json(call, last);
  else if (call.url.searchParams.get("alt") === "sse") stream(call, [part("Hello"), part(" there"), last]);
  else json(call, [part("Hello"), last]);
}

function interact(call) {
  const t = draw();
  bill(call.key, call.body.model, t, { output: 90 });
  const usage = { total_input_tokens: t.input + t.cached, total_cached_tokens: t.cached, total_output_tokens: t.output, total_thought_tokens: 90 };
  const done = { id: `int_${serial}`, model: call.body.model, status: "completed", steps: [], usage };
  stored.set(done.id, done);
  if (!call.body.stream) return json(call, done);
  stream(call, [
    { event_type: "interaction.created", interaction: { id: done.id, status: "in_progress" } },
    { event_type: "interaction.completed", interaction: done },
  ]);
}

// frame encodes one message of an AWS event stream.
function frame(name, value, kind = "event") {
  const u32 = (n) => Buffer.from([n >>> 24, n >>> 16, n >>> 8, n]);
  const checked = (b) => Buffer.concat([b, u32(crc32(b))]);
  const header = ([k, v]) => Buffer.from([k.length, ...Buffer.from(k), 7, 0, v.length, ...Buffer.from(v)]);
  const headers = Buffer.concat(Object.entries({ [`:${kind}-type`]: name, ":content-type": "application/json", ":message-type": kind }).map(header));
  const payload = Buffer.from(JSON.stringify(value));
  const prelude = checked(Buffer.concat([u32(16 + headers.length + payload.length), u32(headers.length)]));
  return checked(Buffer.concat([prelude, headers, payload]));
}

function frames({ res, mode }, list) {
  res.writeHead(200, { "content-type": "application/vnd.amazon.eventstream" });
  res.end(Buffer.concat(mode === "silent" ? list.slice(0, -1) : list));
}

function converse(call, streams) {
  if (call.mode === "throttle") return frames(call, [frame("throttlingException", { message: "slow down" }, "exception")]);
  const t = draw();
  bill(call.key, bedrockModel, t);
  const usage = { inputTokens: t.input, outputTokens: t.output, cacheReadInputTokens: t.cached, totalTokens: t.input + t.cached + t.output };
  if (!streams) return json(call, { output: { message: { role: "assistant", content: [{ text: "Hello" }] } }, stopReason: "end_turn", usage });
  frames(call, [
    frame("contentBlockDelta", { contentBlockIndex: 0, delta: { text: "Hello" } }),
    frame("messageStop", { stopReason: "end_turn" }),
    frame("metadata", { usage, metrics: { latencyMs: 5 } }),
  ]);
}

function invoke(call, streams) {
  const t = draw();
  bill(call.key, bedrockModel, t);
  const usage = { input_tokens: t.input, cache_read_input_tokens: t.cached, output_tokens: streams ? 1 : t.output };
  const message = { model: "claude-sonnet-4-5-20250929", usage };
  if (!streams) return json(call, message);
  const chunk = (value) => frame("chunk", { bytes: btoa(JSON.stringify(value)) });
  frames(call, [
    chunk({ type: "message_start", message }),
    chunk({ type: "content_block_delta", delta: { text: "Hello" } }),
    chunk({ type: "message_stop", "amazon-bedrock-invocationMetrics": { inputTokenCount: t.input, outputTokenCount: t.output, invocationLatency: 5 } }),
  ]);
}

function ollama(call, method) {
  const { model } = call.body;
  const { input, output } = draw();
  bill(call.key, model, method === "embed" ? { input } : { input, output });
  if (method === "embed") return json(call, { model, embeddings: [[1]], prompt_eval_count: input });
  const part = { model, done: false, ...(method === "chat" ? { message: { role: "assistant", content: "Hello" } } : { response: "Hello" }) };
  const last = { ...part, done: true, total_duration: 5e9, prompt_eval_count: input, eval_count: output };
  if (!call.body.stream) return json(call, last);
  call.res.writeHead(200, { "content-type": "application/x-ndjson" });
  call.res.end((call.mode === "silent" ? [part] : [part, last]).map((line) => `${JSON.stringify(line)}\n`).join(""));
}

const routes = [
  [/^POST \/model\/[^/]+\/converse(-stream)?$/, converse],
  [/^POST \/model\/[^/]+\/invoke(-with-response-stream)?$/, invoke],
  [/^POST \/api\/(chat|generate|embed)$/, ollama],
  [/^(?:POST \/api\/show|GET \/api\/tags)$/, (call) => json(call, { models: [] })],
  [/^POST .*(count_tokens|:countTokens)$/, (call) => json(call, { input_tokens: 5, totalTokens: 5 })],
  [/^GET \/v1\/models$/, (call) => json(call, { data: [] })],
  [/^POST \/v1\/chat\/completions$/, chat],
  [/^POST \/v1\/responses$/, respond],
  [/^GET \/v1(?:beta)?\/(?:responses|interactions)\/(\w+)$/, (call, id) => json(call, stored.get(id))],
  [/^POST \/v1\/embeddings$/, embed],
  [/^POST \/v1\/messages$/, message],
  [/^POST \/v1\/messages\/batches$/, createBatch],
  [/^GET \/v1\/messages\/batches\/(\w+)$/, (call, id) => json(call, { id, results_url: `http://${call.host}${call.url.pathname}/results` })],
  [/^GET \/v1\/messages\/batches\/\w+\/results$/, (call) => json(call, { custom_id: call.key })],
  [/^POST \/v1(?:beta)?\/models\/(.+):(\w+)$/, generate],
  [/^POST \/v1(?:beta)?\/interactions$/, interact],
];

// providers serves all APIs. A prompt of the form "mode:NAME" selects a behavior. The server emits NAME after such a call.
export const providers = createServer(async (req, res) => {
  let text = "";
  for await (const chunk of req) text += chunk;
  const key = req.headers["x-api-key"] ?? req.headers["x-goog-api-key"] ?? req.headers.authorization.replace("Bearer ", "");
  const call = { res, key, host: req.headers.host, url: new URL(req.url, "http://mock"), body: text && JSON.parse(text), mode: /mode:(\w+)/.exec(text)?.[1] };
  if (call.mode === "reject") return json(call, { error: { message: "rejected" } }, 400);
  for (const [pattern, handle] of routes) {
    const match = pattern.exec(`${req.method} ${call.url.pathname}`);
    if (match) {
      handle(call, ...match.slice(1));
      return call.mode && providers.emit(call.mode);
    }
  }
  json(call, { error: { message: `no route for ${req.url}` } }, 404);
});
