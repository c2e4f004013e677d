package certification

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/api/text"
	"github.com/quorate/quorate/node/internal/pattern"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
)

// minCases is the number of distinct cases that a certificate requires.
const minCases = 10

var evalSetDigest = regexp.MustCompile(`^sha256:[0-9a-f]{64}$`)

// evalDemandOf validates the digest of an eval set and a minimum score, which may be 0 for the default.
func evalDemandOf(set string, minScore float64) (control.EvalDemand, error) {
	if !evalSetDigest.MatchString(set) {
		return control.EvalDemand{}, fmt.Errorf("eval_set %.80q must be sha256: and 64 lowercase hex digits", set)
	}
	score := cmp.Or(minScore, api.DefaultMinScore)
	return control.EvalDemand{Set: set, MinScore: uint32(math.Round(score * control.FullScore))}, api.CheckMinScore(score)
}

// verifyCases checks the score that a report claims against the tasks in the test fleet and their
// verdicts. It returns the zero value for a report of the general suite.
func (n *Certificates) verifyCases(ctx context.Context, r *api.TestReport, caps []control.CapabilitySpec) (none control.EvalResult, err error) {
	claim := r.Eval
	if listed := slices.ContainsFunc(r.Tests, func(t api.AgentTest) bool { return t.Name == api.TestCases }); listed != (claim != nil) {
		return none, problem.InvalidReport.Errorf("a report must have both the test %s and the field eval, or neither", api.TestCases)
	}
	if claim == nil {
		return none, nil
	}
	need, err := evalDemandOf(claim.EvalSet, claim.MinScore)
	if err != nil {
		return none, problem.InvalidReport.Errorf("%v", err)
	}
	action, target, _ := strings.Cut(claim.Capability, ":")
	if action == "" || target == "" || pattern.PartialCapability(claim.Capability) || !directory.CanDo(caps, action, target) {
		return none, problem.InvalidReport.Errorf("agent %s does not declare the capability %.80q", r.AgentID, claim.Capability)
	}
	got, distinct, err := n.countCases(ctx, r)
	if err != nil {
		return none, err
	}
	got.MinScore = need.MinScore
	switch {
	case got.Cases == 0 || int(got.Cases) != claim.Cases || int(got.Correct) != claim.Correct:
		return none, problem.InvalidReport.Errorf("the report claims %d of %d cases, but the tasks and verdicts in fleet %s show %d of %d", claim.Correct, claim.Cases, r.FleetID, got.Correct, got.Cases)
	case distinct < minCases:
		return none, problem.NotEarned.Errorf("a certificate requires at least %d distinct cases, and agent %s was tested on %d", minCases, r.AgentID, distinct).
			WithHint("add cases that differ in their input, description or context")
	case !got.Reaches(need.MinScore):
		return none, problem.NotEarned.Errorf("agent %s answered %d of %d cases correctly; the minimum is %g%%", r.AgentID, got.Correct, got.Cases, float64(need.MinScore)/10).
			WithHint("check that --scorer suits the cases, or fix the agent, and run the test again")
	}
	return got, nil
}

// caseKey is equal for tasks that ask an agent the same.
type caseKey struct {
	action, target, description string
	input, context              [32]byte
}

// countCases counts the test fleet's tasks for the tested capability, except those of other tests and
// subtasks. A case is correct only if a verdict for the eval set says so. The number of distinct cases
// is counted only up to minCases.
func (n *Certificates) countCases(ctx context.Context, r *api.TestReport) (got control.EvalResult, distinct int, err error) {
	got = control.EvalResult{Capability: r.Eval.Capability, Set: r.Eval.EvalSet}
	seen := map[caseKey]bool{}
	others := map[string]bool{}
	for _, t := range r.Tests {
		for _, id := range t.Tasks {
			others[id] = t.Name != api.TestCases
		}
	}
	for f := (api.TaskFilter{FleetID: r.FleetID, Limit: api.MaxPage}); ; {
		page, err := n.tasks.Tasks(ctx, f)
		if err != nil {
			return got, 0, err
		}
		for i := range page.Tasks {
			t := &page.Tasks[i]
			judged := t.Verdict != nil && t.Verdict.EvalSet == got.Set
			if !judged && (others[t.TaskID] || t.ParentTaskID != "") || !pattern.Grants(got.Capability, t.Action, t.Target) {
				continue
			}
			if len(seen) < minCases {
				seen[caseKey{t.Action, t.Target, t.Description, text.Digest(t.Input), text.Digest(t.Context)}] = true
			}
			if got.Cases++; judged && t.Verdict.Correct && t.AgentID == r.AgentID {
				got.Correct++
			}
		}
		if f.Cursor = page.NextCursor; f.Cursor == "" {
			return got, len(seen), nil
		}
	}
}
