package problem

import (
	"fmt"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/shard"
	"github.com/quorate/quorate/node/api"
)

var (
	InvalidTerms = declare(entry{
		code: "invalid_terms", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The task's verification, rollback, approval or compliance settings are invalid.",
		noHint:  inDetail,
	})
	idempotencyKeyReused = declare(entry{
		code: "idempotency_key_reused", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The idempotency key belongs to a task that was submitted with a different request.",
		hint:    "use a new key for a new request",
	})
	CustomerDiffers = declare(entry{
		code: "customer_differs", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The request has another customer than its creator or parent, or than the task or keyed workflow that owns its key.",
		hint:    "omit the customer to inherit it, and include the customer in keys that customers must not share",
	})
	IdempotencyKeyMissing = declare(entry{
		code: "idempotency_key_missing", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "An exactly_once task requires an idempotency key.",
		hint:    "choose a key that identifies the effect, and reuse it for every attempt",
	})
	VerifyOrRollbackMissing = declare(entry{
		code: "verify_or_rollback_missing", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "An exactly_once task requires a way to verify its effect or to roll it back.",
		hint:    "declare a verify hook, a person as verifier, or a rollback",
	})
	notTheVerifier = declare(entry{
		code: "not_the_verifier", status: 403, layer: 7, retry: api.RetryNo,
		meaning: "The task names a different person as its verifier.",
		hint:    "ask the verifier to resolve it, using their own token or, on a cluster without authentication, --by",
	})
	conflictingOutcome = declare(entry{
		code: "conflicting_outcome", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The reported outcome has contradictory fields.",
		hint:    "report one outcome: complete, fail, fail with not_done, unknown, or release",
	})
	TaskInDoubt = declare(entry{
		code: "task_in_doubt", status: 409, layer: 7, retry: api.RetryLater,
		meaning: "The agent's lease has expired or the task was cancelled, and the cluster is verifying whether the effect happened.",
		hint:    "stop, and report the outcome with the same epoch: complete, fail with not_done, or unknown",
	})
	unknownVerifyFirst = declare(entry{
		code: "unknown_verify_first", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The effect may have happened: its last attempt ended without evidence either way.",
		hint:    "check the outcome, then run `quorate task resolve ID --as completed --evidence …`, or use --as not-done or --as rolled-back",
	})
	ActionEnded = declare(entry{
		code: "action_ended", status: 409, layer: 7, retry: api.RetryNo,
		meaning: "The effect was declared earlier and finished without completing.",
		hint:    "run `quorate task get ID` for the reason, and `quorate task retry` to allow another attempt; use a new key for a different effect",
	})
	BadDigest = declare(entry{
		code: "bad_digest", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The decision contains a malformed request digest.",
		hint:    "copy request_digest from the task",
	})
	ByMissing = declare(entry{
		code: "by_missing", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The decision does not name the person making it.",
		hint:    "name the person in the field `by` or the X-Quorate-Actor header",
	})
	BadResolution = declare(entry{
		code: "bad_resolution", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "The resolution is not a valid outcome for a task in doubt.",
		noHint:  inDetail,
	})
	EvidenceMissing = declare(entry{
		code: "evidence_missing", status: 422, layer: 7, retry: api.RetryNo,
		meaning: "Resolving a task in doubt requires evidence.",
		hint:    "describe what you checked and what you found",
	})
	NothingToRollBack = declare(entry{
		code: "nothing_to_roll_back", status: 404, layer: 7, retry: api.RetryNo,
		meaning: "The session has no completed task with a rollback.",
		hint:    "check the fleet and session names, and list the session's tasks with quorate task list",
	})
)

func KeyReused(key string, id ledger.TaskID) *api.Error {
	return idempotencyKeyReused.TaskErrorf(id.String(), "key %q belongs to task %s, which was submitted with a different request", shard.PlainKey(key), id)
}

func ConflictingOutcome(detail string) *api.Error { return conflictingOutcome.Errorf("%s", detail) }

func MayHaveHappened(id ledger.TaskID, epoch uint64) *api.Error {
	return unknownVerifyFirst.TaskErrorf(id.String(), "the effect of task %s may have happened; the task does not run again until it is verified", id).
		WithHint("check the outcome; then, as its agent with epoch %d, complete it or fail it with not_done, or run `quorate task resolve %s --as completed|not-done|rolled-back --evidence …`", epoch, id)
}

// stateHint returns the hint for a task whose state does not allow the requested operation.
func stateHint(s ledger.State, id ledger.TaskID) string {
	switch {
	case s == ledger.StateUnknown:
		return fmt.Sprintf("its outcome is in doubt; run quorate task why %s to see the verifier, or settle it with quorate task resolve", id)
	case s == ledger.StateRollingBack:
		return fmt.Sprintf("it is being rolled back; follow it with quorate task watch %s", id)
	case s == ledger.StateFailed, s == ledger.StateTimedOut:
		return fmt.Sprintf("it has finished; run quorate task get %s to see the outcome, or quorate task dismiss if it needs no retry", id)
	case s.Terminal():
		return fmt.Sprintf("it has finished; run quorate task get %s to see the outcome", id)
	}
	return fmt.Sprintf("run quorate task why %s to see its status", id)
}
