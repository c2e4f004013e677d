// A mock of OpenAI's Responses API and of a shop, on loopback. It counts the requests.

import { once } from "node:events";
import { createServer, type ServerResponse } from "node:http";
import type { AddressInfo } from "node:net";
import { text as readText } from "node:stream/consumers";
import type { TestContext } from "vitest";

export interface Reply {
  text?: string;
  /** Tool calls: the call ID, the tool and its arguments. */
  calls?: [id: string, tool: string, args: object][];
  /** Responds with this HTTP error. */
  status?: number;
  /** After the text of a stream, keeps the connection open, closes it or reports an error. */
  cut?: "hang" | "close" | "error";
}

export interface ModelCall {
  instructions: string;
  /** The results of the earlier tool calls, by call ID. */
  outputs: Record<string, string>;
  body: string;
}

/** `replies` answers the model calls in order, or is a function of the call. `shop` answers the other requests, with a Response for an error. */
export async function mock(test: TestContext, replies: Reply[] | ((call: ModelCall) => Reply), shop: (path: string) => unknown = () => ({})) {
  const calls: ModelCall[] = [];
  const requests: string[] = [];
  const server = createServer(async (request, response) => {
    const body = await readText(request);
    if (request.url !== "/v1/responses") {
      requests.push(`${request.method} ${request.url}`);
      const reply = await shop(request.url!);
      response.writeHead(reply instanceof Response ? reply.status : 200).end(JSON.stringify(reply));
      return;
    }
    const { input, instructions = "", stream } = JSON.parse(body);
    const results = (input as { type: string; call_id: string; output: string }[]).filter((item) => item.type === "function_call_output");
    const call = { instructions, body, outputs: Object.fromEntries(results.map((item) => [item.call_id, item.output])) };
    calls.push(call);
    respond(response, calls.length, stream, (Array.isArray(replies) ? replies[calls.length - 1] : replies(call)) ?? { status: 400 });
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  test.onTestFinished(() => void server.close().closeAllConnections());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  return { calls, requests, client: { baseURL: `${url}/v1`, apiKey: "test" }, env: { OPENAI_BASE_URL: `${url}/v1`, OPENAI_API_KEY: "test", SHOP_URL: url } };
}

function respond(http: ServerResponse, n: number, stream: boolean, { text, calls = [], status, cut }: Reply): void {
  if (status) {
    http.writeHead(status, { "Content-Type": "application/json", "Retry-After-Ms": "1" });
    http.end(JSON.stringify({ error: { message: `mock error ${status}`, type: "mock", code: "mock" } }));
    return;
  }
  const message = { type: "message", id: `msg_${n}`, role: "assistant", status: "completed", content: [{ type: "output_text", text, annotations: [] }] };
  const output = [
    ...(text === undefined ? [] : [message]),
    ...calls.map(([id, name, args]) => ({ type: "function_call", id: `fc_${id}`, call_id: id, name, arguments: JSON.stringify(args), status: "completed" })),
  ];
  const usage = { input_tokens: 10, output_tokens: 5, total_tokens: 15, input_tokens_details: { cached_tokens: 2 }, output_tokens_details: { reasoning_tokens: 1 } };
  const response = { id: `resp_${n}`, object: "response", created_at: 1_700_000_000 + n, model: "mock", status: "completed", output, usage };
  http.writeHead(200, { "Content-Type": stream ? "text/event-stream" : "application/json", "Set-Cookie": "session=secret" });
  if (!stream) return void http.end(JSON.stringify(response));
  const send = (type: string, fields: object) => http.write(`event: ${type}\ndata: ${JSON.stringify({ type, ...fields })}\n\n`);
  send("response.created", { response: { ...response, status: "in_progress", output: [] } });
  for (const [index, item] of output.entries()) {
    send("response.output_item.added", { output_index: index, item });
    for (const delta of item === message ? text!.split(/(?= )/) : []) send("response.output_text.delta", { item_id: item.id, output_index: index, content_index: 0, delta });
    if (cut === "close") http.write("", () => http.socket?.end()); // Node.js buffers the earlier writes
    if (cut === "error") send("error", { sequence_number: 9, error: { type: "server_error", code: "server_error", message: "mock error", param: null } });
    if (cut) return;
    send("response.output_item.done", { output_index: index, item });
  }
  send("response.completed", { response });
  http.end();
}
