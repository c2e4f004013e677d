//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const megabit = 1_000_000

func profile(name string) func(*node.Config) {
	return func(c *node.Config) { c.NetworkProfile = name }
}

// largeInput returns a JSON value of almost 1 MiB of random data.
func largeInput() json.RawMessage {
	b := make([]byte, 1<<20*3/4-16)
	rand.NewChaCha8([32]byte{}).Read(b)
	input, _ := json.Marshal(b)
	return input
}

// thin settles the cluster on a fast network, and then limits every node to 1 Mbit/s.
func thin(c *nodetest.Cluster) {
	c.AwaitPlacement()
	for _, n := range c.Nodes {
		n.Host.SetUplink(megabit)
	}
}

func sent(c *nodetest.Cluster) (total int) {
	for _, n := range c.Nodes {
		total += n.Host.Sent()
	}
	return total
}

func peerBytes(c *nodetest.Cluster) (total int) {
	for _, n := range c.Running() {
		for _, p := range n.Router().Peers.Peers() {
			total += int(p.SentBytes)
		}
	}
	return total
}

// only returns a client that uses one node, with the CLI's retry timeout.
func only(c *nodetest.Cluster, n *nodetest.Node) *client.Client {
	return c.Client(client.Config{URLs: []string{n.URL}, OnlyURLs: true, Patience: 10 * time.Second})
}

func wantNoElection(t *testing.T, c *nodetest.Cluster, terms uint64) {
	t.Helper()
	if now := c.Terms(); now != terms {
		t.Errorf("the terms rose by %d", now-terms)
	}
}

// smallRequests writes and renews a lease through every node until the returned function is called.
func smallRequests(t *testing.T, c *nodetest.Cluster) (stop func()) {
	c.Register("steady", "hold:on")
	c.Submit(api.TaskSpec{Action: "hold", Target: "on", LeaseSeconds: 5})
	l := c.Lease("steady")
	ctx, cancel := context.WithCancel(t.Context())
	repeat := func(what string, limit time.Duration, f func() error) {
		c.Go(func(context.Context) {
			for ; ctx.Err() == nil; c.Advance(time.Second) {
				began := time.Now()
				if err := f(); ctx.Err() == nil && (err != nil || time.Since(began) > limit) {
					t.Errorf("%s: %v after %v", what, err, time.Since(began))
				}
			}
		})
	}
	for _, n := range c.Nodes {
		cl := only(c, n)
		repeat("small write on "+n.ID, time.Minute, func() error {
			_, err := cl.Submit(ctx, api.TaskSpec{Action: "small", Target: "write"})
			return err
		})
		repeat("renewal on "+n.ID, 2500*time.Millisecond, func() error {
			_, err := cl.Renew(ctx, l.TaskID, api.Claim{AgentID: "steady", Epoch: l.Epoch})
			return err
		})
	}
	return cancel
}

func TestLargeTaskOnAThinLink(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	for _, name := range []string{node.NetworkLAN, node.NetworkWAN} {
		for copies, via := range map[int]string{2: "leader", 3: "follower"} {
			t.Run(name+"/"+via, func(t *testing.T) {
				o := nodetest.Options{Secure: true, Latency: 25 * time.Millisecond, Config: profile(name)}
				nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
					thin(c)
					cl := only(c, map[string]*nodetest.Node{"leader": c.Leader(1), "follower": c.Follower(1)}[via])
					defer smallRequests(t, c)()
					c.Register("worker", "large:task")
					c.Advance(2 * time.Second)
					terms, before, input := c.Terms(), peerBytes(c), largeInput()
					v, err := cl.Submit(t.Context(), api.TaskSpec{Action: "large", Target: "task", Input: input})
					if err != nil {
						t.Fatal(err)
					}
					got, err := cl.Lease(t.Context(), api.LeaseRequest{AgentID: "worker", Max: 1, WaitSeconds: 10})
					if err != nil || len(got.Tasks) != 1 || string(got.Tasks[0].Input) != string(input) {
						t.Fatalf("%d leases, error %v", len(got.Tasks), err)
					}
					c.Settle("worker", got.Tasks[0], api.Settlement{Verdict: "complete"})
					task, err := only(c, c.Leader(1)).Task(t.Context(), v.TaskID, 0) // a follower would fetch another copy
					if err != nil || task.State != "completed" {
						t.Errorf("state %q, error %v", task.State, err)
					}
					c.Advance(10 * time.Second)
					wantNoElection(t, c, terms)
					if n := peerBytes(c) - before; n > copies<<20+512<<10 { // the small requests need the rest
						t.Errorf("the nodes sent %d bytes, want %d copies", n, copies)
					}
				})
			})
		}
	}
}

func TestRestartedFollowerGetsALargeEntryOnce(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 25 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		thin(c)
		leader, follower := c.Leader(1), c.Running(c.Leader(0), c.Leader(1))[0]
		follower.Stop()
		c.Submit(api.TaskSpec{Action: "large", Target: "task", Input: largeInput()})
		before := leader.Host.Sent()
		follower.Restart()
		c.Advance(20 * time.Second)
		if n := leader.Host.Sent() - before; n > 1536<<10 {
			t.Errorf("the leader sent %d bytes", n)
		}
		c.VerifyLedgers()
	})
}

func TestIdleTraffic(t *testing.T) {
	o := nodetest.Options{Secure: true, Latency: 25 * time.Millisecond, Config: profile(node.NetworkWAN)}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		const span = 4 * time.Minute
		c.AwaitPlacement()
		c.Admin.Close()
		c.Advance(90 * time.Second)
		before := sent(c)
		c.Advance(span)
		perDay := (sent(c) - before) * int(24*time.Hour/span)
		if t.Logf("three nodes send %d MB a day", perDay/1e6); perDay > 100e6 {
			t.Error("the limit is 100 MB")
		}
	})
}

func networkCheck(t *testing.T, n *nodetest.Node) api.DoctorCheck {
	t.Helper()
	d, err := n.Doctor(t.Context())
	for _, check := range d.Checks {
		if check.Name == api.CheckPeers && check.Status != "ok" {
			t.Errorf("%s: %s", n.ID, check.Detail)
		}
		if check.Name == "network" {
			return check
		}
	}
	t.Fatalf("no network check: %v", err)
	return api.DoctorCheck{}
}

func TestRollingProfileChange(t *testing.T) {
	profiles := map[string]string{}
	o := nodetest.Options{Shards: 2, Latency: 25 * time.Millisecond, Config: func(c *node.Config) { c.NetworkProfile = profiles[c.NodeID] }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		for i, n := range c.Nodes {
			profiles[n.ID] = node.NetworkWAN
			n.Restart()
			c.AwaitReady()
			c.AwaitPlacement() // every node leads a shard
			terms := c.Terms()
			c.Advance(30 * time.Second)
			wantNoElection(t, c, terms)
			for _, n := range c.Nodes {
				if check := networkCheck(t, n); strings.Contains(check.Detail, "differ") != (i < 2) || (check.Status == "warn") != (i < 2) {
					t.Errorf("%d nodes changed: %+v", i+1, check)
				}
			}
		}
	})
}

func TestDoctorSeesADistantNode(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Nodes[2].Host.SetDelay(600 * time.Millisecond)
		c.Advance(20 * time.Second)
		if check := networkCheck(t, c.Nodes[0]); check.Status != "warn" || !strings.Contains(check.Hint, "wan") {
			t.Errorf("%+v", check)
		}
	})
}

func TestLeadershipStaysNearTheQuorum(t *testing.T) {
	for _, name := range []string{node.NetworkLAN, node.NetworkWAN} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 2, Config: profile(name)}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				far := c.Leader(1)
				far.Host.SetDelay(100 * time.Millisecond)
				c.Eventually("the far leader to hand over", func() error {
					if c.Leader(1) == far {
						return fmt.Errorf("%s leads", far.ID)
					}
					return nil
				})
				leader := c.Leader(1)
				before, _ := leader.Router().Store.ShardStatus(1)
				far.Restart()
				c.Advance(40 * time.Second)
				if after, _ := leader.Router().Store.ShardStatus(1); after.Term != before.Term {
					t.Errorf("the term rose from %d to %d", before.Term, after.Term)
				}
				far.Host.SetDelay(0)
				c.AwaitPlacement()
			})
		})
	}
}

// With a long election timeout, a leader that is cut off keeps its role for many seconds.
func TestCutOffLeaderRenewsNoLease(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Config: profile(node.NetworkWAN)}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		c.Register("worker", "build:go")
		c.Submit(api.TaskSpec{Action: "build", Target: "go", LeaseSeconds: 60})
		l, old := c.Lease("worker"), c.Leader(1)
		c.Advance(5 * time.Second)
		c.Partition(old)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := only(c, old).Renew(ctx, l.TaskID, api.Claim{AgentID: "worker", Epoch: l.Epoch}); err == nil {
			t.Error("the lease was renewed without a quorum")
		}
		if _, err := only(c, c.Leader(1, old)).Renew(t.Context(), l.TaskID, api.Claim{AgentID: "worker", Epoch: l.Epoch}); err != nil {
			t.Errorf("the new leader: %v", err)
		}
	})
}

func TestCutOffNodeDefersAnUnknownToken(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		good, cut := c.Leader(0), c.Follower(0)
		c.Partition(cut)
		token := c.Token(api.NewToken{Name: "new", Roles: []string{api.RoleAdmin}})
		if status, body := cut.Fetch(http.MethodGet, "/v1/tasks", token, ""); status != http.StatusServiceUnavailable {
			t.Errorf("status %d: %s", status, body)
		}
		cl := c.Client(client.Config{URLs: []string{cut.URL, good.URL}, Token: token})
		if _, err := cl.Submit(t.Context(), api.TaskSpec{Action: "build", Target: "go"}); err != nil {
			t.Errorf("the client did not fail over: %v", err)
		}
	})
}
