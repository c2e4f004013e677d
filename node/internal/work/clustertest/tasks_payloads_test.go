//go:build integration

package clustertest_test

import (
	"bytes"
	"context"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/quorate/quorate/ledger"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
	"github.com/quorate/quorate/node/policy"
)

// checkpointed is long enough for every replica to write a state checkpoint.
const checkpointed = 5 * time.Second

// eager is a LogRetain, which also makes a node checkpoint however little has changed.
const eager = 512

// largeJSON returns a distinct JSON string of n bytes. It is compressible if seed is even.
func largeJSON(seed, n int) []byte {
	text := strings.Repeat(fmt.Sprintf("line %d of a long text. ", seed), n/16)
	if seed%2 == 1 {
		raw := make([]byte, n)
		_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(raw) // it never fails
		text = base64.StdEncoding.EncodeToString(raw)
	}
	return []byte(`"` + text[:n-2] + `"`)
}

func largeTask(seed int) api.TaskSpec {
	return api.TaskSpec{Action: "read", Target: "text", IdempotencyKey: fmt.Sprint("key", seed), Input: largeJSON(seed, 64<<10), Context: largeJSON(seed+100, 16<<10)}
}

// unwritten returns the payload bytes that a node holds in memory for shard 1.
func unwritten(n *nodetest.Node) (size int) {
	n.Router().TaskShard(1).View(func(t *ledger.Tasks) { size = t.UnwrittenPayloadBytes() })
	return size
}

// expectPayloads checks every running replica and the API. want maps task IDs to their seeds.
func expectPayloads(c *nodetest.Cluster, when string, want map[string]int) {
	t := c.T()
	t.Helper()
	c.VerifyLedgers()
	c.Advance(checkpointed)
	for _, n := range c.Running() {
		for id, seed := range want {
			tid, _ := ledger.ParseTaskID(id)
			x, _, err := n.Router().TaskShard(1).Task(tid)
			if s := largeTask(seed); err != nil || !bytes.Equal(x.Spec.Input, s.Input) || !bytes.Equal(x.Spec.Context, s.Context) {
				t.Fatalf("%s: %s has an input of %d bytes for %s: %v", when, n.ID, len(x.Spec.Input), id, err)
			}
		}
		if live := n.Router().LiveBytes(); live > int64(len(want))*2<<10 || unwritten(n) != 0 {
			t.Errorf("%s: %s holds %d bytes of tasks and %d of payloads", when, n.ID, live, unwritten(n))
		}
	}
	for _, f := range []api.TaskFilter{{}, {Last: 100}} {
		page, err := c.Admin.Tasks(t.Context(), f)
		if err != nil || len(page.Tasks) != len(want) {
			t.Fatalf("%s: listing %+v: %d tasks, %v", when, f, len(page.Tasks), err)
		}
		for _, x := range page.Tasks {
			if s := largeTask(want[x.TaskID]); !bytes.Equal(x.Input, s.Input) || !bytes.Equal(x.Context, s.Context) {
				t.Errorf("%s: listing %+v changes the payloads of %s", when, f, x.TaskID)
			}
		}
	}
}

func TestPayloadsSurviveSnapshotsRestartsAndRestores(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 1}, func(t *testing.T, c *nodetest.Cluster) {
		away, want := c.Follower(1), map[string]int{}
		away.Kill()
		for seed := range 8 {
			want[c.Running()[seed/4].MustSubmit(largeTask(seed))] = seed
		}
		c.Advance(checkpointed)
		away.Restart()
		expectPayloads(c, "after a snapshot", want)
		c.RestartAll()
		expectPayloads(c, "after a restart", want)
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		expectPayloads(c, "after a restore", want)

		c.Register("reader", "read:text")
		for i := range len(want) {
			n := c.Nodes[i%len(c.Nodes)]
			l := n.MustLease("reader")
			seed := want[l.TaskID]
			if s := largeTask(seed); !bytes.Equal(l.Input, s.Input) || !bytes.Equal(l.Context, s.Context) {
				t.Errorf("the lease of %s has an input of %d bytes", l.TaskID, len(l.Input))
			}
			if page, err := n.Tasks(t.Context(), api.TaskFilter{States: []string{"assigned"}}); err != nil || len(page.Tasks) != 1 || !bytes.Equal(page.Tasks[0].Input, l.Input) {
				t.Errorf("listing the leased task: %d tasks, %v", len(page.Tasks), err)
			}
			n.MustComplete("reader", l, string(largeJSON(seed+200, 32<<10)))
		}
		expectPayloads(c, "after completion", want)
		for id, seed := range want {
			if !bytes.Equal(c.Task(id).Result, largeJSON(seed+200, 32<<10)) || c.Submit(largeTask(seed)) != id {
				t.Errorf("the result of %s differs, or its key does not deduplicate", id)
			}
		}
	})
}

func TestErasedPayloadsAreNotInBackups(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, LogRetain: eager}, func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		n.MustRegister("reader", "read:text")
		id := n.MustSubmit(largeTask(1))
		n.MustComplete("reader", n.MustLease("reader"), string(largeJSON(3, 64<<10)))
		size := func() int64 {
			c.Advance(checkpointed)
			info, err := os.Stat(c.Backup())
			if err != nil {
				t.Fatal(err)
			}
			return info.Size()
		}
		before := size()
		if x, err := n.Erase(t.Context(), id, "ann", "asked to"); err != nil || len(x.Input)+len(x.Context)+len(x.Result) > 0 {
			t.Fatalf("%d bytes of input are left: %v", len(x.Input), err)
		}
		if after := size(); before < 96<<10 || after > 16<<10 {
			t.Errorf("the backup had %d bytes and now has %d", before, after)
		}
		c.Advance(time.Minute)
		c.Eventually("the state's files to shrink", func() error {
			names, err := n.FS.List(nodetest.DataDir + "/state")
			for _, name := range names {
				if info, err := n.FS.Stat(nodetest.DataDir + "/state/" + name); err == nil && strings.HasSuffix(name, ".sst") && info.Size() > 16<<10 {
					return fmt.Errorf("%s has %d bytes", name, info.Size())
				}
			}
			return err
		})
	})
}

func TestPayloadsDuringAnUpgrade(t *testing.T) {
	var format atomic.Uint32
	format.Store(ledger.Format2)
	nodetest.Run(t, nodetest.Options{LogRetain: eager, MaxFormat: func(string) uint8 { return uint8(format.Load()) }}, func(t *testing.T, c *nodetest.Cluster) {
		want := map[string]int{}
		for seed, n := range c.Nodes {
			want[n.MustSubmit(largeTask(seed))] = seed // the ledger would reject a compressed command
		}
		if c.Advance(checkpointed); c.Leader(1).Router().LiveBytes() < 3*64<<10 {
			t.Error("format 2 keeps payloads outside their rows")
		}
		format.Store(ledger.Format3)
		c.Advance(time.Minute)
		expectPayloads(c, "after the upgrade", want)
		for id, seed := range want {
			if again := c.Submit(largeTask(seed)); again != id {
				t.Errorf("repeating the submission of %s created %s", id, again)
			}
		}
	})
}

func TestPolicyAndGatesReadStoredPayloads(t *testing.T) {
	task := largeTask(0)
	var rulings, wrong atomic.Int64
	withPolicy := func(cfg *node.Config) {
		cfg.Policy = func(in policy.Intent) (r policy.Ruling) {
			if rulings.Add(1); !bytes.Equal(in.Input, task.Input) || !bytes.Equal(in.Context, task.Context) {
				wrong.Add(1)
			}
			return r
		}
	}
	nodetest.Run(t, nodetest.Options{LogRetain: eager, Config: withPolicy}, func(t *testing.T, c *nodetest.Cluster) {
		task.Gate = []byte(`{"expression":"result == input"}`)
		id, n := c.Submit(task), c.Follower(1)
		c.Advance(checkpointed)
		n.MustRegister("reader", "read:text")
		rulings.Store(0)
		n.MustComplete("reader", n.MustLease("reader"), string(task.Input))
		if x := c.AwaitState(id, "completed"); !bytes.Equal(x.Result, task.Input) || rulings.Load() == 0 || wrong.Load() > 0 {
			t.Errorf("a result of %d bytes; %d of %d rulings saw other payloads", len(x.Result), wrong.Load(), rulings.Load())
		}
	})
}

// Submitters that outrun the checkpoints wait for them, and are not rejected.
func TestWaitingPayloadsExceedTheMemoryBudget(t *testing.T) {
	const submitters, each, size = 8, 16, 256 << 10 // twice the budget
	small := func(cfg *node.Config) { cfg.MemoryBudgetBytes = node.MinMemoryBudget }
	nodetest.Run(t, nodetest.Options{Nodes: 1, LogRetain: eager, Config: small}, func(t *testing.T, c *nodetest.Cluster) {
		n, task := c.Nodes[0], api.TaskSpec{Action: "read", Target: "text", Input: largeJSON(1, size)}
		var all sync.WaitGroup
		for range submitters {
			all.Go(func() {
				for range each {
					if err := submitOne(t.Context(), n, task); err != nil {
						t.Error(err)
					}
					if held := unwritten(n); held > node.MinMemoryBudget/4+submitters*size {
						t.Errorf("%d bytes of payloads are in memory", held)
					}
				}
			})
		}
		all.Wait()
		if c.Advance(checkpointed); n.Router().LiveBytes() > submitters*each*2<<10 || unwritten(n) != 0 {
			t.Errorf("%d bytes of tasks and %d of payloads are in memory", n.Router().LiveBytes(), unwritten(n))
		}
	})
}

func submitOne(ctx context.Context, n *nodetest.Node, task api.TaskSpec) error {
	v, err := n.Submit(ctx, []api.TaskSpec{task}, "ann")
	if err == nil && v[0].Error != nil {
		return v[0].Error
	}
	return err
}
