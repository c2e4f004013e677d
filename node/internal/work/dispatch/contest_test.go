package dispatch

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/lease"
	"github.com/quorate/quorate/node/internal/policy/compliance"
)

// A contest record is short, and omits only candidates that cannot win under any weights.
func TestContestKeepsWinners(t *testing.T) {
	rng := testseed.Rand(1, 2)
	whole := 0
	for round := range 200 {
		var c leaseSample
		for i := range 1 + rng.IntN(2*maxCandidates) {
			c.Agents = append(c.Agents, rivalOf(fmt.Sprint("agent-", i), lease.RankInputs{Success: rng.Float64(), Load: rng.Float64() / 4, Trust: .5 + rng.Float64()/2}, rng.IntN(3) == 0))
		}
		all := leaseSample{Agents: append([]candidate(nil), c.Agents...)}
		text := c.text()
		var kept leaseSample
		if err := json.Unmarshal([]byte(text), &kept); err != nil || len(text) > maxSampleBytes {
			t.Fatalf("%d bytes: %v", len(text), err)
		}
		if kept.Agents[0] != all.Agents[0] {
			t.Fatalf("round %d: %s got it, the record has %s first", round, all.Agents[0].Agent, kept.Agents[0].Agent)
		}
		if kept.Left > 0 {
			continue
		}
		whole++
		for range 50 {
			w := lease.RankWeights{Success: rng.Float64(), Load: rng.Float64(), Trust: rng.Float64()}
			if a, b := all.winner(w), kept.winner(w); *a != *b {
				t.Fatalf("round %d: %+v prefers %+v, and of the record %+v", round, w, a, b)
			}
		}
	}
	if whole < 50 {
		t.Errorf("%d of 200 contests are whole", whole)
	}
}

// The sampler picks one lease in N, and at most ten per second.
func TestSampler(t *testing.T) {
	var s sampler
	count := func(leases, run, every int, at int64) (due int) {
		for range leases / run {
			if s.due(run, every, at) {
				due++
			}
		}
		return due
	}
	if n := count(1000, 1, 100, 1000); n != 10 {
		t.Errorf("%d of 1000, one in 100", n)
	}
	if n := count(100_000, 32, 100, 1999); n != 0 {
		t.Errorf("%d more in the same second", n)
	}
	if n := count(100_000, 32, 100, 2000); n != samplesASecond {
		t.Errorf("%d in the next", n)
	}
	if n := count(100, 1, -1, 3000) + count(0, 1, 1, 3000); n != 0 {
		t.Errorf("%d where none is wanted", n)
	}
}

// Replay reports truncated records and records in an unknown format.
func TestReplayReportsUnknowns(t *testing.T) {
	if _, err := NewReplay(-1, 0, 0); err == nil || !strings.Contains(err.Error(), "weight -1 must be between") {
		t.Errorf("a negative weight: %v", err)
	}
	r, err := NewReplay(0, 0, 0)
	if err != nil {
		t.Fatal(err)
	}
	for _, evidence := range []string{"", "{}", `{"agents":[{"agent_id":"a"}],"left_out":2}`} {
		r.Add(&api.Record{Verb: "compliance", RulePack: compliance.Ranking, Action: "vet", Target: "go", TaskID: "t1", Evidence: evidence})
	}
	r.Add(&api.Record{Verb: "compliance", RulePack: "gdpr@1", Evidence: `{"agents":[{"agent_id":"a"}]}`})
	list := r.Differences()
	if len(list) != 2 || list[0].Count != 2 || list[0].Now != "unknown" || list[1].Unknown != "more agents than a record holds" || list[1].Same {
		t.Errorf("%+v", list)
	}
}
