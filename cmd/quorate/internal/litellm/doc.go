// Package litellm converts LiteLLM's model_prices_and_context_window.json to a credential's price table.
//
// It keeps prices per token and per call. An entry that it cannot represent is left out, so that the model is
// reported as unpriced instead of being free.
package litellm
