package compliance

import (
	"fmt"
	"regexp"
	"strings"
)

// The audit record of a decision lists its violations only in its detail:
//
//	require_approval: rule large of payments@2: needs a second person; warn: rule ticket of payments@2: has no ticket
//
// Records are hashed and kept for years, so this text must never change. This file has its writer and all its parsers.
// The ledger cuts a long detail, so a record may lack its last violations.

// RecheckPrefix starts a record's detail if the rules were re-evaluated just before the work started. The
// prefix is stored in the audit log and must not change.
const RecheckPrefix = "asked again: "

// RecordDetail returns the detail of the decision's audit record.
func (d *Decision) RecordDetail() string {
	if len(d.Violations) == 0 {
		return fmt.Sprintf("allowed by %d rules", d.Triggered)
	}
	var parts []string
	for _, v := range d.Violations {
		parts = append(parts, fmt.Sprintf("%s: rule %s of %s: %s", v.Effect, v.Rule, v.Pack, v.Message))
	}
	return strings.Join(parts, "; ")
}

// CutRecheck removes [RecheckPrefix] from a detail, and reports whether it was there.
func CutRecheck(detail string) (rest string, found bool) {
	return strings.CutPrefix(detail, RecheckPrefix)
}

// violationStart matches one violation up to its message.
var violationStart = regexp.MustCompile(`(?:^|; )(refuse|require_approval|raise_level|warn): rule (\S+) of (\S+): `)

// RecordedViolations returns the effect, rule, pack and message of each violation in a [Decision.RecordDetail].
func RecordedViolations(detail string) (list []Violation) {
	found := violationStart.FindAllStringSubmatchIndex(detail, -1)
	for i, m := range found {
		end := len(detail)
		if i+1 < len(found) {
			end = found[i+1][0]
		}
		list = append(list, Violation{Effect: Effect(detail[m[2]:m[3]]), Rule: detail[m[4]:m[5]], Pack: detail[m[6]:m[7]], Message: detail[m[1]:end]})
	}
	return list
}

// recordsEffect reports whether a detail has a violation with an effect. It also finds one that was cut after the effect.
func recordsEffect(detail string, e Effect) bool {
	return strings.Contains(detail, string(e)+": rule ")
}

// RecordsViolationOf reports whether a detail has a violation of a pack, which is given as ID@version.
func RecordsViolationOf(detail, pack string) bool { return strings.Contains(detail, " of "+pack+": ") }

// AllowanceSentence rewrites the detail of a decision without violations for a report.
func AllowanceSentence(detail string) string {
	return strings.Replace(strings.Replace(detail, "allowed", "Allowed", 1), " 1 rules", " 1 rule", 1)
}

const ruleActorPrefix = "rule "

// RuleActor returns the actor of the record with which a rule cancels a queued task.
func RuleActor(rule string) string { return ruleActorPrefix + rule }

// IsRuleActor reports whether a record's actor is a [RuleActor].
func IsRuleActor(actor string) bool { return strings.HasPrefix(actor, ruleActorPrefix) }
