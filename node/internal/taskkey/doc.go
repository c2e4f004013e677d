// Package taskkey formats and parses task API keys.
//
// A task API key is an API key for the credential proxy that names a lease: TOKEN~TASK~EPOCH. A client builds it, and the
// cluster stores nothing. It contains the token, so it is as secret as the token and grants nothing more.
package taskkey
