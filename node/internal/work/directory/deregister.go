package directory

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// Deregister calls disconnect and then removes an agent, whose tasks are reassigned. If the agent has
// registered again since the request's cutoff (see package cutoff), Deregister keeps it and returns true.
func (n *Directory) Deregister(ctx context.Context, id string, disconnect func(ctx context.Context, id string) error) (superseded bool, err error) {
	asOf, err := n.Cutoff(ctx, "deregister "+id, spec.ControlShard)
	if err != nil {
		return false, err
	}
	var cmd ledger.Command = &ledger.AgentDeregister{ID: id}
	if index, ok := asOf[spec.ControlShard]; ok {
		cmd = &ledger.AgentDeregisterAsOf{ID: id, AsOf: index}
		// The ledger also checks for a newer registration, but only after disconnect has run.
		if err := n.WaitCaughtUp(ctx, spec.ControlShard); err != nil {
			return false, problem.From(err)
		}
		if n.Control.View(func(c *ledger.Control) { superseded = c.RegisteredAfter(id, index) }); superseded {
			return true, nil
		}
	}
	if err := disconnect(ctx, id); err != nil {
		return false, err
	}
	a := n.Do(ctx, spec.ControlShard, []ledger.Command{cmd})[0]
	switch {
	case a.Err != nil:
		return false, problem.From(a.Err)
	case a.Outcome.Code != ledger.OK && a.Outcome.Code != ledger.NotDue:
		return false, problem.NoAgent(id)
	}
	return a.Outcome.Code == ledger.NotDue, nil
}
