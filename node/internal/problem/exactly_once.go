package problem

import (
	"fmt"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
)

var invalidTerms = declare(entry{
	code: "invalid_terms", status: 422, layer: 7, retry: api.RetryNo,
	means:  "What a task says of its verification, rollback, approval or compliance is impossible.",
	noHint: inDetail,
})

func Terms(format string, args ...any) *api.Error { return invalidTerms.says(format, args...) }

var idempotencyKeyReused = declare(entry{
	code: "idempotency_key_reused", status: 422, layer: 7, retry: api.RetryNo,
	means: "The idempotency key belongs to a task that was submitted with another request.",
	hint:  "use a new key for a new request",
})

func KeyReused(key string, id ledger.TaskID) *api.Error {
	return of(id.String(), idempotencyKeyReused.says("key %q belongs to task %s, submitted with another request", key, id))
}

var idempotencyKeyMissing = declare(entry{
	code: "idempotency_key_missing", status: 422, layer: 7, retry: api.RetryNo,
	means: "An effect that is to happen exactly once has no name to know it by.",
	hint:  "name the effect, not the attempt: the same effect has the same key",
})

func KeyMissing() *api.Error {
	return idempotencyKeyMissing.says("exactly_once needs an idempotency_key")
}

var verifyOrRollbackMissing = declare(entry{
	code: "verify_or_rollback_missing", status: 422, layer: 7, retry: api.RetryNo,
	means: "An effect that is to happen exactly once has nothing that could find out whether it did, or undo it.",
	hint:  "declare a verify hook, a person as verifier, or a rollback",
})

func VerifyMissing(target string) *api.Error {
	return verifyOrRollbackMissing.says("exactly_once needs verify or rollback: when the agent disappears, something must tell what happened, or undo it").
		WithHint(`for example "verify":{"action":"check","target":%q}, or "verify":{"person":"NAME"} (--verify-by NAME) to have a person decide`, target)
}

var notTheVerifier = declare(entry{
	code: "not_the_verifier", status: 403, layer: 7, retry: api.RetryNo,
	means: "The task names another person as its verifier.",
	hint:  "have that person resolve it: with a token in their name, or with --by on a cluster without authentication",
})

var conflictingOutcome = declare(entry{
	code: "conflicting_outcome", status: 422, layer: 7, retry: api.RetryNo,
	means: "The fields of a settlement contradict each other.",
	hint:  "report one outcome: complete, fail, fail with not_done, unknown, or release",
})

func ConflictingOutcome(detail string) *api.Error { return conflictingOutcome.says("%s", detail) }

var taskInDoubt = declare(entry{
	code: "task_in_doubt", status: 409, layer: 7, retry: api.RetryLater,
	means: "The agent's lease is over, and the cluster is finding out whether the effect happened.",
	hint:  "stop, and report the outcome with the same epoch: complete, fail with not_done, or unknown",
})

func InDoubt(id ledger.TaskID) *api.Error {
	return of(id.String(), taskInDoubt.says("the lease of task %s is over: what became of it is being found out", id))
}

var unknownVerifyFirst = declare(entry{
	code: "unknown_verify_first", status: 409, layer: 7, retry: api.RetryNo,
	means: "The effect may have happened: its last attempt ended without evidence either way.",
	hint:  "find out, then settle it: `quorate task resolve ID --as completed --evidence …`, or as not-done or rolled-back",
})

func MayHaveHappened(id ledger.TaskID, epoch uint64) *api.Error {
	return of(id.String(), unknownVerifyFirst.says("task %s may have happened: it does not run again until it is verified", id).
		WithHint("find out, then complete it, or fail it with not_done, with epoch %d as its agent, or `quorate task resolve %s --as completed|not-done|rolled-back --evidence …`", epoch, id))
}

var actionEnded = declare(entry{
	code: "action_ended", status: 409, layer: 7, retry: api.RetryNo,
	means: "The effect was declared before, and has ended without being completed.",
	hint:  "`quorate task get ID` says why; `quorate task retry` lets it be declared again, another effect has another key",
})

func ActionEnded(id ledger.TaskID, state ledger.State) *api.Error {
	return of(id.String(), actionEnded.says("task %s is %s", id, state).
		WithHint("`quorate task get %s` says why; `quorate task retry` lets it be declared again, another effect has another key", id))
}

var badDigest = declare(entry{
	code: "bad_digest", status: 422, layer: 7, retry: api.RetryNo,
	means: "A decision names a request digest that is none.",
	hint:  "the task shows its request_digest",
})

func BadDigest(digest string) *api.Error {
	return badDigest.says("request_digest %.80q is not 64 hexadecimal digits", digest)
}

var byMissing = declare(entry{
	code: "by_missing", status: 422, layer: 7, retry: api.RetryNo,
	means: "A decision does not say who takes it.",
	hint:  "the field by, or the header X-Quorate-Actor",
})

func ByMissing(limit int) *api.Error {
	return byMissing.says("say who decides, in at most %d bytes", limit)
}

var badResolution = declare(entry{
	code: "bad_resolution", status: 422, layer: 7, retry: api.RetryNo,
	means:  "No task in doubt is settled as that.",
	noHint: inDetail,
})

func BadResolution(as string) *api.Error {
	return badResolution.says("as %.40q: want completed, not-done or rolled-back", as)
}

var evidenceMissing = declare(entry{
	code: "evidence_missing", status: 422, layer: 7, retry: api.RetryNo,
	means: "Who settles a task in doubt does not say how they know.",
	hint:  "where you looked, and what you found",
})

func EvidenceMissing() *api.Error {
	return evidenceMissing.says("a resolution says on what evidence")
}

// IrreversibleSteps refuses to roll a session back in part.
func IrreversibleSteps(session string, steps []string) *api.Error {
	return irreversible.says("session %s has %d completed steps without a rollback: %s", session, len(steps), strings.Join(steps[:min(len(steps), 5)], ", ")).
		WithHint("skip_irreversible leaves them as they are")
}

var nothingToRollBack = declare(entry{
	code: "nothing_to_roll_back", status: 404, layer: 7, retry: api.RetryNo,
	means: "No completed task of the session has a rollback.",
	hint:  "look at the fleet's and the session's names, and at what the session did: quorate task list",
})

func NothingToRollBack(session, fleet string) *api.Error {
	return nothingToRollBack.says("session %s of fleet %s has nothing to roll back", session, fleet)
}

// stateHint is what to do with a task in a state that forbids what was asked.
func stateHint(s ledger.State, id ledger.TaskID) string {
	switch {
	case s == ledger.StateUnknown:
		return fmt.Sprintf("it is in doubt: quorate task why %s says who is asked; quorate task resolve settles it", id)
	case s == ledger.StateRollingBack:
		return fmt.Sprintf("it is being undone: quorate task watch %s", id)
	case s.Terminal():
		return fmt.Sprintf("it has ended: quorate task get %s says how", id)
	}
	return fmt.Sprintf("quorate task why %s says where it stands", id)
}
