//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/ledger/proof"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/backup"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// callChildren creates keyed children for a lease, and returns their IDs.
func callChildren(c *nodetest.Cluster, l api.Lease, specs []api.TaskSpec) (ids []string) {
	c.T().Helper()
	r := api.StepsRequest{AgentID: "a", Epoch: l.Epoch}
	for _, s := range specs {
		r.Steps = append(r.Steps, api.StepRequest{Name: s.IdempotencyKey, Task: &s, Detached: true})
	}
	c.ExpectCode("", nodetest.Err(c.Admin.SaveSteps(c.T().Context(), l.TaskID, r)))
	c.Eventually("the children", func() error {
		page, err := c.Nodes[0].Steps(c.T().Context(), l.TaskID, 0, 0)
		ids = nil
		for _, s := range page.Steps {
			ids = append(ids, s.TaskID)
		}
		if len(ids) != len(specs) || slices.Contains(ids, "") {
			return fmt.Errorf("%+v, %v", page.Steps, err)
		}
		return nil
	})
	return ids
}

func TestGrowthKeepsChildrenForksAndActions(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		fork := func(id string) string {
			task, err := c.Admin.Fork(t.Context(), id, api.ForkRequest{Key: "again"})
			c.ExpectCode("", err)
			return task.TaskID
		}
		// Each call repeats the requests of a smaller one.
		work := func(count int) (ids []string) {
			c.Register("a", "parent:y")
			c.Submit(api.TaskSpec{Action: "parent", Target: "y"})
			l := c.Lease("a")
			for _, id := range callChildren(c, l, keyedSpecs("child", count)) {
				ids = append(ids, id, fork(id))
			}
			c.Nodes[0].MustComplete("a", l, "1")
			for _, s := range keyedSpecs("action", count) {
				ids = append(ids, c.Nodes[1].MustDeclare(api.ActionRequest{TaskSpec: s, AgentID: "b"}).TaskID)
			}
			foreign := anyTask
			foreign.IdempotencyKey = ledger.NewTaskID(7, 1, 1).String()
			return append(ids, c.Submit(foreign))
		}
		before := work(8)
		growToSix(c)
		after := work(24)
		if slices.ContainsFunc(before, func(id string) bool { return id == "" || !slices.Contains(after, id) }) || c.ShardOf(slices.Max(after)) <= 2 {
			t.Errorf("tasks before: %v\nafter: %v", before, after)
		}
		for range 8 { // a task's ID is its default key, in every shard
			v, err := c.Nodes[0].Submit(t.Context(), []api.TaskSpec{anyTask}, "")
			c.ExpectCode("", err)
			repeat := anyTask
			repeat.IdempotencyKey = v[0].TaskID
			if id := c.Nodes[5].MustSubmit(repeat); id != v[0].TaskID {
				t.Errorf("the key %s created %s", v[0].TaskID, id)
			}
		}
	})
}

func TestGrowthKeepsNamedStateAndAudit(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		ctx, hook := t.Context(), c.NewReceiver()
		c.ExpectCode("", nodetest.Err(c.Admin.AllowHost(ctx, hook.Host.IP())))
		c.ExpectCode("", nodetest.Err(c.Admin.PutWebhook(ctx, api.NewWebhook{Name: "h", URL: hook.URL, States: []string{"completed"}})))
		c.ExpectCode("", nodetest.Err(c.Admin.PutLimit(ctx, api.Limit{Name: "one", RunningEach: 1})))
		c.ExpectCode("", nodetest.Err(c.Admin.PutSchedule(ctx, api.Schedule{Name: "s", Cron: "@every 2s", Overlap: "allow", Task: api.TaskSpec{Action: "tick", Target: "y"}})))
		began, older := time.Now(), auditCheckpoint(c)
		var streamed atomic.Int64
		second := c.Nodes[1]
		c.Go(func(ctx context.Context) {
			_ = second.Events(ctx, api.EventRequest{}, func(string) {}, func(e api.Event) error {
				if e.Record.Verb == ledger.VerbComplete {
					streamed.Add(1)
				}
				return nil
			})
		})
		growToSix(c)

		book, specs := keyBook{}, keyedSpecs("limited", 16)
		for i := range specs {
			specs[i].Limit = &api.TaskLimit{Name: "one", Key: "k"}
		}
		c.ExpectCode("", book.submit(t, c.Admin, specs))
		c.Register("a", "x:y")
		for range specs {
			l := c.Lease("a")
			c.Advance(time.Second)
			if page, err := c.Nodes[4].Tasks(ctx, api.TaskFilter{Action: "x", States: []string{"ready"}}); err != nil || len(page.Tasks) > 0 {
				t.Fatalf("the limit admits %d more tasks: %v", len(page.Tasks), err)
			}
			c.Nodes[5].MustComplete("a", l, "1")
		}
		c.Advance(12 * time.Second)
		if got := len(hook.Deliveries()); got != len(specs) || int(streamed.Load()) != got {
			t.Errorf("%d webhook deliveries and %d events, want %d", got, streamed.Load(), len(specs))
		}
		c.Nodes[0].Router().Control.View(func(x *ledger.Control) {
			for _, id := range book {
				if x.TallyLog().Upto[c.ShardOf(id)] == 0 {
					t.Errorf("trust scores lack task %s", id)
				}
			}
		})
		page, err := c.Nodes[3].Tasks(ctx, api.TaskFilter{Action: "tick", Limit: api.MaxPage})
		if want := int(time.Since(began).Seconds() / 2); err != nil || len(page.Tasks) < want-1 || len(page.Tasks) > want+1 {
			t.Errorf("the schedule created %d tasks, want %d: %v", len(page.Tasks), want, err)
		}

		newer := auditCheckpoint(c)
		c.ExpectCode("", verifyExport(c, older, older))
		c.ExpectCode("", verifyExport(c, newer, older))
		dropped := *newer
		dropped.Shards = newer.Shards[:2]
		if verifyExport(c, &dropped, newer) == nil {
			t.Error("a checkpoint may drop shards")
		}
	})
}

func auditCheckpoint(c *nodetest.Cluster) *proof.Checkpoint {
	signed, err := c.Nodes[0].Checkpoint(c.T().Context())
	c.ExpectCode("", err)
	text, _, _ := strings.Cut(string(signed), "\n\n")
	cp, err := proof.ParseCheckpoint(text + "\n")
	c.ExpectCode("", err)
	return &cp
}

func verifyExport(c *nodetest.Cluster, cp, older *proof.Checkpoint) error {
	sizes := map[uint32]uint64{}
	for _, h := range cp.Shards {
		sizes[h.Shard] = h.Size
	}
	var export bytes.Buffer
	c.ExpectCode("", c.Nodes[0].Node.Export(c.T().Context(), sizes, &export))
	return nodetest.Err(proof.VerifyExtension(&export, cp, older, ""))
}

// pausedSource calls a function before the first copy of a shard.
type pausedSource struct {
	backup.Source
	before map[uint32]func()
}

func (s pausedSource) Backup(ctx context.Context, shard uint32) (io.ReadCloser, error) {
	if fn := s.before[shard]; fn != nil {
		delete(s.before, shard)
		fn()
	}
	return s.Source.Backup(ctx, shard)
}

// The backup starts again when shards are announced. It then copies the old shard before its fence, and the new ones
// after they have keys.
func TestGrowthDuringABackup(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		book := keyBook{}
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("old", 20)))
		source := pausedSource{c.Admin, map[uint32]func(){
			1: func() {
				joinNodes(c, 3)
				awaitGrowth(c, 8, ledger.GrowthAnnounce)
				c.Nodes[5].Kill()
			},
			2: func() {
				c.Nodes[5].Restart()
				awaitGrowth(c, 8, ledger.GrowthOpen)
				c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("new", 40)))
				maps.DeleteFunc(book, func(key, id string) bool { return strings.HasPrefix(key, "new") && c.ShardOf(id) == 1 })
			},
		}}
		path, m, err := backup.Write(t.Context(), source, t.TempDir(), time.Now())
		if err != nil || m.Shards != 9 {
			t.Fatalf("%d shards, %v", m.Shards, err)
		}
		c.Restore(node.RestoreConfig{Backup: path}, c.Nodes[:3]...)
		book.check(c)
		c.AddNode() // its replicas have the restored cluster's founders
		c.RemoveNode(c.Nodes[1])
		book.check(c)
	})
}

func TestGrowthBetweenRestores(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Shards: 2}, func(t *testing.T, c *nodetest.Cluster) {
		book := keyBook{}
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("old", 20)))
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		growToSix(c)
		c.Leader(8).Router().TaskShard(8).View(func(x *ledger.Tasks) {
			if x.LostUntilMillis() == 0 {
				t.Error("a new shard does not know of the lost history")
			}
		})
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("new", 40)))
		c.VerifyLedgers()
		var dirs []string
		for _, n := range c.Nodes[1:] {
			n.Kill()
			dirs = append(dirs, n.Export())
		}
		c.Restore(node.RestoreConfig{Survivors: dirs}, c.Nodes[:3]...)
		book.check(c)
	})
}

// A lost shard starts empty, but must still pass its former keys on to their new owners.
func TestGrownClusterKeepsKeysWithoutTheirFirstOwner(t *testing.T) {
	nodetest.Run(t, nodetest.Options{}, func(t *testing.T, c *nodetest.Cluster) {
		growToSix(c)
		book := keyBook{}
		c.ExpectCode("", book.submit(t, c.Admin, keyedSpecs("new", 60)))
		var dirs []string
		for _, n := range c.Nodes {
			if _, holds := n.Router().Store.ShardStatus(1); !holds {
				n.Kill()
				dirs = append(dirs, n.Export())
			}
		}
		lost := c.Restore(node.RestoreConfig{Survivors: dirs, AcceptLost: true}, c.Nodes[0]).Survivor.Shards
		maps.DeleteFunc(book, func(_, id string) bool { return slices.Contains(lost, c.ShardOf(id)) })
		if !slices.Contains(lost, 1) || len(book) < 8 {
			t.Fatalf("lost shards %v and kept %d keys, want shard 1 lost and at least 8 keys", lost, len(book))
		}
		book.check(c)
	})
}
