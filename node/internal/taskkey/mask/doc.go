// Package mask overwrites known secrets in a stream, however the stream is split. The proxy uses it for a credential
// in a response, and an agent for its task API keys in a command's output.
//
// The length of the stream never changes, and asterisks are valid in a JSON string.
package mask
