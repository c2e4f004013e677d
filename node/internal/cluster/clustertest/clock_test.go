//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
	// settled is longer than it takes a cluster to accept a changed clock.
	settled = time.Minute
)

// clocks holds the offset of each node's wall clock.
type clocks [3]atomic.Int64

func (k *clocks) setAll(off time.Duration) {
	for i := range k {
		k[i].Store(int64(off))
	}
}

// run runs a test on secure clusters of one and of three nodes.
func run(t *testing.T, first time.Duration, test func(*testing.T, *nodetest.Cluster, *clocks)) {
	for _, nodes := range []int{1, 3} {
		t.Run(fmt.Sprint(nodes, " nodes"), func(t *testing.T) {
			k := new(clocks)
			k.setAll(first)
			nodetest.Run(t, k.options(nodes), func(t *testing.T, c *nodetest.Cluster) { test(t, c, k) })
		})
	}
}

func (k *clocks) options(nodes int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Secure: true, Config: func(cfg *node.Config) {
		off := &k[cfg.NodeID[1]-'1']
		cfg.Now, cfg.TaskRetention = func() time.Time { return time.Now().Add(time.Duration(off.Load())) }, time.Hour
	}}
}

func clockCheck(c *nodetest.Cluster) api.DoctorCheck {
	d, err := c.Admin.Doctor(c.T().Context())
	for _, check := range d.Checks {
		if check.Name == "clock" {
			return check
		}
	}
	c.T().Fatalf("no clock check: %v", err)
	return api.DoctorCheck{}
}

// checkDurations checks a delay, a retry, a deadline and a reservation, for a caller with the right time.
func checkDurations(c *nodetest.Cluster) {
	t, n := c.T(), c.Nodes[0]
	t.Helper()
	took := func(what string, began time.Time, want time.Duration) {
		t.Helper()
		if got := time.Since(began); got < want*8/10 || got > want+5*time.Second { // ledger time may lag by the length of a restart
			t.Errorf("%s took %v, want %v", what, got, want)
		}
	}
	c.Register("worker", "x:y")
	began := time.Now()
	spec := api.TaskSpec{Action: "x", Target: "y", IdempotencyKey: began.String(), NotBefore: new(began.Add(10 * time.Second)), Deadline: new(began.Add(time.Hour)),
		RetryPolicy: &api.RetryPolicy{InitialDelaySeconds: 4, Backoff: "fixed"}}
	id := c.Submit(spec)
	l := c.Lease("worker")
	took("the delay", began, 10*time.Second)
	began = time.Now()
	n.MustSettle("worker", l, "fail")
	n.MustComplete("worker", c.Lease("worker"), `1`)
	took("the retry", began, 4*time.Second)

	began = time.Now()
	c.AwaitState(c.Submit(api.TaskSpec{Action: "no", Target: "agent", Deadline: new(began.Add(20 * time.Second))}), "timed_out")
	took("the deadline", began, 20*time.Second)

	began = time.Now()
	n.MustReserve(api.NewReservation{AgentID: "a", Name: began.String(), TTLSeconds: 10}, 0)
	if r := n.MustReserve(api.NewReservation{AgentID: "b", Name: began.String(), TTLSeconds: 60}, 30*time.Second); r.State != "held" {
		t.Errorf("the second reservation is %s", r.State)
	}
	took("the reservation", began, 10*time.Second)
	if again := c.Submit(spec); again != id {
		t.Errorf("the same request made task %s and then %s", id, again)
	}
}

func TestBootBehind(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, off := range []time.Duration{-2 * day, -29 * year} {
		t.Run(off.String(), func(t *testing.T) {
			run(t, 0, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
				c.Submit(api.TaskSpec{Action: "earlier", Target: "task"})
				k.setAll(off)
				c.RestartAll()
				checkDurations(c)
				if x := clockCheck(c); x.Status != "warn" || !strings.Contains(x.Detail, "days ahead of the system clock") || x.Hint == "" {
					t.Errorf("%+v", x)
				}
				k.setAll(0)
				c.Advance(settled)
				checkDurations(c)
				if x := clockCheck(c); x.Status != "ok" {
					t.Errorf("after the correction: %+v", x)
				}
				c.VerifyLedgers()
			})
		})
	}
}

func TestBootAheadOnce(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, off := range []time.Duration{3 * time.Hour, year} {
		t.Run(off.String(), func(t *testing.T) {
			run(t, off, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
				c.Submit(api.TaskSpec{Action: "future", Target: "task"})
				k.setAll(0)
				c.RestartAll()
				checkDurations(c)
				if x := clockCheck(c); x.Status != "warn" || !strings.Contains(x.Hint, "backup") {
					t.Errorf("%+v", x)
				}
			})
		})
	}
}

func TestClockSetBackWhileRunning(t *testing.T) {
	run(t, year, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
		k.setAll(0)
		c.Advance(2 * time.Second)
		checkDurations(c) // spans the moment at which the nodes accept the change
		checkDurations(c)
	})
}

func TestOneNodeBootsWithAWrongClock(t *testing.T) {
	k := new(clocks)
	nodetest.Run(t, k.options(3), func(t *testing.T, c *nodetest.Cluster) {
		for _, off := range []time.Duration{-3 * time.Hour, 10 * year} {
			k[0].Store(int64(off))
			c.Nodes[0].Kill()
			c.Nodes[0].Restart()
			c.AwaitReady()
			c.TransferLeader(1, c.Nodes[0])
			checkDurations(c)
			if x := clockCheck(c); x.Status != "warn" || !strings.HasPrefix(x.Detail, "the clock of n1 is") {
				t.Errorf("%+v", x)
			}
			k[0].Store(0)
			c.Advance(settled)
			if x := clockCheck(c); x.Status != "ok" {
				t.Errorf("after the correction: %+v", x)
			}
		}
	})
}

// A jump forward, as after NTP, a suspend or a boot with a wrong clock, takes nothing from its holder.
func TestJumpEndsNoOwnership(t *testing.T) {
	for name, jump := range map[string]func(*nodetest.Cluster, *clocks){
		"running": func(c *nodetest.Cluster, k *clocks) { k.setAll(year) },
		"at boot": func(c *nodetest.Cluster, k *clocks) { k.setAll(year); c.RestartAll() },
		"at boot, then corrected": func(c *nodetest.Cluster, k *clocks) {
			k.setAll(year)
			c.RestartAll()
			c.Advance(10 * time.Second) // long enough for a checkpoint
			k.setAll(0)
			c.RestartAll()
		},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, 0, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
				ctx, n := t.Context(), c.Nodes[0]
				c.Register("a", "x:y")
				finished := c.Submit(api.TaskSpec{Action: "x", Target: "y"})
				n.MustComplete("a", c.Lease("a"), `1`)
				n.MustReserve(api.NewReservation{AgentID: "a", Name: "deploy", TTLSeconds: 180}, 0)
				leader, err := c.Admin.StandForLeader(ctx, api.Candidacy{AgentID: "a", LeaseSeconds: 180}, 10*time.Second)
				if err != nil {
					t.Fatal(err)
				}
				if _, err := c.Admin.SendMessage(ctx, api.Envelope{Sender: api.Correspondent{AgentID: "b"}, Recipient: api.Correspondent{AgentID: "a"},
					TTLSeconds: 180, Message: api.MessageBody{Type: "event", Payload: json.RawMessage(`1`)}}); err != nil {
					t.Fatal(err)
				}
				jump(c, k)
				rival := api.NewReservation{AgentID: "b", Name: "deploy", TTLSeconds: 600}
				for range 90 {
					if r := n.MustReserve(rival, time.Second); r.State != "waiting" {
						t.Fatalf("the rival's reservation is %s", r.State)
					}
				}
				if in, err := c.Admin.Inbox(ctx, "a", "", 0); err != nil || len(in.Messages) != 1 {
					t.Errorf("inbox: %+v, %v", in, err)
				}
				c.Register("b", "x:y")
				if l, err := c.Admin.StandForLeader(ctx, api.Candidacy{AgentID: "b"}, 0); err != nil || l.Term != leader.Term || l.LeaderID != "a" {
					t.Errorf("leader: %+v, %v", l, err)
				}
				if x := c.Task(finished); x.State != "completed" {
					t.Errorf("within its retention, the task is %s", x.State)
				}
				c.Advance(2 * time.Minute)
				if r := n.MustReserve(rival, 0); r.State != "held" {
					t.Errorf("after the holder's time, the rival's reservation is %s", r.State)
				}
				c.VerifyLedgers()
			})
		})
	}
}
