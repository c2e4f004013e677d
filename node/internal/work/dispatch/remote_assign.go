package dispatch

import (
	"encoding/json"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/sched"
)

// While no node leads all task shards, credits do not stand at a leader (credits.go).
// A ready task then normally goes to the best agent waiting on its shard leader, but a remote agent may
// rank much higher. Each node therefore announces its agents that have been idle for idleMillis
// (NotifyWaits). It lists the best two per capability, because an agent cannot run a task that it
// approved.
//
// If a remote agent leads the best local one by remoteMargin, or no local agent is waiting, the
// leader leases the task to it and notifies its node (NotifyRemoteAssignment). That node records
// the lease, or returns it at once if the agent is no longer idle. Lost messages are handled as for
// any lease (agents/handback.go). Only the remaining tasks are announced to peers as queued.
//
// The search in routing.go comes first, and corrects the choice by capability. These announcements need no round
// trip, so they still serve when searches are rate limited.
//
// An agent receives one such task per announcement. Under a backlog no agent stays idle, and the
// cost is one atomic load per lease call that waited.

const remoteMargin = 0.1 // fraction of the sum of the weights

// remoteIdle tracks the idle agents announced by peers and by this node.
type remoteIdle struct {
	some atomic.Bool // true if any peer has announced an idle agent
	mu   struct {
		sync.Mutex
		at map[string]uint64 // node of each idle agent
	}
	announced []string    // last announcement; owned by stealLoop
	Again     atomic.Bool // a peer may have dropped an agent, so announce again
}

func newRemoteIdle() *remoteIdle {
	x := &remoteIdle{}
	x.mu.at = map[string]uint64{}
	return x
}

// handleAnnouncement handles a peer's announcement of idle agents.
func (x *remoteIdle) handleAnnouncement(from uint64, body []byte) {
	var agents []string
	if json.Unmarshal(body, &agents) != nil || len(agents) > maxIdleCaps {
		return
	}
	x.Set(from, agents)
}

// Set replaces a node's idle agents.
func (x *remoteIdle) Set(from uint64, agents []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.mu.at, func(_ string, at uint64) bool { return at == from })
	for _, a := range agents {
		x.mu.at[a] = from
	}
	x.some.Store(len(x.mu.at) > 0)
}

// take removes an agent from the idle list and returns its node's ID, or 0 if it is not listed.
func (x *remoteIdle) take(agent string) uint64 {
	x.mu.Lock()
	defer x.mu.Unlock()
	at := x.mu.at[agent]
	delete(x.mu.at, agent)
	x.some.Store(len(x.mu.at) > 0)
	return at
}

// put returns an agent to the idle list after the take method has removed it.
func (x *remoteIdle) put(agent string, at uint64) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.mu.at[agent] = at
	x.some.Store(true)
}

// List returns the idle remote agents in no particular order.
func (x *remoteIdle) List() []string {
	x.mu.Lock()
	defer x.mu.Unlock()
	return slices.Collect(maps.Keys(x.mu.at))
}

// announceIdle announces the idle local agents to the peers if the list has changed.
func (d *Dispatcher) announceIdle(idle []idleAgent) {
	if d.router.Draining.Load() || d.soleLeader() != 0 {
		return
	}
	x := d.remoteIdle
	if x.Again.Swap(false) {
		x.announced = nil
	}
	type ranked struct {
		agent string
		score float64
	}
	better := func(x, y ranked) bool {
		return y.agent == "" || x.score > y.score || x.score == y.score && x.agent < y.agent
	}
	best := map[string][2]ranked{} // by capability
	for _, s := range idle {
		x := ranked{s.agent, d.Ranker.weights.Score(d.standing(s.agentSlot))}
		for _, c := range s.call.caps {
			if b := best[c]; better(x, b[0]) {
				best[c] = [2]ranked{x, b[0]}
			} else if better(x, b[1]) {
				best[c] = [2]ranked{b[0], x}
			}
		}
	}
	var agents []string
	for _, b := range best {
		agents = append(agents, b[0].agent)
		if b[1].agent != "" {
			agents = append(agents, b[1].agent)
		}
	}
	slices.Sort(agents)
	agents = slices.Compact(agents)
	agents = agents[:min(len(agents), maxIdleCaps)]
	if len(agents) == 0 || slices.Equal(agents, x.announced) { // stale entries are removed on first use
		return
	}
	d.router.NotifyPeers(route.NotifyIdleAgents, agents) // sent again when a peer reconnects
	x.announced = agents
}

// WithdrawIdle tells the peers to assign no more tasks to this node's agents. A node that
// is shutting down could neither deliver nor return them.
func (d *Dispatcher) WithdrawIdle() { d.router.NotifyPeers(route.NotifyIdleAgents, []string{}) }

// betterRemote returns an idle remote agent that outranks the given agent by remoteMargin for a task. The
// returned node ID is 0 if there is no such agent.
func (d *Dispatcher) betterRemote(h sched.Handle, agent string) (better string, node uint64) {
	if !d.remoteIdle.some.Load() {
		return "", 0
	}
	table := d.router.LeaseTable(lease.HandleShard(h))
	if table == nil {
		return "", 0
	}
	b, last := table.QueuedTask(h)
	class := d.eligibility.ClassFor(&b)
	if b.Capability == "" || sched.Unguarded(class) != class { // restricted tasks are only pulled by eligible agents
		return "", 0
	}
	without := append([]string{agent, last}, table.CannotRead(h)...)
	if b.Logged { // only tasks whose leases are in the log have approvers
		without = append(without, d.rules.ApproversOf(b.ID)...)
	}
	w := &d.Ranker.weights
	return d.takeBestRemote(class, without, func(score func(agent string) (float64, bool)) float64 {
		mine, _ := score(agent)
		return mine + remoteMargin*(w.Success+w.Load+w.Trust)
	})
}

// assignQueuedRemote assigns one queued task to each idle remote agent, best agent first. It reports
// whether it assigned any.
func (d *Dispatcher) assignQueuedRemote(list []lease.Depth) (some bool) {
	if !d.remoteIdle.some.Load() {
		return false
	}
	for _, queue := range list {
		for range queue.Queued {
			agent, node := d.takeBestRemote(queue.Capability, nil, lease.AnyScore)
			if node == 0 {
				break
			}
			var h [1]sched.Handle
			if d.router.Sched.TakeFor([]string{queue.Capability}, h[:]) == 0 {
				d.remoteIdle.put(agent, node)
				break
			}
			some = true
			if search, passed := d.planSearch(h[:], agent); passed {
				d.remoteIdle.put(agent, node)
			} else if search != nil || d.leaseMayBlock(h[0]) {
				d.router.Background(func() {
					if d.reroute(search) {
						d.remoteIdle.put(agent, node)
					} else {
						d.assignRemote(h[0], agent, node, "")
					}
				})
			} else { // it must reach the node before the announcement of the remaining tasks
				d.assignRemote(h[0], agent, node, "")
			}
		}
	}
	return some
}

// takeBestRemote removes the best remote agent from the idle list and returns it. It skips the agents in the
// list named without, and those that do not beat the score that bound returns. The returned node ID is 0 if
// no agent qualifies.
func (d *Dispatcher) takeBestRemote(capability string, without []string, bound func(score func(agent string) (float64, bool)) float64) (best string, node uint64) {
	d.Ranker.Refresh()
	c := d.Ranker.Current.Load()
	if c == nil || d.soleLeader() != 0 || sched.Unguarded(capability) != capability {
		return "", 0
	}
	w := d.Ranker.weights
	of := c.ranking(capability, w)
	score := func(agent string) (float64, bool) {
		s, able := c.able(of, agent)
		return w.Score(s), able
	}
	most := bound(score)
	for _, a := range d.remoteIdle.List() {
		if x, able := score(a); able && !rules.Among(without, a) && (x > most || x == most && best != "" && a < best) {
			best, most = a, x
		}
	}
	if best == "" {
		return "", 0
	}
	if node = d.remoteIdle.take(best); !d.router.Peers.Up(node) {
		return "", 0
	}
	return best, node
}

// remoteAssignment is the message that delivers leases to an idle remote agent's node.
type remoteAssignment struct {
	Agent      string            `json:"agent"`
	Capability string            `json:"c"`
	Tasks      []lease.WireGrant `json:"tasks"`
	SentMillis int64             `json:"sent_ms,omitempty"` // ledger time; 0 from older releases
}

// assignmentSlackMillis allows for clock differences and for an agent that has just repeated its lease call.
const assignmentSlackMillis = 250

// outdated reports whether a lease call began only after an assignment was sent. The network has then delayed the
// assignment, and another agent may already hold a later lease.
func (d *Dispatcher) outdated(g *remoteAssignment, call *parkedCall) bool {
	began := d.router.LedgerMillis() - (d.router.NowMillis() - call.since)
	return g.SentMillis != 0 && began > g.SentMillis+assignmentSlackMillis
}

// assignRemote leases a task to an idle remote agent. The past argument names the local agent that was passed
// over, if any.
func (d *Dispatcher) assignRemote(h sched.Handle, agent string, node uint64, past string) {
	capability := ""
	if table := d.router.LeaseTable(lease.HandleShard(h)); table != nil {
		b, _ := table.QueuedTask(h)
		capability = d.eligibility.ClassFor(&b)
	}
	got := d.leaseRemote(nil, []sched.Handle{h}, agent, node, candidateScope{here: true, away: true, past: past})
	if len(got) == 0 {
		return
	}
	d.announceShards(got)
	b, err := json.Marshal(remoteAssignment{Agent: agent, Capability: capability, Tasks: got, SentMillis: d.router.LedgerMillis()})
	if err != nil {
		panic("dispatch: encode remote assignment: " + err.Error()) // plain fields always marshal
	}
	if d.router.Peers.Notify(node, route.NotifyRemoteAssignment, b) != nil { // the notification was not sent
		d.ReturnGrants(grantsOf(got))
	}
}

// onRemoteAssignment delivers a remote assignment to a local agent, or returns the leases if the agent is no
// longer waiting.
func (d *Dispatcher) onRemoteAssignment(_ uint64, g remoteAssignment) {
	if len(g.Tasks) == 0 || len(g.Tasks) > lease.MaxLeases {
		return
	}
	d.remoteIdle.Again.Store(true)
	d.slots.Lock()
	s := d.slots.Of[g.Agent]
	d.slots.Unlock()
	got := grantsOf(g.Tasks)
	if s != nil {
		if call, ok := s.Parked(); ok && call.lentTo == 0 && call.maxTasks >= len(got) && sched.Matches(call.caps, g.Capability) && !d.outdated(&g, &call) {
			s.incoming.Add(1)
			d.router.Background(func() {
				defer s.incoming.Add(-1)
				d.pass(s, got)
			})
			return
		}
	}
	d.router.Background(func() { d.ReturnGrants(got) })
}

// leaseRemote leases the tasks of hs to a remote agent, and appends the leases to out.
func (d *Dispatcher) leaseRemote(out []lease.WireGrant, hs []sched.Handle, agent string, node uint64, of candidateScope) []lease.WireGrant {
	var few [1]lease.Grant
	for _, g := range d.leaseHandles(few[:0], hs, agent, node, of) {
		if table := d.router.LeaseTable(g.ID.Shard()); table != nil && g.Logged {
			table.Unconfirm(g.ID, g.Epoch, node, d.router.NowMillis())
		}
		out = append(out, lease.WireGrant{ID: g.ID, Epoch: g.Epoch, LeaseMillis: g.LeaseMillis, Attempt: g.Attempt, Logged: g.Logged, HasSteps: g.HasSteps})
	}
	return out
}

// announceShards sends the commit index of the leases' shards to their replicas. The receiving node
// reads the tasks from its own replica, which may lag.
func (d *Dispatcher) announceShards(list []lease.WireGrant) {
	told := map[uint32]bool{}
	for _, g := range list {
		if shard := g.ID.Shard(); !told[shard] {
			told[shard] = true
			d.router.Store.Announce(shard)
		}
	}
}

// reassign finds another agent for a task that was about to be leased to one of its approvers. It tries the
// best waiting local agent that is not an approver, then an idle remote agent. If there is none, the task is
// requeued after a delay.
func (d *Dispatcher) reassign(id ledger.TaskID) {
	table := d.router.LeaseTable(id.Shard())
	if table == nil {
		return
	}
	r, ok := table.Refused(id)
	if !ok {
		return
	}
	approvers := d.rules.ApproversOf(id)
	if class, err := d.classOf(&r); err == nil && d.router.Sched.Offer(r.Handle, class, func(w string) bool { return !rules.Among(approvers, w) }) {
		return
	}
	if agent, node := d.takeBestRemote(r.Capability, approvers, lease.AnyScore); node != 0 {
		d.router.Background(func() { d.assignRemote(r.Handle, agent, node, "") })
		return
	}
	table.Defer(r.Handle, d.router.NowMillis()+lease.ProposeAgainMs/4)
}
