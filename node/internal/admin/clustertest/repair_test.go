//go:build integration

package clustertest_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

// damageFile flips a bit in, truncates or deletes the largest file that matches a pattern.
func damageFile(t *testing.T, n *nodetest.Node, pattern, how string) {
	t.Helper()
	disk, path, largest := files.FS{FS: n.FS}, "", int64(-1)
	err := disk.Walk(nodetest.DataDir, func(p string, size int64) {
		if ok, _ := filepath.Match(nodetest.DataDir+"/"+pattern, p); ok && size > largest {
			path, largest = p, size
		}
	})
	if err != nil || path == "" {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	b, _ := disk.Read(path)
	middle := len(bytes.TrimRight(b, "\x00")) / 2
	switch how {
	case "flip":
		f, _ := disk.OpenReadWrite(path)
		_, err = f.WriteAt([]byte{b[middle] ^ 1}, int64(middle))
		f.Close()
	case "truncate":
		err = disk.Replace(path, b[:middle])
	case "delete":
		err = disk.Remove(path)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// submitLarge submits tasks whose inputs fill most of the largest table.
func submitLarge(c *nodetest.Cluster, count int) (ids []string) {
	for range count {
		b := make([]byte, 24<<10)
		rand.Read(b)
		input, _ := json.Marshal(map[string][]byte{"data": b})
		ids = append(ids, c.Submit(api.TaskSpec{Action: "build", Target: "go", Input: input}))
	}
	c.Backup() // forces a checkpoint
	c.Advance(3 * time.Second)
	return ids
}

func hasFile(n *nodetest.Node, name string) bool {
	there, _ := files.FS{FS: n.FS}.Exists(filepath.Join(nodetest.DataDir, name))
	return there
}

// restartForRepair closes and reopens a node that has failed.
func restartForRepair(c *nodetest.Cluster, n *nodetest.Node) {
	c.T().Helper()
	began := time.Now()
	if fatal := n.ExitIfFailed(); fatal != nil {
		if took := time.Since(began); !node.NeedsRepair(fatal) || took >= 20*time.Second {
			c.T().Fatalf("%s stopped within %v, want a request for a repair before the deadline of Close: %v", n.ID, took, fatal)
		}
		n.Restart()
	}
}

// awaitRepair restarts nodes on request, as quorate start does, until all have scrubbed their files and are healthy.
func awaitRepair(c *nodetest.Cluster) {
	c.T().Helper()
	c.Advance(6 * time.Second)
	c.Eventually("the repair", func() (err error) {
		for _, n := range c.Running() {
			restartForRepair(c, n)
			if hasFile(n, "repair/pending.json") {
				err = fmt.Errorf("%s is damaged", n.ID)
			}
			err = errors.Join(err, n.Ready())
		}
		return err
	})
}

func expectDamageCheck(t *testing.T, n *nodetest.Node, text string) {
	t.Helper()
	if d, err := n.Doctor(t.Context()); err != nil || !strings.Contains(fmt.Sprint(d), text) {
		t.Errorf("the report lacks %q: %+v, %v", text, d, err)
	}
}

func TestRepairOfAnyFile(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	for _, how := range []string{"flip", "truncate", "delete"} {
		t.Run(how, func(t *testing.T) {
			nodetest.Run(t, nodetest.Options{Secure: true, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
				c.AwaitPlacement()
				ids := submitLarge(c, 4)
				c.RotateKey() // the configured key is now outdated
				c.Advance(3 * time.Second)
				for i, pattern := range strings.Fields(`state/*.sst log/*.wal marks state/MANIFEST-* state/OPTIONS-* journal/* identity.json
					security.json cluster.key audit/key repair/peers.json`) {
					t.Log(pattern)
					n := c.Nodes[i%3]
					n.Stop()
					damageFile(t, n, pattern, how)
					n.Restart()
					awaitRepair(c)
					if err := n.Router().Store.Scrub(func(int) error { return nil }); err != nil {
						t.Fatal(err)
					}
				}
				expectTasks(c, ids)
				c.VerifyLedgers()
				expectDamageCheck(t, c.Nodes[1], "n1 repaired damaged data")
			})
		})
	}
}

func TestRepairOfTwoRunningNodes(t *testing.T) {
	if testing.Short() {
		t.Skip("slow variation of another test")
	}
	nodetest.Run(t, nodetest.Options{Shards: 4, LogRetain: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids := submitLarge(c, 12)
		a, b := c.Leader(0), c.Follower(0)
		damageFile(t, a, "state/*.sst", "flip")
		damageFile(t, b, "state/*.sst", "flip")
		c.Advance(time.Minute)
		awaitRepair(c)
		if !hasFile(a, "damaged/marks") || !hasFile(b, "damaged/marks") {
			t.Error("a node did not set its data aside")
		}
		c.Advance(2 * time.Minute)
		if hasFile(a, "damaged") || hasFile(b, "damaged") {
			t.Error("the damaged data outlasts the repair")
		}
		expectDamageCheck(t, a, a.ID+" repaired damaged data")
		c.Running(a, b)[0].Kill()
		c.AwaitReady()
		expectTasks(c, ids)
	})
}

func TestRepairKeepsDamagedDataUntilTheCopyEnds(t *testing.T) {
	const latency = 10 * time.Millisecond
	nodetest.Run(t, nodetest.Options{Shards: 1, Latency: latency}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n := c.Follower(0)
		n.Kill()
		damageFile(t, n, "marks", "flip")
		n.Restart()
		for began := time.Now(); !hasFile(n, "damaged/marks"); c.Advance(latency) { // too short for a copy
			if time.Since(began) > time.Minute {
				t.Fatal("the node did not set its data aside")
			}
		}
		c.Partition(n)
		c.Advance(90 * time.Second)
		if pending, kept := hasFile(n, "repair/pending.json"), hasFile(n, "damaged/marks"); !pending || !kept {
			t.Fatalf("without peers: repair pending %v, damaged data kept %v; want both", pending, kept)
		}
		c.Heal()
		awaitRepair(c)
	})
}

func TestRepairWaitsForQuorumAndIsBounded(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		ids := submitLarge(c, 1)
		n, other := c.Nodes[0], c.Nodes[1]
		damage := func() {
			n.Kill()
			damageFile(t, n, "marks", "flip")
			n.Restart()
		}
		other.Stop()
		damage()
		c.Advance(20 * time.Second)
		if hasFile(n, "damaged") || probe(n) == nil {
			t.Fatal("the node proceeded without a quorum")
		}
		n.Restart()
		other.Restart()
		for range repair.MaxRepairs {
			awaitRepair(c)
			damage()
		}
		c.Advance(20 * time.Second)
		_, metrics := n.Fetch("GET", "/metrics", "", "")
		if err := probe(n); !strings.Contains(fmt.Sprint(err), "replace the storage device") || !strings.Contains(metrics, "quorate_l5_data_damaged 1") {
			t.Fatalf("after too many repairs: %v\n%s", err, metrics)
		}
		damageFile(t, n, "repair/history.json", "delete")
		awaitRepair(c)
		expectTasks(c, ids)
	})
}

func TestDamagedPayloadFailsOnlyItsTask(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, ids := c.Nodes[0], submitLarge(c, 9)
		n.Stop()
		damageFile(t, n, "state/*.sst", "flip")
		n.Restart()
		c.Advance(10 * time.Second)
		expectDamageCheck(t, n, "n1 has damaged data")
		backup := c.Backup()
		findDamaged := func() (id string) {
			page, err := c.Admin.Tasks(t.Context(), api.TaskFilter{})
			for _, task := range page.Tasks {
				if strings.HasPrefix(task.LastError, "payload_damaged") {
					id += task.TaskID
				}
			}
			if err != nil || len(page.Tasks) != len(ids) || len(id) != len(ids[0]) {
				t.Fatalf("%d tasks, damaged %q: %v", len(page.Tasks), id, err)
			}
			return id
		}
		c.Register("worker", "build:go")
		for range len(ids) - 1 {
			n.MustComplete("worker", c.Lease("worker"), "1")
		}
		if more, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "worker", WaitSeconds: 1}); err != nil || len(more.Tasks) > 0 { // the damaged task may be last
			t.Fatalf("%d more tasks: %v", len(more.Tasks), err)
		}
		c.AwaitState(findDamaged(), "failed")
		if agent, err := c.Admin.Agent(t.Context(), "worker"); err != nil || agent.Failed+agent.Lost != 0 {
			t.Errorf("the damage counts against the agent: %+v, %v", agent, err)
		}

		n.Stop()
		c.Restore(node.RestoreConfig{Backup: backup}, n)
		c.AwaitReady()
		if task, err := c.Admin.Cancel(t.Context(), findDamaged(), "test"); err != nil || task.State != "cancelled" {
			t.Errorf("got %s, %v", task.State, err)
		}
	})
}

// With three nodes, one misses the effect, one loses it from its log, and the third never returns.
func TestAcceptedLossRepeatsNoEffectOrEpoch(t *testing.T) {
	for _, nodes := range []int{1, 3} {
		o := nodetest.Options{Nodes: nodes, Shards: 2, Config: func(cfg *node.Config) { cfg.AutoApprove = []string{"*:*"} }}
		nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
			n := c.Nodes[0]
			c.Register("worker", "pay:bank")
			id := c.Submit(api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: "k", Verify: json.RawMessage(`{"action":"find"}`)})
			c.Advance(time.Second)
			if nodes > 1 {
				c.Nodes[1].Stop()
			}
			n.Stop()
			before := n.Export()
			n.Restart()
			c.AwaitReady()
			n.MustComplete("worker", n.MustLease("worker"), "1")
			door := api.NewReservation{AgentID: "worker", Name: "door"}
			lost := n.MustReserve(door, 0)
			c.Advance(2 * time.Second)
			for _, x := range c.Nodes {
				x.Kill()
			}
			for _, name := range []string{"log", "state"} {
				to := filepath.Join(nodetest.DataDir, name)
				if err := errors.Join(n.FS.RemoveAll(to), nodetest.Err(vfs.Clone(vfs.Default, n.FS, filepath.Join(before, name), to))); err != nil {
					t.Fatal(err)
				}
			}
			if err := (files.FS{FS: n.FS}).Replace(nodetest.DataDir+"/accept-lost-entries", nil); err != nil {
				t.Fatal(err)
			}
			n.Restart()
			n.Kill() // the acceptance must survive a crash
			for _, x := range c.Nodes[:min(nodes, 2)] {
				x.Restart()
			}
			c.AwaitReady()
			if task := n.MustTask(id); task.State != "unknown" {
				t.Errorf("the effect is %s", task.State)
			}
			expectDamageCheck(t, n, "may have lost acknowledged writes")
			if next := n.MustReserve(door, time.Hour); next.Epoch <= lost.Epoch {
				t.Errorf("epoch %d follows %d", next.Epoch, lost.Epoch)
			}
		})
	}
}

func TestDamagedRowsDoNotBlockTheirQueue(t *testing.T) {
	noCache := func(c *node.Config) { c.TaskCacheBytes = 1 }
	nodetest.Run(t, nodetest.Options{Nodes: 1, Shards: 1, LogRetain: 8, Config: noCache}, func(t *testing.T, c *nodetest.Cluster) {
		const count, perBlock = 200, 40
		n, keys := c.Nodes[0], map[string]string{}
		for i := range count {
			b := make([]byte, 1<<10)
			rand.Read(b)
			input, _ := json.Marshal(b)
			keys[n.MustSubmit(api.TaskSpec{Action: "build", Target: "go", Input: input, IdempotencyKey: fmt.Sprint(i)})] = fmt.Sprint(i)
		}
		c.Advance(4 * time.Second) // until the checkpoint
		damageFile(t, n, "state/*.sst", "flip")
		n.MustRegister("worker", "build:go")
		done := 0
		for ; ; done++ {
			got, err := n.Lease(t.Context(), api.LeaseRequest{AgentID: "worker", WaitSeconds: 5})
			if err != nil || len(got.Tasks) == 0 {
				break
			}
			n.MustComplete("worker", got.Tasks[0], "1")
			delete(keys, got.Tasks[0].TaskID)
		}
		if tries := strings.Count(c.Log(), "cannot read a leased task"); done < count-perBlock || done == count || tries > perBlock {
			t.Errorf("%d tasks are done, after %d failed reads", done, tries)
		}
		for _, key := range keys { // the rules cannot be checked, so the action must not reach the log
			action := api.ActionRequest{AgentID: "worker", TaskSpec: api.TaskSpec{Action: "build", Target: "go", IdempotencyKey: key, Guarantee: "at_least_once"}}
			v, err := n.Declare(t.Context(), []api.ActionRequest{action}, "test")
			if err != nil || v[0].Error == nil {
				t.Fatalf("an action with the key of a damaged task: %+v, %v", v, err)
			}
		}
		n.MustSubmit(api.TaskSpec{Action: "build", Target: "go"})
	})
}
