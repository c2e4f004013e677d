package node

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/cluster/clock"
)

// leadAll transfers every shard's leadership to n. The balancer may move it back later.
func (c *testCluster) leadAll(n *Node) {
	c.t.Helper()
	to := n.core.Load().ID.RaftID
	for _, shard := range []uint32{0, 1, 2} {
		c.eventually(fmt.Sprint(n.NodeID(), " leads shard ", shard), func() error {
			for _, x := range c.nodes {
				k := x.core.Load()
				if st, _ := k.Store.ShardStatus(shard); st.Ready && st.Leader == k.ID.RaftID {
					if k.ID.RaftID == to {
						return nil
					}
					return errors.Join(errors.New("asked"), k.Store.TransferLeader(c.t.Context(), shard, to))
				}
			}
			return errors.New("nobody leads")
		})
	}
}

// One node's clock is an hour ahead or behind, as leader and as follower. Leases, delays, retries,
// deadlines, agent health and record times are unaffected.
func TestClockOffByAnHour(t *testing.T) {
	for _, off := range []time.Duration{time.Hour, -time.Hour} {
		t.Run(off.String(), func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 3, func(cfg *Config) {
				if cfg.NodeID == "n3" {
					cfg.Now = func() time.Time { return time.Now().Add(off) }
				}
			})
			c.register(c.nodes[0], "a1", "x:y")
			c.register(c.nodes[2], "a3", "x:y")
			half := time.Now().Add(30 * time.Minute)
			patient := c.submit(c.nodes[0], api.TaskSpec{Action: "other", Target: "z", Deadline: &half})
			for _, leader := range []int{2, 0} {
				c.leadAll(c.nodes[leader])
				c.keepsTime(c.nodes[0], "a1")
				c.keepsTime(c.nodes[2], "a3")
			}
			if x := c.task(c.nodes[1], patient); x.State != "ready" {
				t.Errorf("half an hour before its deadline a task is %s", x.State)
			}
			for _, n := range c.nodes {
				p, err := n.Audit(t.Context(), api.AuditFilter{Shard: -1, Limit: api.MaxPage})
				if err != nil || len(p.Records) < 20 {
					t.Fatal(err, len(p.Records))
				}
				for _, r := range p.Records {
					if since := time.Since(r.Time); since < -clock.Tolerance*time.Millisecond || since > 10*time.Minute {
						t.Errorf("record %d of shard %d, %s, is of %v ago", r.Seq, r.Shard, r.Verb, since)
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
			c.equalLedgers()
		})
	}
}

// keepsTime checks a delay, a lease expiry, a retry and a deadline.
func (c *testCluster) keepsTime(n *Node, agent string) {
	c.t.Helper()
	began := time.Now()
	soon, half := began.Add(300*time.Millisecond), began.Add(30*time.Minute)
	retries := 20
	id := c.submit(n, api.TaskSpec{Action: "x", Target: "y", NotBefore: &soon, Deadline: &half, LeaseSeconds: 0.4,
		RetryPolicy: &api.RetryPolicy{MaxRetries: &retries, InitialDelaySeconds: 0.1}})
	doomed, _ := c.expiring(n, api.TaskSpec{Action: "other", Target: "y"}, time.Second)
	first := c.lease(n, agent, 10)
	if time.Now().Before(soon.Truncate(time.Millisecond)) {
		c.t.Errorf("leased %v before it was due", time.Until(soon))
	}
	if x := c.task(n, id); x.LeaseExpires != nil && time.Until(*x.LeaseExpires).Abs() > clock.Tolerance*time.Millisecond {
		c.t.Errorf("the lease ends in %v", time.Until(*x.LeaseExpires))
	}
	second := c.inLease(n, agent, func(l api.Lease) error {
		if v := c.settle(n, agent, l, "complete"); v.Error != nil {
			return v.Error
		}
		return nil
	})
	if first.TaskID != id || second.TaskID != id || second.Epoch <= first.Epoch {
		c.t.Fatalf("%+v, then %+v", first, second)
	}
	x, err := n.Task(c.t.Context(), doomed, 60*time.Second)
	if err != nil || x.State != "timed_out" {
		c.t.Errorf("past its deadline it is %s: %v", x.State, err)
	}
}
