package dispatch

import (
	"hash/maphash"
	"math"
	"math/bits"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/control"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/eligibility"
	"github.com/quorate/quorate/node/internal/policy/trust"
	"github.com/quorate/quorate/sched"
)

const (
	// The cache lifetime of the ratings grows with the cost of computing them, from minRankFreshMs to rankFreshMs.
	rankFreshMs      = 1000
	minRankFreshMs   = 2
	agentsPerFreshMs = 5
)

// ranker caches the ratings of all agents.
type ranker struct {
	weights lease.RankWeights
	view    func() []ratedAgent
	now     func() int64
	serves  func(pool, fleet string) bool
	Current atomic.Pointer[ratings]
	making  sync.Mutex
}

// ratedAgent holds the data from which one agent's rating is computed.
type ratedAgent struct {
	id     string
	pool   string // the fleet that the agent is dedicated to
	caps   []control.CapabilitySpec
	well   bool
	load   float64
	t      trust.Tally
	score  float64 // the trust score, if scored
	scored bool
	record *trust.Record
	worked int64 // last completion seen by this process, in ms
}

// neutralTrust is the trust of an agent that was rated without a score. viewAgents always supplies one.
const neutralTrust = 0.5

func (a *ratedAgent) trust() float64 {
	if !a.scored {
		return neutralTrust
	}
	return a.score
}

// ratings is a snapshot of all agents' ranking inputs. Rankings derived from a snapshot hold no reference to it.
//
// Looking up one of thousands of agents usually misses the CPU cache. The layout limits a lookup to one cache
// line each of table, cards and caps, plus the agent's name.
type ratings struct {
	at    int64
	seed  maphash.Seed
	table []uint32      // hash table by agent name, at most half full; each value is 1 + an index into cards
	cards []ratingEntry // in agent ID order
	caps  []cardCap
	words map[string]uint32 // interned actions and targets, numbered from 1; "*" is 0
	of    sync.Map          // capability with its scope → *ranking

	pools  []string // by card; nil if no agent is dedicated
	serves func(pool, fleet string) bool
}

// ratingEntry is an agent's entry in the ratings.
type ratingEntry struct {
	agent        string
	load, trust  float64
	record       *trust.Record                // nil unless the agent has both results and a wildcard
	choice       atomic.Pointer[lease.Choice] // the last result of Choose
	trustBonus   float32
	first, count uint32 // the range of caps that holds this agent's capabilities
	well, Works  bool
}

type cardCap struct {
	action, target uint32 // interned IDs
	declared       float32
	forecast       forecast // for a wildcard: of an agent without results
}

// forecast is a compact trust.Forecast.
type forecast struct{ success, bonus, good, bad float32 }

func compact(f trust.Forecast) forecast {
	return forecast{float32(f.Success), float32(f.Bonus), float32(f.Good), float32(f.Bad)}
}

// wordUnknown is the ID of an action or target that no agent declares.
const wordUnknown = math.MaxUint32

func rate(at int64, agents []ratedAgent) *ratings {
	n := len(agents)
	c := &ratings{at: at, seed: maphash.MakeSeed(), cards: make([]ratingEntry, n), table: make([]uint32, 2<<bits.Len(uint(n))),
		words: map[string]uint32{"*": 0}}
	number := func(word string) uint32 {
		x, ok := c.words[word]
		if !ok {
			x = uint32(len(c.words))
			c.words[word] = x
		}
		return x
	}
	for i := range agents {
		a := &agents[i]
		c.cards[i] = ratingEntry{agent: a.id, load: a.load, trust: a.trust(), well: a.well, first: uint32(len(c.caps)), count: uint32(len(a.caps)), trustBonus: float32(a.t.ScoreBonus(a.trust())),
			Works: a.worked != 0 && at-a.worked < lease.MaxRetryWait}
		for k := range a.caps {
			x := &a.caps[k]
			record, name, declared := a.record, "", float64(x.ConfidenceMillis)/1000
			if x.Action == "*" || x.Target == "*" {
				c.cards[i].record, record = a.record, nil
			} else if record != nil {
				name = x.Action + ":" + x.Target
			}
			c.caps = append(c.caps, cardCap{number(x.Action), number(x.Target), float32(declared), compact(record.Forecast(name, declared, false))})
		}
		if a.pool != "" {
			if c.pools == nil {
				c.pools = make([]string, n)
			}
			c.pools[i] = a.pool
		}
		at := c.place(a.id)
		for c.table[at] != 0 {
			at = (at + 1) % len(c.table)
		}
		c.table[at] = uint32(i) + 1
	}
	return c
}

// place returns an agent's first probe position in the table.
func (c *ratings) place(agent string) int {
	return int(maphash.String(c.seed, agent) & uint64(len(c.table)-1))
}

// Card returns an agent's entry, or nil if it is not registered.
func (c *ratings) Card(agent string) *ratingEntry {
	if i := c.index(agent); i >= 0 {
		return &c.cards[i]
	}
	return nil
}

// index returns the position of an agent's entry, or -1.
func (c *ratings) index(agent string) int {
	for at := c.place(agent); c.table[at] != 0; at = (at + 1) & (len(c.table) - 1) {
		if i := int(c.table[at] - 1); c.cards[i].agent == agent {
			return i
		}
	}
	return -1
}

// pool returns the fleet that the agent at position i is dedicated to, or "".
func (c *ratings) pool(i int) string {
	if c.pools == nil {
		return ""
	}
	return c.pools[i]
}

// word returns the interned ID of an action or target.
func (c *ratings) word(s string) uint32 {
	if x, ok := c.words[s]; ok {
		return x
	}
	return wordUnknown
}

// covering returns the agent's capability that covers a ranking's, or nil. An exact one precedes a wildcard.
func (c *ratings) covering(a *ratingEntry, of *lease.Ranking) (found *cardCap) {
	caps := c.caps[a.first : a.first+a.count]
	for i := range caps { // same matching rule as sched.Matches
		switch x := &caps[i]; {
		case x.action == of.Action && x.target == of.Target:
			return x
		case found == nil && (x.action == of.Action || x.action == 0) && (x.target == of.Target || x.target == 0):
			found = x
		}
	}
	return found
}

func (a *ratingEntry) forecast(k *cardCap, capability string) forecast {
	if a.record == nil || k.action != 0 && k.target != 0 {
		return k.forecast
	}
	return compact(a.record.Forecast(capability, float64(k.declared), true))
}

func (a *ratingEntry) inputs(f forecast) lease.RankInputs {
	return lease.RankInputs{Success: float64(f.success), SuccessBonus: f.bonus, Good: f.good, Bad: f.bad, Load: a.load, Trust: a.trust, TrustBonus: a.trustBonus}
}

// standing returns an agent's ranking inputs and whether it has the ranking's capability.
func (c *ratings) standing(a *ratingEntry, of *lease.Ranking) (lease.RankInputs, bool) {
	k := c.covering(a, of)
	if k == nil {
		return a.inputs(forecast{}), false
	}
	return a.inputs(a.forecast(k, of.Capability)), true
}

// able returns an agent's ranking inputs. ok is true if the agent is healthy, and has the capability and
// serves the fleet that the ranking is for.
func (c *ratings) able(of *lease.Ranking, agent string) (s lease.RankInputs, ok bool) {
	i := c.index(agent)
	if i < 0 || !c.cards[i].well || !eligibility.Admits(of.Class, c.pool(i), c.serves) {
		return s, false
	}
	return c.standing(&c.cards[i], of)
}

// lifetimeMillis is short in a small fleet, where one result can change the best agent.
func (c *ratings) lifetimeMillis() int64 {
	agents := int64(len(c.cards))
	return min(max(minRankFreshMs, agents/agentsPerFreshMs, agents-lease.RankKept), rankFreshMs)
}

// Refresh recomputes the ratings if they are stale. Call it with no lock held.
func (r *ranker) Refresh() {
	now := r.now()
	if c := r.Current.Load(); c != nil && now-c.at < c.lifetimeMillis() {
		return
	}
	if !r.making.TryLock() {
		return // a refresh is in progress
	}
	defer r.making.Unlock()
	c := rate(now, r.view())
	c.serves = r.serves
	r.Current.Store(c)
}

// Choose returns the data that explains an assignment to agent. It returns nil before the first
// refresh and for unregistered agents.
func (r *ranker) Choose(capability, agent string) *lease.Choice {
	c := r.Current.Load()
	if c == nil {
		return nil
	}
	a := c.Card(agent)
	if a == nil {
		return nil
	}
	of := c.ranking(capability, r.weights)
	if last := a.choice.Load(); last != nil && last.Of == of {
		return last
	}
	s, _ := c.standing(a, of)
	choice := &lease.Choice{RankInputs: s, Of: of}
	a.choice.Store(choice)
	return choice
}

// ranking ranks the agents that may take a class, which is a capability with an optional scope.
func (c *ratings) ranking(class string, w lease.RankWeights) *lease.Ranking {
	if x, ok := c.of.Load(class); ok {
		return x.(*lease.Ranking)
	}
	capability, _, exclusive := sched.CutScope(class)
	action, target, _ := strings.Cut(capability, ":")
	x := &lease.Ranking{Capability: capability, Class: class, Action: c.word(action), Target: c.word(target), Weights: w, Best: make([]lease.Rated, 0, min(len(c.cards), lease.RankKept))}
	for i := range c.cards { // hot loop: must not allocate
		a := &c.cards[i]
		if pool := c.pool(i); !a.well || (pool != "" || exclusive) && !eligibility.Admits(class, pool, c.serves) {
			continue
		}
		k := c.covering(a, x)
		if k == nil {
			if x.Unable == "" {
				x.Unable = a.agent
			}
			continue
		}
		f := a.forecast(k, capability)
		if x.Admits(w.Success*float64(f.success+f.bonus) + w.Trust*(a.trust+float64(a.trustBonus)) - w.Load*a.load) {
			x.Enter(lease.Rated{Agent: a.agent, RankInputs: a.inputs(f), Works: a.Works})
		}
	}
	c.of.Store(class, x)
	return x
}

// viewAgents collects, from local state, the data needed to rate every agent.
func (d *Dispatcher) viewAgents() []ratedAgent {
	var out []ratedAgent
	if last := d.Ranker.Current.Load(); last != nil {
		out = make([]ratedAgent, 0, len(last.cards))
	}
	d.router.Control.View(func(c *control.Control) {
		c.EachAgent(func(_ int, a *control.Agent) {
			out = append(out, ratedAgent{id: a.ID, pool: d.fleets.HomeOf(a).Pool(), caps: a.Capabilities, well: a.State == control.AgentHealthy, load: float64(a.MaxTasks)})
		})
	})
	now := d.router.LedgerMillis()
	for i := range out {
		a := &out[i]
		a.record = d.scores.Record(a.id, now)
		a.score = d.scores.Score(a.id)
		a.scored = true
		limit := int(a.load)
		a.t, a.load = d.tracker.Of(a.id)
		progress := d.scores.Progress(a.id)
		a.well, a.worked = a.well && !progress.Replaced, progress.Completed
		if limit > 0 {
			a.load = max(a.load, min(1, float64(d.holds.Occupied(a.id))/float64(limit)))
		}
	}
	return out
}

// standing returns the ranking inputs of a local agent over all its capabilities. The scheduler orders waiting
// agents by them, and routing.go corrects its choice.
func (d *Dispatcher) standing(s *agentSlot) lease.RankInputs {
	t, load := d.tracker.Of(s.agent)
	if s.max > 0 {
		load = max(load, min(1, float64(d.holds.Occupied(s.agent))/float64(s.max)))
	}
	inputs := lease.RankInputs{Success: t.Weights().Success(s.declared), Load: load, Trust: trust.SeedScore}
	if c := d.Ranker.Current.Load(); c != nil { // computing the score would cost every lease call a lock
		if entry := c.Card(s.agent); entry != nil {
			inputs.Trust = entry.trust
		}
	}
	return inputs
}
