package node

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/clock"
)

// The leader's clock steps by 25 hours in both directions. Delays, deadlines, leases and stored
// results are unaffected.
func TestLeaderClockSteps(t *testing.T) {
	t.Parallel()
	const wrong = 25 * time.Hour
	var off atomic.Int64
	off.Store(int64(-wrong))
	c := startCluster(t, 3, func(cfg *Config) {
		if cfg.NodeID == "n3" {
			cfg.Now = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		}
	})
	leader, other := c.nodes[2], c.nodes[0]
	c.register(other, "a1", "x:y", "do:it")
	c.leadAll(leader)
	later := time.Now().Add(2 * time.Hour)
	due := c.submit(other, api.TaskSpec{Action: "other", Target: "z", Deadline: &later})
	delayed := c.submit(other, api.TaskSpec{Action: "other", Target: "z", NotBefore: &later})
	held := c.submit(other, api.TaskSpec{Action: "do", Target: "it"})
	h := c.lease(other, "a1", 10)
	for i, set := range []time.Duration{0, wrong, 0} {
		off.Store(int64(set))
		soon := time.Now().Add(300 * time.Millisecond)
		id := c.submit(other, api.TaskSpec{Action: "x", Target: "y", NotBefore: &soon})
		if v := c.settle(other, "a1", c.lease(other, "a1", 10), "complete"); v.Error != nil {
			t.Fatalf("%+v", v.Error)
		}
		if x := c.task(other, id); x.State != "completed" {
			t.Errorf("%d: a result of just now: %s", i, x.State)
		}
		for id, want := range map[string]string{due: "ready", delayed: "submitted", held: "assigned"} {
			if x := c.task(other, id); x.State != want {
				t.Errorf("%d: the leader's clock is off by %v: %s, want %s", i, set, x.State, want)
			}
		}
		a, err := other.Agent(t.Context(), "a1")
		if err != nil || a.State != api.AgentHealthy {
			t.Errorf("the agent is %s: %v", a.State, err)
		}
	}
	if v := c.settle(other, "a1", h, "complete"); v.Error != nil {
		t.Errorf("%+v", v.Error)
	}
	p, err := other.Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
	if err != nil || len(p.Records) < 20 {
		t.Fatal(err, len(p.Records))
	}
	for _, r := range p.Records {
		if r.TaskID == "" {
			continue // with only one peer's clock known, a leader uses the earlier one, which is its own
		}
		if since := time.Since(r.Time); since < -clock.Tolerance*time.Millisecond || since > 10*time.Minute {
			t.Errorf("record %d of shard %d, %s, is of %v ago", r.Seq, r.Shard, r.Verb, since)
		}
	}
}
