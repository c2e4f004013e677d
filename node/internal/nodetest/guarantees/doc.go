// Package guarantees contains only tests. They run whole clusters in virtual time, and cover each layer and each
// guarantee in the README:
//
//   - Replication: cluster_test.go and power_test.go. Acknowledged tasks survive kills, partitions and power cuts.
//   - L1 execution: workers_test.go and workflows_test.go. A workflow continues from its last saved step.
//   - L2 communication: tasks_test.go, limits_test.go, mcp_test.go, a2a_test.go, messages_test.go, webhooks_test.go and
//     sites_test.go.
//   - L3 discovery: ranking_test.go.
//   - L4 session: handoffs_test.go.
//   - L5 coordination: leases_test.go and reservations_test.go.
//   - L6 verification: gates_test.go and certification_test.go.
//   - L7 governance: effects_test.go, compliance_test.go, budgets_test.go, audit_test.go and security_test.go. An effect is
//     never repeated without verification.
//
// They are the only cluster tests without a build tag, so "make test" runs them. They share one package because
// linking a node takes longer than most of them. Add a test here only for a new promise of the README. Other cluster
// tests belong in the clustertest package of their feature.
package guarantees
