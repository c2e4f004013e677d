package sim

import (
	"fmt"
	"io"

	"github.com/quorate/quorate/chaos/internal/tally"
)

// The invariants of the package's documentation, by the names under which a search counts their checks.
const (
	ruleElectionSafety     = "election-safety"
	ruleOneVote            = "one-vote"
	ruleLogMatching        = "log-matching"
	ruleLeaderCompleteness = "leader-completeness"
	ruleOneChange          = "one-change"
	ruleSameOrder          = "same-order"
	ruleDigests            = "digests"
	ruleVoteSynced         = "vote-synced"
	ruleEntriesSynced      = "entries-synced"
	ruleDurableOnMajority  = "durable-on-majority"
	ruleRejected           = "rejected"
	ruleLinearizableRead   = "linearizable-read"
	ruleHandoff            = "handoff"
	ruleReservation        = "reservation"
	ruleFleetLeader        = "fleet-leader"
	ruleConcurrencyLimit   = "concurrency-limit"
	ruleRateLimit          = "rate-limit"
	ruleSlotsFreed         = "slots-freed"
	ruleUniqueKey          = "unique-key"
	ruleVerificationPeriod = "verification-period"
	ruleMessages           = "messages"
	ruleSteps              = "steps"
	ruleCallbacks          = "callbacks"
	ruleContent            = "content"
	ruleReopens            = "reopens"
	ruleConverges          = "converges"
)

// seedsForAllRules is the number of seeds from which a search must have checked every rule.
const seedsForAllRules = 1000

func newTally() *tally.Tally {
	return tally.New("sim", ruleElectionSafety, ruleOneVote, ruleLogMatching, ruleLeaderCompleteness, ruleOneChange, ruleSameOrder,
		ruleDigests, ruleVoteSynced, ruleEntriesSynced, ruleDurableOnMajority, ruleRejected, ruleLinearizableRead, ruleHandoff,
		ruleReservation, ruleFleetLeader, ruleConcurrencyLimit, ruleRateLimit, ruleSlotsFreed, ruleUniqueKey, ruleMessages, ruleSteps,
		ruleContent, ruleReopens, ruleConverges, ruleVerificationPeriod, ruleCallbacks)
}

// printChecks prints how often each rule was checked, and returns the rules that never were.
func printChecks(out io.Writer, counts map[string]int) (unchecked []string) {
	for _, rule := range sorted(counts) {
		fmt.Fprintf(out, "checked %s %d\n", rule, counts[rule])
		if counts[rule] == 0 {
			unchecked = append(unchecked, rule)
		}
	}
	return unchecked
}
