package problem

import "github.com/quorate/quorate/node/api"

// This file declares the codes created by node/api, node/client and the CLI, which cannot import
// this package. A test checks the entries against their source.

// Codes from node/api/text, which decodes JSON requests.
var (
	_ = declare(entry{
		code: "unknown_field", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "The JSON contains a field that the operation does not accept.",
		varies:  "The hint lists the valid fields.",
	})
	_ = declare(entry{
		code: "wrong_type", status: 400, layer: 2, retry: api.RetryNo,
		meaning: "A JSON field has the wrong type, such as a string instead of a number.",
		hint:    "see GET /openapi.json for the field types",
	})
)

// Codes from node/client and its agents.
var (
	_ = declare(entry{
		code: "no_answer", status: 503, layer: 2, retry: api.RetrySameKey, local: true,
		meaning: "No node responded before the client's timeout.",
		noHint:  "The detail lists each node and its error.",
	})
	_ = declare(entry{
		code: "unexpected_answer", status: 502, layer: 2, retry: api.RetryNo, local: true,
		meaning: "The client does not recognize the response, which may not be from a Quorate node. A proxy's response keeps its HTTP status; a retry may succeed after a 5xx status other than 501 or 505.",
		noHint:  "The detail includes the response.",
	})
	_ = declare(entry{
		code: "untrusted_node", status: 502, layer: 2, retry: api.RetryNo, local: true,
		meaning: "The client does not trust the node's TLS certificate, or the node does not trust the client's.",
		hint:    "check Config.TLS, or SSL_CERT_FILE",
	})
	_ = declare(entry{
		code: "bad_answer", status: 502, layer: 7, retry: api.RetryNo, local: true,
		meaning: "A node returned an invalid response to an audit log request.",
		noHint:  "The detail includes the response.",
	})
	_ = declare(entry{
		code: "agent_not_at_work", status: 409, layer: 6, retry: api.RetryLater, local: true,
		meaning: "The agent under test is not accepting tasks.",
		hint:    "start the agent, then run the test again",
	})
	_ = declare(entry{
		code: "below_threshold", status: 422, layer: 6, retry: api.RetryNo, local: true,
		meaning: "A candidate in quorate eval answered fewer cases correctly than --threshold requires.",
		hint:    "list the wrong answers and errors with --wrong",
	})
	_ = declare(entry{
		code: "not_a_capability", status: 422, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The capability to test is not in the agent's manifest.",
		varies:  "The hint lists the agent's capabilities.",
	})
	_ = declare(entry{
		code: "not_a_test", status: 422, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The test to skip does not apply to this agent.",
		varies:  "The hint lists the tests that apply.",
	})
	_ = declare(entry{
		code: "tests_failed", status: 403, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The agent failed a test. It may still have qualified for a lower tier.",
		hint:    "run quorate help agent-tests for each test's requirements and a script that passes",
	})
	_ = declare(entry{
		code: "checks_not_allowed", status: 403, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The owner of the host has not allowed a blueprint's checks, or no agent is there to run them.",
		hint:    "on the host, run quorate blueprint agent, read the commands, and add --allow with their digest",
	})
	_ = declare(entry{
		code: "checks_failed", status: 422, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The host lacks the blueprint's hardware, or one of the blueprint's checks failed.",
		hint:    "fix the host or the blueprint, and verify it again",
	})
	_ = declare(entry{
		code: "certificate_foreign", status: 422, layer: 6, retry: api.RetryNo, local: true,
		meaning: "The certificate was issued by a cluster that is not among your trusted keys.",
		hint:    "get the issuing cluster's keys; if that cluster no longer exists, test the agent in its current cluster",
	})
	_ = declare(entry{
		code: "awaiting_approval", status: 409, layer: 7, retry: api.RetryLater, local: true,
		meaning: "The wait for approval timed out before anyone approved or rejected the effect.",
		varies:  "The hint names the approvers and explains how to continue.",
	})
	_ = declare(entry{
		code: "action_failed", status: 409, layer: 7, retry: api.RetryNo, local: true,
		meaning: "The effect's command failed, so the effect is treated as not performed.",
		noHint:  "The detail includes the end of the command's output.",
	})
	_ = declare(entry{
		code: "action_killed", status: 409, layer: 7, retry: api.RetryNo, local: true,
		meaning: "A signal killed the effect's command. The guarantee is not exactly_once, so the cluster does not check whether the effect happened.",
		hint:    "running it again may repeat the effect; only exactly_once verifies the outcome first",
	})
)

// Codes from the CLI, which maps them to exit codes.
var (
	_ = declare(entry{
		code: "usage", status: 400, layer: 2, retry: api.RetryNo, local: true,
		meaning: "The command was given an invalid flag or argument.",
		noHint:  inDetail,
	})
	_ = declare(entry{
		code: "interrupted", status: 499, layer: 2, retry: api.RetrySameKey, local: true,
		meaning: "A signal interrupted the command before it received a response.",
		noHint:  "Run the command again. If it makes a change, use the same idempotency key.",
	})
	_ = declare(entry{
		code: "failed", status: 500, layer: 1, retry: api.RetryNo, local: true,
		meaning: "The command failed locally for a reason that has no specific code.",
		noHint:  "The detail gives the cause.",
	})
	_ = declare(entry{
		code: "file", status: 500, layer: 2, retry: api.RetryNo, local: true,
		meaning: "A file cannot be read or written.",
		noHint:  "The detail names the file and the cause.",
	})
	_ = declare(entry{
		code: "node_stopped", status: 500, layer: 5, retry: api.RetryNo, local: true,
		meaning: "A node running in this process stopped unexpectedly.",
		hint:    "see the node's log",
	})
	_ = declare(entry{
		code: "some_refused", status: 422, layer: 5, retry: api.RetryNo, local: true,
		meaning: "Some tasks in the file were rejected.",
		noHint:  "The command prints each rejected task and the reason.",
	})
	_ = declare(entry{
		code: "not_completed", status: 409, layer: 5, retry: api.RetryNo, local: true,
		meaning: "The task that the command was waiting for finished unsuccessfully.",
		noHint:  "The detail gives the task's outcome.",
	})
	_ = declare(entry{
		code: "target_locked", status: 409, layer: 5, retry: api.RetryLater, local: true,
		meaning: "`quorate crew unlock` found that an active run has locked its target branch.",
		hint:    "wait until no agent of that run is working, or stop the run with Ctrl-C",
	})
	_ = declare(entry{
		code: "not_accepted", status: 409, layer: 4, retry: api.RetryNo, local: true,
		meaning: "A handoff that the command waited for was not accepted.",
		noHint:  "The detail gives the handoff's outcome.",
	})
	_ = declare(entry{
		code: "dead_letters", status: 409, layer: 5, retry: api.RetryNo, local: true,
		meaning: "All layers are healthy, but some tasks are dead letters that no agent can finish.",
		varies:  "The hint names the command that lists them.",
	})
	_ = declare(entry{
		code: "node_missing", status: 503, layer: 5, retry: api.RetryLater, local: true,
		meaning: "All shards have leaders, but a node is unreachable. It is down or cut off, or it stopped because its history diverged.",
		hint:    "if the node has stopped, check the end of its log, and keep its data directory until you know why",
	})
	_ = declare(entry{
		code: "unhealthy", status: 503, layer: 5, retry: api.RetryLater, local: true,
		meaning: "A health check failed in one of the node's layers.",
		noHint:  "The command prints each check with a suggested fix.",
	})
	_ = declare(entry{
		code: "no_quorum", status: 503, layer: 5, retry: api.RetryLater, local: true,
		meaning: "Some shards have no leader.",
		hint:    "start the nodes that are down; if a majority is permanently lost, see quorate restore --help",
	})
	_ = declare(entry{
		code: "nobody_came", status: 504, layer: 5, retry: api.RetryLater, local: true,
		meaning: "No agent accepted the evaluation's tasks within the --wait timeout.",
		varies:  "The hint gives the command that lists eligible agents.",
	})
	_ = declare(entry{
		code: "still_under_way", status: 504, layer: 5, retry: api.RetryLater, local: true,
		meaning: "The wait timed out while a node was still joining or leaving.",
		hint:    "the change continues in the background; follow it with quorate node list",
	})
	_ = declare(entry{
		code: "backup_failed", status: 500, layer: 5, retry: api.RetryNo, local: true,
		meaning: "The backup could not be created.",
		noHint:  "The detail gives the cause.",
	})
	_ = declare(entry{
		code: "backup_damaged", status: 500, layer: 5, retry: api.RetryNo, local: true,
		meaning: "The file is corrupt or is not a backup.",
		noHint:  "The detail gives the location of the problem.",
	})
	_ = declare(entry{
		code: "restore_failed", status: 500, layer: 5, retry: api.RetryNo, local: true,
		meaning: "The cluster could not be restored from the backup.",
		hint:    "nothing was restored; see `quorate restore --help` for the steps",
	})
)

// Codes from the CLI's audit log commands.
var (
	_ = declare(entry{
		code: "bad_checkpoint", status: 502, layer: 7, retry: api.RetryNo, local: true,
		meaning: "The node returned an invalid audit checkpoint.",
		noHint:  "The detail gives the cause.",
	})
	_ = declare(entry{
		code: "export_cut_off", status: 502, layer: 7, retry: api.RetryLater, local: true,
		meaning: "The export was interrupted, and the file is incomplete.",
		hint:    "remove the file and export again",
	})
	_ = declare(entry{
		code: "keys_missing", status: 422, layer: 7, retry: api.RetryNo, local: true,
		meaning: "The public key file needed to verify the export was not found.",
		hint:    "get the keys from a source that you trust (run quorate ledger keys on a node), or pass --keys FILE",
	})
	_ = declare(verificationFailure("not_verified", "The export, its checkpoint or its keys cannot be read."))
	_ = declare(verificationFailure("export_altered", "A record in the export differs from the one that the cluster signed."))
	_ = declare(verificationFailure("export_missing", "A record is missing from the export."))
	_ = declare(verificationFailure("export_reordered", "The records in the export are out of order."))
	_ = declare(verificationFailure("export_truncated", "The export is truncated."))
	_ = declare(verificationFailure("export_foreign", "The export and the checkpoint are from different audit logs."))
	_ = declare(entry{
		code: "not_all_verified", status: 503, layer: 7, retry: api.RetryLater, local: true,
		meaning: "Some nodes did not respond. The ledgers of the other nodes agree.",
		hint:    "retry when all nodes are up",
	})
	_ = declare(entry{
		code: "ledgers_differ", status: 500, layer: 7, retry: api.RetryNo, local: true,
		meaning: "Two nodes have different histories for the same shard.",
		varies:  "Keep both data directories. The hint explains how to determine which history the cluster is using.",
	})
	_ = declare(entry{
		code: "ledgers_not_compared", status: 500, layer: 7, retry: api.RetryLater, local: true,
		meaning: "Each node's ledger is valid, but they could not be compared: one node cannot compute its tree head at the other's log size.",
		noHint:  "The detail includes the node's error. The hint, if any, comes from that error.",
	})
)

// verificationFailure returns the entry for an export verification failure.
func verificationFailure(code, means string) entry {
	return entry{code: code, status: 422, layer: 7, retry: api.RetryNo, local: true, meaning: means,
		hint: "check that the export, checkpoint and keys belong together; if they do, the file differs from the log that the cluster signed"}
}
