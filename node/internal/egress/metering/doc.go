// Package metering determines the cost of a proxied call: a [Quote] from the request before the
// call, and a [Charge] from the response after it. It makes no admission decisions and stores nothing.
//
// A [Meter] follows one call. It reads both bodies as streams, in memory that does not depend on
// their size. [Prices] resolves a model's name to a [Price].
//
// Unknown is never free, and never exact. A call to a model API whose usage is not reported gets an estimate, and a
// model without a price gets the fallback price. Both mark the charge, as does usage that is not fully understood.
//
// Costs are computed in integers and rounded once per call.
//
// # The reservation
//
// The proxy reads a model request completely before it sends it, and budgets reserve the sum of these parts:
//   - Input: One token per four bytes of the request, uncached. An inline image, sound or document counts one token per
//     256 bytes, and at least 1,600.
//   - Input that the request only refers to, such as a file, a URL or a provider's tool: 8,192 tokens.
//   - Stored context: The tokens of an earlier response that recently passed through this node, and otherwise 131,072.
//   - Output: 16,384 tokens, or the output limit if that is lower; times "n" or candidateCount. A request in a batch
//     counts its whole limit, or else 4,096 tokens.
//   - Fee per call: The price's "request" option.
//
// A call whose node is killed before the response is charged its quote, which assumes 2,048 output tokens.
//
// A request above 4 MiB waits in an encrypted temporary file in the data directory, so memory does not grow with its
// size. Requests to other APIs, such as GitHub's, are streamed and not read.
//
// # The charge
//
// Usage is read from JSON, server-sent events and JSON arrays of any size, for OpenAI's chat completions, responses and
// embeddings, Anthropic's messages, Google's generateContent and interactions, Bedrock's converse and invoke with their
// event streams, and Ollama's chat, generate and embed. It includes cache reads and writes, reasoning, tool-use prompts
// and Anthropic's iterations. Compatible services work under any path prefix.
//
// OpenAI-compatible streams report usage only on request. The proxy therefore sets stream_options.include_usage, and
// removes the usage from the stream unless the caller asked for it. If the origin rejects the option, the proxy sends
// the original request.
//
// "quorate help --all budget charges" specifies the charge for each way in which a call can end.
//
// A gateway states a call's cost as follows:
//   - LiteLLM: The header x-litellm-response-cost, unless it is 0.
//   - OpenRouter: usage.cost. With is_byok, usage.cost_details.upstream_inference_cost is added.
//   - Any other: usage.cost or usage.cost.total_cost, even if it is 0.
//
// The cluster polls for pending usage, across restarts: every 30 s or sooner in the first hour, every 11 minutes after
// a day, and whenever a caller retrieves or deletes the response or batch. Periodic polls honor Retry-After. Metrics
// count the call when polling ends. A batch with a result above 32 MiB is charged its reported totals, as an estimate.
//
// If a credential declares no model API, a call is charged if it names a model at a known endpoint, or if its response
// reports usage. Other endpoints pass a spent budget unless the credential was charged in the last 31 days. "quorate
// doctor" asks for a declaration after the first charge.
package metering
