//go:build integration

package clustertest_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/clock"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// One node's clock is an hour ahead or behind, as leader and as follower. Leases, delays, retries,
// deadlines, agent health and record times are unaffected.
func TestClockOffByAnHour(t *testing.T) {
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) {
				if cfg.NodeID == "n3" {
					cfg.Now = func() time.Time { return time.Now().Add(off) }
				}
			}}, func(t *testing.T, c *nodetest.Cluster) {
				// During bootstrap, a leader may write records before it knows both peers' clocks.
				bootstrap, err := c.Nodes[0].Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
				if err != nil {
					t.Fatal(err)
				}
				c.Nodes[0].MustRegister("a1", "x:y")
				c.Nodes[2].MustRegister("a3", "x:y")
				half := time.Now().Add(30 * time.Minute)
				patient := c.Nodes[0].MustSubmit(api.TaskSpec{Action: "other", Target: "z", Deadline: &half})
				for _, leader := range []int{2, 0} {
					leadAllShards(c, c.Nodes[leader])
					checkTimers(c, c.Nodes[0], "a1")
					checkTimers(c, c.Nodes[2], "a3")
				}
				if x := c.Nodes[1].MustTask(patient); x.State != "ready" {
					t.Errorf("half an hour before its deadline a task is %s", x.State)
				}
				for _, n := range c.Nodes {
					p, err := n.Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
					if err != nil || len(p.Records) < 20 {
						t.Fatal(err, len(p.Records))
					}
					for _, r := range p.Records {
						if slices.ContainsFunc(bootstrap.Records, func(b api.Record) bool { return b.Hash == r.Hash }) {
							continue
						}
						if since := time.Since(r.Time); since < -clock.Tolerance*time.Millisecond || since > 10*time.Minute {
							t.Errorf("record %d of shard %d, %s, is dated %v ago", r.Seq, r.Shard, r.Verb, since)
						}
					}
					l, err := n.Agents(t.Context(), api.AgentFilter{})
					if err != nil || len(l.Agents) != 2 {
						t.Fatal(err, l)
					}
					for _, a := range l.Agents {
						if a.State != api.AgentHealthy {
							t.Errorf("agent %s is %s", a.AgentID, a.State)
						}
					}
				}
				c.VerifyLedgers()
			})
		})
	}
}

// checkTimers checks a delay, a lease expiry, a retry and a deadline.
func checkTimers(c *nodetest.Cluster, n *nodetest.Node, agent string) {
	c.T().Helper()
	began := time.Now()
	soon, half := began.Add(300*time.Millisecond), began.Add(30*time.Minute)
	retries := 20
	id := n.MustSubmit(api.TaskSpec{Action: "x", Target: "y", NotBefore: &soon, Deadline: &half, LeaseSeconds: 0.4,
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, InitialDelaySeconds: 0.1}})
	doomed := n.MustSubmit(api.TaskSpec{Action: "other", Target: "y", Deadline: new(began.Add(time.Second))})
	first := n.MustLease(agent)
	if time.Now().Before(soon.Truncate(time.Millisecond)) {
		c.T().Errorf("leased %v before it was due", time.Until(soon))
	}
	if x := n.MustTask(id); x.LeaseExpires != nil && time.Until(*x.LeaseExpires).Abs() > clock.Tolerance*time.Millisecond {
		c.T().Errorf("the lease ends in %v", time.Until(*x.LeaseExpires))
	}
	second := n.MustLease(agent)
	n.MustComplete(agent, second, `"r"`)
	if first.TaskID != id || second.TaskID != id || second.Epoch <= first.Epoch {
		c.T().Fatalf("%+v, then %+v", first, second)
	}
	x, err := n.Task(c.T().Context(), doomed, 60*time.Second)
	if err != nil || x.State != "timed_out" {
		c.T().Errorf("past its deadline it is %s: %v", x.State, err)
	}
}

// The leader's clock steps by 25 hours in both directions. Delays, deadlines, leases and stored
// results are unaffected.
func TestLeaderClockSteps(t *testing.T) {
	const wrong = 25 * time.Hour
	var off atomic.Int64
	off.Store(int64(-wrong))
	nodetest.Run(t, nodetest.Options{Shards: 2, Config: func(cfg *node.Config) {
		if cfg.NodeID == "n3" {
			cfg.Now = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }
		}
	}}, func(t *testing.T, c *nodetest.Cluster) {
		leader, other := c.Nodes[2], c.Nodes[0]
		other.MustRegister("a1", "x:y", "do:it")
		leadAllShards(c, leader)
		later := time.Now().Add(2 * time.Hour)
		due := other.MustSubmit(api.TaskSpec{Action: "other", Target: "z", Deadline: &later})
		delayed := other.MustSubmit(api.TaskSpec{Action: "other", Target: "z", NotBefore: &later})
		held := other.MustSubmit(api.TaskSpec{Action: "do", Target: "it"})
		h := other.MustLease("a1")
		for i, set := range []time.Duration{0, wrong, 0} {
			off.Store(int64(set))
			soon := time.Now().Add(300 * time.Millisecond)
			id := other.MustSubmit(api.TaskSpec{Action: "x", Target: "y", NotBefore: &soon})
			if v := other.MustSettle("a1", other.MustLease("a1"), "complete"); v.Error != nil {
				t.Fatalf("%+v", v.Error)
			}
			if x := other.MustTask(id); x.State != "completed" {
				t.Errorf("%d: a just completed task is %s", i, x.State)
			}
			for id, want := range map[string]string{due: "ready", delayed: "submitted", held: "assigned"} {
				if x := other.MustTask(id); x.State != want {
					t.Errorf("%d: the leader's clock is off by %v: %s, want %s", i, set, x.State, want)
				}
			}
			a, err := other.Agent(t.Context(), "a1")
			if err != nil || a.State != api.AgentHealthy {
				t.Errorf("the agent is %s: %v", a.State, err)
			}
		}
		if v := other.MustSettle("a1", h, "complete"); v.Error != nil {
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
				t.Errorf("record %d of shard %d, %s, is dated %v ago", r.Seq, r.Shard, r.Verb, since)
			}
		}
	})
}

func leadAllShards(c *nodetest.Cluster, n *nodetest.Node) {
	c.T().Helper()
	for shard := range uint32(3) {
		c.TransferLeader(shard, n)
	}
}
