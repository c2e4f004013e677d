package dispatch

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// An agent prefetches if its credit exceeds the number of tasks that it runs at once. A task should not wait
// behind another while some agent is idle, so an agent takes new tasks only for its free slots. It prefetches
// only unclaimed tasks: those that have been queued for prefetchDelay. Every node learns of a queued task well
// within that time, so no idle agent on any node can run it.
//
// A session does not state its number of slots. The node uses the most tasks that the agent has reported running
// at once, or its max_concurrent_tasks until it first returns a recalled task.
//
// An agent that finishes a task more often than every prefetchDelay is exempt. Its queue drains about as fast as a
// task could reach another node, and it needs the prefetch to hide network latency.
const (
	prefetchDelay = 10 * time.Millisecond
	prefetchStall = 10 * prefetchDelay // time without a settlement after which an agent loses its exemption
	prefetchPoll  = time.Second        // interval at which a full agent looks for tasks that only it can take
)

// capacity estimates how many more tasks a session's agent can start at once. Its lock is acquired before the
// Holdings lock.
type capacity struct {
	changed chan struct{} // capacity 1; the agent may have a free slot
	release chan struct{} // capacity 1; the agent should try to prefetch
	mu      struct {
		sync.Mutex
		credit   int           // largest credit seen
		running  int           // most tasks reported as running at once
		queues   bool          // the agent has returned a recalled task
		busy     int           // tasks delivered and not yet reported as finished
		settling int           // batches of settlements in flight
		progress time.Time     // when the agent last finished a task, or got one while it had none
		pace     time.Duration // moving average of the time per finished task
		paced    bool          // pace has a value
	}
}

func newCapacity() *capacity {
	return &capacity{changed: make(chan struct{}, 1), release: make(chan struct{}, 1)}
}

// usable returns how much of its credit the agent may spend on new tasks. The argument declared is its
// max_concurrent_tasks, and held returns the number of its leases.
func (c *capacity) usable(credit, declared int, now time.Time, held func() int) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := &c.mu
	m.credit = max(m.credit, credit)
	slots := max(m.running, 1)
	if m.credit <= slots || declared > 0 && !m.queues {
		return credit
	}
	if leases := held(); m.settling == 0 || leases < m.busy { // a task that is being settled may still have a lease
		m.busy = leases
	}
	if m.paced && m.pace < prefetchDelay && (m.busy == 0 || now.Sub(m.progress) < prefetchStall) {
		return credit
	}
	return min(credit, max(slots-m.busy, 0))
}

// delivered records that the agent got count tasks.
func (c *capacity) delivered(count int, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.busy == 0 {
		c.mu.progress = now
	}
	c.mu.busy += count
}

// finished records that the agent reported the outcomes of count tasks. Call settled once they are committed.
func (c *capacity) finished(count int, now time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	m := &c.mu
	sample := min(now.Sub(m.progress)/time.Duration(max(count, 1)), 3*prefetchDelay) // one pause does not end an exemption
	if !m.paced {
		m.pace, m.paced = sample, true
	}
	m.pace += (sample - m.pace) / 4
	m.busy, m.progress = max(m.busy-count, 0), now
	m.settling++
	route.Wake(c.changed)
}

func (c *capacity) settled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.settling--
}

// started records the number of the agent's leases that it has reported as started.
func (c *capacity) started(begun int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.settling == 0 && begun > c.mu.running { // otherwise some of them have finished
		c.mu.running = begun
		route.Wake(c.changed)
	}
}

// recalled records that the agent returned a task that it had not started.
func (c *capacity) recalled() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.queues = true
}

// probe lets an agent with spare credit take the tasks in its lanes, unless it is known to queue them. It reports
// whether the agent may have a free slot.
func (c *capacity) probe() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.mu.queues || c.mu.credit <= max(c.mu.running, 1) {
		return false
	}
	route.Wake(c.release)
	return true
}

// queueLimitKey is the context key for the most tasks that a lease call may take from the queues. The call can
// still steal up to its full limit.
type queueLimitKey struct{}

// queueLimit returns how many of room tasks a lease call may take from the queues.
func queueLimit(ctx context.Context, room int) int {
	if room > 1 {
		if limit, ok := ctx.Value(queueLimitKey{}).(int); ok {
			return min(room, limit)
		}
	}
	return room
}

// prefetchers holds the local agents that wait for unclaimed tasks.
type prefetchers struct {
	local atomic.Pointer[[]lease.Depth] // this node's last announcement
	mu    struct {
		sync.Mutex
		waiting list.List // of prefetcher, longest waiting first
	}
}

type prefetcher struct {
	caps    []string
	release chan struct{}
}

func (p *prefetchers) add(x prefetcher) *list.Element {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.mu.waiting.PushBack(x)
}

func (p *prefetchers) remove(e *list.Element) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.waiting.Remove(e)
}

// release wakes one agent for each unclaimed task in a node's queues.
func (p *prefetchers) release(queues []lease.Depth) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, d := range queues {
		for e, left := p.mu.waiting.Front(), d.Queued; e != nil && left > 0 && d.Unclaimed; e = e.Next() {
			if x := e.Value.(prefetcher); mayPrefetch(x.caps, d) {
				route.Wake(x.release)
				left--
			}
		}
	}
}

// mayPrefetch reports whether a queue has unclaimed tasks for caps. The lease call checks the task's fleet.
func mayPrefetch(caps []string, d lease.Depth) bool {
	return d.Unclaimed && d.Queued > 0 && sched.Matches(caps, eligibility.CapabilityOf(d.Capability))
}

// hasUnclaimed reports whether any node has announced unclaimed tasks for caps.
func (d *Dispatcher) hasUnclaimed(caps []string) bool {
	matches := func(queue lease.Depth) bool { return mayPrefetch(caps, queue) }
	if local := d.prefetchers.local.Load(); local != nil && slices.ContainsFunc(*local, matches) {
		return true
	}
	d.Depths.mu.Lock()
	defer d.Depths.mu.Unlock()
	for _, queues := range d.Depths.mu.of {
		if slices.ContainsFunc(queues, matches) {
			return true
		}
	}
	return false
}

// markUnclaimed sets the Unclaimed field of the local queues, and lets local agents prefetch from them. The map
// since holds when each queue was first found non-empty; markUnclaimed returns its successor, and the delay before
// the queues must be announced again.
func (d *Dispatcher) markUnclaimed(queues []lease.Depth, since map[string]time.Time) (map[string]time.Time, time.Duration) {
	now, again := d.router.Cfg.Now(), d.router.Cfg.Timing.Periodic(depthInterval)
	next := make(map[string]time.Time, len(queues))
	for i := range queues {
		queue := &queues[i]
		first, ok := since[queue.Capability]
		if !ok {
			first = now
		}
		next[queue.Capability] = first
		// A task's ready time precedes its commit, so its age alone could exceed the delay as soon as it is queued.
		age := min(now.Sub(first), time.Duration(d.router.LedgerMillis()-queue.Oldest)*time.Millisecond)
		if queue.Unclaimed = age >= prefetchDelay; !queue.Unclaimed {
			again = prefetchDelay
		}
	}
	d.prefetchers.local.Store(&queues)
	d.prefetchers.release(queues)
	return next, again
}

// setDepths stores a peer's queue depths and lets local agents prefetch from them. Older releases do not mark
// unclaimed tasks, so during an upgrade all tasks count as such.
func (d *Dispatcher) setDepths(peer uint64, queues []lease.Depth) {
	if d.router.FormatOf(spec.ControlShard) < ledger.Format3 {
		for i := range queues {
			queues[i].Unclaimed = true
		}
	}
	d.Depths.Set(peer, queues)
	d.prefetchers.release(queues)
}
