//go:build integration

package clustertest_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/internal/nodetest/realtime"
	"github.com/quorate/quorate/node/internal/work/tasks"
)

// tasksOn returns those of the tasks that are on a shard, of which there must be some.
func tasksOn(c *nodetest.Cluster, shard uint32, ids []string) []string {
	ids = slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return c.ShardOf(id) != shard })
	if len(ids) == 0 {
		c.T().Fatalf("no task is on shard %d", shard)
	}
	return ids
}

// planOutage finds two nodes without which one task shard is down, while another and the control shard are up.
func planOutage(c *nodetest.Cluster) (victims []*nodetest.Node, up, down uint32) {
	r := c.Nodes[0].Router()
	for i, a := range c.Nodes {
		for _, b := range c.Nodes[:i] {
			var live, lost []uint32
			for shard := range r.Shards() {
				p, _ := r.Placement(shard)
				if len(p.Voters) == 3 && slices.Contains(p.Voters, a.Router().ID.RaftID) && slices.Contains(p.Voters, b.Router().ID.RaftID) {
					lost = append(lost, shard)
				} else {
					live = append(live, shard)
				}
			}
			if len(lost) > 0 && len(live) > 1 && live[0] == 0 {
				return []*nodetest.Node{a, b}, live[1], lost[0]
			}
		}
	}
	c.T().Fatal("no two nodes stop only some of the task shards")
	return nil, 0, 0
}

func TestShardOutageKeepsOnlyTasksThatMayHaveRelativesThere(t *testing.T) {
	nodetest.Run(t, minuteRetention(5, 4), func(t *testing.T, c *nodetest.Cluster) {
		must(c.Admin.SetReplication(t.Context(), api.Replication{Factor: 3}))(t)
		c.Advance(time.Minute)
		c.AwaitPlacement()
		victims, up, down := planOutage(c)
		c.Register("w", "run:part")
		parts := submitKeyed(c, "part", 16, api.TaskSpec{Action: "run", Target: "part"})
		for range parts {
			c.Nodes[0].MustComplete("w", c.Lease("w"), "1")
		}
		parts = tasksOn(c, up, parts)
		merges := submitKeyed(c, "merge", 16, api.TaskSpec{Action: "run", Target: "merge", After: parts})
		waiting := tasksOn(c, down, merges)[0]
		cancelTasks(c, slices.DeleteFunc(merges, func(id string) bool { return id == waiting })...)
		job := api.TaskSpec{Action: "run", Target: "job"}
		plain := tasksOn(c, up, submitKeyed(c, "plain", 16, job))
		members := tasksOn(c, up, submitKeyed(c, "member", 16, batchJob))
		cancelTasks(c, slices.Concat(plain, members)...)
		c.Advance(time.Second)
		for _, n := range victims {
			n.Kill()
		}

		c.Advance(2 * time.Minute)
		expect(t, "tasks without relatives", countStored(c, plain...), 0)
		expect(t, "dependencies of a task on the lost shard", countStored(c, parts...), len(parts))
		expect(t, "members of a session", countStored(c, members...), len(members))
		core := realtime.CoreOf(c.Leader(up).Node)
		core.Tasks.Evict(up, core.LedgerMillis()+tasks.MaxRetentionExtension.Milliseconds(), ledger.TaskID{})
		expect(t, "tasks beyond the bound", countStored(c, slices.Concat(parts, members)...), 0)
	})
}

func TestBeforeFormat8OnlyUndoableEffectsWaitForTheirSession(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format7)
	o := minuteRetention(1, 4)
	o.MaxFormat = func(string) uint8 { return uint8(format.Load()) }
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.Register("w", "book:room")
		undoable := c.Submit(api.TaskSpec{Action: "book", Target: "room", SessionID: "batch", Rollback: []byte(`{"action":"undo"}`)})
		c.Nodes[0].MustComplete("w", c.Lease("w"), "1")
		slow, early := c.Submit(batchJob), finishedTasks(c, 8, batchJob)
		c.Advance(2 * time.Minute)
		expect(t, "early tasks of the open session", countStored(c, early...), 0)
		expect(t, "undoable effects of the open session", countStored(c, undoable), 1)
		cancelTasks(c, slow)
		c.Advance(20 * time.Second)
		expect(t, "undoable effects of the ended session", countStored(c, undoable), 0)

		format.Store(ledger.Format8)
		c.Submit(batchJob)
		early = finishedTasks(c, 8, batchJob)
		c.Advance(2 * time.Minute)
		expect(t, "early tasks after the upgrade", countStored(c, early...), 8)
	})
}
