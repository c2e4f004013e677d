// Package shard declares what the task shards and the control shard share: task IDs, states, outcomes, ledger formats, audit
// records and their hash chain, and the commands that every shard applies. Package ledger has aliases for most of it, and
// describes the rules.
package shard
