// Package compliance evaluates YAML rule packs against a task's intent before the task is created.
//
// A [Pack] has an ID, a version and rules. A rule's trigger selects intents by verb (action:target,
// with * as a wildcard) and by data classification. Its validations are the conditions that the
// intent must meet. Each is either one field with one operator, or a cost-limited expression in the
// Common Expression Language (CEL, cel.dev). A violated rule rejects the intent, requires
// approvals, raises the guarantee level, or warns.
//
// [Evaluate] is a pure function of the packs and the intent. The binding of packs to fleets is
// stored in the control shard, outside this package. Packs and operators follow the Compliance as
// Code draft of Works With Agents (CC BY 4.0), with stricter parsing: unknown fields and operators
// are errors, and all errors are reported together.
//
// Expressions have one variable, task: a map with action, target, verb, fleet_id, agent_id,
// session_id, guarantee, reversible, approvers, data_classification, regulation_refs, description,
// input and context. Unset fields are absent from the map; test for them with has(task.input.x).
//
// Evaluation fails closed. These count as violations: an expression that fails or exceeds its cost
// limit, a value of the wrong type, a duplicate or misspelt key, and a data class that is missing
// from the pack's data_classes. Restrictions match every spelling of a name.
//
// The format and parser are in pack.go, the operators in check.go, field lookup in fields.go, the
// evaluator in evaluate.go, and the example packs in packs/.
package compliance
