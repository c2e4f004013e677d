// Package ledger is the entry to Quorate's deterministic state machines and their audit log.
//
// A state machine takes one [Command] from a shard's replicated log, with its proposer's timestamp. It updates the
// state, appends an audit [Record] for each change, and returns an [Outcome] and events. The same log always produces the
// same state, outcomes and records on every replica.
//
// # Packages
//
//	task      a task shard: tasks, transactions, steps, keys, limits, reservations and messages
//	control   the control shard: members, agents, tokens, rules and budgets
//	shard     what both share: IDs, states, outcomes, formats, audit records and five commands
//	proof     signed checkpoints and proofs of the audit log
//
// The two state machines do not import each other. Below them, internal/wire has the encoding and internal/journal writes
// the audit log. This package decodes the commands of any shard, and has an alias for each released name. Callers write
// task.Reserve and control.PitfallReport, but ledger.TaskID, which leaves them "shard" as the name of a variable.
//
// Released exported names, encodings and the decisions of a released [Format] are stable. Most names are exported only for
// package node; export another only if node needs it.
//
// # Life cycle
//
//	NewTasks or NewControl → Restore → { Apply | Freeze … Thaw }*
//
// Restore loads a checkpoint. Freeze encodes the changes since the previous one, and Thaw follows once those are durable.
// Apply may run in between; its changes go into the next checkpoint. All of these methods require exclusive access. Methods
// that only read may run concurrently.
//
// # Invariants
//
//   - Records are numbered from 1 without gaps. Their version is part of the state (see
//     [AuditFormat]), so replaying an old log reproduces its original records.
//   - Apply depends only on its input. The packages use no clock, randomness, goroutines,
//     locks, floating point or map order.
//   - Ledger time is the latest timestamp applied. Timers run outside the ledger: a node proposes a command
//     such as [task.Expire], and the ledger validates it.
//
// A rejection is an Outcome with a [Code]. A command of the other state machine is rejected without being decoded.
// Apply panics on an unknown kind, an undecodable command or an unreadable checkpoint, because the replica must stop
// rather than diverge. Restore and the read methods return an error for corrupt data.
//
// # Add a command
//
// A replica stops if it does not know a command, or if it applies one differently from its peers. Every new command,
// field, row and decision therefore belongs to a ledger format (ledger/shard/format.go). A released format never changes.
// Format 8 is released, so a new command, field, verb or outcome belongs to Format9. TestReleasedFormatsAreFrozen
// fails otherwise.
//
//  1. Define a struct in package task or control. To add a field to a released command, define a new kind.
//  2. Add its row to that package's command.go, with the newest format and a number that ledger/internal/wire/kinds_generated.go
//     does not list. Shards with an older format then reject it on every replica. Run "go generate ./ledger/..." to write
//     its codec; see "go doc ./ledger/internal/codecgen" for field types and directives.
//  3. For a control command, name its apply function in that row, and store its objects in a controlTable that is
//     listed last in Control.reset. For a task command, declare the row with onTasks, and add a case to decideDecoded in
//     ledger/task/dispatch.go. A cross-shard message also needs a repair in ledger/task/reconcile.go.
//  4. Apply it without a clock, randomness, I/O, floating point or map order. Write an audit record for every change.
//     Add verbs to ledger/shard/audit_record.go, and outcomes to the end of the list in ledger/shard/outcome.go.
//  5. To change how an existing command is applied, keep both behaviours:
//     "if t.journal.Rules >= shard.Format3 { … } else { … }".
//  6. Call route.Router.RequireFormat before you propose it. That returns upgrade_not_finished until every node runs
//     the release.
//  7. Add an example to fullCommands in ledger/command_examples_test.go, and record its bytes with
//     "go test ./ledger -run CommandsV1 -golden". Add a script to ledger/task/testdata/tasks or
//     ledger/control/testdata/control, and any new transition to docs/reference/task-states.md.
//  8. Declare a new kind of row in ledger/shard/stored_kinds.go.
//
// "go test ./ledger/task ./ledger/control -run Scripts -rewrite" regenerates the golden scripts; review the diff.
package ledger
