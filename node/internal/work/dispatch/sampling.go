package dispatch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"sync/atomic"

	"github.com/quorate/quorate/ledger/task"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/compliance"
	"github.com/quorate/quorate/node/internal/policy/rules"
)

// The audit log shows which agent got a task, but not the other candidates, because most leases never reach
// the log. A sample of leases is therefore recorded with the candidates and their ranking inputs, for replay
// with other weights (replay.go).
//
// A candidate is omitted if another is at least as good on every input, because it could not win under any
// weights.
const (
	// DefaultSampleLeases is the default sampling interval: one lease in this many is recorded.
	DefaultSampleLeases = 100
	// samplesASecond is the maximum number of samples that a node records per second.
	samplesASecond = 10
	// maxSampleBytes limits a record's candidate list. Each candidate takes about 60 bytes plus
	// its name.
	maxSampleBytes = 1 << 10
	// maxCandidates limits the local candidates to the number that the scheduler compares.
	maxCandidates = 32
)

// candidateScope describes which other agents were candidates for a lease.
type candidateScope struct {
	here bool   // whether the agents that wait in the local scheduler were candidates
	past string // agent skipped in favour of a better one
}

// leaseSample is the evidence in a sampled lease record.
type leaseSample struct {
	Weights weights     `json:"weights"`
	Agents  []candidate `json:"agents"`             // the winner is first
	Left    int         `json:"left_out,omitempty"` // number of candidates omitted to limit the size
}

type weights struct {
	Success float64 `json:"success"`
	Load    float64 `json:"load"`
	Trust   float64 `json:"trust"`
}

type candidate struct {
	Agent   string  `json:"agent_id"`
	Success float64 `json:"success"`
	Load    float64 `json:"load"`
	Trust   float64 `json:"trust"`
	Away    bool    `json:"away,omitempty"` // the agent was not waiting on the shard leader
}

func rivalOf(agent string, s lease.RankInputs, away bool) candidate {
	short := func(x float64) float64 { return math.Round(x*1000) / 1000 }
	s = s.Optimistic()
	return candidate{agent, short(s.Success), short(s.Load), short(s.Trust), away}
}

// beats reports whether r ranks at least as high as x under all weights.
func (r *candidate) beats(x *candidate) bool {
	return r.Away == x.Away && r.Success >= x.Success && r.Load <= x.Load && r.Trust >= x.Trust
}

// sampler selects the leases to record.
type sampler struct{ leases, second, taken atomic.Int64 }

// due counts n leases and reports whether one of them should be recorded.
func (s *sampler) due(n, every int, nowMillis int64) bool {
	if every <= 0 || n == 0 {
		return false
	}
	if all := s.leases.Add(int64(n)); all/int64(every) == (all-int64(n))/int64(every) {
		return false
	}
	if now := nowMillis / 1000; s.second.Swap(now) != now {
		s.taken.Store(0)
	}
	return s.taken.Add(1) <= samplesASecond
}

// sample returns an audit record for the first of the given leases, or nil if no sample is due.
func (d *Dispatcher) sample(got []lease.Grant, agent string, node uint64, of candidateScope) *task.Ruled {
	if !d.samples.due(len(got), d.router.Cfg.SampleLeases, d.router.NowMillis()) || got[0].Repeated {
		return nil
	}
	id := got[0].ID
	table := d.router.LeaseTable(id.Shard())
	if table == nil {
		return nil
	}
	b, ok := table.BriefOf(id)
	if !ok {
		return nil
	}
	w, away := &d.Ranker.weights, node != d.router.ID.RaftID
	c := leaseSample{Weights: weights{w.Success, w.Load, w.Trust}}
	s, known := d.rankInputs(&b, agent)
	if !known {
		return nil // the agent has only just registered
	}
	c.Agents, of.past = []candidate{rivalOf(agent, s, away)}, cmp.Or(of.past, d.searches.passedOver(id, agent))
	d.rivals(&c, &b, of)
	says := "given to " + agent + ", and no other waited"
	if more := len(c.Agents) - 1; more > 0 {
		says = fmt.Sprintf("given to %s, and %d more waited", agent, more)
	}
	return &task.Ruled{ID: id, Fleet: b.Fleet, Capability: b.Capability, Guarantee: b.Guarantee, By: d.router.ID.NodeID, Packs: compliance.Ranking, Detail: says, Evidence: c.text()}
}

// rivals adds the other eligible waiting agents to the sample c.
func (d *Dispatcher) rivals(c *leaseSample, b *task.Brief, of candidateScope) {
	if of == (candidateScope{}) {
		return
	}
	without := []string{c.Agents[0].Agent}
	if b.Logged { // only tasks whose leases are in the log have approvers
		without = append(without, d.rules.ApproversOf(b.ID)...)
	}
	enter := func(agent string, away bool, s lease.RankInputs, able bool) {
		if able && !rules.Among(without, agent) {
			c.Agents, without = append(c.Agents, rivalOf(agent, s, away)), append(without, agent)
		}
	}
	var here []string
	capability := d.eligibility.ClassFor(b)
	if class, err := d.classOf(&lease.Ready{Fleet: b.Fleet, Capability: capability}); err == nil && of.here {
		here = d.router.Sched.Waiting(class, maxCandidates)
	}
	for _, agent := range append(here, of.past) {
		s, known := d.rankInputs(b, agent)
		enter(agent, d.localSlot(agent) == nil, s, known)
	}
}

// rankInputs returns an agent's ranking inputs for a task, with the current load of a local agent.
func (d *Dispatcher) rankInputs(b *task.Brief, agent string) (s lease.RankInputs, known bool) {
	if x := d.Ranker.Choose(d.eligibility.ScopedCapability(b), agent); x != nil {
		s, known = x.RankInputs, true
	}
	if slot := d.localSlot(agent); slot != nil {
		local := d.standing(slot)
		if !known {
			return local, true
		}
		s.Load = local.Load
	}
	return s, known
}

// text encodes c as JSON, keeping only the candidates that could win under other weights.
func (c *leaseSample) text() string {
	all := c.Agents
	c.Agents = all[:1:1]
	for i := range all[1:] {
		x := &all[1+i]
		if !slices.ContainsFunc(c.Agents, func(r candidate) bool { return r.beats(x) }) {
			c.Agents = slices.DeleteFunc(c.Agents, func(r candidate) bool { return r.Agent != all[0].Agent && x.beats(&r) })
			c.Agents = append(c.Agents, *x)
		}
	}
	for {
		b, err := json.Marshal(c)
		if err != nil {
			return "" // unreachable: NaN weights are rejected at startup
		}
		if len(b) <= maxSampleBytes || len(c.Agents) == 1 {
			return string(b)
		}
		c.Agents, c.Left = c.Agents[:len(c.Agents)-1], c.Left+1
	}
}
