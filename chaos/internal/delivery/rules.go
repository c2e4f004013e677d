package delivery

import "github.com/quorate/quorate/chaos/internal/tally"

// The package documentation describes the rules.
const (
	ruleKey        = "key"
	ruleKeyReused  = "key_reused"
	ruleLost       = "lost"
	ruleUnfinished = "unfinished"
	ruleApproval   = "approval"
	ruleBackoff    = "backoff"
	ruleOperation  = "operation"

	ruleBestEffort   = "best_effort"
	ruleRetries      = "retries"
	ruleHolder       = "holder"
	ruleHappened     = "happened"
	ruleNotHappened  = "not_happened"
	ruleRollback     = "rollback"
	ruleResolution   = "resolution"
	rulePartial      = "partial"
	ruleInconclusive = "inconclusive"
	ruleEarlyNo      = "early_no"
	ruleRetryAfter   = "retry_after"
	ruleHookRetry    = "hook_retry"

	ruleRepeatedRequest = "repeated_request"
	ruleRepeatedReport  = "repeated_report"
	ruleDeadLetter      = "dead_letter"

	ruleDurableSubmit     = "durable_submit"
	ruleDurableApproval   = "durable_approval"
	ruleDurableLease      = "durable_lease"
	ruleDurableCompletion = "durable_completion"
)

func newTally() *tally.Tally {
	return tally.New("delivery", ruleKey, ruleKeyReused, ruleLost, ruleUnfinished, ruleApproval, ruleBackoff, ruleOperation,
		ruleBestEffort, ruleRetries, ruleHolder, ruleHappened, ruleNotHappened, ruleRollback, ruleResolution, rulePartial,
		ruleInconclusive, ruleEarlyNo, ruleRetryAfter, ruleHookRetry,
		ruleRepeatedRequest, ruleRepeatedReport, ruleDeadLetter,
		ruleDurableSubmit, ruleDurableApproval, ruleDurableLease, ruleDurableCompletion)
}
