package dispatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// Stream is the dispatch state of an agent's work session, over which the node pushes tasks and recalls them.
type Stream struct {
	dispatcher *Dispatcher
	agent      string
	capacity   *capacity
	wanted     atomic.Int64 // number of additional tasks that the agent last requested
	draining   atomic.Bool  // the agent takes no more tasks

	// Owned by the caller of Lease.
	mayPrefetch bool // the agent has had more than one credit
	foundNone   bool // the last lease call returned no task
}

// NewStream returns the state for a new work session.
func (d *Dispatcher) NewStream(agent string) *Stream {
	return &Stream{dispatcher: d, agent: agent, capacity: newCapacity()}
}

// Lease makes one lease call for up to credit tasks, under the rule for prefetching. It may return none.
func (s *Stream) Lease(ctx context.Context, credit int) (api.Leases, error) {
	d, c := s.dispatcher, s.capacity
	s.wanted.Store(int64(credit))
	req := api.LeaseRequest{AgentID: s.agent, Max: min(credit, lease.MaxLeases), WaitSeconds: lease.MaxWait.Seconds()}
	if !s.mayPrefetch {
		if s.mayPrefetch = req.Max > 1; !s.mayPrefetch {
			return d.Lease(ctx, req)
		}
	}
	slot, err := d.slotOf(ctx, s.agent)
	if err != nil {
		return api.Leases{}, err
	}
	usable := func() int {
		return c.usable(req.Max, slot.max, d.router.Cfg.Now(), func() int { return d.holds.Count(s.agent) })
	}
	free := usable()
	if free == 0 {
		if (s.foundNone || !d.hasUnclaimed(slot.caps)) && !s.awaitUnclaimed(ctx, slot.caps, usable) {
			return api.Leases{}, nil
		}
		req.WaitSeconds = 0
	} else if free < req.Max {
		ctx = context.WithValue(ctx, queueLimitKey{}, free)
	}
	got, err := d.Lease(ctx, req)
	s.foundNone = len(got.Tasks) == 0
	c.delivered(len(got.Tasks), d.router.Cfg.Now())
	return got, err
}

// awaitUnclaimed blocks while the agent has no free slot. It reports whether the agent should try to prefetch.
func (s *Stream) awaitUnclaimed(ctx context.Context, caps []string, usable func() int) bool {
	d, c := s.dispatcher, s.capacity
	defer d.prefetchers.remove(d.prefetchers.add(prefetcher{caps, c.release}))
	poll := time.NewTimer(prefetchPoll)
	defer poll.Stop()
	for {
		freed := d.holds.Freed(s.agent)
		if usable() > 0 {
			return false
		}
		select {
		case <-freed:
		case <-c.changed:
		case <-c.release:
			return true
		case <-poll.C:
			return true
		case <-ctx.Done():
			return false
		case <-d.router.Ctx.Done():
			return false
		}
	}
}

// Sent records that the agent gets the tasks of the last lease call, and has the given credit left.
func (s *Stream) Sent(credit int) {
	s.wanted.Store(int64(credit))
	s.dispatcher.stealer.handed()
}

// Stalled records that the agent cannot receive tasks until the next lease call.
func (s *Stream) Stalled() { s.wanted.Store(0) }

// Drain records that the agent takes no more tasks, so that none waits for it.
func (s *Stream) Drain() { s.draining.Store(true) }

// Started records that the agent has reported the start of tasks.
func (s *Stream) Started() { s.capacity.started(s.dispatcher.holds.Begun(s.agent)) }

// Finished records that the agent reports outcomes. Call Settled once they are committed.
func (s *Stream) Finished(list []api.Settlement) {
	s.capacity.finished(len(list), s.dispatcher.router.Cfg.Now())
	for i := range list {
		s.dispatcher.ended(s.agent, &list[i])
	}
}

// Settled ends a call of Finished.
func (s *Stream) Settled() { s.capacity.settled() }

// Return releases unstarted tasks without counting an attempt.
func (s *Stream) Return(list []api.Held) {
	d := s.dispatcher
	var back []lease.Grant
	for _, h := range list {
		if id, err := d.tasks.ValidateClaim(h.TaskID, s.agent, h.Epoch); err == nil && d.holds.Yield(id, s.agent, h.Epoch) {
			if d.recalls.answered(id, h.Epoch, true) {
				s.capacity.recalled()
			} else {
				back = append(back, lease.Grant{ID: id, Epoch: h.Epoch})
			}
		}
	}
	d.ReturnGrants(back)
}
