//go:build integration

package clustertest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/client"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var tick = api.TaskSpec{Action: "tick", Target: "it"}

func putSchedule(c *nodetest.Cluster, s api.Schedule) api.Schedule {
	c.T().Helper()
	out, err := c.Admin.PutSchedule(c.T().Context(), s)
	c.ExpectCode("", err)
	return out
}

// await returns a schedule of the default fleet once it meets a condition.
func await(c *nodetest.Cluster, name string, ok func(api.Schedule) bool) (s api.Schedule) {
	c.T().Helper()
	c.Eventually("schedule "+name, func() (err error) {
		if s, err = c.Admin.Schedule(c.T().Context(), "", name); err == nil && (s.Counts == nil || !ok(s)) {
			err = fmt.Errorf("%+v with counts %+v", s, s.Counts)
		}
		return err
	})
	return s
}

func awaitMore(c *nodetest.Cluster, name string) api.Schedule {
	c.T().Helper()
	before := await(c, name, func(api.Schedule) bool { return true }).Counts.Fired
	return await(c, name, func(s api.Schedule) bool { return s.Counts.Fired > before+1 })
}

// ticks completes scheduled tasks and records their times.
type ticks struct {
	sync.Mutex
	tasks map[int64]string // by Unix time
}

func work(c *nodetest.Cluster) *ticks {
	seen := &ticks{tasks: map[int64]string{}}
	c.StartWorker(c.Client(client.Config{}), client.WorkConfig{Manifest: c.Manifest("w", "tick:it"), Handler: func(_ context.Context, t *client.Task) (any, error) {
		var about struct{ Schedule api.ScheduledTime }
		err := json.Unmarshal(t.Context, &about)
		seen.Lock()
		defer seen.Unlock()
		at := about.Schedule.At.Unix()
		if first := seen.tasks[at]; err != nil || first != "" && first != t.TaskID {
			c.T().Errorf("%s fired as %s and as %s: %v", t.Context, first, t.TaskID, err)
		}
		seen.tasks[at] = t.TaskID
		return nil, nil
	}})
	return seen
}

func (s *ticks) await(c *nodetest.Cluster, from, through time.Time, step int64) {
	c.T().Helper()
	c.Eventually("a task for every time", func() error {
		s.Lock()
		defer s.Unlock()
		for at := from.Unix(); at <= through.Unix(); at += step {
			if s.tasks[at] == "" {
				return fmt.Errorf("none for %v", time.Unix(at, 0))
			}
		}
		return nil
	})
}

func TestEveryTimeFiresOnceThroughFaults(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Latency: 40 * time.Millisecond}, func(t *testing.T, c *nodetest.Cluster) {
		seen := work(c)
		first := *putSchedule(c, api.Schedule{Name: "s", Cron: "* * * * * *", Task: tick, Overlap: "allow", Missed: "all"}).NextAt
		_, err := c.Nodes[0].SetRetention(t.Context(), api.Retention{FleetID: "default", TasksMillis: 60_000, KeysMillis: 60_000})
		c.ExpectCode("", err)
		for _, phase := range []time.Duration{10, 60, 100, 140} { // each stage of a firing, which takes a few round trips
			awaitMore(c, "s")
			leader := c.Leader(1)
			c.Advance(time.Until(time.Now().Truncate(time.Second).Add(time.Second + phase*time.Millisecond)))
			leader.Kill()
			c.Advance(3 * time.Second)
			leader.Restart()
			c.AwaitReady()
		}
		c.Partition(c.Leader(1)) // the stale leader returns after retention has deleted the tasks that it would repeat
		c.Advance(90 * time.Second)
		c.Heal()
		c.MoveLeaders(0, 1)
		c.RestartAll()
		s := awaitMore(c, "s")
		seen.await(c, first, s.Recent[0].At, 1)
		if n := s.Counts; n.Skipped+n.Rejected != 0 || n.Fired > s.Recent[0].At.Unix()-first.Unix()+2 {
			t.Errorf("%+v from %v to %v", n, first, s.Recent[0].At)
		}
		c.VerifyLedgers()
	})
}

func TestRestoreSkipsTimesThatMayHaveFired(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		work(c)
		putSchedule(c, api.Schedule{Name: "s", Cron: "@every 2s", Task: tick, Overlap: "allow", Missed: "all"})
		awaitMore(c, "s")
		backup := c.Backup()
		awaitMore(c, "s")
		c.Restore(node.RestoreConfig{Backup: backup})
		s := awaitMore(c, "s")
		for _, f := range s.Recent {
			if f.Reason == api.SkipRestored && f.Count >= 2 {
				return
			}
		}
		t.Errorf("%+v", s.Recent)
	})
}

func TestClockJumpsYearsAndReturns(t *testing.T) {
	var offset atomic.Int64
	wrong := func(cfg *node.Config) {
		cfg.Now = func() time.Time { return time.Now().Add(time.Duration(offset.Load())) }
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: wrong}, func(t *testing.T, c *nodetest.Cluster) {
		work(c)
		putSchedule(c, api.Schedule{Name: "s", Cron: "*/5 * * * * *", Task: tick, Overlap: "allow"})
		awaitMore(c, "s")
		offset.Store(int64(5 * 365 * 24 * time.Hour))
		s := await(c, "s", func(s api.Schedule) bool { return time.Until(s.Recent[0].At) > time.Hour })
		if s.Counts.Fired > 20 || s.Counts.Skipped != api.MaxScheduleCatchUp {
			t.Errorf("%+v", s.Counts)
		}
		offset.Store(0)
		onTime := func(s api.Schedule) bool {
			return time.Since(s.Recent[0].At).Abs() < time.Second && s.Recent[0].TaskID != ""
		}
		await(c, "s", onTime)
		c.RestartAll()
		awaitMore(c, "s")
		await(c, "s", onTime)
	})
}

func TestDeletionLeavesNoCursor(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		putSchedule(c, api.Schedule{Name: "s", Cron: "@every 1s", Task: tick, Overlap: "allow"})
		awaitMore(c, "s")
		c.ExpectCode("", c.Admin.RemoveSchedule(t.Context(), "", "s"))
		c.Eventually("the cursor to be deleted", func() (err error) {
			c.Nodes[0].Router().TaskShard(1).View(func(s *ledger.Tasks) {
				if n := len(s.ScheduleCursors()); n > 0 {
					err = fmt.Errorf("%d cursors", n)
				}
			})
			return err
		})
		c.ExpectCode("resource_not_found", nodetest.Err(c.Admin.Schedule(t.Context(), "", "s")))
	})
}
