package dispatch

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// Receive delivers a handed-off task to an agent. It reserves capacity and calls move, which
// commits the lease transfer. If the agent is at its concurrency limit or isolates a task, busy
// is true and move is not called.
func (d *Dispatcher) Receive(ctx context.Context, agent, capability string, move func() (lease.Grant, error)) (l api.Lease, busy bool, err error) {
	s, err := d.slotOf(ctx, agent)
	if err != nil {
		return l, false, err
	}
	d.tracker.Seen(agent)
	room, caps, _ := d.reserveCapacity(ctx, s, 1)
	if s.limits.Limited() {
		defer d.holds.Release(agent, room)
	}
	if room == 0 || len(s.limits.Caps) > 0 && sched.Matches(s.caps, capability) && !sched.Matches(caps, capability) {
		return l, true, nil
	}
	d.syncIsolation(agent)
	if d.holds.Blocked(agent, d.router.NowMillis()) {
		return l, true, nil
	}
	g, err := move()
	if err != nil {
		return l, false, err
	}
	g.Handed = true
	got := d.bodies(context.WithoutCancel(ctx), agent, []lease.Grant{g})
	if len(got) == 0 { // the task has just finished or been reassigned
		return l, false, nil
	}
	d.holds.Begin(g.ID, g.Epoch) // marks the task as started, so that it cannot be stolen
	return got[0], false, nil
}

// Show converts a grant to its API form, for a holder that is not an agent of this node.
func (d *Dispatcher) Show(ctx context.Context, g lease.Grant) api.Lease {
	return d.fetchBodies(ctx, []lease.Grant{g})[0]
}

// Offered is a pending handoff offer for a task that needs Capability.
type Offered struct{ Handoff, Capability string }

// takesHandoffs reports whether the agent's manifest sets takes_handoffs.
func takesHandoffs(a *control.Agent) bool {
	var m struct {
		Handoffs bool `json:"takes_handoffs"`
	}
	return json.Unmarshal(a.Manifest, &m) == nil && m.Handoffs
}

// Offer queues a handoff offer for an agent's next lease call and wakes a waiting call. It does
// nothing unless the agent is local and accepts handoffs.
func (d *Dispatcher) Offer(agent string, x Offered) {
	d.slots.Lock()
	s := d.slots.Of[agent]
	d.slots.Unlock()
	if s == nil || !s.handoffs {
		return
	}
	s.mu.Lock()
	if !slices.Contains(s.mu.offers, x) {
		s.mu.offers = append(s.mu.offers, x)
		s.offers.Store(int32(len(s.mu.offers)))
	}
	s.mu.Unlock()
	s.wake(1)
	if x := d.sessions.Stream(agent); x != nil {
		route.Wake(x.capacity.release)
	}
}

// acceptOffer accepts a pending offer for which the agent has capacity. An offer that was already
// resolved is dropped.
func (d *Dispatcher) acceptOffer(ctx context.Context, s *agentSlot, caps []string) []api.Lease {
	s.mu.Lock()
	at := slices.IndexFunc(s.mu.offers, func(x Offered) bool {
		capability := x.Capability
		if s.home.Dedicated { // the handoff service checks the task's fleet
			capability = sched.Scoped(capability, s.home.Fleet)
		}
		return sched.Matches(caps, capability) || !sched.Matches(s.caps, x.Capability)
	})
	if at < 0 {
		s.mu.Unlock()
		return nil
	}
	x := s.mu.offers[at]
	s.mu.offers = slices.Delete(s.mu.offers, at, at+1)
	s.offers.Store(int32(len(s.mu.offers)))
	s.mu.Unlock()
	// The call's wait may end first. The acceptance would still commit, and the agent would never get its lease.
	accepting, cancel := d.router.WithCallTimeout(context.WithoutCancel(ctx))
	defer cancel()
	g, ok := d.AcceptOffer(accepting, s.agent, x.Handoff)
	if !ok {
		return nil
	}
	g.Handed = true
	return d.bodies(ctx, s.agent, []lease.Grant{g})
}
