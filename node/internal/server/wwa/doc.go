// Package wwa implements the Works With Agents (WWA) specifications (CC BY 4.0). WWA clients use
// the base URL http://NODE/wwa.
//
// [Table] returns one operation per specified path. Unknown request fields are ignored. Responses
// have the specified shape plus some Quorate fields. The package is stateless and uses the same
// operations as the native API. [Callers] translates the identity headers of WWA clients.
//
// Where the specifications and the published clients disagree, the package follows the clients.
//
// # Rules of the adapter
//
//   - Replacing or revoking a key requires a signature from that key, or an administrator. An unsigned request gets
//     status 403.
//   - If the cluster requires tokens, the registry's "suspend" and "revoke" operations need the role "admin".
//   - A token of one fleet can use all of these APIs, within that fleet.
//   - distribute-work accepts data_classification for the request or for each task.
//   - A handoff must refer to an existing task that the sender holds.
//   - The response contains the cluster's own handoff_id. The ID that the client chose also works until the task
//     finishes.
//   - After accepting a handoff, an agent keeps the task for 15 minutes after each request.
//
// "POST /wwa/v1/handoff/SENDER/complete" requires a "status": "completed", "failed", not_done (a failure without
// effect) or "released". The values "unknown", "partial", "timeout", timed_out, "aborted" and "cancelled" report an
// unknown outcome. The task's result is read from "results" or "result"; a request in which they differ is
// rejected. It also accepts not_done and retry_after_seconds, and returns the resulting task_state.
//
// # Actions
//
// "POST /wwa/v1/actions" submits an action document as a task; "quorate action submit --help" explains its fields.
// The response, like that of "GET /wwa/v1/actions/TASK_ID", has the current
// result and audit_entry. audit_id is the SHARD:SEQ of the last recorded change of state, hash is that record's Merkle
// leaf hash, and previous_hash belongs to the task's record before it.
package wwa
