package dispatch

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/work/directory"
	"github.com/quorate/quorate/sched"
)

// agentSlots holds the slots of the agents that lease through this node.
type agentSlots struct {
	sync.Mutex
	Of map[string]*agentSlot
}

// agentSlot is this node's dispatch state for one agent. It holds one scheduler worker for each of the
// agent's concurrent lease calls.
type agentSlot struct {
	agent  string
	home   ops.Home
	caps   []string
	max    int // max_concurrent_tasks; 0 = no limit
	limits lease.Limits
	// declared is the success rate that the agent's manifest claims; see priorOf.
	declared float64
	handoffs bool         // lease calls accept handoff offers automatically
	offers   atomic.Int32 // number of pending offers
	seeking  atomic.Int32 // number of lease calls that have capacity and are looking for tasks
	onTrial  atomic.Bool  // a lease call is waiting for a trial task
	incoming atomic.Int32 // number of remote assignments being delivered; the agent is not woken for other tasks
	parked   parkedLink
	activity slotActivity
	mu       struct {
		sync.Mutex
		offers  []Offered
		idle    []*sched.Worker
		waiting map[*sched.Worker]parkedCall
		parcels []delivery
		lanes   []sched.Source // see lane_marks.go
		closed  bool
		shares  sched.FleetShares
	}
}

// parkedCall is a waiting lease call. Its caps select the tasks, and its room field limits their number.
type parkedCall struct {
	maxTasks int
	caps     []string
	since    int64         // ms
	lentTo   uint64        // the leader at which its credit stands, or 0
	wake     chan struct{} // that credit's; nil if the call waits in the local scheduler
}

// interrupt ends the wait of the call that uses w.
func (p parkedCall) interrupt(w *sched.Worker) {
	if p.wake != nil {
		route.Wake(p.wake)
	} else {
		w.Wake()
	}
}

// worker acquires a scheduler worker for one lease call.
func (s *agentSlot) worker(sc *sched.Scheduler, at lease.RankInputs) *sched.Worker {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.mu.idle); n > 0 {
		w := s.mu.idle[n-1]
		s.mu.idle = s.mu.idle[:n-1]
		w.Update(at.Success, at.Load, at.Trust)
		return w
	}
	return sc.AddWorker(sched.WorkerConfig{Name: s.agent, Capabilities: s.caps, Success: at.Success, Load: at.Load, Trust: at.Trust})
}

// done releases a worker for reuse, or closes it if the slot is closed.
func (s *agentSlot) done(w *sched.Worker) {
	s.mu.Lock()
	closed := s.mu.closed
	if !closed {
		s.mu.idle = append(s.mu.idle, w)
	}
	s.mu.Unlock()
	if closed {
		w.Close()
	}
}

func (s *agentSlot) wait(w *sched.Worker, p parkedCall) {
	s.parked.list.enter(s)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mu.waiting[w] = p
	marked := slices.ContainsFunc(s.mu.lanes, func(x sched.Source) bool { return markMatches(x, p.caps) })
	if len(s.mu.parcels) > 0 || marked || s.mu.closed { // deliver, markLanes or close may have run before this call was registered
		p.interrupt(w)
	}
}

func (s *agentSlot) unwait(w *sched.Worker) {
	s.parked.list.leave(s)
	s.unlist(w)
}

func (s *agentSlot) unlist(w *sched.Worker) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.mu.waiting, w)
}

// wake wakes up to n parked workers and returns the number woken.
func (s *agentSlot) wake(n int) int { return s.wakeIf(n, func(parkedCall) bool { return true }) }

// wakeIf is like wake for the calls that match.
func (s *agentSlot) wakeIf(n int, match func(parkedCall) bool) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	woken := 0
	for w, call := range s.mu.waiting {
		if woken == n {
			break
		}
		if !match(call) {
			continue
		}
		call.interrupt(w)
		delete(s.mu.waiting, w)
		woken++
	}
	return woken
}

// gone reports whether the slot is closed.
func (s *agentSlot) gone() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.closed
}

func (s *agentSlot) close() {
	s.mu.Lock()
	idle := s.mu.idle
	s.mu.idle, s.mu.closed = nil, true
	for w, call := range s.mu.waiting {
		call.interrupt(w)
	}
	s.mu.Unlock()
	for _, w := range idle {
		w.Close()
	}
}

// wakeAble wakes up to n waiting lease calls that match a guarded or scoped capability, and returns the number woken.
func (s *agentSlot) wakeAble(capability string, n int) int {
	return s.wakeIf(n, func(call parkedCall) bool { return sched.Matches(call.caps, capability) })
}

// Parked returns the agent's longest-waiting lease call, if any.
func (s *agentSlot) Parked() (call parkedCall, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.mu.waiting {
		if !ok || p.since < call.since {
			call, ok = p, true
		}
	}
	return call, ok
}

// slotOf returns the agent's slot on this node, creating it on first use.
func (d *Dispatcher) slotOf(ctx context.Context, id string) (*agentSlot, error) {
	d.slots.Lock()
	s := d.slots.Of[id]
	d.slots.Unlock()
	if s != nil {
		return s, nil
	}
	a, err := d.directory.AwaitLocal(ctx, id)
	if err != nil {
		return nil, err
	}
	s = &agentSlot{agent: id, home: d.fleets.HomeOf(&a), max: int(a.MaxTasks), limits: LimitsOf(&a), declared: directory.PriorOf(a.Capabilities), handoffs: takesHandoffs(&a)}
	s.parked.list = &d.parked
	s.mu.waiting = map[*sched.Worker]parkedCall{}
	for _, c := range a.Capabilities {
		s.caps = append(s.caps, c.Action+":"+c.Target)
	}
	d.slots.Lock()
	defer d.slots.Unlock()
	if old := d.slots.Of[id]; old != nil {
		return old, nil
	}
	if home := d.fleets.LocalHome(id); home != s.home { // the agent has just moved to another fleet or deregistered
		s.mu.closed = true
		return s, nil
	}
	if len(d.slots.Of) >= lease.MaxAgents {
		return nil, problem.Overloaded("the number of agents on one node")
	}
	d.slots.Of[id] = s
	if s.handoffs {
		d.router.Background(func() { d.LoadOffers(id) })
	}
	d.holds.Limit(id, s.limits, func() { s.wake(lease.MaxAgents) })
	return s, nil
}

// localSlot returns the slot of an agent that leases through this node, or nil.
func (d *Dispatcher) localSlot(agent string) *agentSlot {
	d.slots.Lock()
	defer d.slots.Unlock()
	return d.slots.Of[agent]
}

// RemoveSlot removes an agent's slot and wakes its waiting lease calls.
func (d *Dispatcher) RemoveSlot(id string) {
	d.slots.Lock()
	s := d.slots.Of[id]
	delete(d.slots.Of, id)
	d.slots.Unlock()
	if s != nil {
		s.close()
	}
}

// CloseSlots closes all agent slots. Waiting lease calls return no tasks.
func (d *Dispatcher) CloseSlots() {
	d.slots.Lock()
	defer d.slots.Unlock()
	for _, s := range d.slots.Of {
		s.close()
	}
}
