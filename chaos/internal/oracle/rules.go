package oracle

import (
	"github.com/quorate/quorate/chaos/internal/tally"
)

// NewTally returns a tally with all rules of this package.
func NewTally() *tally.Tally {
	return tally.New("oracle", RuleEffect, RuleResult, RulePayload, RuleApproval, RuleGate, RulePoison, RuleHung, RuleRestarted,
		RuleReserved, RuleLeader, RuleCrash, RuleStalled, RuleUnfinished, RuleIdle, RuleRepair, RuleLimit, RulePrunedKey, RuleLeak,
		RuleClock, RuleRestoreEffect, RuleRestoreOpen, RuleRestoreKey, RuleEventID, RuleSchedule, RuleStep, RuleOverdraft,
		RuleUncounted, RuleOperation, RuleCoverage)
}

// Checked counts a check whose violation would be passed to [Log.Report].
func (l *Log) Checked(rule string) { l.direct.Checked(rule) }

// Checks returns how often each rule was checked, directly or by [Log.Check], by full name.
func (l *Log) Checks() map[string]int {
	checks := NewTally()
	checks.Add(RuleLimit, len(l.Slots))
	checks.Add(RuleEventID, len(l.Events))
	checks.Add(RuleOverdraft, len(l.Bills))
	checks.Add(RuleUncounted, len(l.Bills))
	for _, h := range l.Holds {
		if h.Leader {
			checks.Checked(RuleLeader)
		} else {
			checks.Checked(RuleReserved)
		}
	}
	for _, t := range l.Tasks {
		t.count(checks)
	}
	return tally.Sum(checks.Counts(), l.direct.Counts())
}

// count counts the rules whose premise the task meets.
func (t *Task) count(checks *tally.Tally) {
	completed := t.State == "completed"
	started := len(t.Starts) > 0
	for rule, applies := range map[string]bool{
		RuleStalled:       true,
		RuleEffect:        len(t.Acts) > 0,
		RuleApproval:      t.Effect,
		RuleRestoreEffect: len(t.Acts) > 0 && !t.Restored.IsZero(),
		RuleGate:          completed && t.Gated,
		RuleResult:        completed && !t.Gated && !t.Verified,
		RuleRestarted:     started && (t.Steady || !t.Starts[0].Reserved.IsZero()),
	} {
		if applies {
			checks.Checked(rule)
		}
	}
}
