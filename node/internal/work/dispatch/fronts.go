package dispatch

// Each shard leader's scheduler orders only its own tasks. If several nodes have tasks for an agent, its node applies the
// scheduler's rule to the fronts of all their queues: first the fleet that the agent has served least for its weight,
// then the lowest ready time less the credit for priority.
//
// Announced fronts may be outdated. A credit therefore names its queue and gets no task from any other, and the
// response corrects that queue's front.

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/cache"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/sched"
)

const (
	// localLead is how much older a peer's task must be to precede a local one of the same fleet and priority.
	localLead = 100 * time.Millisecond
	// maxLatePlans limits the plans of a lease call whose wait is over.
	maxLatePlans = 16
)

// source is a queue from which a lease call can take tasks.
type source struct {
	lease.Depth
	node   uint64
	lane   bool  // it is one of the agent's own lanes
	lead   int64 // its advantage over queues of the same priority, in ms
	count  int   // tasks to take
	credit *credit
}

func depthOf(f sched.Front) lease.Depth {
	return lease.Depth{Capability: f.Capability, Fleet: f.Fleet, Band: f.Band, Weight: f.Weight, Queued: f.Queued, Oldest: f.OldestMillis}
}

// before orders two sources of one fleet.
func (a *source) before(b *source) bool {
	if a.Band == b.Band {
		return a.Oldest-a.lead < b.Oldest-b.lead
	}
	return a.Oldest-int64(a.Band)*sched.DefaultAgingMillis < b.Oldest-int64(b.Band)*sched.DefaultAgingMillis
}

// fleetShares is one agent's state for start-time fair queueing, as in package sched.
type fleetShares struct {
	now  float64
	next map[string]float64 // virtual time by fleet
}

func (f *fleetShares) of(s *source) float64 {
	at, ok := f.next[s.Fleet]
	if !ok { // at random, so that many agents that each take one task are fair too
		at = f.now + rand.ExpFloat64()/float64(max(s.Weight, 1))
		f.next = cache.Put(f.next, s.Fleet, at)
	}
	return max(at, f.now)
}

// best returns the index of the source for the next task, or -1. shared is true if another fleet has tasks too.
func (f *fleetShares) best(list []source) (best int, shared bool) {
	best = -1
	for i := range list {
		switch s := &list[i]; {
		case s.count >= s.Queued:
		case best < 0:
			best = i
		case s.Fleet != list[best].Fleet:
			shared = true
			if f.of(s) < f.of(&list[best]) {
				best = i
			}
		case s.before(&list[best]):
			best = i
		}
	}
	return best, shared
}

// divide distributes room among the sources, and returns those that get a part, best first.
func (f *fleetShares) divide(list []source, room int) []source {
	chosen := 0
	for room > 0 {
		i, shared := f.best(list)
		if i < 0 {
			break
		}
		if i >= chosen {
			list[chosen], list[i] = list[i], list[chosen]
			i = chosen
			chosen++
		}
		s := &list[i]
		count := min(room, s.Queued-s.count)
		if shared {
			count = 1
			f.now = f.of(s)
			f.next[s.Fleet] = f.now + 1/float64(max(s.Weight, 1))
		}
		s.count += count
		room -= count
	}
	if chosen > 0 {
		list[0].count += room // the queue may have grown
	}
	return list[:chosen]
}

// take leases tasks from the queues of all nodes but except, without waiting for new ones.
func (d *Dispatcher) take(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int, except uint64) []lease.Grant {
	if hs := d.takeRetries(s.agent, caps, room); len(hs) > 0 {
		if got := d.leaseHandles(nil, hs, s.agent, d.router.ID.RaftID, candidateScope{}); len(got) > 0 {
			return got
		}
	}
	for plans := 0; plans < maxLatePlans || ctx.Err() == nil && !d.router.Closing(); plans++ {
		var few [4]source
		list := d.Depths.sources(s.remoteLanes(few[:0], d.router.ID.RaftID, except), caps, except)
		if len(list) == 0 {
			break
		}
		if got := d.takeBest(s, w, caps, room, d.localSources(list, s, w, caps)); len(got) > 0 {
			return got
		}
	}
	return d.takeHere(s, w, nil, room)
}

// localSources appends this node's queues for an agent to list.
func (d *Dispatcher) localSources(list []source, s *agentSlot, w *sched.Worker, caps []string) []source {
	w.EachFront(func(f sched.Front) {
		list = append(list, source{Depth: depthOf(f), node: d.router.ID.RaftID, lead: d.router.Cfg.Timing.RoundTrip(localLead).Milliseconds()})
	})
	if ls := d.lanesOf(s.agent); ls != nil {
		ls.EachFront(func(f sched.Front) {
			if sched.Matches(caps, f.Capability) {
				list = append(list, laneSource(d.router.ID.RaftID, depthOf(f)))
			}
		})
	}
	return list
}

// takeBest leases tasks from the best sources, of which the first is a peer's. A peer's source that has no task is
// forgotten until it is announced again.
func (d *Dispatcher) takeBest(s *agentSlot, w *sched.Worker, caps []string, room int, list []source) (got []lease.Grant) {
	first := list[0].node
	if !slices.ContainsFunc(list, func(x source) bool { return x.node != first }) {
		return d.takeFromPeer(s, first, caps, room)
	}
	s.mu.Lock()
	list = s.mu.shares.divide(list, room)
	s.mu.Unlock()
	for i := range list {
		if x := &list[i]; x.node != d.router.ID.RaftID && !x.lane && d.lendsCredit() {
			d.Depths.update(x.node, &x.Depth, func(queue *lease.Depth) { queue.Queued -= x.count })
			x.credit = d.newCredit(x.node, creditFront, x.count)
			x.credit.front, x.credit.band = x.Depth, x.Band
			d.lend(x.credit, s.agent, []string{x.Capability, x.Fleet})
		}
	}
	for i := range list {
		var more []lease.Grant
		switch x := &list[i]; {
		case x.credit != nil:
			more = d.awaitGrants(x.credit)
		case x.node != d.router.ID.RaftID:
			more = d.takeFromPeer(s, x.node, caps, x.count)
		case x.lane:
			more = d.takeHere(s, w, nil, x.count)
		default:
			more = d.takeHere(s, w, &x.Depth, x.count)
		}
		if len(got) == 0 {
			got = more
		} else {
			got = append(got, more...)
		}
	}
	return got
}

// takeFromPeer leases the tasks that a peer's scheduler chooses for an agent.
func (d *Dispatcher) takeFromPeer(s *agentSlot, peer uint64, caps []string, room int) (got []lease.Grant) {
	s.unmarkLanes(peer)
	if d.lendsCredit() {
		c := d.newCredit(peer, creditAny, room)
		d.lend(c, s.agent, caps)
		got = d.awaitGrants(c)
	} else {
		got = d.requestLeases(peer, stealRequest{Agent: s.agent, Node: d.router.ID.RaftID, Caps: caps, Max: room})
	}
	if len(got) == 0 {
		d.Depths.spent(peer, caps)
	}
	return got
}

// takeFront dequeues handles from one local queue.
func (d *Dispatcher) takeFront(queue *lease.Depth, buf []sched.Handle) int {
	class, err := d.router.Sched.ClassOf(queue.Fleet, queue.Capability)
	if err != nil {
		return 0
	}
	return d.router.Sched.TakeFront(class, queue.Band, buf)
}

// takeRetries dequeues the retries that were kept from other agents.
func (d *Dispatcher) takeRetries(agent string, caps []string, room int) []sched.Handle {
	if !d.withheld.Some.Load() {
		return nil
	}
	return d.withheld.Take(agent, caps, room)
}
