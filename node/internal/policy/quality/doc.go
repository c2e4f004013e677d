// Package quality checks task results against quality gates before they are accepted.
//
// A gate comes from the task itself, or from a cluster gate that matches the task's fleet and
// capability. It can have a JSON Schema, a CEL expression, and a check task for another agent. The
// node that receives a result evaluates the gate. This happens outside the ledger, where the
// evaluation would have to stay deterministic across all replicas and releases. The ledger records
// the verdict and applies its consequences (ledger/task/txn_gates.go).
//
// Cluster gates are matched and read when the result arrives, so they apply to tasks that were
// already queued or running, and a faulty gate can be fixed while tasks are pending. Results of tasks
// without a gate bypass this package.
//
// Evaluating a gate costs one more log entry. So that no author checks its own result, up to 256 authors of
// deleted steps and grandchildren are remembered.
//
// # Where a rejection's reason appears
//
// The submitter finds the reason in the task's "error": in "submit --wait", "task get", "task why", MCP's await_task,
// an A2A status message, or a /wwa handoff's "reason".
//
// The agent gets "reason" in the response to its completion, or "why" from MCP's finish_task. SDK workers and "quorate
// agent run" log it; "task complete" and "action run" print it to standard error. A check's verdict arrives after the
// response to the agent.
//
// # Gates of an exactly_once task
//
// If a verifier reports that the effect happened, the result that it reports must pass the gate too.
package quality
