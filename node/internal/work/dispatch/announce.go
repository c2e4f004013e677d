package dispatch

import (
	"slices"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

const (
	depthInterval = 100 * time.Millisecond
	// maxRepeatInterval limits the backoff between announcements of unchanged queues.
	maxRepeatInterval = 2 * time.Minute
	// backlogGrace is how long local agents get to take queued tasks before peers are notified.
	// Without it, most peer requests arrive just after a local agent has taken the task.
	backlogGrace = 2 * time.Millisecond
)

// repeater spaces out the announcements of unchanged queues. They are repeated at all because a peer may have forgotten
// a queue just after it was filled again, or have woken an agent that then took another task.
type repeater struct {
	interval time.Duration
	next     time.Time
}

// due reports whether to send an announcement now.
func (r *repeater) due(changed bool, now time.Time) bool {
	if changed {
		*r = repeater{}
	}
	if now.Before(r.next) {
		return false
	}
	r.next = now.Add(r.interval)
	r.interval = min(max(2*r.interval, depthInterval), maxRepeatInterval)
	return true
}

// depthLoop announces the local queue depths to the peers. A new backlog is announced after backlogGrace if local
// agents can serve it and no peer has one, and immediately otherwise. The queues are checked for changes when their
// tasks become unclaimed (prefetch.go), and then every depthInterval until the backlog is gone.
func (d *Dispatcher) depthLoop() {
	var told []lease.Depth
	var since map[string]time.Time
	var repeats repeater
	var again, grace <-chan time.Time
	for {
		var list []lease.Depth
		select {
		case <-d.router.Ctx.Done():
			return
		case <-d.router.Backlog:
			repeats = repeater{}
			if grace != nil {
				continue
			}
			if list = d.queued(); len(told) == 0 && d.Depths.empty() && d.servedHere(list) { // local agents may be between tasks
				grace = time.After(backlogGrace)
				continue
			}
		case <-grace:
			list = d.queued()
		case <-again:
			d.withheld.Prune(d.Stale)
			list = d.queued()
		}
		grace = nil
		var wait time.Duration
		since, wait = d.markUnclaimed(list, since)
		changed := !slices.Equal(list, told) || d.withheld.Some.Load() // a peer forgets a retry that one of its agents cannot get
		if (len(list) > 0 || len(told) > 0) && repeats.due(changed, time.Now()) {
			d.router.NotifyPeers(route.NotifyDepths, list)
		}
		told, again = list, nil
		if len(list) > 0 {
			again = time.After(wait)
		}
	}
}

// queued returns the non-empty local queues.
func (d *Dispatcher) queued() (list []lease.Depth) {
	d.router.Sched.EachFront(func(f sched.Front) { list = append(list, depthOf(f)) })
	if d.withheld.Some.Load() {
		for _, queue := range d.withheld.Depths() {
			list = d.withRetries(list, queue)
		}
	}
	return list
}

// withRetries adds withheld retries to their queue in list.
func (d *Dispatcher) withRetries(list []lease.Depth, queue lease.Depth) []lease.Depth {
	for i := range list {
		if q := &list[i]; sameQueue(frontOf(q), frontOf(&queue)) {
			q.Queued += queue.Queued
			return list
		}
	}
	for _, f := range d.fleets.All() {
		if f.FleetID == queue.Fleet {
			queue.Weight = f.Weight
		}
	}
	return append(list, queue)
}

// servedHere reports whether local agents cover every capability in list.
func (d *Dispatcher) servedHere(list []lease.Depth) bool {
	d.slots.Lock()
	defer d.slots.Unlock()
	for _, queue := range list {
		served := false
		capability, _, _ := sched.CutScope(queue.Capability)
		for _, s := range d.slots.Of {
			if served = sched.Matches(s.caps, capability) && d.eligibility.MayServe(s.home.Pool(), queue.Capability); served {
				break
			}
		}
		if !served {
			return false
		}
	}
	return true
}

// heard stores a peer's queue depths and wakes the local agents that match them.
func (d *Dispatcher) heard(from uint64, list []lease.Depth) {
	d.setDepths(from, list)
	lostBefore := d.router.NowMillis() - lostCreditMillis
	for _, queue := range list {
		d.parked.wake(queue.Queued, func(s *agentSlot, want int) int {
			if s.incoming.Load() > 0 {
				return 0
			}
			return s.wakeIf(want, func(call parkedCall) bool {
				return (call.lentTo != from || call.since < lostBefore) && sched.Matches(call.caps, queue.Capability)
			})
		})
	}
}
