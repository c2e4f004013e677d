//go:build integration

package clustertest_test

import (
	"testing"
	"time"

	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// An outage delays a task after the runner has read the clock. That task is late, so the outage's other times must wait
// for it.
func TestCatchUpSkipsNoTimeOfAShortOutage(t *testing.T) {
	stallLogs := func(nodes []*nodetest.Node) {
		for _, n := range nodes {
			n.StallLog(2 * time.Second)
		}
	}
	hasFired := func(s api.Schedule) bool { return s.Counts.Fired > 0 }
	for name, outage := range map[string]func(*nodetest.Cluster){
		"slow commit": func(c *nodetest.Cluster) {
			stallLogs(c.Nodes)
			await(c, "s", hasFired)
		},
		"election in the control shard, then a new runner": func(c *nodetest.Cluster) {
			controlLeader := c.Follower(1)
			c.TransferLeader(0, controlLeader)
			stallLogs(c.Running(controlLeader)) // delays the election, while the task shard keeps its leader
			controlLeader.Kill()
			await(c, "s", hasFired)
			c.MoveLeaders(1)
		},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Shards: 1, DiskFaults: true}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				c.Advance(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
				first := *putSchedule(c, api.Schedule{Name: "s", Cron: "* * * * * *", Task: tick, Overlap: api.OverlapSkip, Missed: api.MissedAll}).NextAt
				c.Advance(time.Until(first) - 500*time.Millisecond)
				outage(c)
				c.Advance(2 * time.Second) // the runner meets the unfinished task
				if s := await(c, "s", func(api.Schedule) bool { return true }); s.Counts.Skipped != 0 {
					t.Fatalf("%d times were skipped, want none: %+v", s.Counts.Skipped, s.Recent)
				}
				work(c).await(c, first, time.Now(), 1)
			})
		})
	}
}

// The runner reads the clock before it waits for the control shard, so that reading may predate a resumption.
func TestTimesOfAPauseDoNotFireAfterTheRunnerHasWaited(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		runner, controlLeader := c.Leader(1), c.Follower(1)
		c.TransferLeader(0, controlLeader)
		busy := api.TaskSpec{Action: "other", Target: "it"}
		putSchedule(c, api.Schedule{Name: "busy", Cron: "* * * * * *", Task: busy, Overlap: api.OverlapAllow})
		putSchedule(c, api.Schedule{Name: "s", Cron: "* * * * * *", Task: tick, Overlap: api.OverlapAllow, Missed: api.MissedAll, Paused: new(true)})
		awaitMore(c, "busy")
		c.Cut(runner.Host, controlLeader.Host)
		c.Advance(3 * time.Second)
		resumed := time.Now()
		c.ExpectCode("", nodetest.Err(c.ClientOf(controlLeader).ResumeSchedule(t.Context(), api.ScheduleRef{Name: "s"})))
		c.Heal()
		for _, f := range awaitMore(c, "s").Recent {
			if f.Outcome == api.FiringFired && !f.At.After(resumed) {
				t.Errorf("%v has fired, want no time before the resumption at %v", f.At, resumed)
			}
		}
	})
}
