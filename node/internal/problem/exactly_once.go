package problem

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var invalidTerms = declare(entry{
	code: "invalid_terms", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The task's verification, rollback, approval or compliance settings are invalid.",
	noHint:  inDetail,
})

func InvalidTerms(format string, args ...any) *api.Error { return invalidTerms.errorf(format, args...) }

var idempotencyKeyReused = declare(entry{
	code: "idempotency_key_reused", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The idempotency key belongs to a task that was submitted with a different request.",
	hint:    "use a new key for a new request",
})

func KeyReused(key string, id ledger.TaskID) *api.Error {
	return withTask(id.String(), idempotencyKeyReused.errorf("key %q belongs to task %s, which was submitted with a different request", key, id))
}

var idempotencyKeyMissing = declare(entry{
	code: "idempotency_key_missing", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "An exactly_once task requires an idempotency key.",
	hint:    "choose a key that identifies the effect, and reuse it for every attempt",
})

func KeyMissing() *api.Error {
	return idempotencyKeyMissing.errorf("exactly_once needs an idempotency_key")
}

var verifyOrRollbackMissing = declare(entry{
	code: "verify_or_rollback_missing", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "An exactly_once task requires a way to verify its effect or to roll it back.",
	hint:    "declare a verify hook, a person as verifier, or a rollback",
})

func VerifyMissing(target string) *api.Error {
	return verifyOrRollbackMissing.errorf("exactly_once needs verify or rollback, so that the effect can be checked or undone if the agent fails").
		WithHint(`for example "verify":{"action":"check","target":%q}, or "verify":{"person":"NAME"} (--verify-by NAME) to have a person decide`, target)
}

var notTheVerifier = declare(entry{
	code: "not_the_verifier", status: 403, layer: 7, retry: api.RetryNo,
	meaning: "The task names a different person as its verifier.",
	hint:    "ask the verifier to resolve it, using their own token or, on a cluster without authentication, --by",
})

var conflictingOutcome = declare(entry{
	code: "conflicting_outcome", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The reported outcome has contradictory fields.",
	hint:    "report one outcome: complete, fail, fail with not_done, unknown, or release",
})

func ConflictingOutcome(detail string) *api.Error { return conflictingOutcome.errorf("%s", detail) }

var taskInDoubt = declare(entry{
	code: "task_in_doubt", status: 409, layer: 7, retry: api.RetryLater,
	meaning: "The agent's lease has expired, and the cluster is verifying whether the effect happened.",
	hint:    "stop, and report the outcome with the same epoch: complete, fail with not_done, or unknown",
})

func InDoubt(id ledger.TaskID) *api.Error {
	return withTask(id.String(), taskInDoubt.errorf("the lease on task %s has expired, and its outcome is being verified", id))
}

var unknownVerifyFirst = declare(entry{
	code: "unknown_verify_first", status: 409, layer: 7, retry: api.RetryNo,
	meaning: "The effect may have happened: its last attempt ended without evidence either way.",
	hint:    "check the outcome, then run `quorate task resolve ID --as completed --evidence …`, or use --as not-done or --as rolled-back",
})

func MayHaveHappened(id ledger.TaskID, epoch uint64) *api.Error {
	return withTask(id.String(), unknownVerifyFirst.errorf("the effect of task %s may have happened; the task does not run again until it is verified", id).
		WithHint("check the outcome; then, as its agent with epoch %d, complete it or fail it with not_done, or run `quorate task resolve %s --as completed|not-done|rolled-back --evidence …`", epoch, id))
}

var actionEnded = declare(entry{
	code: "action_ended", status: 409, layer: 7, retry: api.RetryNo,
	meaning: "The effect was declared earlier and finished without completing.",
	hint:    "run `quorate task get ID` for the reason, and `quorate task retry` to allow another attempt; use a new key for a different effect",
})

func ActionEnded(id ledger.TaskID, state ledger.State) *api.Error {
	return withTask(id.String(), actionEnded.errorf("task %s is %s", id, state).
		WithHint("run `quorate task get %s` for the reason, and `quorate task retry` to allow another attempt; use a new key for a different effect", id))
}

var badDigest = declare(entry{
	code: "bad_digest", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The decision contains a malformed request digest.",
	hint:    "copy request_digest from the task",
})

func BadDigest(digest string) *api.Error {
	return badDigest.errorf("request_digest %.80q is not 64 hexadecimal digits", digest)
}

var byMissing = declare(entry{
	code: "by_missing", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The decision does not name the person making it.",
	hint:    "set the by field or the X-Quorate-Actor header",
})

func ByMissing(limit int) *api.Error {
	return byMissing.errorf("the name of the person deciding is required and must not exceed %d bytes", limit)
}

var badResolution = declare(entry{
	code: "bad_resolution", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "The resolution is not a valid outcome for a task in doubt.",
	noHint:  inDetail,
})

func BadResolution(as string) *api.Error {
	return badResolution.errorf("invalid resolution %.40q: use completed, not-done or rolled-back", as)
}

var evidenceMissing = declare(entry{
	code: "evidence_missing", status: 422, layer: 7, retry: api.RetryNo,
	meaning: "Resolving a task in doubt requires evidence.",
	hint:    "describe what you checked and what you found",
})

func EvidenceMissing() *api.Error {
	return evidenceMissing.errorf("a resolution requires evidence")
}

// IrreversibleSteps rejects a session rollback that could undo only some of the steps.
func IrreversibleSteps(session string, steps []string) *api.Error {
	return irreversible.errorf("session %s has %d completed steps without a rollback: %s", session, len(steps), strings.Join(steps[:min(len(steps), 5)], ", ")).
		WithHint("set skip_irreversible to roll back only the other steps")
}

var nothingToRollBack = declare(entry{
	code: "nothing_to_roll_back", status: 404, layer: 7, retry: api.RetryNo,
	meaning: "The session has no completed task with a rollback.",
	hint:    "check the fleet and session names, and list the session's tasks with quorate task list",
})

func NothingToRollBack(session, fleet string) *api.Error {
	return nothingToRollBack.errorf("session %s of fleet %s has nothing to roll back", session, fleet)
}

// stateHint returns the hint for a task whose state does not allow the requested operation.
func stateHint(s ledger.State, id ledger.TaskID) string {
	switch {
	case s == ledger.StateUnknown:
		return fmt.Sprintf("its outcome is in doubt; run quorate task why %s to see the verifier, or settle it with quorate task resolve", id)
	case s == ledger.StateRollingBack:
		return fmt.Sprintf("it is being rolled back; follow it with quorate task watch %s", id)
	case s.Terminal():
		return fmt.Sprintf("it has finished; run quorate task get %s to see the outcome", id)
	}
	return fmt.Sprintf("run quorate task why %s to see its status", id)
}
