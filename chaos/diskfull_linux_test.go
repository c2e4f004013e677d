//go:build e2e

package chaos

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/quorate/quorate/chaos/proc"
	"github.com/quorate/quorate/chaos/wire"
	"github.com/quorate/quorate/node/api"
)

const (
	smallDisk   = 256 << 20 // per node
	diskReserve = 32 << 20
	diskWait    = eventWait // timeout for a node to react to its disk state
)

// smallFS mounts a small file system and returns its path, or "" if mounting is not permitted.
func smallFS(t *testing.T) string {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", smallDisk)); errors.Is(err, syscall.EPERM) {
		return ""
	} else if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) })
	return dir
}

// fill fills a file system until leave bytes are free.
func fill(t *testing.T, file string, leave int64) {
	f, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	block := make([]byte, 64<<10)
	for {
		var s syscall.Statfs_t
		if err := syscall.Statfs(filepath.Dir(file), &s); err != nil {
			t.Fatal(err)
		}
		if leave > 0 && int64(s.Bavail)*s.Bsize <= leave {
			return
		}
		if _, err := f.Write(block); errors.Is(err, syscall.ENOSPC) {
			return
		} else if err != nil {
			t.Fatal(err)
		}
	}
}

// growLog makes a write that a full disk does not reject. A node needs new space only after many of them, because
// its log is preallocated.
func growLog(ctx context.Context, c wire.Client) {
	var capabilities []string
	for range 60 {
		capabilities = append(capabilities, "grow:"+strings.ToLower(strings.Repeat(rand.Text(), 8)))
	}
	_ = c.Register(ctx, "grower", capabilities...) // fails while a leader stops
}

// TestDiskFull fills one node's disk under load, first to the reserve and then completely. At the
// reserve, the other nodes take over and accept new tasks. When the disk is full, the node
// stops and the others continue. Once space is freed, it recovers without losing acknowledged data.
func TestDiskFull(t *testing.T) {
	t.Parallel()
	disk := smallFS(t)
	if disk == "" {
		t.Log("skipped: mounting a file system requires root")
		return
	}
	c, err := proc.New(proc.Config{Binary: binary(t), Dir: t.TempDir(), Args: []string{"--disk-reserve", fmt.Sprint(diskReserve)}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	small := c.Nodes()[0]
	small.Data = filepath.Join(disk, "data")
	for _, n := range c.Nodes() {
		startNode(t, n)
	}
	if err := c.AwaitFormed(t.Context()); err != nil {
		t.Fatal(err)
	}
	u := newUnderLoad(t, c)
	probe := newProber(t, u.nodes[1])
	probe.submit()

	u.begin(t, u.nodes)

	ballast := filepath.Join(disk, "ballast")
	fill(t, ballast, diskReserve/2)
	await(t, "the node has noticed that its disk is almost full", func(context.Context) (bool, error) {
		log, err := os.ReadFile(small.Log())
		return strings.Contains(string(log), "the disk is almost full"), err
	})
	probe.submit()
	probe.complete()

	fill(t, ballast, 0)
	wait, cancel := context.WithTimeout(t.Context(), diskWait)
	defer cancel()
	for small.Running() {
		fill(t, ballast, 0) // also fill the space that the node has freed
		if growLog(wait, u.nodes[1]); !pause(wait, pollInterval) {
			t.Fatal("the node is still running although its disk is full")
		}
	}
	expectRejected(t, small, "no space left")
	probe.submit()

	if err := os.Remove(ballast); err != nil {
		t.Fatal(err)
	}
	restartNode(t, small)
	probe.submit()
	probe.complete()
	u.end(t, &members{t: t}, c.Nodes())
}

// prober submits tasks that only it can run, and completes them on request.
type prober struct {
	t    *testing.T
	c    wire.Client
	open map[string]bool // acknowledged, by task ID
	keys int             // keys used so far
}

func newProber(t *testing.T, c wire.Client) *prober {
	await(t, "the prober is registered", func(ctx context.Context) (bool, error) { return true, c.Register(ctx, "prober", "probe:disk") })
	return &prober{t: t, c: c, open: map[string]bool{}}
}

// submit submits to all shards until all tasks are acknowledged.
func (p *prober) submit() {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.t.Context(), diskWait)
	defer cancel()
	for {
		specs := make([]api.TaskSpec, 24)
		for i := range specs {
			specs[i] = api.TaskSpec{Action: "probe", Target: "disk", LeaseSeconds: 600, Input: json.RawMessage(`{}`),
				IdempotencyKey: fmt.Sprint("probe-", p.keys+i)}
		}
		verdicts, err := p.c.Submit(ctx, specs)
		matching := 0
		for _, v := range verdicts {
			if v.Error == nil {
				p.open[v.TaskID] = true
				matching++
			}
		}
		if err == nil && matching == len(specs) {
			p.keys += len(specs) // use new keys: known ones are replayed even on a full disk
			return
		}
		if !pause(ctx, pollInterval) {
			p.t.Fatalf("submissions were not acknowledged: %v %+v", err, verdicts)
		}
	}
}

// complete completes all open tasks.
func (p *prober) complete() {
	p.t.Helper()
	held := map[string]api.Settlement{} // kept across retries, because an election can fail a request
	await(p.t, "the prober has completed its tasks", func(ctx context.Context) (bool, error) {
		leases, err := p.c.Lease(ctx, "prober", 256, time.Second)
		for _, x := range leases {
			held[x.TaskID] = api.Settlement{TaskID: x.TaskID, Epoch: x.Epoch, Verdict: "complete"}
		}
		if len(held) == 0 {
			return len(p.open) == 0, err
		}
		verdicts, err := p.c.Settle(ctx, "prober", slices.Collect(maps.Values(held)))
		for _, v := range verdicts {
			switch {
			case v.Error == nil:
				delete(held, v.TaskID)
				delete(p.open, v.TaskID)
			case v.Error.Retry == api.RetryNo || v.Error.Code == "disk_full":
				p.t.Fatal(v.Error)
			}
		}
		return len(p.open) == 0, err
	})
}
