package certification

import (
	"context"
	"slices"
	"strings"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/fleet"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
)

var _ = ops.Declare(Ops, "withdraw_verdict", "DELETE /v1/tasks/{id}/verdict",
	"Withdraw a task's verdict, so that its result no longer counts as evidence. This revokes a certificate that the verdict earned, and restores one that it cost.",
	ops.Operate, ops.OfTask("ID"), ops.NoOutput((*Certificates).withdrawVerdict))

// withdrawVerdict changes a task shard and the control shard. Its steps are ordered so that repeating an
// interrupted request completes it: the revocation needs the verdict, and the restoration does not.
func (n *Certificates) withdrawVerdict(ctx context.Context, in ops.Removal) error {
	t, commit, err := n.tasks.PrepareWithdrawal(ctx, in.ID, in.Reason)
	if err != nil {
		return err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return err
	}
	var x control.Certificate
	n.Control.View(func(c *control.Control) {
		if last, registered := c.Tally(t.AgentID, 0); !registered && last.Last.Deployment != "" { // it has restarted under another ID
			c.EachAgent(func(_ int, a *control.Agent) {
				if a.Deployment == last.Last.Deployment && a.Version == last.Last.Version {
					t.AgentID = a.ID
				}
			})
		}
		x, _ = c.Certificate(t.AgentID)
	})
	if x.Lost == "" && restsOn(&x, &t) {
		if err := n.Withdraw(ctx, t.AgentID, "the verdicts of its test were withdrawn"); err != nil {
			return err
		}
	}
	if err := commit(); err != nil {
		return err
	}
	if x.Tested == nil || !strings.HasPrefix(x.Lost, collapsed) || fleet.ForAgentTest(t.FleetID) {
		return nil
	}
	return n.restore(ctx, t.AgentID, &x)
}

// restsOn reports whether a task's verdict may have counted towards a certificate.
func restsOn(x *control.Certificate, t *api.Task) bool {
	if t.Verdict == nil || !t.Verdict.Correct || !fleet.ForAgentTest(t.FleetID) {
		return false
	}
	return slices.ContainsFunc(x.Results(), func(r control.TestResult) bool { return r.Set != "" && r.Set == t.Verdict.EvalSet })
}

// restore undoes a revocation for collapsed results, unless the remaining evidence justifies it.
func (n *Certificates) restore(ctx context.Context, agent string, x *control.Certificate) error {
	if err := n.evidence.Flush(ctx); err != nil {
		return err
	}
	if err := n.AwaitControl(ctx); err != nil {
		return err
	}
	if n.refutation(agent, x.Tested.Version, x.Tested.Results) != "" {
		return nil
	}
	err := n.change(ctx, agent, &control.CertificateRestore{Agent: agent, Lost: x.Lost, By: ops.Actor(ctx, "")})
	if err != nil && problem.From(err).Code == problem.TestOutdated("").Code { // the agent has changed, and needs a new test
		return nil
	}
	return err
}
