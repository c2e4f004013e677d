//go:build integration

package clustertest_test

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/admin/repair"
	"github.com/quorate/quorate/node/internal/files"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var (
	flips     = flag.Int("flips", 6, "number of bit flips in TestRescueAfterBitFlips")
	everyCase = flag.Bool("every-case", false, "fail every read, and cut the power at every step of a rescue, instead of a sample")
)

// edgeNode returns the options of a single node with the edge preset, scaled down so that it has several files of each kind.
func edgeNode(changes ...func(*node.Config)) nodetest.Options {
	return nodetest.Options{Nodes: 1, Secure: true, DiskFaults: true, Config: func(cfg *node.Config) {
		edge := node.Edge()
		cfg.SelfRescue = edge.SelfRescue
		cfg.MemoryBudgetBytes = edge.MemoryBudgetBytes
		cfg.DiskBudgetBytes = 32 << 20
		cfg.TaskCacheBytes = 1
		cfg.AutoApprove = []string{"*:*"}
		for _, change := range changes {
			change(cfg)
		}
	}}
}

func randomReading(size int) api.TaskSpec {
	b := make([]byte, size)
	rand.Read(b)
	input, _ := json.Marshal(b)
	return api.TaskSpec{Action: "send", Target: "reading", Input: input}
}

func keyedPayment(key string) api.TaskSpec {
	return api.TaskSpec{Action: "pay", Target: "bank", Guarantee: "exactly_once", IdempotencyKey: key, Verify: json.RawMessage(`{"action":"find"}`)}
}

// site is the acknowledged work of a single node.
type site struct {
	c      *nodetest.Cluster
	n      *nodetest.Node
	raftID uint64
	acked  map[string]time.Time // by task ID
	paid   []string             // keys
	inputs [][]byte             // of one waiting task in each round
}

// newSite gives the node two checkpoints and a log after them, each with finished and waiting tasks and a payment.
func newSite(c *nodetest.Cluster) *site {
	n := c.Nodes[0]
	s := &site{c: c, n: n, raftID: n.Router().ID.RaftID, acked: map[string]time.Time{}}
	n.MustRegister("payer", "pay:bank")
	n.MustRegister("sender", "send:reading")
	for range 580 { // more entries than the log retains, or a rescue would just replay it
		s.acked[n.MustSubmit(api.TaskSpec{Action: "store", Target: "reading"})] = time.Now()
	}
	for round := range 3 {
		if round > 0 {
			store := n.Router().Store
			status, _ := store.ShardStatus(1)
			if err := store.CheckpointAt(c.T().Context(), 1, status.Commit); err != nil {
				c.T().Fatal(err)
			}
		}
		c.Advance(time.Second)
		s.paid = append(s.paid, fmt.Sprint("order-", round))
		unique := randomReading(300)
		s.inputs = append(s.inputs, unique.Input)
		ids := slices.Concat(n.MustSubmitMany(50, randomReading(300)), n.MustSubmitMany(1, unique), n.MustSubmitMany(50, randomReading(300)))
		for _, id := range append(ids, n.MustSubmit(randomReading(6<<10)), n.MustSubmit(keyedPayment(s.paid[round]))) {
			s.acked[id] = time.Now()
		}
		n.MustComplete("payer", n.MustLease("payer"), "1")
		for range 5 {
			n.MustComplete("sender", n.MustLease("sender"), "1")
		}
	}
	c.Advance(2 * time.Second) // without a boot ID, only the marks tell a damaged last record from a torn one
	return s
}

// damageRow flips a bit in the table row of a waiting task.
func (s *site) damageRow() {
	for _, path := range s.n.Files("state/*.sst") {
		content, _ := files.FS{FS: s.n.FS}.Read(path)
		if offset := bytes.Index(content, s.inputs[1]); offset >= 0 {
			s.n.FlipBit(path, offset)
			return
		}
	}
	s.c.T().Fatal("no table has the waiting tasks")
}

func (s *site) reports() (all []repair.RescueReport) {
	for _, path := range s.n.Files("repair/rescues/*") {
		var r repair.RescueReport
		if err := (files.FS{FS: s.n.FS}).ReadJSON(path, &r); err != nil {
			s.c.T().Fatal(err)
		}
		all = append(all, r)
	}
	return all
}

// expectService checks that the node works under its old identity, has reported every missing task and pays nothing twice.
// It returns the number of missing tasks.
func (s *site) expectService() (missing int) {
	t, n := s.c.T(), s.n
	t.Helper()
	named, unnamed, lostAfter := []string{}, 0, time.Now()
	for _, r := range s.reports() {
		for _, loss := range r.Losses {
			named = slices.Concat(named, loss.Lost, loss.Incomplete)
			unnamed += int(loss.LostCount) - len(loss.Lost)
		}
		for _, x := range r.LostAfter {
			if x.Shard > 0 {
				lostAfter = x.Time
			}
		}
	}
	for id, acked := range s.acked {
		_, err := n.Task(t.Context(), id, 0)
		if err == nil {
			continue
		}
		missing++
		if !slices.Contains(named, id) && acked.Before(lostAfter) {
			unnamed--
		}
		if unnamed < 0 || nodetest.Code(err) != "task_not_found" {
			t.Fatalf("task %s: %v; want it, or its loss in %+v", id, err, s.reports())
		}
	}
	for _, key := range s.paid {
		if state := s.c.Task(s.c.Submit(keyedPayment(key))).State; state != "completed" && state != "unknown" {
			t.Errorf("the repeated payment %s is %s, want completed or unknown", key, state)
		}
	}
	s.c.Register("new", "build:go")
	s.c.Submit(api.TaskSpec{Action: "build", Target: "go"})
	n.MustComplete("new", s.c.Lease("new"), "1")
	if got := n.Router().ID.RaftID; got != s.raftID {
		t.Errorf("the raft ID is %x, want %x", got, s.raftID)
	}
	s.c.Backup()
	s.c.VerifyLedgers()
	if _, err := n.Checkpoint(t.Context()); err != nil {
		t.Errorf("signing the audit log: %v", err)
	}
	return missing
}

// supervise reopens the node on request until its scrub has had time to finish.
func (s *site) supervise(scrub time.Duration) {
	for end := time.Now().Add(scrub); time.Now().Before(end); s.c.Advance(time.Second) {
		restartForRepair(s.c, s.n)
	}
	s.c.AwaitReady()
}

func TestRescueAfterBitFlips(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	kinds := strings.Fields("state/*.sst state/*.sst state/*.sst log/* log/* journal/* audit/* state/MANIFEST-* state/* * */* */*/*")
	for i := range *flips {
		when := []string{"stopped", "killed", "running"}[i%3]
		t.Run(fmt.Sprint(i, "-", when), func(t *testing.T) {
			nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
				s, n, rng := newSite(c), c.Nodes[0], testseed.Rand(1, uint64(i))
				switch when {
				case "stopped":
					n.Stop()
				case "killed":
					n.Kill()
				}
				paths := n.Files(kinds[rng.IntN(len(kinds))])
				if i%2 == 1 { // choose by size
					for _, path := range paths {
						info, _ := n.FS.Stat(path)
						paths = append(paths, slices.Repeat([]string{path}, int(info.Size()>>10))...)
					}
				}
				path := paths[rng.IntN(len(paths))]
				content, _ := files.FS{FS: n.FS}.Read(path)
				offset := rng.IntN(max(len(bytes.TrimRight(content, "\x00")), 1))
				t.Logf("flipping byte %d of %s", offset, path)
				n.FlipBit(path, offset)
				if n.Up() {
					s.supervise(time.Minute)
					n.Kill()
				}
				n.Restart()
				s.supervise(10 * time.Second)
				missing, rescues := s.expectService(), len(s.reports())
				t.Logf("rescues: %d, missing tasks: %d", rescues, missing)
				if rescues > 1 {
					t.Errorf("%d rescues, want at most one: %+v", rescues, s.reports())
				}
			})
		})
	}
}

func TestRescueOfLostLogRepeatsNoEffect(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		late := c.Token(api.NewToken{Name: "late", Roles: []string{api.RoleAdmin}})
		c.Advance(2 * time.Second)
		s.paid = append(s.paid, "last")
		s.acked[n.MustSubmit(keyedPayment("last"))] = time.Now()
		n.MustComplete("payer", n.MustLease("payer"), "1")
		n.Kill()
		n.InjectErrors(func(op errorfs.Op) error {
			if readsFrom(op, "log/") && !hasFile(n, "damaged") {
				return syscall.EIO
			}
			return nil
		})
		n.Restart()
		c.AwaitReady()
		if s.expectService() == 0 {
			t.Error("no task is missing, want those that only the log had")
		}
		if status, body := n.Fetch("GET", "/v1/cluster", late, ""); status != 200 {
			t.Errorf("the latest token gets %d %s, want 200", status, body)
		}
		expectDamageCheck(t, n, "shard 1 lost any writes after")
	})
}

func TestSpareCopiesPreventLoss(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		n.Kill()
		for _, spare := range n.Files("state/spare/*") {
			n.BadSector(strings.Replace(spare, "spare/", "", 1), 20)
		}
		n.Restart()
		s.supervise(10 * time.Second)
		if missing := s.expectService(); missing > 0 || len(s.reports()) > 0 {
			t.Errorf("%d tasks are missing after the rescues %+v, want neither", missing, s.reports())
		}
		expectDamageCheck(t, n, "n1 repaired damaged data")
	})
}

func TestRescueSurvivesPowerCuts(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		s, n, rng := newSite(c), c.Nodes[0], testseed.Rand(2, 0)
		n.Stop()
		s.damageRow()
		var mu sync.Mutex
		var cuts []vfs.FS
		disk := n.FS.(*vfs.MemFS)
		n.InjectErrors(func(op errorfs.Op) error {
			mu.Lock()
			defer mu.Unlock()
			_, err := disk.Stat(nodetest.DataDir + "/rescue")
			if err == nil && (op.Kind == errorfs.OpRename || op.Kind == errorfs.OpRemoveAll) {
				cuts = append(cuts, disk.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: 50 * rng.IntN(3), RNG: rng}))
			}
			return nil
		})
		n.Restart()
		n.InjectErrors(nil)
		c.AwaitReady()
		want := s.expectService()
		t.Logf("%d cuts, %d missing tasks", len(cuts), want)
		if want == 0 {
			t.Fatal("no task is missing, want those of the damaged block")
		}
		rng.Shuffle(len(cuts), func(i, j int) { cuts[i], cuts[j] = cuts[j], cuts[i] })
		if !*everyCase {
			cuts = cuts[:4]
		}
		for i, cut := range cuts {
			n.Stop()
			n.FS = cut
			n.Restart()
			c.AwaitReady()
			if got := s.expectService(); got != want || hasFile(n, "rescue") || !hasFile(n, "damaged/marks") {
				t.Fatalf("cut %d: %d tasks are missing, want %d and a finished rescue; files: %v", i, got, want, n.Files("*/*"))
			}
		}
	})
}

func TestDamagedSingleNodeNamesItsRescue(t *testing.T) {
	enabled := false
	options := edgeNode(func(cfg *node.Config) { cfg.SelfRescue = enabled })
	options.Uncached = "n1" // building the search index may have read the row
	nodetest.Run(t, options, func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		s.damageRow()
		for id := range s.acked {
			_, _ = n.Cancel(t.Context(), id, "test", "") // one of them stops the node
		}
		if status, _ := n.Fetch("GET", "/healthz", "", ""); status != 503 {
			t.Errorf("the failed node's /healthz returns %d, want 503", status)
		}
		for _, err := range []error{n.ExitIfFailed(), n.TryRestart()} {
			if node.NeedsRepair(err) || !strings.Contains(fmt.Sprint(err), "--self-rescue") {
				t.Errorf("got %v, want a final error that names --self-rescue", err)
			}
		}
		enabled = true
		n.Restart()
		c.AwaitReady()
		if missing := s.expectService(); missing == 0 || missing > 150 {
			t.Errorf("%d tasks are missing, want those of one block", missing)
		}
	})
}

// sizedDisk reports a given amount of free space.
type sizedDisk struct {
	vfs.FS
	free *atomic.Uint64
}

func (d sizedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free.Load()}, nil
}

func TestRescuesAndKeptFilesAreBounded(t *testing.T) {
	var free atomic.Uint64
	const ample = 10 << 30
	free.Store(ample)
	nodetest.Run(t, edgeNode(func(cfg *node.Config) { cfg.FS = sizedDisk{cfg.FS, &free} }), func(t *testing.T, c *nodetest.Cluster) {
		s, n := newSite(c), c.Nodes[0]
		expectRefusal := func(remedy string) {
			if err := n.TryRestart(); !strings.Contains(fmt.Sprint(err), remedy) || node.NeedsRepair(err) || node.OutOfSpace(err) {
				t.Fatalf("got %v, want a final error with %q", err, remedy)
			}
		}
		for range repair.MaxRepairs {
			n.Stop()
			n.FlipBit(nodetest.DataDir+"/marks", 9)
			n.Restart()
			c.Advance(time.Second)
		}
		n.Stop()
		n.FlipBit(nodetest.DataDir+"/marks", 9)
		expectRefusal("replace the storage device")
		c.Advance(repair.Window)
		free.Store(1 << 20)
		expectRefusal("MiB on the disk")
		free.Store(ample)
		n.Restart()
		c.Advance(70 * time.Second)
		if missing, kept := s.expectService(), n.Files("damaged/state/OPTIONS-*"); missing > 0 || len(kept) != 1 {
			t.Errorf("%d tasks are missing and %v is kept, want no loss and the files of one store", missing, kept)
		}
		free.Store(100 << 20)
		c.Advance(3 * time.Second)
		if hasFile(n, "damaged") {
			t.Error("the damaged files stay although space is short")
		}
	})
}

func TestNodeWithPeersNeverRescuesItself(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		c.AddNode().Kill()
		n.Kill()
		damageFile(t, n, "repair/peers.json", "delete") // the identity says that the node is alone
		damageFile(t, n, "marks", "flip")
		if err := n.TryRestart(); !strings.Contains(fmt.Sprint(err), "other members") || hasFile(n, "damaged") {
			t.Errorf("got %v, want a refusal that leaves the files in place", err)
		}
	})
}

func TestDamagedPayloadTableCausesNoSpinOrRestart(t *testing.T) {
	nodetest.Run(t, edgeNode(), func(t *testing.T, c *nodetest.Cluster) {
		n := c.Nodes[0]
		id, open := submitLarge(c, 1)[0], n.MustSubmit(keyedPayment("open"))
		n.Stop()
		for _, path := range n.Files("state/*.sst") {
			if content, _ := (files.FS{FS: n.FS}).Read(path); len(content) > 20<<10 {
				n.FlipBit(path, len(content)-400) // in the table's properties
			}
		}
		n.Restart()
		c.Advance(time.Minute) // virtual time stands still during a spin
		if lines := strings.Count(c.Log(), "background work failed"); lines != 1 {
			t.Errorf("%d lines report failed background work, want 1", lines)
		}
		if err := errors.Join(n.ExitIfFailed(), n.Ready()); err != nil {
			t.Fatal(err)
		}
		n.Restart()
		c.AwaitReady()
		expectDamageCheck(t, n, "rescued its data")
		if a, b := c.Task(id).State, c.Task(open).State; a != "ready" || b != "ready" {
			t.Errorf("the task is %s and an unrelated effect %s, want both ready", a, b)
		}
	})
}
