package rules

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/problem"
)

// Rules can name who may approve a task. The names are not stored with the task, so a new version of a pack applies to
// waiting tasks too. Invariants:
//
//   - An approval is accepted only from a person whom every such rule names.
//   - An earlier approval by anybody else does not count: before a lease, the task needs another in its place.

// namedApprovers holds the rules that name the approvers of one task.
type namedApprovers []compliance.NamedApprovers

func (named namedApprovers) excludes(person string) bool {
	return slices.ContainsFunc(named, func(x compliance.NamedApprovers) bool { return !slices.Contains(x.Allowed, person) })
}

func (named namedApprovers) String() string {
	var parts []string
	for _, x := range named {
		if part := fmt.Sprintf("rule %s (%s) allows only %s", x.Rule, x.Pack, strings.Join(x.Allowed, ", ")); !slices.Contains(parts, part) {
			parts = append(parts, part)
		}
	}
	return strings.Join(parts, "; ")
}

// explain adds the names to the verdict on a task's approvals.
func (named namedApprovers) explain(c api.Control) api.Control {
	if len(named) > 0 {
		c.Detail += "; " + named.String()
	}
	return c
}

// requireNamed raises the required number of approvals by those given that do not count.
func (d *decision) requireNamed(given []task.Approval) {
	for _, x := range d.named {
		need := x.Count
		for _, a := range given {
			if !slices.Contains(x.Allowed, a.By) {
				need++
			}
		}
		if d.Refuse || need <= d.Approvers {
			continue
		}
		d.Rule, d.Pack = x.Rule, x.Pack
		d.Message = "it lacks approvals: " + d.named.String()
		d.Approvers = need
		d.Approve = false
		d.Refuse = need > task.MaxApprovers
	}
}

// checkApprovable returns an error if too few people could approve a new task with the given terms.
func (d *decision) checkApprovable(m *task.Terms, submitter string) *api.Error {
	if len(d.named) == 0 {
		return nil
	}
	candidates := m.Allowed
	if len(candidates) == 0 {
		candidates = d.named[0].Allowed
	}
	have := len(slices.DeleteFunc(slices.Clone(candidates), func(person string) bool {
		return d.named.excludes(person) || ledger.SameActor(person, submitter)
	}))
	if need := max(d.Approvers, int(m.Approvers)); have < need {
		return problem.RuleViolated.Errorf("the task needs %s, but %s may give one: %s", count(need, "approval", "approvals"), count(have, "person", "people"), d.named).
			WithHint("an approver must be named by each of these rules and by the task's approval.allowed, and cannot be the submitter; change one of the lists")
	}
	return nil
}

func count(n int, singular, plural string) string {
	if n == 1 {
		return "1 " + singular
	}
	return fmt.Sprintf("%d %s", n, plural)
}

// CheckApprover returns an error unless the current rules let the caller, who signs as by, approve a task of a fleet.
func (n *Rules) CheckApprover(ctx context.Context, id ledger.TaskID, fleet, by string) error {
	packs, e := n.PacksOf(fleet)
	if e != nil {
		return e
	}
	if !slices.ContainsFunc(packs, (*compliance.Pack).NamesApprovers) {
		return nil
	}
	named, err := route.OnLeader(ctx, n.Router, id.Shard(), route.MethodApprovers, id, n.approversHere)
	if err != nil {
		return err
	}
	caller := api.CallerOf(ctx)
	e = problem.Refused(ledger.Outcome{Code: ledger.NotApprover}, id)
	switch {
	case named.excludes(by):
		e.Detail = fmt.Sprintf("%s cannot approve task %s: %s", by, id, named)
		return e.WithHint("ask one of those people")
	case caller.Fleet != "" && n.Imposes(fleet) && slices.ContainsFunc(caller.Creators, named.excludes): // a fleet's admin can choose any name
		e.Detail = fmt.Sprintf("this token of %s counts as %s, who created it: %s", by, strings.Join(caller.Creators, ", "), named)
		return e.WithHint("use a token from a cluster administrator or single sign-on")
	}
	return nil
}

func (n *Rules) approversHere(ctx context.Context, id ledger.TaskID) (namedApprovers, error) {
	if _, err := n.CurrentShard(ctx, id.Shard()); err != nil {
		return nil, err
	}
	var d decision
	t, ok, e := n.localTask(id, intentPayloads)
	if ok {
		_, d, e = n.decideStored(&t)
	}
	if e != nil {
		return nil, e
	}
	return d.named, nil
}
