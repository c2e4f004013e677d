package dispatch

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cache"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/cluster/route"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/rules"
	"github.com/quorate/quorate/node/internal/spec"
	"github.com/quorate/quorate/sched"
)

// The scheduler gives a task to a waiting agent without knowing how good it is at the task's capability. Before the
// shard leader leases the task, it therefore checks whether the evidence favours other agents. If so, it asks all
// nodes which of them are idle (routing_idle.go), and passes the task to the best one. Otherwise the first agent
// keeps it, so no task waits for a busy agent.
//
// Nothing is asked if the agents are about equally good, if a lease call takes several tasks, or if the queue has a
// task for every better agent. Searches that find nobody are rate limited, which bounds their cost on a busy cluster.
// So are all searches in a large fleet. Beyond that limit, the task goes to the best of a sample of the agents that wait
// on this node or whose credits stand here.
const (
	routeMargin       = 0.01 // the lead that a better agent needs, as a fraction of the sum of the weights
	maxSearches       = 32   // concurrent searches per node
	missesPerSecond   = 100  // searches per node that may find no idle agent
	missBurst         = 200
	largeSearchMillis = 50  // mean interval between searches among lease.RankKept or more agents
	absentMillis      = 250 // how long an agent that takes no work is left out of searches
	maxRoutings       = 2   // per attempt, so that a task that is always handed back does not circulate
	searchTimeout     = 250 * time.Millisecond
	offerTries        = 3 // a lease call is listed as waiting shortly before the scheduler sees it
)

// searches holds the state that concurrent searches share.
type searches struct {
	mu struct {
		sync.Mutex
		searches int
		debt     float64 // recent misses
		debtAt   int64
		largeAt  int64             // the time up to which large searches have used their allowance
		turn     uint64            // number of tasks passed on
		chosen   map[string]uint64 // the turn at which each agent last got one
		absent   map[string]int64  // when each agent was found to take no work
		routed   map[ledger.TaskID]routing
	}
}

// routing records that a task was passed from one agent to another.
type routing struct {
	from, to string
	attempts uint32
	count    int
}

// search is a pending search for a better agent. It must be passed to [Dispatcher.reroute].
type search struct {
	handle  sched.Handle
	task    task.Brief
	agent   string
	class   sched.Class
	request idleRequest
	queued  int      // other tasks that need an agent too
	without []string // agents that must not get the task
	ratings *ratings
	ranking *lease.Ranking
	floor   lease.RankInputs // those of agent
	turn    uint64
}

// outranks reports whether an agent should get a task instead of another one. Load alone is no reason, because a
// node knows little about the load of remote agents.
func outranks(w *lease.RankWeights, a, b lease.RankInputs) bool {
	return w.Merit(a) > w.Merit(b)+routeMargin*(w.Success+w.Load+w.Trust) && w.Score(a) > w.Score(b)
}

// planSearch returns the search to run before the handles are leased to agent, or nil. passed is true if another agent
// already has the task. It does not block.
func (d *Dispatcher) planSearch(hs []sched.Handle, agent string) (_ *search, passed bool) {
	if len(hs) != 1 {
		return nil, false
	}
	var tried []string
	if table := d.router.LeaseTable(lease.HandleShard(hs[0])); table != nil && table.Retried.Load() > 0 {
		tried = table.Tried(hs[0])
	}
	return d.planSearchFor(hs[0], agent, tried)
}

// planSearchFor is planSearch for a task that should avoid some agents. If agent is one of them, any other is better.
func (d *Dispatcher) planSearchFor(h sched.Handle, agent string, avoid []string) (_ *search, passed bool) {
	d.Ranker.Refresh()
	c, table, w := d.Ranker.Current.Load(), d.router.LeaseTable(lease.HandleShard(h)), &d.Ranker.weights
	if c == nil || table == nil || len(c.cards) < 2 {
		return nil, false
	}
	b, _ := table.QueuedTask(h)
	card := c.Card(agent)
	if b.Capability == "" || card == nil {
		return nil, false
	}
	of := c.ranking(d.eligibility.ScopedCapability(&b), *w)
	mine, _ := c.standing(card, of)
	avoided := rules.Among(avoid, agent) && d.soleLeader() == 0 // otherwise all idle agents wait here, and are offered the task
	if avoided {
		mine = lease.RankInputs{Success: -1, Trust: -1, Load: 1}
	}
	if of.TopMerit <= w.Merit(mine)+routeMargin*(w.Success+w.Load+w.Trust) {
		return nil, false
	}
	if _, p, ok := table.PreferenceOf(h); ok && !avoided && (p.Key != "" || p.Owner != "") { // affinity decides
		return nil, false
	}
	name := d.eligibility.ClassFor(&b)
	class, err := d.classOf(&lease.Ready{Fleet: b.Fleet, Capability: name})
	if err != nil || eligibility.ForOneAgent(name) {
		return nil, false
	}
	queued := d.router.Sched.Queued(class)
	var few [4]sched.Source
	for _, x := range d.Depths.sources(few[:0], []string{name}, 0) {
		queued += x.Queued
	}
	if queued >= len(of.Best) {
		return nil, false
	}
	if len(of.Best) == lease.RankKept && !b.Logged && !d.searches.allowLarge(d.router.NowMillis()) {
		return nil, d.passToSample(&search{handle: h, task: b, agent: agent, class: class, without: avoid, ratings: c, ranking: of, floor: mine})
	}
	s := &search{handle: h, task: b, agent: agent, class: class, queued: queued, without: avoid, ratings: c, ranking: of, floor: mine}
	for i := range of.Best {
		if r := &of.Best[i]; outranks(w, r.RankInputs, mine) && !slices.Contains(s.without, r.Agent) {
			s.request.Agents = append(s.request.Agents, r.Agent)
		}
	}
	s.request.Class = name
	s.request.Others = len(s.request.Agents) == lease.RankKept
	s.request.Wait = queued == 0
	if !d.searches.begin(s, d.router.NowMillis()) {
		return nil, false
	}
	return s, false
}

// passToBetter reports whether it gave the task of hs to a better agent.
func (d *Dispatcher) passToBetter(hs []sched.Handle, agent string) bool {
	s, passed := d.planSearch(hs, agent)
	return passed || d.reroute(s)
}

// passToSample reports whether it gave a task to a better agent that waits in the local scheduler. It does so once per
// attempt.
func (d *Dispatcher) passToSample(s *search) bool {
	m, w := &d.searches.mu, &d.Ranker.weights
	m.Lock()
	x, routed := m.routed[s.task.ID]
	if routed && x.attempts == s.task.Attempts {
		m.Unlock()
		return false
	}
	m.routed = cache.Put(m.routed, s.task.ID, routing{attempts: s.task.Attempts, count: maxRoutings})
	m.Unlock()
	return d.router.Sched.OfferBest(s.handle, s.class, func(agent string) float64 {
		inputs, able := s.ratings.able(s.ranking, agent)
		if !able || !outranks(w, inputs, s.floor) || slices.Contains(s.without, agent) {
			return 0
		}
		return w.Score(inputs) - w.Score(s.floor)
	})
}

// allowLarge reports whether a search in a large fleet is within its rate limit, and counts it if so.
func (r *searches) allowLarge(now int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.largeAt > now {
		return false
	}
	r.mu.largeAt = max(r.mu.largeAt, now-missBurst*largeSearchMillis) + largeSearchMillis
	return true
}

// begin reports whether a search is worth running, and counts it if so.
func (r *searches) begin(s *search, now int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.mu
	m.debt, m.debtAt = max(0, m.debt-float64(now-m.debtAt)*missesPerSecond/1000), now
	if x := m.routed[s.task.ID]; m.debt >= missBurst || m.searches >= maxSearches || x.attempts == s.task.Attempts && (x.to == s.agent || x.count >= maxRoutings) {
		return false
	}
	s.request.Agents = slices.DeleteFunc(s.request.Agents, func(agent string) bool {
		at, ok := m.absent[agent]
		return ok && now-at < absentMillis
	})
	if len(s.request.Agents) <= s.queued && !s.request.Others {
		return false
	}
	m.searches, s.turn = m.searches+1, m.turn
	return true
}

// end records the outcome of a search.
func (r *searches) end(found bool, result *searchResult, now int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.mu
	m.searches--
	if !found {
		m.debt++
	}
	if result.timedOut { // do not delay every task for a node that does not respond
		m.debt = missBurst + missesPerSecond
	}
	for _, agent := range result.absent {
		m.absent = cache.Put(m.absent, agent, now)
	}
}

// claim reserves an idle agent for a search's task. It fails if another search has chosen the agent meanwhile.
func (r *searches) claim(s *search, agent string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	m := &r.mu
	if m.chosen[agent] > s.turn {
		return false
	}
	x := m.routed[s.task.ID]
	if x.attempts != s.task.Attempts {
		x.count = 0
	}
	m.turn++
	m.chosen, m.routed = cache.Put(m.chosen, agent, m.turn), cache.Put(m.routed, s.task.ID, routing{s.agent, agent, s.task.Attempts, x.count + 1})
	return true
}

// passedOver returns the agent from which a task was passed to the given one, or "".
func (r *searches) passedOver(id ledger.TaskID, agent string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if x := r.mu.routed[id]; x.to == agent {
		return x.from
	}
	return ""
}

// reroute runs a search, which may be nil, and reports whether it passed the task to a better agent.
func (d *Dispatcher) reroute(s *search) (passed bool) {
	if s == nil {
		return false
	}
	if s.task.Logged { // only tasks whose leases are in the log have approvers
		s.without = slices.Concat(s.without, d.rules.ApproversOf(s.task.ID))
	}
	found := d.findIdle(&s.request, s.queued == 0)
	defer func() { d.searches.end(passed, &found, d.router.NowMillis()) }()
	w, scores := &d.Ranker.weights, map[string]float64{}
	better := slices.DeleteFunc(found.idle, func(a idleAt) bool {
		inputs, able := s.ratings.able(s.ranking, a.agent)
		scores[a.agent] = w.Score(inputs)
		return !able || !outranks(w, inputs, s.floor) || rules.Among(s.without, a.agent)
	})
	if len(better) <= s.queued { // the queued tasks will keep them busy
		return false
	}
	slices.SortStableFunc(better, func(a, b idleAt) int { return cmp.Compare(scores[b.agent], scores[a.agent]) })
	return slices.ContainsFunc(better, func(a idleAt) bool { return d.searches.claim(s, a.agent) && d.passTo(s, a) })
}

// passTo gives a search's task to an idle agent, and reports whether that worked.
func (d *Dispatcher) passTo(s *search, a idleAt) bool {
	if a.node != d.router.ID.RaftID && d.soleLeader() != d.router.ID.RaftID { // otherwise its credit stands here
		d.router.Background(func() { d.assignRemote(s.handle, a.agent, a.node, s.agent) })
		return true
	}
	for try := 1; !d.router.Sched.Offer(s.handle, s.class, func(worker string) bool { return worker == a.agent }); try++ {
		if try == offerTries {
			return false
		}
		route.Sleep(d.router.Ctx, idlePoll)
	}
	return true
}

// idleAt is an idle agent and its node.
type idleAt struct {
	agent string
	node  uint64
}

// searchResult is the result of asking the nodes.
type searchResult struct {
	idle     []idleAt
	absent   []string // agents that take no work on any node
	timedOut bool
}

// findIdle asks the nodes which agents are idle. If firstOnly is true, it returns once it has found the best one.
func (d *Dispatcher) findIdle(q *idleRequest, firstOnly bool) (out searchResult) {
	done := func() bool {
		return firstOnly && len(q.Agents) > 0 && slices.ContainsFunc(out.idle, func(a idleAt) bool { return a.agent == q.Agents[0] })
	}
	absent := slices.Clone(q.Agents)
	add := func(r idleResponse) {
		for _, agent := range r.Idle {
			out.idle = append(out.idle, idleAt{agent, r.node})
		}
		absent = without(without(absent, r.Idle), r.Busy)
	}
	here, returning := d.idleNow(q)
	add(here)
	if done() {
		return out
	}
	ctx, cancel := context.WithTimeout(d.router.Ctx, searchTimeout)
	defer cancel()
	peers := d.router.Others()
	responses, asked := make(chan idleResponse, len(peers)+1), 0
	if returning && q.Wait {
		out.idle, asked = nil, 1
		d.router.Background(func() { r, _ := d.idleHere(ctx, *q); responses <- r })
	}
	for _, p := range peers {
		if d.router.Peers.Up(p.RaftID) && d.router.FormatOf(spec.ControlShard) >= ledger.Format3 {
			asked++
			d.router.Background(func() {
				r, _ := route.CallPeer[idleRequest, idleResponse](ctx, d.router, p.RaftID, route.MethodIdleAgents, *q) // on error, none is idle there
				r.node = p.RaftID
				responses <- r
			})
		}
	}
	for range asked {
		select {
		case r := <-responses:
			add(r)
			if done() {
				return out
			}
		case <-ctx.Done():
		}
	}
	if out.timedOut = ctx.Err() != nil; !out.timedOut {
		out.absent = absent
	}
	return out
}
