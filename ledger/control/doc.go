// Package control implements [Control], the state machine of the control shard. It holds the cluster's members, agents,
// tokens, rules, credentials, budgets and other settings. Package ledger describes the rules that it shares with the task
// shards, and how to add a command. Start at state_machine.go.
//
// Each kind of object has a table (table.go) with one checkpoint row per object. Stored objects are immutable, so readers
// may keep them. ownership.go decides who may change an object.
//
// # Tests
//
//   - The released decisions do not change. Run "go test ./ledger/control -run ControlGolden".
//   - Costs equal the sum of the calls in every grouping, and expiry changes no total. Run
//     "go test ./ledger/control -run Cost".
package control
