package compliance

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
)

// NamedApprovers is a rule's requirement of Count approvals from the people in Allowed.
type NamedApprovers struct {
	Pack    string   `json:"pack"`
	Rule    string   `json:"rule"`
	Count   int      `json:"count"`
	Allowed []string `json:"allowed"`
}

// NamesApprovers reports whether a rule has allowed_approvers, which releases before ledger format 5 reject.
func (p *Pack) NamesApprovers() bool {
	return slices.ContainsFunc(p.Rules, func(r Rule) bool { return r.Allowed != nil })
}

func (r *Rule) checkAllowed() (errs []error) {
	switch {
	case r.Allowed == nil:
		return nil
	case r.Effect != RequireApproval:
		return []error{errors.New("allowed_approvers requires on_violation require_approval")}
	case len(r.Allowed) < r.Approvers || len(r.Allowed) > task.MaxAllowed:
		return []error{fmt.Errorf("allowed_approvers has length %d: want %d to %d people", len(r.Allowed), r.Approvers, task.MaxAllowed)}
	}
	for i, name := range r.Allowed {
		if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, "*") {
			errs = append(errs, fmt.Errorf("allowed_approvers %.80q: want a person's exact name", name))
		} else if slices.ContainsFunc(r.Allowed[:i], func(other string) bool { return ledger.SameActor(name, other) }) {
			errs = append(errs, fmt.Errorf("allowed_approvers lists %.80q twice", name))
		}
	}
	return errs
}

// noteApprovers records the approvers that a triggered rule names. It ignores the approvals that the task
// requests, or a submitter could satisfy the rule by asking for anybody's.
func (d *Decision) noteApprovers(p *Pack, r *Rule, task map[string]any) {
	if r.Allowed == nil {
		return
	}
	unapproved := maps.Clone(task)
	unapproved[approvers] = 0
	if len(r.violated(p, unapproved, nil)) > 0 {
		d.Named = append(d.Named, NamedApprovers{Pack: p.Name(), Rule: r.ID, Count: r.Approvers, Allowed: r.Allowed})
	}
}
