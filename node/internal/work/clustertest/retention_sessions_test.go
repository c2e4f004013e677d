//go:build integration

package clustertest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

func minuteRetention(nodes, shards int) nodetest.Options {
	return nodetest.Options{Nodes: nodes, Shards: shards, Config: func(c *node.Config) { c.TaskRetention = time.Minute }}
}

// finishedTasks submits and cancels some tasks.
func finishedTasks(c *nodetest.Cluster, count int, spec api.TaskSpec) (ids []string) {
	for range count {
		ids = append(ids, c.Submit(spec))
	}
	cancelTasks(c, ids...)
	return ids
}

func cancelTasks(c *nodetest.Cluster, ids ...string) {
	for _, id := range ids {
		must(c.Admin.Cancel(c.T().Context(), id, ""))(c.T())
	}
}

func countStored(c *nodetest.Cluster, ids ...string) (count int) {
	for _, id := range ids {
		if _, err := c.Admin.Task(c.T().Context(), id, 0); err == nil {
			count++
		}
	}
	return count
}

func hasSessionGap(c *nodetest.Cluster, session string) bool {
	page := must(c.Admin.Tasks(c.T().Context(), api.TaskFilter{SessionID: session, Newest: true, Brief: true}))(c.T())
	return slices.ContainsFunc(page.Tasks, func(t api.Task) bool { return t.SessionGap })
}

// evictAfter runs a round of retention as if some time had passed.
func evictAfter(c *nodetest.Cluster, d time.Duration) {
	core := realtime.CoreOf(c.Nodes[0].Node)
	for shard := uint32(1); shard < core.Shards(); shard++ {
		core.Tasks.Evict(shard, core.LedgerMillis()+d.Milliseconds(), ledger.TaskID{})
	}
}

var batchJob = api.TaskSpec{Action: "run", Target: "job", SessionID: "batch"}

func TestRetentionStartsWhenTheSessionEnds(t *testing.T) {
	nodetest.Run(t, minuteRetention(3, 4), func(t *testing.T, c *nodetest.Cluster) {
		slow, early := c.Submit(batchJob), finishedTasks(c, 8, batchJob)
		foreign := batchJob
		foreign.FleetID = "other"
		others := finishedTasks(c, 4, foreign)
		c.Advance(2 * time.Minute)
		expect(t, "early tasks of the open session", countStored(c, early...), 8)
		expect(t, "tasks of another fleet's session", countStored(c, others...), 0)
		cancelTasks(c, slow)
		c.Advance(50 * time.Second)
		expect(t, "early tasks soon after the session's end", countStored(c, early...), 8)
		expect(t, "a gap in the whole session", hasSessionGap(c, "batch"), false)
		c.Advance(time.Minute)
		expect(t, "tasks after the session's retention", countStored(c, append(early, slow)...), 0)
		c.Submit(batchJob)
		expect(t, "a gap in the reused session", hasSessionGap(c, "batch"), false)
	})
}

func TestRetentionStartsWhenTheDependentsEnd(t *testing.T) {
	nodetest.Run(t, minuteRetention(3, 4), func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "run:part")
		var parts []string
		for range 8 {
			parts = append(parts, c.Submit(api.TaskSpec{Action: "run", Target: "part"}))
			c.Nodes[0].MustComplete("w", c.Lease("w"), "1")
		}
		merge := c.Submit(api.TaskSpec{Action: "run", Target: "merge", After: parts[1:]})
		c.Advance(2 * time.Minute)
		expect(t, "dependencies of the waiting task", countStored(c, parts[1:]...), 7)
		expect(t, "tasks without a dependent", countStored(c, parts[0]), 0)
		cancelTasks(c, merge)
		c.Advance(50 * time.Second)
		expect(t, "dependencies soon after its end", countStored(c, parts[1:]...), 7)
		c.Advance(time.Minute)
		expect(t, "dependencies after its retention", countStored(c, parts...), 0)
	})
}

func TestEndlessSessionLosesOldTasksButNoRollback(t *testing.T) {
	nodetest.Run(t, minuteRetention(1, 4), func(t *testing.T, c *nodetest.Cluster) {
		effect := api.TaskSpec{Action: "book", Target: "room", SessionID: "batch", Rollback: []byte(`{"action":"undo"}`)}
		c.Register("w", "book:room")
		undoable := c.Submit(effect)
		c.Nodes[0].MustComplete("w", c.Lease("w"), "1")
		endless, early := c.Submit(batchJob), finishedTasks(c, 8, batchJob)
		evictAfter(c, tasks.MaxRetentionExtension)
		expect(t, "tasks within the bound", countStored(c, early...), 8)
		evictAfter(c, tasks.MaxRetentionExtension+2*time.Minute)
		expect(t, "tasks beyond the bound", countStored(c, early...), 0)
		expect(t, "undoable effects", countStored(c, undoable), 1)
		c.RestartAll()
		expect(t, "a gap", hasSessionGap(c, "batch"), true)

		cancelTasks(c, endless)
		evictAfter(c, 2*time.Minute)
		expect(t, "tasks of the ended session", countStored(c, undoable, endless), 0)
	})
}

func TestSessionGapOutlivesItsMarkedTask(t *testing.T) {
	nodetest.Run(t, minuteRetention(1, 1), func(t *testing.T, c *nodetest.Cluster) {
		c.Submit(batchJob)
		finishedTasks(c, 1, batchJob)
		c.Advance(time.Second)
		marked := c.Submit(batchJob)
		evictAfter(c, 2*tasks.MaxRetentionExtension)
		expect(t, "the newest task's mark", c.Task(marked).SessionGap, true)
		cancelTasks(c, marked)
		evictAfter(c, 2*tasks.MaxRetentionExtension)
		expect(t, "marked tasks beyond the bound", countStored(c, marked), 0)
		expect(t, "a gap", hasSessionGap(c, "batch"), true)
	})
}

func TestSessionGapIsMarkedOnAShardOfOtherNodes(t *testing.T) {
	nodetest.Run(t, minuteRetention(7, 4), func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		must(c.Admin.SetRetention(t.Context(), api.Retention{FleetID: api.DefaultFleet, TasksMillis: time.Minute.Milliseconds(),
			KeysMillis: time.Minute.Milliseconds(), ExtensionMillis: new(int64(0))}))(t)
		var open, finished []string
		for i := range 16 {
			job := batchJob
			job.SessionID = fmt.Sprint("batch-", i)
			job.IdempotencyKey = fmt.Sprint("open-", i) // keys spread a session's tasks over the shards
			open = append(open, c.Submit(job))
			job.IdempotencyKey = fmt.Sprint("finished-", i)
			finished = append(finished, finishedTasks(c, 1, job)...)
		}
		c.Advance(2 * time.Minute)
		expect(t, "finished tasks", countStored(c, finished...), 0)
		for i, id := range open {
			expect(t, fmt.Sprint("a gap in session ", i), c.Task(id).SessionGap, true)
		}
	})
}

func TestOpenSessionYieldsToShortSpace(t *testing.T) {
	const budget = 64 << 20
	for name, fill := range map[string]func(*testing.T, *nodetest.Cluster){
		"disk": func(t *testing.T, c *nodetest.Cluster) {
			f := must(c.Nodes[0].FS.Create(nodetest.DataDir+"/filler", "test"))(t)
			must(f.Write(make([]byte, budget*2/3)))(t)
			c.ExpectCode("", f.Close())
		},
		"step quota": func(t *testing.T, c *nodetest.Cluster) {
			putQuota(c, "default", api.FleetQuota{MaxStepBytes: 2500})
			c.Submit(api.TaskSpec{Action: "store", Target: "file"})
			c.ExpectCode("", nodetest.Err(c.Admin.Register(t.Context(), nodetest.Manifest("storer", 0, "store:file"))))
			l := c.Nodes[0].MustLease("storer")
			upload := api.FileUpload{AgentID: "storer", Epoch: l.Epoch}
			c.ExpectCode("", nodetest.Err(c.Admin.PutFile(t.Context(), l.TaskID, "data", upload, strings.NewReader(strings.Repeat("x", 1800)))))
		},
		"quota": func(t *testing.T, c *nodetest.Cluster) {
			putQuota(c, "default", api.FleetQuota{MaxStoredBytes: 2500})
		},
	} {
		t.Run(name, func(t *testing.T) {
			o := nodetest.Options{Nodes: 1, Config: func(c *node.Config) {
				c.TaskRetention = time.Minute
				c.DiskBudgetBytes = budget
			}}
			nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
				job := batchJob
				job.Input = fmt.Appendf(nil, "%q", strings.Repeat("x", 400))
				c.Submit(job)
				early := finishedTasks(c, 4, job)
				c.Advance(2 * time.Minute)
				expect(t, "tasks while space is ample", countStored(c, early...), 4)
				fill(t, c)
				c.Advance(time.Minute)
				expect(t, "tasks while space is short", countStored(c, early...), 0)
				expect(t, "a gap", hasSessionGap(c, "batch"), true)
			})
		})
	}
}

func TestLargeOpenSessionDoesNotDelayOtherEvictions(t *testing.T) {
	const size = 20_000 // more than a round reads without a deletion
	nodetest.Run(t, nodetest.Options{Nodes: 1, Config: func(c *node.Config) { c.TaskRetention = time.Hour }}, func(t *testing.T, c *nodetest.Cluster) {
		l := &retentionLedger{Services: realtime.CoreOf(c.Nodes[0].Node), tb: t}
		l.add(1, false, oneSession)
		l.add(size, true, oneSession)
		expect(t, "rounds of the first sweep", l.sweep(), 2)
		l.add(10, true, func(int) string { return "" })
		expect(t, "rounds of the next sweep", l.sweep(), 1)
		l.expectFinished(size)
		must(c.Admin.Cancel(t.Context(), l.first.String(), ""))(t)
		l.sweep()
		l.expectFinished(0)
	})
}
