package directory

import (
	"fmt"
	"slices"
	"testing"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
)

// A page past the end is empty, and no agent has a tier yet.
func TestAgentPage(t *testing.T) {
	var all []api.Agent
	for i := range 5 {
		all = append(all, api.Agent{Manifest: api.Manifest{AgentID: fmt.Sprint(i)}, State: api.AgentHealthy, Load: float64(i) / 5})
	}
	q := agentPageRequest{From: 3, Limit: 10}
	if p := q.cut(all, &lease.RankWeights{Success: 1}); p.Count != 5 || len(p.Agents) != 2 || p.Agents[0].AgentID != "3" {
		t.Errorf("%+v", p)
	}
	q = agentPageRequest{From: 9, Limit: 10, Tier: api.TrustHigh}
	if p := q.cut(all, &lease.RankWeights{Success: 1}); p.Count != 0 || len(p.Agents) != 0 {
		t.Errorf("%+v", p)
	}
}

// Selecting the best few agents matches the prefix of a full sort.
func TestBestOfMany(t *testing.T) {
	all := make([]outline, 500)
	for i := range all {
		all[i] = outline{at: i, score: float64(i * 7919 % 100)}
	}
	sorted := best(slices.Clone(all), len(all))
	for _, n := range []int{1, 2, 100, bestAtOnce, bestAtOnce + 1} {
		if got := best(slices.Clone(all), n); !slices.Equal(got[:n], sorted[:n]) {
			t.Errorf("the first %d: %v", n, got[:n])
		}
	}
}

// BenchmarkBestAgent measures an in-memory search for the best of 10,000 agents with a capability.
func BenchmarkBestAgent(b *testing.B) {
	r := newTracker(func() int64 { return testStart })
	stored := make([]ledger.Agent, 10_000)
	for i := range stored {
		id := fmt.Sprintf("agent-%05d", i)
		stored[i] = ledger.Agent{ID: id, State: ledger.AgentHealthy, Capabilities: []ledger.CapabilitySpec{{Action: "vet", Target: "go"}}}
		r.mu.view[id] = &agentView{load: float64(i%100) / 100}
		for k := range i%50 + i%7 {
			e := ledger.Event{Brief: ledger.Brief{State: ledger.StateCompleted}, Index: uint64(i*64 + k + 1), Agent: id, Settled: true}
			if k >= i%50 {
				e.State = ledger.StateFailed
			}
			r.tallies.Applied([]ledger.Event{e})
		}
	}
	q, w := agentPageRequest{Filter: api.AgentFilter{Action: "vet", Target: "go"}, Limit: 1}, lease.RankWeights{Success: 1, Load: .3, Trust: .3}
	each := func(fn func(int, *ledger.Agent)) {
		for i := range stored {
			fn(i, &stored[i])
		}
	}
	for b.Loop() {
		if all := r.outlines(each, nil, &q, &w); len(best(all, 1)) != 1 {
			b.Fatal(len(all))
		}
	}
}

// The prior that a listing shows is the one that ranks the agent.
func TestShownPriorIsRankedPrior(t *testing.T) {
	shown := declared([]api.Capability{{Confidence: new(.9)}, {Confidence: new(.1)}})
	ranked := PriorOf([]ledger.CapabilitySpec{{ConfidenceMillis: 900}, {ConfidenceMillis: 100}})
	if shown != ranked || shown != .5 || PriorOf(nil) != declared(nil) {
		t.Errorf("shown %g, ranked by %g", shown, ranked)
	}
}
