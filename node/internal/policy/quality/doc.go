// Package quality checks task results against quality gates before they are accepted.
//
// A gate comes from the task itself, or from a cluster gate that matches the task's fleet and
// capability. It can have a JSON Schema, a CEL expression, and a check task for another agent. The
// node that receives a result evaluates the gate. This happens outside the ledger, where the
// evaluation would have to stay deterministic across all replicas and releases. The ledger records
// the verdict and applies its consequences (ledger/txn_gates.go).
//
// Cluster gates are matched and read when the result arrives, so they apply to tasks that were
// already queued or running, and a faulty gate can be fixed while tasks are pending. Results of tasks
// without a gate bypass this package.
package quality
