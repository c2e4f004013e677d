//go:build integration

package clustertest_test

import (
	"encoding/json"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// keyedTasks holds acknowledged submissions by task ID.
type keyedTasks map[string]api.TaskSpec

func (k keyedTasks) submit(c *nodetest.Cluster, count, inputBytes int) {
	for range count {
		noise := make([]byte, inputBytes)
		rand.NewChaCha8([32]byte{byte(len(k))}).Read(noise)
		input, _ := json.Marshal(noise)
		spec := api.TaskSpec{Action: "build", Target: "go", IdempotencyKey: fmt.Sprint("key", len(k)), Input: input}
		k[c.Submit(spec)] = spec
	}
}

// check verifies the input and the key of every task but the given ones.
func (k keyedTasks) check(c *nodetest.Cluster, except ...string) {
	c.T().Helper()
	for id, spec := range k {
		if !slices.Contains(except, id) && (string(c.Task(id).Input) != string(spec.Input) || c.Submit(spec) != id) {
			c.T().Fatalf("task %s lost its input or its key", id)
		}
	}
}

func tryRestore(t *testing.T, cfg node.RestoreConfig) (node.Restored, error) {
	cfg.DataDir, cfg.Now, cfg.Members = t.TempDir(), time.Now(), []node.RestoreMember{{NodeID: "n1", PeerAddr: "127.0.0.1:7701"}}
	return node.Restore(t.Context(), cfg)
}

func rewriteFile(t *testing.T, path string, change func([]byte) []byte) {
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, change(b), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestSurvivorsSupplyTheBestCopyOfEachShard(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 5, Shards: 4, Secure: true}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		tasks := keyedTasks{}
		tasks.submit(c, 20, 10)
		c.Nodes[0].Stop()
		dirs := []string{c.Nodes[0].Export()} // outdated
		tasks.submit(c, 20, 10)
		c.Advance(5 * time.Second)
		for _, n := range c.Nodes[1:4] {
			n.Kill()
			dirs = append(dirs, n.Export())
		}
		r := c.Restore(node.RestoreConfig{Survivors: dirs}, c.Nodes[:3]...)
		if s := r.Survivor; len(s.Shards)+len(s.Damaged) > 0 || !slices.Equal(s.Lost, []string{"n5"}) {
			t.Errorf("%+v", s)
		}
		tasks.check(c)
		c.VerifyLedgers()

		c.Nodes[0].Kill()
		if _, err := tryRestore(t, node.RestoreConfig{Survivors: append(dirs, c.Nodes[0].Export())}); err == nil || !strings.Contains(err.Error(), "different clusters") {
			t.Errorf("directories of two clusters: %v", err)
		}
	})
}

func TestSurvivorsCombineOneLogWithOtherTables(t *testing.T) {
	nodetest.Run(t, nodetest.Options{LogRetain: 16}, func(t *testing.T, c *nodetest.Cluster) {
		tasks := keyedTasks{}
		tasks.submit(c, 60, 10)
		c.Advance(time.Minute)
		c.Nodes[0].Kill()
		tasks.submit(c, 3, 10)
		c.Nodes[1].Kill()
		tables, log := c.Nodes[0].Export(), c.Nodes[1].Export()
		os.RemoveAll(filepath.Join(tables, "log"))
		os.RemoveAll(filepath.Join(log, "state"))
		os.Truncate(filepath.Join(log, "identity.json"), 10)
		c.Restore(node.RestoreConfig{Survivors: []string{tables, log}})
		tasks.check(c)
		c.VerifyLedgers()
	})
}

// Whichever file of the only survivor is damaged, a restore names each loss and keeps the rest.
func TestDamagedSurvivorLosesOnlyWhatItNames(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, LogRetain: 16}, func(t *testing.T, c *nodetest.Cluster) {
		tasks := keyedTasks{}
		for _, batch := range [][2]int{{12, 20_000}, {100, 300}, {1, 10}} {
			tasks.submit(c, batch[0], batch[1])
			c.Advance(time.Minute)
		}
		c.Nodes[0].Stop()
		source := os.DirFS(c.Nodes[0].Export())
		paths, _ := fs.Glob(source, "[sl][to]*/[0MO]*")
		var lost, incomplete int
		for i, path := range slices.Concat(paths, paths) {
			dir := t.TempDir()
			if err := os.CopyFS(dir, source); err != nil {
				t.Fatal(err)
			}
			rewriteFile(t, filepath.Join(dir, path), func(b []byte) []byte {
				if i >= len(paths) || len(b) == 0 {
					return b[:len(b)/2]
				}
				b[len(b)/2] ^= 1
				return b
			})
			_, refusal := tryRestore(t, node.RestoreConfig{Survivor: dir})
			t.Logf("%s: %.300v", path, refusal)
			if refusal != nil && strings.Contains(refusal.Error(), "--accept-lost-shards") && !strings.Contains(path, "OPTIONS") {
				continue
			}
			var named []string
			unnamed := false
			for _, d := range c.Restore(node.RestoreConfig{Survivor: dir, SkipDamaged: true}).Survivor.Damaged {
				named = slices.Concat(named, d.Lost, d.Incomplete)
				lost, incomplete = lost+len(d.Lost), incomplete+len(d.Incomplete)
				unnamed = unnamed || d.LostCount > uint64(len(d.Lost)) || d.LostEntries && strings.Contains(path, "MANIFEST")
				if refusal == nil || !strings.Contains(refusal.Error(), "--skip-damaged") {
					t.Fatalf("%s: without SkipDamaged: %v", path, refusal)
				}
				if i < len(paths) && len(d.Incomplete) > 1 {
					t.Errorf("%s: one bit cost the payloads of %v", path, d.Incomplete)
				}
			}
			if !unnamed {
				tasks.check(c, named...)
			}
			c.VerifyLedgers()
		}
		if lost == 0 || incomplete == 0 {
			t.Errorf("the damage cost %d tasks and %d payloads; want some of each", lost, incomplete)
		}
	})
}

func TestDamagedJournalsCostNoTask(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1, LogRetain: 1}, func(t *testing.T, c *nodetest.Cluster) {
		tasks := keyedTasks{}
		tasks.submit(c, 40, 10)
		c.Backup() // forces a checkpoint
		c.Advance(time.Minute)
		c.Nodes[0].Stop()
		dir := c.Nodes[0].Export()
		rewriteFile(t, filepath.Join(dir, "journal/0000.qj"), func(b []byte) []byte { return b[:10] })
		rewriteFile(t, filepath.Join(dir, "journal/0001.qj"), func(b []byte) []byte { b[100] ^= 1; return b })
		os.Remove(filepath.Join(dir, "audit/0000.hashes"))
		if _, err := tryRestore(t, node.RestoreConfig{Survivor: dir}); err == nil || !strings.Contains(err.Error(), "--skip-damaged") {
			t.Fatalf("without SkipDamaged: %v", err)
		}
		damaged := c.Restore(node.RestoreConfig{Survivor: dir, SkipDamaged: true}).Survivor.Damaged
		if len(damaged) != 2 || damaged[1].LostRecords < 40 {
			t.Errorf("%+v", damaged)
		}
		tasks.submit(c, 2, 10)
		c.VerifyLedgers()
		c.Restore(node.RestoreConfig{Backup: c.Backup()})
		tasks.check(c)
	})
}

func TestEffectThatLostEveryRowIsVerified(t *testing.T) {
	o := nodetest.Options{Nodes: 1, Shards: 1, LogRetain: 1, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*:*"} }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		pay := func(order int) string {
			return c.Submit(api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: fmt.Sprint("order", order),
				Input: fmt.Append(nil, order), Deadline: new(time.Now().Add(time.Hour)), Verify: json.RawMessage(`{"action":"find"}`)})
		}
		const orders = 30
		for i := range orders {
			pay(i)
		}
		c.Backup() // forces a checkpoint
		c.Advance(time.Minute)
		keyedTasks{}.submit(c, 1, 1)
		c.Backup() // and another, whose record stays intact
		c.Nodes[0].Stop()
		damageFile(t, c.Nodes[0], "state/*.sst", "truncate")
		damaged := c.Restore(node.RestoreConfig{Survivor: c.Nodes[0].Export(), SkipDamaged: true}).Survivor.Damaged
		if !slices.ContainsFunc(damaged, func(d node.RestoredDamage) bool { return d.LostCount > 0 && len(d.Lost) == int(d.LostCount) }) {
			t.Fatalf("%+v", damaged)
		}
		for i := range orders {
			if state := c.Task(pay(i)).State; state != "unknown" {
				t.Errorf("order %d is %s", i, state)
			}
		}
	})
}
