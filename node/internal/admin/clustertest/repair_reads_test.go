//go:build integration

package clustertest_test

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/quorate/quorate/chaos/testseed"
	"github.com/quorate/quorate/node"
	"github.com/quorate/quorate/node/api"
	"github.com/quorate/quorate/node/internal/nodetest"
)

var storeFile = regexp.MustCompile("^" + nodetest.DataDir + "/(state/|log/|journal/|marks)")

// failingRead damages the place of a node's nth distinct read, until the node moves or writes that file.
type failingRead struct {
	disk vfs.FS
	eio  bool // otherwise a bit flips
	nth  int

	mu     sync.Mutex
	seen   map[errorfs.Op]bool // nil after the script
	failed errorfs.Op
	cured  bool
}

func (f *failingRead) inject(op errorfs.Op) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if op.Path == f.failed.Path && (op.Kind == errorfs.OpRename || op.Kind == errorfs.OpFileWriteAt) {
		f.cured = true
	}
	isRead := op.Kind == errorfs.OpFileRead || op.Kind == errorfs.OpFileReadAt
	if !isRead || !storeFile.MatchString(op.Path) {
		return nil
	}
	if f.seen != nil && !f.seen[op] {
		f.seen[op] = true
		if len(f.seen) == f.nth {
			f.failed = op
			f.flip()
		}
	}
	if op == f.failed && f.eio && !f.cured {
		return syscall.EIO
	}
	return nil
}

func (f *failingRead) flip() {
	file, err := f.disk.OpenReadWrite(f.failed.Path, vfs.WriteCategoryUnspecified)
	if err != nil {
		panic(err)
	}
	defer file.Close()
	b := []byte{0}
	if n, _ := file.ReadAt(b, f.failed.Offset); n == 1 && !f.eio {
		_, _ = file.WriteAt([]byte{b[0] ^ 1}, f.failed.Offset) // the disk is in memory
	}
}

// run starts a node, makes it read rows of every kind for commands and for queries, and waits for its repair.
// It returns the number of distinct reads.
func (f *failingRead) run(t *testing.T) (reads int) {
	o := nodetest.Options{DiskFaults: true, Config: func(cfg *node.Config) { cfg.TaskCacheBytes = 1 }}
	nodetest.Run(t, o, func(t *testing.T, c *nodetest.Cluster) {
		c.AwaitPlacement()
		n, other := c.Nodes[0], c.Nodes[1]
		finished := api.TaskSpec{Action: "build", Target: "go", Input: randomReading(1200).Input}
		other.MustRegister("worker", "build:go")
		for i := range 30 { // fills blocks that a start does not read
			finished.IdempotencyKey = fmt.Sprint(i)
			other.MustSubmit(finished)
			other.MustComplete("worker", other.MustLease("worker"), "1")
		}
		ids := append(other.MustSubmitMany(30, randomReading(600)), other.MustSubmit(randomReading(4<<10)))
		n.Stop()
		f.disk, f.seen = n.FS, map[errorfs.Op]bool{}
		n.InjectErrors(f.inject)
		n.Restart()
		for i := range 30 {
			finished.IdempotencyKey = fmt.Sprint(i)
			other.MustSubmit(finished)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		defer cancel()
		_, _ = other.Cancel(ctx, ids[15], "test", "") // any of these may fail with the node
		_, _ = n.Tasks(ctx, api.TaskFilter{})
		_, _ = n.Task(ctx, ids[30], 0)
		<-ctx.Done()
		f.mu.Lock()
		failed := f.failed
		reads, f.seen = len(f.seen), nil
		f.mu.Unlock()
		t.Logf("failed read: %+v", failed)
		if strings.HasSuffix(failed.Path, ".sst") && !strings.Contains(c.Log(), "this node's data is damaged") {
			t.Error("the failed read was not reported before the scrub")
		}
		awaitRepair(c)
		if err := n.Router().Store.Scrub(func(int) error { return nil }); err != nil {
			t.Errorf("after the repair: %v", err)
		}
		expectTasks(c, slices.Delete(ids, 15, 16))
		c.VerifyLedgers()
	})
	return reads
}

func TestEachFailedReadIsRepaired(t *testing.T) {
	if testing.Short() {
		t.Skip("runs many seeds, cases, tasks or bytes")
	}
	cases := testseed.Rand(3, 0).Perm(2 * new(failingRead).run(t))
	if !*everyCase {
		cases = cases[:4]
	}
	for _, i := range cases {
		f := &failingRead{nth: 1 + i/2, eio: i%2 == 1}
		t.Run(fmt.Sprintf("read=%d,eio=%t", f.nth, f.eio), func(t *testing.T) { f.run(t) })
	}
}

func TestFailedNodeClosesDespiteStuckGoroutine(t *testing.T) {
	nodetest.Run(t, nodetest.Options{Nodes: 1}, func(t *testing.T, c *nodetest.Cluster) {
		n, stuck := c.Nodes[0], make(chan struct{})
		defer close(stuck)
		n.MayFail = true
		n.Router().Background(func() { <-stuck })
		n.Router().Fatal(syscall.EROFS)
		if err := n.Close(); !strings.Contains(fmt.Sprint(err), "did not stop within 20s") {
			t.Errorf("Close returned %v, want its deadline", err)
		}
	})
}
