// Package wwa implements the Works With Agents (WWA) specifications (CC BY 4.0). WWA clients use
// the base URL http://NODE/wwa.
//
// [Table] returns one operation per specified path. Bodies are JSON or YAML, and unknown fields are ignored. Responses
// have the specified shape plus some Quorate fields. The package is stateless and uses the same
// operations as the native API. [Callers] translates the identity headers of WWA clients.
//
// Where the specifications and the published clients disagree, the package follows the clients.
//
// docs/reference/wwa.md has the rules that clients see.
//
// # Actions
//
// "POST /wwa/v1/actions" submits an action document as a task; "quorate action submit --help" explains its fields.
// The response, like that of "GET /wwa/v1/actions/TASK_ID", has the current
// result and audit_entry. audit_id is the SHARD:SEQ of the last recorded change of state, hash is that record's Merkle
// leaf hash, and previous_hash belongs to the task's record before it.
//
// # Transactions
//
// The routes below "POST /wwa/v1/transaction/" are for an agent that performs an action itself. The specification
// defines no fields for them.
//
//   - create-transaction declares an action document for its agent_id, which defaults to the caller. "action" may also
//     be a string, beside "target" and "parameters". Perform the action only if "decision" is "go", and commit within
//     15 minutes. On "wait", send the document again after the approval. A repeat after "go" gets in_progress.
//   - commit completes the action with "result". It accepts agent_id and epoch.
//   - rollback cancels an action that has not ended, and runs its rollback if it may have had an effect.
//   - get-status returns the result and audit_entry.
//
// The last three find the action by transaction_id, task_id or idempotency_key, or by an action_id that served as the key.
//
// # Audit query
//
// "GET /wwa/v1/audit" returns one audit entry for each action, by shard and age, also for a refused action or a deleted
// task. The filters are agent_id, time_from, time_to, verb, target, regulation_ref, guarantee_level, session_id and
// fleet_id. agent_id and the times select the actions with a matching record, such as a failed attempt, while the entry
// shows the latest state. A page has up to "limit" entries (100 by default); pass next_cursor as "cursor" for more.
// If task_available is false, the task was erased or deleted, and its ID replaces the action_id.
//
// # Compliance endpoints
//
// Below /wwa/v1/compliance/, the endpoints packs, packs/NAME, applicable, validate and evidence respond in the
// published format. evidence is a signed report with one entry for each action, up to 1,000.
package wwa
