package agents

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/ops"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/node/internal/problem"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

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
		lanes   []source // the best of the agent's lanes on each node that announced some
		closed  bool
		shares  fleetShares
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
	if len(s.mu.parcels) > 0 || len(s.mu.lanes) > 0 || s.mu.closed { // deliver, markLanes or close may have run before this call was registered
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

// checkLeaseRequest validates the fields of a lease request.
func checkLeaseRequest(req *api.LeaseRequest) error {
	switch {
	case req.AgentID == "":
		return problem.AgentIDMissing("a lease request requires agent_id")
	case req.Max < 0 || req.Max > lease.MaxLeases:
		return problem.BadMax.Errorf("max %d is not between 1 and %d", req.Max, lease.MaxLeases)
	case !spec.Between(req.WaitSeconds, 0, lease.MaxWait):
		return problem.BadWait(req.WaitSeconds, lease.MaxWait.Seconds())
	}
	return nil
}

// Lease leases up to Max matching tasks to an agent, waiting up to WaitSeconds for the first.
func (n *Agents) Lease(ctx context.Context, req api.LeaseRequest) (api.Leases, error) {
	none := api.Leases{Tasks: []api.Lease{}}
	if err := checkLeaseRequest(&req); err != nil {
		return none, err
	}
	slot, err := n.slotOf(ctx, req.AgentID)
	if err != nil {
		return none, err
	}
	if c := api.CallerOf(ctx); c.Confined() {
		if err := n.directory.MayRun(&c, slot.agent, slot.home); err != nil {
			return none, err
		}
	}
	slot.activity.waits.Store(req.WaitSeconds > 0)
	closing := n.Closing()
	wait := time.Duration(req.WaitSeconds*float64(time.Second)) + time.Millisecond
	if deadline, ok := ctx.Deadline(); !ok || time.Until(deadline) > wait { // a session reuses one context for many calls
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, wait)
		defer cancel()
	}
	if leases := n.leaseByStanding(ctx, slot, max(req.Max, 1)); len(leases) > 0 {
		return api.Leases{Tasks: leases}, nil
	}
	if closing { // the call did not wait, so an empty response would make the caller spin
		return none, problem.Draining()
	}
	if ctx.Err() == nil && !n.Closing() && slot.gone() { // the agent was lost or its capabilities changed
		return n.Lease(ctx, req)
	}
	return none, nil
}

// leaseExcept leases up to limit tasks, excluding those that a suspension withholds. It waits for the first
// until ctx ends, the agent's slot is closed or, if suspension is nil, the agent is suspended.
func (n *Agents) leaseExcept(ctx context.Context, slot *agentSlot, limit int, suspension *trust.Suspension) []api.Lease {
	var withheld []string
	if suspension != nil {
		withheld = suspension.Covered
	}
	w := slot.worker(n.Sched, n.standing(slot))
	defer slot.done(w)
	only := selectionOf(ctx)
	if len(withheld) > 0 || only != nil {
		w.UpdateCapabilities(only.narrow(without(slot.caps, withheld)))
		defer w.UpdateCapabilities(slot.caps)
	}
	if only != nil {
		defer n.returnSkipped(only)
	}
	caller := api.CallerOf(ctx)
	for turn := 0; ; turn++ {
		if turn > 0 && suspension == nil && n.isBarred(slot.agent) {
			return nil
		}
		freed := n.Holds.CapacityFreed(slot.agent, &slot.limits)
		room, caps, alone := n.reserveCapacity(ctx, slot, limit)
		caps = n.eligibility.Capabilities(ctx, slot.home.Pool(), slot.agent, only.narrow(without(caps, withheld)))
		if suspension != nil {
			caps = eligibility.Suspend(caps, suspension)
		}
		denied := slot.home.Dedicated && n.directory.MayRun(&caller, slot.agent, slot.home) != nil // a fleet was closed during the call
		var leases []api.Lease
		if room > 0 && !denied {
			leases = n.withoutOwnApprovals(ctx, slot.agent, n.leaseOnce(ctx, slot, w, caps, room, alone, only))
		}
		if slot.limits.Limited() {
			n.Holds.Release(slot.agent, room)
		}
		switch {
		case len(leases) > 0 || denied || ctx.Err() != nil || n.Closing() || slot.gone() || only.exhausted():
			return leases
		case (room == 0 || !alone) && !n.awaitCapacity(ctx, alone, freed, turn): // the agent is at its concurrency limit
			return nil
		}
	}
}

// leaseOnce leases at most as many tasks as the room argument allows. If wait is true, it blocks until the
// first task arrives.
func (n *Agents) leaseOnce(ctx context.Context, s *agentSlot, w *sched.Worker, caps []string, room int, wait bool, only *Selection) []api.Lease {
	if stolen := s.takeDelivery(room); stolen != nil {
		return stolen
	}
	if s.offers.Load() > 0 {
		if got := n.acceptOffer(ctx, s, caps); len(got) > 0 {
			return got
		}
	}
	if len(s.limits.Caps) > 0 || s.home.Dedicated || n.eligibility.HasRequirements() {
		w.UpdateCapabilities(caps)
	}
	s.seeking.Add(1)
	leader := n.leaderForCall(ctx, wait)
	got := n.take(ctx, s, w, caps, queueLimit(ctx, room), leader)
	if len(got) == 0 && wait && ctx.Err() == nil && !n.Closing() && !s.gone() {
		got = n.park(ctx, s, w, parkedCall{maxTasks: room, since: n.NowMillis(), caps: caps, lentTo: leader})
	}
	s.seeking.Add(-1)
	if got = only.keep(got); len(got) == 0 {
		return s.takeDelivery(room) // collect a delivery while its capacity is still reserved
	}
	return n.bodies(ctx, s.agent, got)
}

// leaderForCall returns the node at which the credit of a lease call should stand, or 0.
func (n *Agents) leaderForCall(ctx context.Context, wait bool) uint64 {
	if deadline, ok := ctx.Deadline(); wait && (!ok || time.Until(deadline) > minStandingWait) {
		return n.standingLeader()
	}
	return 0
}

// handleLists pools the handle buffers of lease calls.
var handleLists = sync.Pool{New: func() any { return new([lease.MaxLeases]sched.Handle) }}

const fewHandles = 128 // waiting calls up to this size do not use a pooled buffer

// takeHere leases tasks from one local queue or, if from is nil, from all of them and the agent's local lanes.
func (n *Agents) takeHere(s *agentSlot, w *sched.Worker, from *lease.Depth, room int) []lease.Grant {
	list := handleLists.Get().(*[lease.MaxLeases]sched.Handle)
	defer handleLists.Put(list)
	for {
		var k int
		if from != nil {
			k = n.takeFront(from, list[:room])
		} else {
			k = n.takeLocal(w, s.agent, list[:room])
		}
		if k == 0 {
			return nil
		}
		if n.passToBetter(list[:k], s.agent) {
			continue
		}
		if got := n.leaseHandles(nil, list[:k], s.agent, n.ID.RaftID, candidateScope{}); len(got) > 0 {
			return got
		}
	}
}

// park waits until a leader grants tasks, a peer announces some, or ctx ends.
func (n *Agents) park(ctx context.Context, s *agentSlot, w *sched.Worker, call parkedCall) []lease.Grant {
	room := queueLimit(ctx, call.maxTasks)
	var c *credit
	if call.lentTo != 0 {
		c = n.newCredit(call.lentTo, creditStanding, room)
		call.wake = c.wake
	}
	s.wait(w, call)
	defer s.unwait(w)
	n.Stealer.parked()
	var few [1]source
	if len(n.Depths.sources(few[:0], call.caps, call.lentTo)) > 0 || call.lentTo != n.leaderForCall(ctx, true) {
		return nil // that happened before this call was registered
	}
	rank := n.standing(s) // the call may have begun while the agent was busy
	if c == nil {
		w.Update(rank.Success, rank.Load, rank.Trust)
		return n.awaitLocal(ctx, s, w, room)
	}
	c.rank = rank
	n.lend(c, s.agent, call.caps)
	select {
	case <-call.wake:
	case <-n.Leaving:
	case <-ctx.Done():
	}
	s.unlist(w)
	return n.recallCredit(c)
}

// awaitLocal waits until the local scheduler has work for w, or w is woken.
func (n *Agents) awaitLocal(ctx context.Context, s *agentSlot, w *sched.Worker, room int) []lease.Grant {
	var buf []sched.Handle
	if room > fewHandles {
		list := handleLists.Get().(*[lease.MaxLeases]sched.Handle)
		defer handleLists.Put(list)
		buf = list[:room]
	} else { // thousands of calls may be waiting
		buf = make([]sched.Handle, room)
	}
	k, _ := w.Take(ctx, buf) // handles that arrive as ctx ends are still leased, or they would be lost
	if k == 0 {
		return nil
	}
	if k == 1 { // there is no backlog, so another agent may be the better choice
		s.unlist(w) // it must not count as idle during the search
		first := buf[0]
		if n.passToBetter(buf[:1], s.agent) {
			return nil
		}
		if better, node := n.betterRemote(first, s.agent); node != 0 {
			n.Background(func() { n.assignRemote(first, better, node, s.agent) })
			return nil
		}
	}
	return n.leaseHandles(nil, buf[:k], s.agent, n.ID.RaftID, candidateScope{here: true, away: k == 1})
}

// leaseHandles converts scheduler handles into leases. It may use the capacity of the empty list out.
func (n *Agents) leaseHandles(out []lease.Grant, hs []sched.Handle, agent string, node uint64, of candidateScope) []lease.Grant {
	n.Ranker.Refresh()
	now := n.NowMillis()
	for len(hs) > 0 {
		shard, k := lease.HandleShard(hs[0]), 1
		for k < len(hs) && lease.HandleShard(hs[k]) == shard {
			k++
		}
		if d := n.LeaseTable(shard); d != nil {
			out = d.LeaseTo(n.admitPreferred(d, n.screen(d, n.filterRetries(d, hs[:k], agent, now), agent, now), agent), agent, node, now, out)
		}
		hs = hs[k:]
	}
	record := n.sample(out, agent, node, of) // sample first, because the commit may be slow
	if slices.ContainsFunc(out, func(g lease.Grant) bool { return g.Logged }) {
		out = n.commitLeases(append([]lease.Grant(nil), out...), agent, node) // a copy, so that out can stay on the stack
	}
	if record != nil && len(out) > 0 && out[0].ID == record.ID {
		n.Propose(record.ID.Shard(), []ledger.Command{record})
	}
	return out
}

// bodies loads the task of each grant and records that the agent holds its lease. If the caller has cancelled
// the request, bodies instead returns all the leases to their shards.
func (n *Agents) bodies(ctx context.Context, agent string, got []lease.Grant) []api.Lease {
	fetched := n.fetchBodies(ctx, got)
	out, kept := fetched[:0], got[:0] // filter in place
	var refused []lease.Grant
	now := n.NowMillis()
	perCapability := n.Holds.PerCapability(agent)
	scoped, pool := n.eligibility.HasScopes(), ""
	if scoped { // checked again, because the agent's pools may have changed while it waited
		pool = n.fleets.PoolOf(agent)
	}
	for i, g := range got {
		lease := fetched[i]
		if lease.TaskID == "" {
			n.failIfDamaged(ctx, agent, g)
		}
		fleet := cmp.Or(lease.FleetID, api.DefaultFleet)
		if lease.TaskID == "" || scoped && !n.eligibility.Serves(pool, fleet) || n.eligibility.Unqualified(&lease, fleet, agent) {
			refused = append(refused, g)
			continue
		}
		g.Action, g.Target = lease.Action, n.eligibility.Scoped(lease.FleetID, lease.Target)
		capability := ""
		if perCapability {
			capability = lease.Action + ":" + lease.Target
		}
		if !n.Holds.Admit(&g, agent, capability, now) {
			refused = append(refused, g)
			continue
		}
		out = append(out, lease)
		kept = append(kept, g)
	}
	n.returnGrants(refused)
	if errors.Is(ctx.Err(), context.Canceled) {
		for _, g := range kept {
			n.Holds.Drop(g.ID, g.Epoch)
		}
		n.returnGrants(kept)
		return nil
	}
	n.Counters.Leased.Add(float64(len(kept)))
	n.attachPitfalls(agent, out)
	return out
}
