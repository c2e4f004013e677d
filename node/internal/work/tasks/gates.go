package tasks

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// addClusterGates adds the cluster's gates to the task's own quality gate. Call it after computing the
// request digest. Tasks that test an agent keep only their own gate, because cluster gates apply to
// production work.
func (n *Tasks) addClusterGates(m *ledger.Terms, s *ledger.Spec) (e *api.Error) {
	if n.rules.IsTestFleet(s.Fleet) {
		return nil
	}
	m.Gate, e = n.quality.WithClusterGates(m.Gate, s.Fleet, s.Action, s.Target)
	return e
}

// admissible runs the checks that need cluster state. It rejects task options that some node does not support
// yet, and dependencies that do not exist.
func (n *Tasks) admissible(ctx context.Context, c ledger.Command) *api.Error {
	if d, ok := c.(*ledger.Declare); ok && d.Terms.Format() > ledger.Format1 {
		feature := "a gate"
		if d.Terms.Format() == ledger.Format3 {
			feature = "an attempt time limit or a person as verifier"
		}
		if err := n.RequireFormat(ctx, d.Terms.Format(), feature); err != nil {
			return problem.From(err)
		}
	}
	return n.checkDependencies(ctx, spec.DeclaredSpec(c).After)
}

// Judge evaluates a result against the task's gate and returns the command to propose in place of the
// completion c.
func (n *Tasks) Judge(ctx context.Context, c *ledger.Complete) (ledger.Command, error) {
	if m := n.TaskShard(c.ID.Shard()); m != nil {
		if t, ok, err := m.Task(c.ID); err == nil && ok && t.Txn != nil && len(t.Txn.Terms.Gate) > 0 {
			return judged(n.quality.Judge(t.Txn.Terms.Gate, t.Spec.Input, t.Spec.Target, c))
		}
	}
	t, err := n.readTask(ctx, c.ID)
	if err != nil {
		return nil, err
	}
	return judged(n.quality.Judge(t.Gate, t.Input, t.Target, c))
}

func judged(c *ledger.Judged, err error) (ledger.Command, error) {
	if err != nil {
		return nil, err
	}
	return c, nil
}

// gatePitfalls returns the error of a gated task's previous attempt as a pitfall for the next holder. The
// text may have been written by another agent.
func gatePitfalls(t *ledger.Task) []api.Pitfall {
	if len(t.Txn.Terms.Gate) == 0 || t.Attempts == 0 || t.Error == "" {
		return nil
	}
	return []api.Pitfall{{Tool: "gate", Error: t.Error, WrittenBy: "gate", Reports: 1}}
}
