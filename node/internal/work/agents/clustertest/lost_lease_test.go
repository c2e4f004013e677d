//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const lostLeasePeriod = 20 * time.Second

// eachSingleAttempt runs a test for each kind of ordinary task that fails with its first attempt.
func eachSingleAttempt(t *testing.T, name string, nodes int, test func(*nodetest.Cluster, api.TaskSpec)) {
	noRetry := build(lostLeasePeriod)
	noRetry.RetryPolicy = &api.RetryPolicy{MaxRetries: new(0)}
	bestEffort := build(lostLeasePeriod)
	bestEffort.Guarantee = "best_effort"
	logged := noRetry
	logged.AttemptTimeoutSeconds = 15
	for kind, spec := range map[string]api.TaskSpec{"no retry": noRetry, "best effort": bestEffort, "logged lease": logged} {
		t.Run(name+"/"+kind, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Nodes: nodes, Latency: time.Millisecond}, func(_ *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				c.Register("a", "build:go")
				test(c, spec)
			})
		})
	}
}

// grantToFrozenNode submits a task whose grant never reaches the follower at which the agent waits.
func grantToFrozenNode(c *nodetest.Cluster, follower *nodetest.Node, spec api.TaskSpec) string {
	c.T().Helper()
	leader := c.Leader(1)
	c.CutOneWay(leader.Host, follower.Host)
	id := leader.MustSubmit(spec)
	c.Advance(100 * time.Millisecond)
	if task := leader.MustTask(id); task.AgentID != "a" {
		c.T().Fatalf("the task is %s with the agent %q, want it leased to a", task.State, task.AgentID)
	}
	return id
}

func pollAt(c *nodetest.Cluster, n *nodetest.Node) {
	process := n.Node
	c.Go(func(ctx context.Context) {
		_, _ = process.Lease(ctx, api.LeaseRequest{AgentID: "a", WaitSeconds: 30}) // the node stops first
	})
	c.Advance(100 * time.Millisecond)
}

func expectAttempts(c *nodetest.Cluster, id, state string, attempts int) {
	c.T().Helper()
	if task := c.Leader(1).MustTask(id); task.State != state || int(task.Attempts) != attempts {
		c.T().Fatalf("the task is %s after %d attempts (%s), want %s after %d", task.State, task.Attempts, task.LastError, state, attempts)
	}
}

func TestUndeliveredLeaseUsesNoAttempt(t *testing.T) {
	for name, fault := range map[string]func(*nodetest.Cluster, *nodetest.Node){
		"kill": func(_ *nodetest.Cluster, n *nodetest.Node) {
			n.Kill()
			n.Restart()
		},
		"planned restart": func(_ *nodetest.Cluster, n *nodetest.Node) { n.Restart() },
		"stays down":      func(_ *nodetest.Cluster, n *nodetest.Node) { n.Kill() },
		"rolling restart": func(c *nodetest.Cluster, n *nodetest.Node) {
			n.Restart()
			c.Heal()
			c.Advance(7 * time.Second)
			c.Leader(1).Restart()
		},
	} {
		eachSingleAttempt(t, name, 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
			follower := c.Follower(1)
			pollAt(c, follower)
			id := grantToFrozenNode(c, follower, spec)
			fault(c, follower)
			c.Heal()
			c.Advance(2 * lostLeasePeriod)
			expectAttempts(c, id, "ready", 0)
		})
	}
}

// The cluster cannot tell a response that was lost with the node from one that the agent has ignored.
func TestLeaseLostWithItsLeaderUsesNoAttempt(t *testing.T) {
	for name, nodes := range map[string]int{"single node": 1, "three nodes": 3} {
		eachSingleAttempt(t, name, nodes, func(c *nodetest.Cluster, spec api.TaskSpec) {
			leader := c.Leader(1)
			id := c.Submit(spec)
			leader.MustLease("a")
			leader.Kill()
			leader.Restart()
			c.Advance(2 * lostLeasePeriod)
			expectAttempts(c, id, "ready", 0)
		})
	}
}

func TestLeaseInDoubtLastsItsPeriod(t *testing.T) {
	eachSingleAttempt(t, "kill", 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
		follower := c.Follower(1)
		id := c.Submit(spec)
		held := follower.MustLease("a")
		follower.Kill()
		follower.Restart()
		c.Advance(14 * time.Second)
		if task := c.Leader(1).MustTask(id); task.AgentID != "a" || task.Epoch != held.Epoch {
			c.T().Fatalf("the task is %s at epoch %d, want it leased at %d", task.State, task.Epoch, held.Epoch)
		}
		follower.MustComplete("a", held, `"done"`)
		expectAttempts(c, id, "completed", 1)
	})
}

// The agent may have taken another task meanwhile, so a revived lease could exceed its concurrency limit.
func TestExpiredLeaseInDoubtAcceptsOnlyItsResult(t *testing.T) {
	eachSingleAttempt(t, "kill", 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
		follower, leader := c.Follower(1), c.Leader(1)
		id := c.Submit(spec)
		held := follower.MustLease("a")
		follower.Kill()
		follower.Restart()
		c.Advance(2 * lostLeasePeriod)
		c.ExpectCode("stale_lease", nodetest.Err(leader.Start(c.T().Context(), id, api.Claim{AgentID: "a", Epoch: held.Epoch})))
		expectAttempts(c, id, "ready", 0)
		if spec.AttemptTimeoutSeconds == 0 { // otherwise the result comes after the attempt's time limit
			leader.MustComplete("a", held, `"done"`)
			expectAttempts(c, id, "completed", 1)
		}
	})
}

// Format 7 accepts a late result only after an expiry that has used an attempt.
func TestExpiredLoggedLeaseInDoubtAcceptsItsResult(t *testing.T) {
	for format, attempts := range map[int]int{ledger.Format7: 1, ledger.Format8: 0} {
		options := nodetest.Options{Nodes: 1, MaxFormat: func(string) uint8 { return ledger.FormatNow }}
		options.Config = func(cfg *node.Config) { cfg.HoldFormat = format }
		t.Run(fmt.Sprint("format ", format), func(t *testing.T) {
			nodetest.Run(t, options, func(_ *testing.T, c *nodetest.Cluster) {
				c.Register("a", "build:go")
				spec := build(lostLeasePeriod)
				spec.AttemptTimeoutSeconds = 600
				leader := c.Leader(1)
				id := c.Submit(spec)
				held := leader.MustLease("a")
				leader.Kill()
				leader.Restart()
				c.Advance(2 * lostLeasePeriod)
				expired := leader.MustTask(id)
				leader.MustComplete("a", held, `"done"`)
				expectAttempts(c, id, "completed", 1)
				if expired.State != "ready" || int(expired.Attempts) != attempts {
					c.T().Fatalf("the expired task was %s after %d attempts, want ready after %d", expired.State, expired.Attempts, attempts)
				}
			})
		})
	}
}

func TestDeliveredLeaseUsesAnAttempt(t *testing.T) {
	eachSingleAttempt(t, "started after the restart", 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
		follower := c.Follower(1)
		id := c.Submit(spec)
		held := follower.MustLease("a")
		follower.Kill()
		follower.Restart()
		c.Advance(7 * time.Second)
		c.ExpectCode("", nodetest.Err(follower.Start(c.T().Context(), id, api.Claim{AgentID: "a", Epoch: held.Epoch})))
		c.Advance(2 * lostLeasePeriod)
		expectAttempts(c, id, "failed", 1)
	})
	eachSingleAttempt(t, "before the only node fails", 1, func(c *nodetest.Cluster, spec api.TaskSpec) {
		id := c.Submit(spec)
		c.Lease("a")
		c.Advance(time.Second)
		c.Nodes[0].Kill()
		c.Nodes[0].Restart()
		c.Advance(2 * lostLeasePeriod)
		expectAttempts(c, id, "failed", 1)
	})
}

func TestWorkerRunsTheTaskThatItsNodeLost(t *testing.T) {
	for name, stop := range map[string]func(*nodetest.Node){"kill": (*nodetest.Node).Kill, "planned restart": (*nodetest.Node).Stop} {
		eachSingleAttempt(t, name, 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
			o, follower := observe(c), c.Follower(1)
			o.worker("a", follower, true)
			id := grantToFrozenNode(c, follower, spec)
			stop(follower)
			c.Heal()
			follower.Restart()
			c.Advance(10 * time.Second)
			if task := c.Task(id); task.State != "running" {
				c.T().Fatalf("the task is %s (%s), want running", task.State, task.LastError)
			}
			o.completesOnce(c.T(), id, "a")
		})
	}
}

// omitLease lets the agent take a task in a session, and resume that session without the task: on the next node, or
// after a planned restart of the only node.
func omitLease(c *nodetest.Cluster, start bool) {
	c.T().Helper()
	session := openSession(c, c.Nodes[0], "a", "", "build:go")
	welcome, _ := session.Welcome()
	got, err := session.Take(c.T().Context(), 1)
	c.ExpectCode("", err)
	if start {
		held := api.Held{TaskID: got[0].TaskID, Epoch: got[0].Epoch}
		c.ExpectCode("", nodetest.Err(session.Claim(c.T().Context(), []api.HeldClaim{{Held: held, Start: true}})))
	}
	c.Advance(time.Second)
	if len(c.Nodes) == 1 {
		c.Nodes[0].Restart()
		c.AwaitReady()
	}
	openSession(c, c.Nodes[1%len(c.Nodes)], "a", welcome.Resume, "build:go")
	c.Advance(6 * time.Second)
}

func TestResumedSessionReturnsOmittedLeases(t *testing.T) {
	for name, nodes := range map[string]int{"single node": 1, "three nodes": 3} {
		eachSingleAttempt(t, name, nodes, func(c *nodetest.Cluster, spec api.TaskSpec) {
			id := c.Submit(spec)
			omitLease(c, false)
			expectAttempts(c, id, "ready", 0)
			omitLease(c, true)
			expectAttempts(c, id, "failed", 1)
		})
	}
	eachSingleAttempt(t, "at most three times", 3, func(c *nodetest.Cluster, spec api.TaskSpec) {
		id := c.Submit(spec)
		for range 3 {
			omitLease(c, false)
			expectAttempts(c, id, "ready", 0)
		}
		omitLease(c, false)
		expectAttempts(c, id, "failed", 1)
	})
}

func TestLostLeaseOfAnEffectIsUnknown(t *testing.T) {
	for name, lose := range map[string]func(*nodetest.Cluster){
		"omitted": func(c *nodetest.Cluster) { omitLease(c, false) },
		"node killed": func(c *nodetest.Cluster) {
			follower := c.Follower(1)
			follower.MustLease("a")
			follower.Kill()
			follower.Restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
				c.Register("a", "build:go")
				c.ExpectCode("", nodetest.Err(c.Admin.PutFleet(t.Context(), api.Fleet{FleetID: api.DefaultFleet, AutoApprove: []string{"build:*"}})))
				spec := build(lostLeasePeriod)
				spec.Guarantee = "exactly_once"
				spec.Verify = []byte(`{"person":"ann"}`)
				id := c.Submit(spec)
				lose(c)
				c.Advance(2 * lostLeasePeriod)
				expectAttempts(c, id, "unknown", 0)
			})
		})
	}
}

// Each crash also ends the leader that counts the lost leases.
func TestTaskThatCrashesItsLeaderFails(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("a", "build:go")
		spec := build(lostLeasePeriod)
		spec.Guarantee = "best_effort"
		spec.AttemptTimeoutSeconds = 600
		id := c.Submit(spec)
		for crashes := 0; c.Task(id).State != "failed"; crashes++ {
			if crashes == 4 {
				t.Fatalf("the task is %s after four crashes, want failed", c.Task(id).State)
			}
			leader := c.Leader(1)
			leader.MustLease("a")
			leader.Kill()
			leader.Restart()
			c.Advance(2 * lostLeasePeriod)
		}
	})
}
