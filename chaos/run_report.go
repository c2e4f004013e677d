package chaos

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/quorate/quorate/chaos/internal/oracle"
	"github.com/quorate/quorate/chaos/internal/promise"
	"github.com/quorate/quorate/chaos/internal/tally"
	"github.com/quorate/quorate/chaos/internal/workload"
	"github.com/quorate/quorate/ledger"
)

// replay returns the command that repeats the schedule of faults.
func (c RunConfig) replay() string {
	s := fmt.Sprintf("quorate chaos run --seed %d --duration %v", c.Seed, c.Duration)
	if c.Binary != "" {
		s += " --binary " + c.Binary
	}
	if c.Sites != 0 {
		s += fmt.Sprint(" --sites ", c.Sites)
	}
	if c.Edge {
		s += " --preset edge"
	}
	if c.Shards != 0 {
		s += fmt.Sprint(" --shards ", c.Shards)
	}
	if c.Faults != "" {
		s += " --faults " + c.Faults
	}
	if c.LowLoad {
		s += " --load low"
	}
	if c.Grow {
		s += " --grow"
	}
	if c.Secure {
		s += " --secure"
	}
	if c.Spare {
		s += " --spare"
	}
	if c.From != "" {
		s += " --from " + c.From
	}
	return s
}

// addFindings adds the oracle's violations to the report. If the run was aborted, it omits those about
// unexercised kinds of work and unfinished tasks.
func (r *run) addFindings(rep *RunReport, finished bool) {
	var required []string
	if finished && r.cfg.fullLength() {
		required = r.workload.Required()
		for kind, n := range map[string]int{"polled tasks": rep.Completed, "actions": rep.Effects, "handoffs": rep.Handoffs, "reservations": rep.Stays} {
			r.log.Counts[kind] = n
			required = append(required, kind)
		}
	}
	if r.affinity != nil {
		rep.LaneHits, rep.LaneSteals = r.affinity.Lanes()
		if !r.affinity.Supported() {
			r.progress.Printf("no lane steal is required: the nodes' release does not support affinity")
		} else if finished && rep.LaneSteals == 0 {
			r.log.Report(oracle.RuleCoverage, "the workload caused no lane steal: %d lane hits", rep.LaneHits)
		}
	}
	rep.Exercised = r.log.Counts
	for _, v := range r.log.Check(required) {
		if finished || v.Rule != oracle.RuleStalled {
			rep.Violations = append(rep.Violations, Violation{Rule: v.Rule, Task: v.Task, Detail: v.Detail})
		}
	}
	promises := r.promises.Check()
	for _, v := range promises.Violations {
		if finished || v.Rule != promise.RuleIncomplete {
			rep.Violations = append(rep.Violations, Violation{Rule: v.Rule, Task: v.TaskID, Detail: v.Detail})
		}
	}
	rep.Rules = tally.Sum(r.rules, promises.Rules, r.log.Checks(), workload.Checks(r.log.Counts), r.ownChecks(rep, len(required)))
	rep.Checks = checksByGuarantee(rep.Rules)
	for i, v := range rep.Violations {
		rep.Violations[i].Guarantee = guarantee(v.Rule)
	}
}

// addRules adds the counts of a checker that has finished.
func (r *run) addRules(counts map[string]int) {
	r.log.With(func() { r.rules = tally.Sum(r.rules, counts) })
}

// ownChecks counts the checks of the oracle's rules that follow from the report and from the number of required kinds of work.
func (r *run) ownChecks(rep *RunReport, required int) map[string]int {
	checks := oracle.NewTally()
	checks.Add(oracle.RuleOperation, rep.Submitted)
	checks.Add(oracle.RuleLeak, len(rep.Spared))
	checks.Add(oracle.RuleCoverage, required)
	checks.Add(oracle.RuleRepair, rep.Faults[string(flipBit)]+rep.Faults[string(truncateFile)])
	checks.Add(oracle.RuleClock, rep.Faults[string(wrongClock)]+rep.Faults[string(wrongClocks)])
	if len(r.h.Books) > 0 { // otherwise the run was aborted before it had waited for the tasks
		checks.Add(oracle.RuleUnfinished, rep.Tasks)
	}
	return checks.Counts()
}

// checksByGuarantee sums the checks of each guarantee's rules. It omits the guarantees that the run did not check.
func checksByGuarantee(rules map[string]int) map[string]int {
	checks := map[string]int{}
	for name, n := range rules {
		_, rule, _ := strings.Cut(name, "/")
		if g := guarantee(rule); g != "" && n > 0 {
			checks[g] += n
		}
	}
	return checks
}

// guarantee returns the name of the guarantee that a rule checks, for rules of this package, of package promise or of
// the oracle.
func guarantee(rule string) string {
	switch rule {
	case promise.RulePromise, promise.RuleRevoked:
		return "a promised lease is kept"
	case promise.RuleIncomplete:
		return "a valid task completes"
	case RuleOnce, RuleKey, RuleAfterEnd:
		rule = oracle.RuleEffect
	case RuleEpoch, RuleStale:
		rule = oracle.RuleReserved
	case RuleLost, RuleTerminal, RuleCompletion, RuleLedger, RuleUnrecorded, RuleSteps:
		rule = oracle.RuleResult
	}
	return oracle.Guarantee(rule)
}

// tally fills in the report's counts from the history.
func (r *run) tally(rep *RunReport) {
	tasks := map[string]bool{}
	for _, s := range r.h.Submissions {
		switch s.Answer {
		case Acked:
			rep.Submitted++
			tasks[s.TaskID] = true
		case Unknown:
			rep.Unknown++
		}
	}
	rep.Tasks = len(tasks)
	rep.Grants, rep.Stays = len(r.h.Grants), len(r.h.Stays)
	for _, g := range r.h.Grants {
		if g.Handed {
			rep.Handoffs++
		}
	}
	for _, s := range r.h.Settlings {
		if s.Answer == Acked && s.Verdict == "complete" {
			rep.Completed++
		}
		if s.Code == "stale_lease" {
			rep.Stale++
		}
	}
	for _, b := range r.h.Books {
		rep.Records = max(rep.Records, len(b.Records))
	}
	for _, e := range r.h.Effects {
		if e.Undo {
			rep.Undone++
		} else {
			rep.Effects++
		}
	}
	if len(r.h.Books) > 0 {
		for _, rec := range r.h.Books[0].Records {
			if rec.Verb == ledger.VerbFormat {
				rep.Raised++
			}
			if rec.To == "unknown" && rec.From != "unknown" {
				rep.Doubts++
			}
		}
	}
}

// save writes the history next to the logs if Keep is set.
func (r *run) save() error {
	if !r.cfg.Keep || r.cluster == nil {
		return nil
	}
	b, err := json.Marshal(struct {
		*History
		Observed *oracle.Log     `json:"observed"`
		Promises []promise.Event `json:"promises"`
	}{r.h, r.log, r.promises.Events()})
	if err != nil {
		return fmt.Errorf("chaos: history: %w", err)
	}
	return os.WriteFile(filepath.Join(r.cluster.Dir(), "history.json"), b, 0o644)
}
