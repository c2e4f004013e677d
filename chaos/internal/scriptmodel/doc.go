// Package scriptmodel is a scripted language model for tests of coding agents. It serves the
// Anthropic Messages, OpenAI Responses and Google Gemini APIs, as far as Claude Code, Codex,
// Gemini CLI and opencode need them.
//
// A test supplies one function from a [Request] to a [Reply]. Both are the same for all vendors.
package scriptmodel
