package oracle

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/quorate/quorate/ledger/task"
)

// Rules that a run can violate.
const (
	RuleEffect        = "effect"
	RuleResult        = "result"
	RulePayload       = "payload"
	RuleApproval      = "approval"
	RuleGate          = "gate"
	RulePoison        = "poison"
	RuleHung          = "hung"
	RuleRestarted     = "restarted"
	RuleReserved      = "reserved"
	RuleLeader        = "leader"
	RuleCrash         = "crash"
	RuleStalled       = "stalled"
	RuleUnfinished    = "unfinished"
	RuleIdle          = "idle"
	RuleRepair        = "repair"
	RuleLimit         = "limit"
	RulePrunedKey     = "pruned_key"
	RuleLeak          = "leak"
	RuleClock         = "clock"
	RuleRestoreEffect = "restore_effect"
	RuleRestoreOpen   = "restore_open"
	RuleRestoreKey    = "restore_key"
	RuleEventID       = "event_id"
	RuleSchedule      = "schedule"
	RuleStep          = "step"
	RuleOverdraft     = "overdraft"
	RuleUncounted     = "uncounted"
	RuleOperation     = "operation"
	RuleCoverage      = "coverage"
)

// Guarantee returns the guarantee that a rule checks, or "" for an unknown rule.
func Guarantee(rule string) string {
	switch rule {
	case RuleEffect, RulePrunedKey:
		return "no repeat without evidence"
	case RuleResult, RulePayload:
		return "nothing acknowledged is lost"
	case RuleApproval, RuleGate:
		return "approvals and gates are enforced"
	case RuleRestarted, RuleReserved, RuleLeader:
		return "one owner at a time"
	case RuleCrash, RuleStalled, RulePoison, RuleHung:
		return "no input ends a node or stalls a queue"
	case RuleRestoreEffect, RuleRestoreOpen, RuleRestoreKey, RuleEventID:
		return "restore is safe"
	case RuleUnfinished:
		return "every accepted task ends"
	case RuleIdle:
		return "an idle, capable agent gets a ready task"
	case RuleRepair:
		return "a damaged node repairs itself"
	case RuleClock:
		return "a wrong clock stops no timer"
	case RuleLimit:
		return "a limit is never exceeded"
	case RuleLeak:
		return "a node's resource use stays flat"
	case RuleSchedule:
		return "a scheduled time fires at most once"
	case RuleStep:
		return "a saved step keeps its value and does not run again"
	case RuleOverdraft, RuleUncounted:
		return "a budget is overdrawn by at most one call per node"
	case RuleOperation:
		return "valid requests succeed"
	case RuleCoverage:
		return "the run exercises every kind of work and fault"
	}
	return ""
}

// Violation is one broken rule.
type Violation struct {
	Rule   string `json:"rule"`
	Task   string `json:"task_id,omitempty"`
	Detail string `json:"detail"`
}

// Check returns all violations. It is also a violation if a kind of work in required was never counted.
func (l *Log) Check(required []string) []Violation {
	found := slices.Clone(l.Reported)
	for _, key := range slices.Sorted(maps.Keys(l.Tasks)) {
		t := l.Tasks[key]
		bad := func(rule, format string, args ...any) {
			found = append(found, Violation{rule, t.ID, key + " " + fmt.Sprintf(format, args...)})
		}
		t.checkEffect(bad)
		t.checkOutcome(key, bad)
		t.checkStarts(bad)
	}
	found = slices.Concat(found, overlaps(l.Holds, RuleReserved, "held the exclusive reservation"), overlaps(l.Slots, RuleLimit, "ran under the limit key"), reusedIDs(l.Events), overdrafts(l.Bills))
	for _, kind := range required {
		if l.Counts[kind] == 0 {
			found = append(found, Violation{Rule: RuleCoverage, Detail: "never exercised: " + kind})
		}
	}
	return found
}

type reporter func(rule, format string, args ...any)

func (t *Task) checkEffect(bad reporter) {
	n := len(t.Acts)
	if n == 0 {
		return
	}
	switch {
	case n > 1 && !t.Restored.IsZero() && !t.Acts[n-1].Before(t.Restored):
		bad(RuleRestoreEffect, "was performed again after the restore")
	case n > 1:
		bad(RuleEffect, "was performed %d times", n)
	}
	if t.Approved.IsZero() || t.Acts[0].Before(t.Approved) {
		bad(RuleApproval, "was performed without approval")
	}
}

// checkOutcome checks a task's final state and result. It expects a valid result to contain the task's key.
func (t *Task) checkOutcome(key string, bad reporter) {
	completed := t.State == "completed"
	switch {
	case t.State == "":
		bad(RuleStalled, "did not finish after the faults ended: %s", t.Why)
	case !completed && len(t.Acts) > 0:
		bad(RuleEffect, "is %s although the target performed it: %s", t.State, t.Why)
	case !completed && !t.MayFail:
		bad(RuleOperation, "is %s although it had a healthy worker: %s", t.State, t.Why)
	case !completed:
	case len(t.Starts) == 0, t.Effect && len(t.Acts) == 0:
		bad(RuleEffect, "is completed but never ran")
	case strings.Contains(t.Result, `"`+key+`"`):
	case t.Gated:
		bad(RuleGate, "is completed with %q, which fails its gate", t.Result)
	case !t.Verified:
		bad(RuleResult, "is completed with %q instead of its worker's result", t.Result)
	}
}

func (t *Task) checkStarts(bad reporter) {
	for i, first := range t.Starts {
		for _, next := range t.Starts[i+1:] {
			reserved := !first.Reserved.IsZero() && !next.At.Before(first.Reserved)
			sameLeader := t.Steady && first.Epoch>>task.EpochTermShift == next.Epoch>>task.EpochTermShift
			// A start with a lower epoch is not a restart: it is an older lease that the network delivered late.
			returned := !first.GaveUp.IsZero() && !next.At.Before(first.GaveUp)
			if (reserved || sameLeader) && !returned && next.Epoch >= first.Epoch && next.At.Before(t.LeasedUntil) {
				bad(RuleRestarted, "was started again by %s %v after %s started it, with at least %v of the lease left",
					next.Agent, next.At.Sub(first.At).Round(time.Millisecond), first.Agent, t.LeasedUntil.Sub(next.At).Round(time.Second))
				return
			}
		}
	}
}

func overlaps(holds []Hold, rule, what string) (found []Violation) {
	holds = slices.SortedStableFunc(slices.Values(holds), func(a, b Hold) int { return a.From.Compare(b.From) })
	for i, a := range holds {
		for _, b := range holds[i+1:] {
			if !b.From.Before(a.Until) {
				break
			}
			if a.Name != b.Name || a.Leader != b.Leader || a.Agent == b.Agent {
				continue
			}
			rule, what := rule, what
			if a.Leader {
				rule, what = RuleLeader, "led the fleet"
			}
			found = append(found, Violation{Rule: rule, Detail: fmt.Sprintf("%s and %s both %s %s at %s", a.Agent, b.Agent, what, a.Name, b.From.Format("15:04:05.000"))})
		}
	}
	return found
}

func reusedIDs(events []Event) (found []Violation) {
	seen := map[string]string{}
	for _, e := range events {
		if first, ok := seen[e.ID]; ok && first != e.Content {
			found = append(found, Violation{Rule: RuleEventID, Detail: fmt.Sprintf("event ID %s names both %q and %q", e.ID, first, e.Content)})
		}
		seen[e.ID] = e.Content
	}
	return found
}

// Bill compares what a mock model provider charged under one budget with what the cluster allowed and counted.
type Bill struct {
	Budget string `json:"budget"`
	// Limit is the budget's limit. If it was lowered, it is at least the cost of the calls admitted before that.
	Limit   float64 `json:"limit"`
	Billed  float64 `json:"billed"`
	Counted float64 `json:"counted"` // spent, reserved or unaccounted, according to the cluster
	Call    float64 `json:"call"`    // highest cost of one call
	Nodes   int     `json:"nodes"`
	// Excess is the most that the calls in flight at one time, and the interrupted ones, can cost beyond their quotes.
	Excess float64 `json:"excess,omitempty"`
}

func overdrafts(bills []Bill) (found []Violation) {
	for _, b := range bills {
		slack := float64(b.Nodes)*b.Call + b.Excess
		if b.Billed > b.Limit+slack {
			found = append(found, Violation{Rule: RuleOverdraft, Detail: fmt.Sprintf("budget %s allows %g, plus one call of %g at each of %d nodes and %g beyond the quotes, but the provider billed %g", b.Budget, b.Limit, b.Call, b.Nodes, b.Excess, b.Billed)})
		}
		if b.Billed > b.Counted+slack {
			found = append(found, Violation{Rule: RuleUncounted, Detail: fmt.Sprintf("budget %s counts %g, but the provider billed %g", b.Budget, b.Counted, b.Billed)})
		}
	}
	return found
}
