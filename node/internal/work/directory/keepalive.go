package directory

import (
	"context"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
)

// The kernel keeps the connection of a frozen process open, and an HTTP session carries nothing from the client. A client
// can therefore promise keepalives. Its session then counts as no contact, and its node only reports that it is open.
// Keepalives and other requests may reach any node, so the control leader compares the two times.
//
// An agent without keepalives is unresponsive, but keeps its leases and its session. Its next request makes it healthy.

const (
	keepaliveTimeout = 5 * api.KeepaliveInterval // as long as a stream may be silent
	missedKeepalives = "connected, but sends no keepalives; its process is frozen or blocked"
)

// Keepalive records that a worker's process runs, and whether it is stopping.
func (n *Directory) Keepalive(ctx context.Context, k api.Keepalive) error {
	if err := n.checkReporter(ctx, k.AgentID); err != nil {
		return err
	}
	if ctx.Err() == nil { // a contact after the client's exit would hide that exit
		n.Tracker.Seen(k.AgentID)
	}
	n.ReportDraining(k.AgentID, k.Draining)
	return nil
}

// checkReporter returns an error unless the agent is registered and the caller may report for it.
func (n *Directory) checkReporter(ctx context.Context, agent string) error {
	if err := ops.CheckSpeaksFor(ctx, agent); err != nil {
		return err
	}
	if err := n.CheckRuns(ctx, agent); err != nil {
		return err
	}
	if agent == "" {
		return problem.NoAgent(agent)
	}
	_, err := n.AwaitLocal(ctx, agent)
	return err
}

// splitByKeepalives returns the agents whose session counts as a contact, and reports for the others.
func (n *Directory) splitByKeepalives(agents []string) (seen []string, open []livenessReport) {
	if n.FormatOf(spec.ControlShard) < ledger.Format6 { // a node of an older release rejects keepalives
		return agents, nil
	}
	seen = agents[:0]
	for _, agent := range agents {
		if n.sessions.SendsKeepalives(agent) {
			open = append(open, livenessReport{Agent: agent, Node: n.ID.NodeID, Open: true})
		} else {
			seen = append(seen, agent)
		}
	}
	return seen, open
}
