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
//
// # Recorded decisions and replay
//
// A rule's decision records a field as "present". It records the field's digest only if the value is a boolean, is
// empty or appears in the rule, or if the rule lists the field under evidence and the task has no data class other than
// public or internal.
//
// A replay decides each action from the first available source:
//  1. The recorded decision, for each rule that is the same as in the version that decided. The effects of the fleet's
//     other packs stay as they were.
//  2. The task, for up to 20,000 actions, unless it was rejected, deleted or erased.
//  3. The decision's record. It says which of the fields that rules read were present, and has a digest of some values.
//     That decides "exists", and often "equals", "in" and not_in. Any other condition is "unknown", with the name of
//     the missing field.
//
// # Tickets
//
// The audit log keeps a ticket as text, even after an erasure. It is therefore recorded only if it has at most 128
// letters, digits and #_./:-, and does not overlap another string or number in the task's input or context, such as the
// ID of a person. Otherwise the report shows "withheld". Ignoring case, a ticket and a value overlap if:
//   - One contains the other, and the shorter has at least four characters: CHG-1002 and fix/chg-1002.
//   - The value contains a word or number of the ticket that has at least four characters: R-88231 and cust-88231.
//     Years from 2000 to 2099, http and https do not count.
//   - The value is a whole word or number of the ticket, and has at least two characters: R-52 and 52.
//
// # Evidence
//
// A decision's record has a pair "evidence.NAME STATE" for each piece of evidence that a triggered rule requires, and
// for each compliance.*_ref in the task's context or input. The state is one of:
//   - The text of a field whose name ends in _ref, under the rules for a ticket, or else "withheld". A reference to a
//     person, such as patient_ref, is always withheld.
//   - "present", for any other field. A native rule's evidence has its digest instead.
//   - "missing", if the field is absent or empty. The task is still admitted, unless a validation reads the field.
//   - "required", for sign_off. The task's approvals supply it.
//
// A published rule's evidence of type X is the field X or X_ref, in the task's context or input or in their
// compliance sections. The pairs take at most 850 bytes; "evidence.others omitted" marks a longer list.
//
// # Misspelled keys
//
// These also violate the rule that reads the field:
//
//   - The key is also or only present in another case or with other separators, such as legalHold for legal_hold.
//   - The key is absent, and another key differs from it by one letter, such as contry for country. This finds typos
//     in the task and in the rule.
//   - The field of a not_in is absent, and a field beside it has a forbidden string, such as "nation": "RU".
package compliance
