// Package pitfall stores known problems with tools, and their fixes.
//
// Agents report pitfalls, and similar reports with the same error codes are merged and counted. Each
// lease includes the three pitfalls most relevant to its task.
//
// # Storage
//
// Pitfalls are stored in the control shard, which every node replicates. They change rarely but are
// read for every lease, so lookups use local memory and need no RPC. In a task shard, two thirds of
// the lookups would be remote. Without any pitfalls, the cost is one pointer load per batch of
// leases.
//
// # Untrusted text
//
// The tool, error and fix are written by agents and read by other agents. They are kept as plain
// text and labeled with their author. Secrets are redacted before the text is stored.
//
// # Tests
//
//   - Pitfalls with different error codes are not merged. Run "go test ./node/internal/collab/pitfall -run Codes".
package pitfall
