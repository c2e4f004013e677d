// Package litellm converts LiteLLM's model_prices_and_context_window.json to a credential's price table.
//
// It keeps prices per token and per call. An entry that it cannot represent is left out, so that the model is
// reported as unpriced instead of being free.
//
// # Conversion
//
//   - input_cost_per_request, output_cost_per_request and input_cost_per_query are charged once per call.
//   - An entry such as groq/llama-3.3-70b-versatile also prices the name without the provider. If several providers
//     have that name, the one in the origin's host name wins, then an entry without a provider. Otherwise their
//     prices must agree.
package litellm
