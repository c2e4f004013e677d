package dispatch

import (
	"slices"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Delivered leases wait for deliverWait while the agent has a lease call, and otherwise for deliverCheck.
const (
	deliverWait  = time.Second
	deliverCheck = 20 * time.Millisecond
)

// pass records leases and delivers them to a waiting agent. If the agent does not collect them within
// deliverWait, they are returned to their shards.
func (d *Dispatcher) pass(s *agentSlot, got []lease.Grant) {
	leases := d.bodies(d.router.Ctx, s.agent, got)
	if len(leases) == 0 {
		return
	}
	taken := s.deliver(leases)
	for began := time.Now(); time.Since(began) < deliverWait && d.router.Ctx.Err() == nil; {
		select {
		case <-taken:
			return
		case <-time.After(deliverCheck):
		}
		if s.seeking.Load() == 0 { // its lease call has ended, usually with another task
			break
		}
	}
	d.returnLeases(s.agent, s.withdraw(taken))
}

// delivery is a batch of leases awaiting collection by an agent.
type delivery struct {
	leases []api.Lease
	taken  chan struct{}
}

// deliver queues leases for the agent's next lease call and wakes a waiting call. The returned
// channel is closed when they are collected.
func (s *agentSlot) deliver(list []api.Lease) <-chan struct{} {
	p := delivery{leases: list, taken: make(chan struct{})}
	s.mu.Lock()
	s.mu.parcels = append(s.mu.parcels, p)
	s.mu.Unlock()
	s.wake(1)
	return p.taken
}

// takeDelivery dequeues up to room leases of the oldest delivery. It must take the part that fits, because a lease
// call does not wait while there is a delivery.
func (s *agentSlot) takeDelivery(room int) []api.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.mu.parcels) == 0 {
		return nil
	}
	p := s.mu.parcels[0]
	if len(p.leases) > room {
		s.mu.parcels[0].leases = p.leases[room:]
		return p.leases[:room:room]
	}
	s.mu.parcels = s.mu.parcels[1:]
	close(p.taken)
	return p.leases
}

// withdraw removes and returns the part of a delivery that was not collected.
func (s *agentSlot) withdraw(taken <-chan struct{}) []api.Lease {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, p := range s.mu.parcels {
		if p.taken == taken {
			s.mu.parcels = slices.Delete(s.mu.parcels, i, i+1)
			return p.leases
		}
	}
	return nil
}
