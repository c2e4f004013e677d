// Package security decides which cluster key a node uses, whether its API
// authenticates callers, and which listeners may be outside loopback.
//
// [Decide] is the only place that makes this decision. Start, join and restore
// call it with the [State] of a data directory and the operator's [Options].
//
// # Invariants
//
//   - Omitting an option or losing a file never weakens authentication.
//   - A key is checked against the recorded fingerprints before it is stored.
//   - Decide does no I/O, so a refusal changes nothing.
package security
