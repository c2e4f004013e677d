package agents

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
		f.next = put(f.next, s.Fleet, at)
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
func (n *Agents) take(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int, except uint64) []lease.Grant {
	if hs := n.takeRetries(s.agent, caps, room); len(hs) > 0 {
		if got := n.leaseHandles(nil, hs, s.agent, n.ID.RaftID, candidateScope{}); len(got) > 0 {
			return got
		}
	}
	for plans := 0; plans < maxLatePlans || ctx.Err() == nil && !n.Closing(); plans++ {
		var few [4]source
		list := n.Depths.sources(s.remoteLanes(few[:0], n.ID.RaftID, except), caps, except)
		if len(list) == 0 {
			break
		}
		if got := n.takeBest(s, w, caps, room, n.localSources(list, s, w, caps)); len(got) > 0 {
			return got
		}
	}
	return n.takeHere(s, w, nil, room)
}

// localSources appends this node's queues for an agent to list.
func (n *Agents) localSources(list []source, s *agentSlot, w *sched.Worker, caps []string) []source {
	w.EachFront(func(f sched.Front) {
		list = append(list, source{Depth: depthOf(f), node: n.ID.RaftID, lead: n.Cfg.Timing.RoundTrip(localLead).Milliseconds()})
	})
	if ls := n.lanesOf(s.agent); ls != nil {
		ls.EachFront(func(f sched.Front) {
			if sched.Matches(caps, f.Capability) {
				list = append(list, laneSource(n.ID.RaftID, depthOf(f)))
			}
		})
	}
	return list
}

// takeBest leases tasks from the best sources, of which the first is a peer's. A peer's source that has no task is
// forgotten until it is announced again.
func (n *Agents) takeBest(s *agentSlot, w *sched.Worker, caps []string, room int, list []source) (got []lease.Grant) {
	first := list[0].node
	if !slices.ContainsFunc(list, func(x source) bool { return x.node != first }) {
		return n.takeFromPeer(s, first, caps, room)
	}
	s.mu.Lock()
	list = s.mu.shares.divide(list, room)
	s.mu.Unlock()
	for i := range list {
		if x := &list[i]; x.node != n.ID.RaftID && !x.lane && n.lendsCredit() {
			n.Depths.update(x.node, &x.Depth, func(d *lease.Depth) { d.Queued -= x.count })
			x.credit = n.newCredit(x.node, creditFront, x.count)
			x.credit.front, x.credit.band = x.Depth, x.Band
			n.lend(x.credit, s.agent, []string{x.Capability, x.Fleet})
		}
	}
	for i := range list {
		var more []lease.Grant
		switch x := &list[i]; {
		case x.credit != nil:
			more = n.awaitGrants(x.credit)
		case x.node != n.ID.RaftID:
			more = n.takeFromPeer(s, x.node, caps, x.count)
		case x.lane:
			more = n.takeHere(s, w, nil, x.count)
		default:
			more = n.takeHere(s, w, &x.Depth, x.count)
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
func (n *Agents) takeFromPeer(s *agentSlot, peer uint64, caps []string, room int) (got []lease.Grant) {
	s.unmarkLanes(peer)
	if n.lendsCredit() {
		c := n.newCredit(peer, creditAny, room)
		n.lend(c, s.agent, caps)
		got = n.awaitGrants(c)
	} else {
		got = n.requestLeases(peer, stealRequest{Agent: s.agent, Node: n.ID.RaftID, Caps: caps, Max: room})
	}
	if len(got) == 0 {
		n.Depths.spent(peer, caps)
	}
	return got
}

// takeFront dequeues handles from one local queue.
func (n *Agents) takeFront(d *lease.Depth, buf []sched.Handle) int {
	class, err := n.Sched.ClassOf(d.Fleet, d.Capability)
	if err != nil {
		return 0
	}
	return n.Sched.TakeFront(class, d.Band, buf)
}

// takeRetries dequeues the retries that were kept from other agents.
func (n *Agents) takeRetries(agent string, caps []string, room int) []sched.Handle {
	if !n.RemoteIdle.retries.Some.Load() {
		return nil
	}
	return n.RemoteIdle.retries.Take(agent, caps, room)
}
