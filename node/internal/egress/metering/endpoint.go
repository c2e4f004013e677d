package metering

import (
	"slices"
	"strings"
)

// endpoint is the billing class of a method and path.
type endpoint uint8

const (
	unknown    endpoint = iota // depends on the credential's API; see [New]
	free                       // also if the response repeats the usage of an earlier call
	chat                       // OpenAI's chat and legacy completions, whose streams omit usage by default
	generation                 // other text generation
	invocation                 // Bedrock, where the model in the path sets the price
	stored                     // generation that can run in the background and be retrieved by ID
	embedding                  // has no output tokens
	media                      // images, audio and video
	batch
)

// collections hold objects that an earlier call has paid for.
var collections = []string{"responses", "interactions", "completions", "batches", "operations", "runs", "models", "cachedContents", "files", "tags", "ps", "version"}

// storage lists, for each API, the path segments under which a POST stores data and needs to report no usage.
var storage = map[string][]string{
	"openai":    {"uploads", "vector_stores", "conversations", "assistants", "threads"},
	"anthropic": {"skills"},
	"google":    {"upload", "fileSearchStores"},
	"ollama":    {"blobs"},
}

// classify returns the endpoint of a call, and the model if the path names one. It looks at the end of
// the path, because compatible services add their own prefixes.
func classify(method string, path []string) (e endpoint, model string) {
	if n := len(path); n > 0 && path[n-1] == "" {
		path = path[:n-1]
	}
	back := func(i int) string {
		if i >= len(path) {
			return ""
		}
		return path[len(path)-1-i]
	}
	if method != "POST" {
		if slices.ContainsFunc(path, func(s string) bool { return slices.Contains(collections, s) }) {
			return free, ""
		}
		return unknown, ""
	}
	if i := strings.LastIndexByte(back(0), ':'); i > 0 {
		if e = endpoints["*"+back(0)[i:]]; back(1) == "models" || back(1) == "tunedModels" || e == free {
			return e, back(0)[:i]
		}
		return unknown, ""
	}
	if e, ok := endpoints[back(2)+"/*/"+back(0)]; ok {
		return e, back(1)
	}
	if i := slices.Index(path, "deployments"); i > 0 && path[i-1] == "openai" && i+2 < len(path) { // Azure
		model = path[i+1]
	}
	if e, ok := endpoints[back(1)+"/"+back(0)]; ok {
		return e, model
	}
	if back(1) == "completions" && strings.HasPrefix(back(0), "chatcmpl") || back(0) == "cancel" && (slices.Contains(collections, back(2)) || back(2) == "jobs") { // changes a stored object
		return free, ""
	}
	return endpoints[back(0)], model
}

// providerPath reports whether a path ends as a model provider's does, unlike /channels/1/messages.
func providerPath(path []string) bool {
	n := len(path)
	return n >= 2 && (path[n-2] == "v1" || path[n-2] == "chat") && endpoints[path[n-1]] != unknown
}

// endpoints classifies POST requests by the end of their path. * stands for the model in Bedrock's and Google's paths.
var endpoints = map[string]endpoint{
	"completions": chat, "messages": generation, "v1/complete": generation, "responses/compact": generation,
	"responses": stored, "interactions": stored,
	"embeddings": embedding, "rerank": embedding,
	"images/generations": media, "images/edits": media, "images/variations": media,
	"audio/speech": media, "audio/transcriptions": media, "audio/translations": media, "v1/videos": media,
	"messages/batches": batch, "v1/batches": batch, "openai/batches": batch,
	"messages/count_tokens": free, "responses/input_tokens": free, "v1/moderations": free, "files": free, "tokenize": free,
	"api/chat": generation, "api/generate": generation, "api/embed": embedding, // Ollama
	"api/show": free, "api/pull": free, "api/push": free, "api/create": free, "api/copy": free,
	"model/*/converse": invocation, "model/*/converse-stream": invocation, "model/*/invoke": invocation,
	"model/*/invoke-with-response-stream": invocation, "model/*/count-tokens": free,
	"*:generateContent": generation, "*:streamGenerateContent": generation, "*:rawPredict": generation, "*:streamRawPredict": generation,
	"*:embedContent": embedding, "*:batchEmbedContents": embedding, "*:asyncBatchEmbedContent": embedding,
	"*:predict": media, "*:predictLongRunning": media,
	"*:batchGenerateContent": batch,
	"*:countTokens":          free, "*:computeTokens": free, "*:cancel": free,
}
