//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// beginWaits returns tasks that wait for a week: in a sleep, for a signal, and after a failure and a release.
func beginWaits(c *nodetest.Cluster) (ids []string) {
	t, week := c.T(), (7 * day).Seconds()
	c.Advance(time.Second)
	c.Register("worker", "x:y")
	for _, kind := range []string{"sleep", "signal", "fail", "release"} {
		ids = append(ids, c.Submit(api.TaskSpec{Action: "x", Target: "y"}))
		l := c.Lease("worker")
		if kind == "fail" || kind == "release" {
			c.Settle("worker", l, api.Settlement{Verdict: kind, RetryAfterSeconds: week})
			continue
		}
		steps := []api.StepRequest{{Name: "wait#1", Signal: kind == "signal", DueInSeconds: &week}}
		if _, err := c.Admin.SaveSteps(t.Context(), l.TaskID, api.StepsRequest{AgentID: "worker", Epoch: l.Epoch, Steps: steps}); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Admin.Suspend(t.Context(), l.TaskID, api.SuspendRequest{AgentID: "worker", Epoch: l.Epoch, Names: []string{"wait#1"}}); err != nil {
			t.Fatal(err)
		}
	}
	return ids
}

func expectWaiting(c *nodetest.Cluster, waiting bool, ids []string) {
	c.T().Helper()
	for i, id := range ids {
		if state := c.Task(id).State; (state != "ready") != waiting {
			c.T().Errorf("wait %d is %s", i, state)
		}
	}
}

// bootAt cuts the power of all nodes, and starts them with the given clock offset.
func bootAt(c *nodetest.Cluster, k *clocks, off time.Duration) {
	for _, n := range c.Nodes {
		n.Kill()
	}
	k.setAll(off)
	for _, n := range c.Nodes {
		n.Restart()
	}
	c.AwaitReady()
	c.Advance(10 * time.Second)
}

func TestWaitsEndOnTimeAfterDaysWithoutPower(t *testing.T) {
	run(t, 0, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
		ids := beginWaits(c)
		bootAt(c, k, 6*day)
		expectWaiting(c, true, ids)
		bootAt(c, k, 7*day+2*time.Hour)
		expectWaiting(c, false, ids)
	})
}

func TestWaitsOnADeviceWithoutABatteryClock(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	for _, boot := range []time.Duration{-20 * year, 0} { // some devices continue from the time of their shutdown
		run(t, 0, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
			early := beginWaits(c)
			bootAt(c, k, boot)
			late := beginWaits(c)
			if len(c.Nodes) > 1 {
				c.MoveLeaders(1)
			}
			k.setAll(8 * day)
			c.Advance(settled)
			expectWaiting(c, false, early)
			expectWaiting(c, true, late)
			bootAt(c, k, 15*day+time.Hour)
			expectWaiting(c, false, late)
		})
	}
}

func TestWaitsUnderAWrongClockKeepTheirLengthThroughARestart(t *testing.T) {
	run(t, 0, func(t *testing.T, c *nodetest.Cluster, k *clocks) {
		bootAt(c, k, -20*year)
		steps := beginWaits(c)[:2]
		c.RestartAll() // writes and loads a checkpoint
		bootAt(c, k, 30*day)
		expectWaiting(c, true, steps)
		bootAt(c, k, 37*day+time.Hour)
		expectWaiting(c, false, steps)
	})
}
