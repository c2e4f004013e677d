package agents

import (
	"context"
	"time"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/liveness"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/node/internal/work/dispatch"
)

// AgentsChanged handles agent events from the control shard on every node. Each shard leader expires
// the leases of lost or removed agents.
func (n *Agents) AgentsChanged(events []control.AgentEvent) {
	n.Applied.Ring()
	for _, e := range events {
		if e.From == 0 || e.Reason == registeredAgain || e.Reason == control.CertificateChanged {
			n.eligibility.NoteDedicated(n.fleets.PoolOf(e.ID))
			n.scores.Registered(e.ID)
			n.eligibility.Reconsider(e.ID, true) // another version has another score
		}
		if e.From != 0 && (e.Reason == control.PermitChanged || e.Reason == control.CertificateChanged || e.Reason == registeredAgain) {
			n.refreshAgent(e.ID)
		} else if e.State != control.AgentHealthy {
			n.Dispatcher.DrainLanes(e.ID)
		}
		if !endsLeases(e.State, e.Reason) {
			continue
		}
		n.Dispatcher.RemoveSlot(e.ID)
		n.handleLoss(e.ID)
		if e.State == control.AgentGone {
			n.tracker.Forget(e.ID)
			n.scores.Deregistered(e.ID)
			n.fleets.Forget(e.ID)
			n.Holds.Limit(e.ID, lease.Limits{}, nil)
			n.Background(func() { n.dismiss(e.ID) })
		}
	}
}

// refreshAgent discards the state that depends on an agent's manifest, permit or certificates.
func (n *Agents) refreshAgent(id string) {
	n.Dispatcher.RemoveSlot(id) // the next lease sees the new capabilities
	n.Dispatcher.DrainLanes(id)
	if n.Sessions.Connected(id) {
		n.Background(func() { n.checkHeartbeatInterval(id) })
	}
}

// AgentsReloaded refreshes every known agent, and handles the changes of state that a snapshot has skipped. The
// trust and eligibility services find new agents through their own watches.
func (n *Agents) AgentsReloaded(before []control.Agent) {
	var events []control.AgentEvent
	for _, was := range before {
		now, ok := n.directory.Local(was.ID)
		if !ok {
			now.State = control.AgentGone
		}
		if now.State != was.State {
			events = append(events, control.AgentEvent{ID: was.ID, From: was.State, State: now.State, Reason: now.Reason})
		}
		n.refreshAgent(was.ID)
	}
	n.AgentsChanged(events)
}

// registeredAgain is the event reason for a replaced manifest.
const registeredAgain = "registered"

// Session keeps an agent connected and notifies it of revoked leases. The agent counts as alive while the
// session lasts, and as lost when the connection breaks. in.Held lists the agent's existing
// leases; Session renews the valid ones and revokes the rest.
func (n *Agents) Session(ctx context.Context, in SessionInput) error {
	id, send := in.AgentID, in.Send
	if _, err := n.directory.AwaitLocal(ctx, id); err != nil {
		return err
	}
	turn := n.Turns.next(id, 0)
	s := n.Sessions.open(id, turn)
	s.keepalives.Store(in.Keepalives)
	s.process.Store(directory.ProcessOf(in.Process))
	defer n.sessionEnded(ctx, id, s, liveness.From(ctx))
	n.announceSession(id, turn)
	if err := send(api.SessionEvent{Type: "hello"}); err != nil {
		return nil
	}
	n.checkHeartbeatInterval(id)
	n.directory.ReportConnected(id)
	reconciled := true
	for _, h := range in.Held {
		if _, err := n.Renew(ctx, h.TaskID, api.Claim{AgentID: id, Epoch: h.Epoch}); err != nil {
			if e := problem.From(err); e.Retry == api.RetryNo {
				s.revoke(api.SessionEvent{Type: "revoked", TaskID: h.TaskID, Epoch: h.Epoch, Reason: revocationReason(e.State, e.Code)})
			} else {
				reconciled = false
			}
		}
	}
	s.reconciled.Store(reconciled)
	ping := time.NewTicker(sessionPing)
	defer ping.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-n.Ctx.Done():
			return nil
		case <-s.fenced:
			return s.over(id)
		case <-s.notify:
			list, err := s.takeEvents(api.MaxBatch)
			if err != nil {
				return err
			}
			for _, ev := range list {
				if send(ev) != nil {
					return nil
				}
			}
		case <-ping.C:
			if send(api.SessionEvent{Type: "ping"}) != nil {
				return nil
			}
		}
	}
}

const sessionPing = 5 * time.Second

// sessionEnded reports a lost connection to the control leader, unless the agent
// reconnects in time. A silent agent keeps its leases until they expire. An agent whose token has ended the session's
// context counts as silent, because it may return with a new token.
//
// A proxy also closes its connection when it restarts itself, so that counts as silence too. The exception is an agent
// that has finished a drain: it has announced its stop, and holds no lease.
func (n *Agents) sessionEnded(ctx context.Context, id string, s *session, conn *liveness.Conn) {
	cause := problem.FromOrNil(context.Cause(ctx))
	silent := conn.Silent() || cause != nil && cause.Code == "token_refused"
	proxied := conn.Proxied()
	if !n.Sessions.close(id, s) || n.Closing() { // a newer session has replaced this one, or the node is stopping
		return
	}
	ended := n.NowMillis()
	closed := s.describe(n.Cfg.Now())
	n.Background(func() {
		t := time.NewTimer(dispatch.SessionGrace)
		defer t.Stop()
		select {
		case <-t.C:
		case <-n.Ctx.Done():
			return
		}
		drained := s.draining.Load() || n.tracker.IsDraining(id, ended)
		if proxied && !silent {
			silent = !drained || n.mayHoldLeases(id)
		}
		if elsewhere := n.Sessions.back(id); elsewhere || n.Sessions.Connected(id) {
			return
		}
		n.directory.ReportLost(id, ended, closed, silent, drained)
	})
}
