package dispatch

import (
	"encoding/json"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/sched"
)

// Work stealing uses lifelines instead of polling. When a local agent has been idle for idleMillis,
// the node sends its peers a lifeline: a one-shot subscription to its idle agents' capabilities
// (NotifyIdle). A peer whose agents hold matching stealable tasks responds once (NotifyStealable). The
// node subscribes again when it is next idle. Queued tasks need no lifeline, because depthLoop
// announces them.
//
// An agent is idle if it has a waiting lease call and has started all its tasks.
const (
	idleMillis          = 50              // idle time before an agent steals
	idleLook            = 60              // initial interval between idle checks, in ms
	idleLookMax         = 500             // maximum interval between idle checks, in ms
	spareLook           = 50              // minimum interval between scans for stealable tasks, in ms
	spareShare          = 50              // limits scanning to 1/50 of the time
	stealRetryDelay     = time.Second     // delay after an unsuccessful steal
	maxConcurrentSteals = 8               // concurrent steals per node
	maxIdleCaps         = 256             // a lifeline with more capabilities uses a wildcard
	lifelineResend      = 5 * time.Minute // resend interval, in case a lifeline was lost

	// A round of stealLoop visits every waiting agent. The pause after it grows with their number, which keeps
	// the loop near 1 % of a core whatever the rate of leases.
	roundPauseMin      = 2 * time.Millisecond
	roundPausePerAgent = 100 * time.Microsecond
	roundPauseMax      = idleLookMax * time.Millisecond
)

// stealer is the state of stealLoop.
type stealer struct {
	wake  chan struct{} // capacity 1
	armed atomic.Bool   // an idle check is scheduled
	lines atomic.Bool   // a local or remote agent is waiting to steal
	due   atomic.Bool   // agents have received tasks since the last scan for stealable ones
	// forgotten is set when a peer may have lost this node's lifeline.
	forgotten atomic.Bool

	mu struct {
		sync.Mutex
		lines map[uint64][]string     // by peer: capabilities of its idle agents
		told  map[uint64]float64      // the load of each peer's most loaded agent
		robs  map[*agentSlot]struct{} // agents that are stealing, or pausing after a failed steal
	}
	// Owned by stealLoop.
	hung     []string // capabilities in the last lifeline sent; nil if there is none
	hungAt   time.Time
	look     time.Duration // delay before the next idle check
	nextScan time.Time     // earliest time of the next scan
	idle     []idleAgent   // buffer reused by idleAgents
}

func newStealer() *stealer {
	t := &stealer{wake: make(chan struct{}, 1), look: idleLook * time.Millisecond}
	t.mu.lines, t.mu.told, t.mu.robs = map[uint64][]string{}, map[uint64]float64{}, map[*agentSlot]struct{}{}
	return t
}

func (t *stealer) poke() {
	route.Wake(t.wake)
}

// parked schedules an idle check. It is called when an agent starts waiting or has started all its tasks.
func (t *stealer) parked() {
	if !t.armed.Load() && !t.armed.Swap(true) {
		t.poke()
	}
}

// handed wakes stealLoop if an agent is waiting to steal. It is called when local agents receive tasks.
func (t *stealer) handed() {
	if t.lines.Load() && !t.due.Load() && !t.due.Swap(true) {
		t.poke()
	}
}

// idleHeard stores a peer's lifeline. An empty capability list removes it.
func (t *stealer) idleHeard(from uint64, body []byte) {
	var caps []string
	if json.Unmarshal(body, &caps) != nil || len(caps) > maxIdleCaps {
		return
	}
	t.mu.Lock()
	t.mu.lines[from] = caps
	if len(caps) == 0 {
		delete(t.mu.lines, from)
	}
	t.mu.Unlock()
	t.lines.Store(true)
	t.poke()
}

// handleStealable records that a peer's agents hold stealable tasks.
func (t *stealer) handleStealable(from uint64, body []byte) {
	var load float64
	if json.Unmarshal(body, &load) != nil {
		return
	}
	t.mu.Lock()
	t.mu.told[from] = load
	t.mu.Unlock()
	t.poke()
}

// PeerUp resets the lifeline state of a peer, which may have restarted.
func (t *stealer) PeerUp(id uint64) {
	t.mu.Lock()
	delete(t.mu.lines, id)
	delete(t.mu.told, id)
	t.mu.Unlock()
	t.forgotten.Store(true)
	t.poke()
}

// stealLoop steals unstarted tasks for idle agents. It sleeps while no agent is waiting or all idle
// agents have been announced.
func (d *Dispatcher) stealLoop() {
	var timer <-chan time.Time
	for {
		select {
		case <-d.router.Ctx.Done():
			return
		case <-d.stealer.wake:
		case <-timer:
		}
		timer = nil
		d.stealer.armed.Store(false) // before the list is read, so that no agent is missed
		waiting := d.parked.oldest(lease.MaxAgents)
		if wait := d.stealRound(waiting); wait > 0 {
			timer = time.After(wait)
		}
		select {
		case <-d.router.Ctx.Done():
			return
		case <-time.After(min(roundPauseMin+time.Duration(len(waiting))*roundPausePerAgent, roundPauseMax)):
		}
	}
}

// stealRound runs one iteration of stealLoop. It returns the delay before the next iteration, or 0 to sleep
// until woken.
func (d *Dispatcher) stealRound(waiting []*agentSlot) time.Duration {
	t := d.stealer
	idle, young := d.idleAgents(waiting)
	var wait time.Duration
	sooner := func(delay time.Duration) {
		if delay > 0 && (wait == 0 || delay < wait) {
			wait = delay
		}
	}
	if young {
		t.armed.Store(true)
		sooner(t.look)
		t.look = min(2*t.look, idleLookMax*time.Millisecond)
	}
	if len(idle) > 0 {
		t.look = idleLook * time.Millisecond
	}
	if t.forgotten.Swap(false) {
		t.hung = nil
	}
	caps := capsOf(idle)
	sooner(d.offer(idle, caps))
	d.stealFromPeers(idle)
	d.sendLifeline(caps)
	return wait
}

// idleAgent is an idle agent and its waiting lease call.
type idleAgent struct {
	*agentSlot
	call parkedCall
}

// idleAgents returns the waiting agents that have been idle for idleMillis and are not stealing. The result
// young is true if some other agent is waiting but has not been idle that long.
func (d *Dispatcher) idleAgents(waiting []*agentSlot) (idle []idleAgent, young bool) {
	now := d.router.NowMillis()
	t := d.stealer
	clear(t.idle)
	idle = t.idle[:0]
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, s := range waiting {
		call, ok := s.Parked()
		switch {
		case !ok:
		case d.holds.Busy(s.agent): // the agent is prefetching, not idle
		case now-call.since < idleMillis:
			young = true
		default:
			if _, busy := t.mu.robs[s]; !busy {
				idle = append(idle, idleAgent{s, call})
			}
		}
	}
	t.idle = idle
	return idle, young
}

func capsOf(idle []idleAgent) []string {
	var caps, last []string
	for _, s := range idle {
		if !slices.Equal(s.call.caps, last) { // most agents have the same capabilities
			caps, last = append(caps, s.call.caps...), s.call.caps
		}
	}
	slices.Sort(caps)
	if caps = slices.Compact(caps); len(caps) > maxIdleCaps {
		return []string{"*:*"}
	}
	return caps
}

// offer scans the local agents for stealable tasks. It starts steals for idle local agents and
// notifies peers with a matching lifeline. It returns the delay before the next scan.
func (d *Dispatcher) offer(idle []idleAgent, caps []string) time.Duration {
	t := d.stealer
	t.mu.Lock()
	lines := len(t.mu.lines) > 0
	t.mu.Unlock()
	t.lines.Store(lines || len(idle) > 0)
	if !lines && len(idle) == 0 {
		t.due.Store(false)
		return 0
	}
	began := d.router.Cfg.Now()
	if early := t.nextScan.Sub(began); early > 0 {
		return early
	}
	t.due.Store(false)
	working := d.sessions.Working()
	if len(working) == 0 {
		return 0
	}
	now := d.router.NowMillis()
	ripe, next := d.holds.Stealable(working, now)
	ended := d.router.Cfg.Now()
	t.nextScan = ended.Add(max(spareLook*time.Millisecond, spareShare*ended.Sub(began)))
	var wait time.Duration
	if next > 0 {
		wait = max(time.Duration(next-now)*time.Millisecond, spareLook*time.Millisecond)
	}
	if len(ripe) == 0 {
		return wait
	}
	for _, s := range idle {
		if slices.ContainsFunc(ripe, func(c string) bool { return sched.Matches(s.call.caps, c) }) {
			d.startSteal(s, d.router.ID.RaftID)
		}
	}
	most := 0.0
	for _, v := range d.victims("") {
		most = max(most, v.Load)
	}
	b, _ := json.Marshal(most) // a finite number always marshals
	t.mu.Lock()
	defer t.mu.Unlock()
	for id, can := range t.mu.lines {
		if slices.ContainsFunc(ripe, func(c string) bool { return sched.Matches(can, c) }) {
			delete(t.mu.lines, id) // a lifeline triggers only one notification
			_ = d.router.Peers.Notify(id, route.NotifyStealable, b)
		}
	}
	return wait
}

// stealFromPeers starts steals from the most loaded peer that announced stealable tasks.
func (d *Dispatcher) stealFromPeers(idle []idleAgent) {
	t := d.stealer
	t.mu.Lock()
	if len(t.mu.told) == 0 {
		t.mu.Unlock()
		return
	}
	told := t.mu.told
	t.mu.told = map[uint64]float64{}
	t.mu.Unlock()
	t.hung = nil // a peer has used up the lifeline, so it must be sent again
	best, most := uint64(0), -1.0
	for id, load := range told {
		if load > most {
			best, most = id, load
		}
	}
	for _, s := range idle {
		d.startSteal(s, best)
	}
}

// startSteal starts a background steal for an idle agent.
func (d *Dispatcher) startSteal(s idleAgent, victims uint64) {
	t := d.stealer
	t.mu.Lock()
	_, busy := t.mu.robs[s.agentSlot]
	if busy || len(t.mu.robs) >= maxConcurrentSteals {
		t.mu.Unlock()
		return
	}
	t.mu.robs[s.agentSlot] = struct{}{}
	t.mu.Unlock()
	d.router.Background(func() {
		if !d.stealFrom(s.agentSlot, victims, s.call) {
			pause := time.NewTimer(stealRetryDelay)
			defer pause.Stop()
			select {
			case <-pause.C:
			case <-d.router.Ctx.Done():
			}
		}
		t.mu.Lock()
		delete(t.mu.robs, s.agentSlot)
		t.mu.Unlock()
		t.armed.Store(true) // the agent may still be idle
		t.poke()
	})
}

// sendLifeline sends the peers a lifeline for caps, unless they already have it.
func (d *Dispatcher) sendLifeline(caps []string) {
	t := d.stealer
	if len(caps) == 0 || slices.Equal(caps, t.hung) && d.router.Cfg.Now().Sub(t.hungAt) < lifelineResend {
		return
	}
	d.router.NotifyPeers(route.NotifyIdle, caps) // sent again when a peer reconnects
	t.hung, t.hungAt = caps, d.router.Cfg.Now()
}
