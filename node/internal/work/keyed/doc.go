// Package keyed serves keyed workflows and published values. The ledger decides which run reads which message; this
// package validates requests, finds a key's shard and waits for changes.
//
// # Invariants
//
//   - Every message is admitted as the run that it may start, with its value as the input. Rules also judge it
//     under the data classes that its key has when the send begins.
//   - A stored message is acknowledged again, even if a rule, a quota or a full node would now reject it.
//   - A request passes a former owner of a key only when that shard reports the key as moved. The report is final, so
//     any replica may give it.
//   - Every response comes from the shard's leader. A local replica only tells a long poll when to ask again.
package keyed
