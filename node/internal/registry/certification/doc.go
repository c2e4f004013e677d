// Package certification certifies agents based on test results, following the certification
// specification of Works With Agents (CC BY 4.0).
//
// [Certificates] accepts a test suite's report and checks it against the cluster's own records.
// Each test lists the tasks that the agent was given. They must have reached the expected state in
// a fleet reserved for that agent. The best tier that the report earns is stored in the control
// shard, whose audit record lets third parties verify it.
//
// A report on the owner's eval set lists no tasks. Its score is checked against the verdicts on all
// the tasks of that fleet (cases.go).
//
// A certificate applies to the tested version of a deployment or agent ID. The ledger revokes it when the
// tested agent's key changes, and review.go when that version gives too many wrong answers.
// The test tasks themselves are no evidence (fleet.ForAgentTest).
//
// This package also stores each fleet's certification requirements. Package eligibility applies them
// when work is assigned.
//
// # The test fleet
//
// The tasks run without approval in a temporary fleet that only the tested agent serves. It is open, so agent tokens
// without a fleet can see and cancel them. Its name, which the audit log records, is agent-test- and 26 random base32
// characters. Such a fleet accepts tasks only while an administrator has reserved it.
//
// The cluster sees only the set's digest, so it trusts the administrator to run that set.
//
// # Tests
//
//   - A certificate covers one version and the cases that it passed, and only wrong answers revoke it. Run
//     "go test -tags integration ./node/internal/registry/clustertest" (test files certification*, standing*).
//   - A blueprint's commands run only after the host's owner has allowed exactly those. Run
//     "go test -tags e2e ./cmd/quorate -run 'Cluster.*/competence'".
package certification
