// Package rules is the policy decision point. It decides whether a task is allowed, which guarantee
// level it needs and how many people must approve it.
//
// One function combines the embedding program's policy, auto-approval and the fleet's rule packs. It
// is called at these points:
//
//   - [Rules.Rule], on the node that receives a new task, for the task and its hooks.
//   - [Rules.BeforeLease], on the shard's leader, before any lease of any task. This covers tasks that
//     the ledger creates or requeues, and rules that changed after the submission.
//   - [Rules.BeforeTransfer], before a handoff or a steal moves a lease.
//   - [Rules.Explain] and [Rules.ValidateCompliance], which report the verdicts and change nothing.
//
// Certificates and autonomy depend on the agent. Package eligibility decides them; the scheduler
// enforces that for queued tasks, and this package for declared actions other than the tool calls
// of a task. Package quality evaluates
// results, and package compliance parses and evaluates the packs. All restrictions match capabilities
// through pattern.Covers.
//
// This package never starts or finishes a task itself.
//
// # Tests
//
//   - Any edit of a compliance report fails verification. A report shows rule changes and periods without a pack. Run
//     "go test -tags integration ./node/internal/policy/clustertest" (test files reporting*),
//     "go test -tags e2e ./cmd/quorate -run Cluster/report".
//   - No expression, pattern or schema exceeds its cost limit. A check without a verdict passes no result. Run "go
//     test ./node/internal/policy/expr ./node/internal/policy/regex ./node/internal/policy/quality
//     ./node/internal/policy/clustertest" (test files quality*).
//   - No way to start or finish a task bypasses a rule, approval, certificate, trust tier or gate. Run
//     "go test -tags integration ./node/internal/policy/clustertest -run Every".
package rules
