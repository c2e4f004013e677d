// Package pattern implements the wildcard grammar for names and capabilities.
//
// In a pattern, * matches any sequence of bytes, including none. Every other byte matches only
// itself. A capability pattern is ACTION:TARGET, split at the first colon.
//
// Restrictions match through [Covers], which includes qualified actions and ignores case and
// surrounding space. Grants match through [Grants], which does neither. A stored grant must never
// match more than it did when it was accepted, so auto-approval accepts only a subset of the grammar.
//
// Agent capabilities (package sched) and reserved file paths (package ledger) have their own
// matchers. This package imports only the standard library, because package api uses it.
package pattern
